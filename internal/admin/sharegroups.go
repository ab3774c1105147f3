package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// ShareGroupType is the Type of a share group (KIP-932).
const ShareGroupType = "share"

// fillShareGroups sets the state, members and offsets of share groups. A group whose members cannot
// be described keeps MemberCount -1.
func (c *Cluster) fillShareGroups(ctx context.Context, groups ...*GroupDetail) error {
	byName := map[string]*GroupDetail{}
	for _, g := range groups {
		byName[g.Name] = g
	}
	if len(byName) == 0 { // kadm would describe all groups.
		return nil
	}
	names := slices.Collect(maps.Keys(byName))
	described, err := c.DescribeShareGroups(ctx, names...)
	offsets, offsetsErr := c.DescribeShareGroupOffsets(ctx, names...)
	err = cmp.Or(err, offsetsErr)
	for name, v := range byName {
		g, hasMembers := described[name]
		o, hasOffsets := offsets[name]
		err = cmp.Or(err, g.Err, o.Err)
		if !hasMembers || !hasOffsets || g.Err != nil || o.Err != nil {
			continue
		}
		v.State = g.GroupState
		v.Assignor = g.Assignor
		v.MemberCount = len(g.Members)
		v.subscribedTopics = g.SubscribedTopics()
		for _, m := range g.Members {
			v.Members = append(v.Members, Member{
				m.MemberID, nil, m.ClientID, m.ClientHost, sortedTopicPartitions(m.Assignment), nil, nil,
			})
		}
		v.setShareOffsets(o.Offsets)
	}
	return err
}

// setShareOffsets lists every share partition with its start offset and the broker's lag, which
// excludes the completed records above the start offset.
func (v *GroupDetail) setShareOffsets(offsets kadm.ShareOffsets) {
	starts := kadm.OffsetResponses{}
	for _, o := range offsets.Sorted() {
		start := kadm.OffsetResponse{Offset: kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset}}
		if o.StartOffset < 0 { // Otherwise only the lookup of the lag has failed.
			start.Err = o.Err
		}
		starts.Add(start)
	}
	v.setOffsets(starts)
	for i := range v.Offsets {
		o := &v.Offsets[i]
		// The lag is negative if it is unknown, or if the start offset is beyond the log.
		if s, ok := offsets[o.Topic][o.Partition]; ok && s.Err == nil && s.Lag >= 0 {
			o.Lag = s.Lag
		} else if isOutage(s.Err) {
			v.describeErr = s.Err
		}
	}
}

// alterShareOffsets sets the start offsets of a share group and discards the delivery state of
// those partitions. The change is not atomic across partitions.
func (c *Cluster) alterShareOffsets(ctx context.Context, group string, offsets kadm.Offsets) error {
	results, err := c.AlterShareGroupOffsets(ctx, group, offsets)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return Errorf(ErrRejected, "group %s has active members; stop them before resetting offsets",
			humanize.Name(group))
	}
	results.EachError(func(topic string, partition int32, cause error) {
		err = Errorf(ErrUnavailable,
			"failed to reset %s-%d: %v; other partitions may have been reset, so repeat the command",
			topic, partition, cause)
	})
	return MutationError(err, "")
}

// deleteShareOffsets deletes the start offsets and the delivery state of a share group for a topic.
func (c *Cluster) deleteShareOffsets(ctx context.Context, group, topic string) error {
	req := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	req.GroupID = group
	req.Topics = []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}
	resp, err := kclient.Send(ctx, c.raw, req)
	if err != nil {
		return err
	}
	err = kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		err = cmp.Or(err, kclient.ResponseError(t.ErrorCode, t.ErrorMessage))
	}
	return err
}
