package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/waits"
	"minikafka/replication"
)

// AwaitCaughtUpRequest names a group, and optionally one of its topics.
type AwaitCaughtUpRequest struct {
	Group string `json:"group"`
	// Topic defaults to the topics that the group subscribes to or has offsets for.
	Topic string `json:"topic"`
}

// AwaitCaughtUp waits until a group is not rebalancing, and a read_committed consumer that starts at its
// committed offsets would get no record. Markers, aborted records, records below the log start offset and
// everything from an open transaction on are therefore not lag.
//
// No lag is not enough if the test's last action may still be without effect. The wait therefore also
// requires that the group's events have happened, and that the last seeded records have been fetched.
func (k *Kit) AwaitCaughtUp(ctx context.Context, req AwaitCaughtUpRequest) error {
	if req.Group == "" {
		return errNoGroup
	}
	goal := fmt.Sprintf("group %s to catch up", humanize.Name(req.Group))
	if req.Topic != "" {
		goal += " with " + req.Topic
	}
	return await(ctx, goal, func() error {
		// The order matters: the group can have lag again after an event or a fetch that it did not have before.
		events := k.checkEvents(ctx, req.Group, eventRebalance, eventReplay, eventFailCommit)
		seeded := k.checkSeedFetched(ctx, req)
		lag := k.checkCaughtUp(ctx, req)
		switch {
		case errors.As(events, new(conflictError)):
			return events
		case events != nil && errors.As(lag, new(unavailableError)):
			return unavailableError(fmt.Sprintf("%v; %v", events, lag))
		}
		return cmp.Or(lag, events, seeded)
	})
}

// checkCaughtUp reads the logs after the offsets. It therefore sees the records that the group has written
// to its own input, such as a repartition topic, before its commit.
func (k *Kit) checkCaughtUp(ctx context.Context, req AwaitCaughtUpRequest) error {
	group, err := k.readProgress(ctx, req.Group)
	if err != nil {
		return err
	}
	state := waits.Group{
		State: group.State, Members: len(group.Members), IsStable: group.IsStable, IsStreams: group.IsStreams(),
		Topics: group.inputTopics(),
	}
	pending, err := state.Pending(req.Topic, func(name string) (lines []string, exists bool, _ error) {
		topic, err := k.latestTopic(name)
		if req.Topic == "" && errors.As(err, new(missingTopicError)) {
			return nil, false, nil
		}
		if err != nil {
			return nil, false, awaitMissingTopic(err)
		}
		lines, err = k.describeLag(ctx, group, topic)
		return lines, true, err
	})
	if pending != "" {
		return unavailableError(pending)
	}
	return err
}

// groupProgress is a group's state and positions. Its Membership is empty if the group does not exist.
type groupProgress struct {
	*groupcoord.Membership
	// acknowledged holds the partitions for which a share group reports no lag.
	acknowledged map[groupcoord.Partition]bool
}

// readProgress describes a group. A share group's start offsets take the place of committed offsets.
func (k *Kit) readProgress(ctx context.Context, id string) (groupProgress, error) {
	membership, err := k.describeMembership(ctx, id)
	group := groupProgress{Membership: cmp.Or(membership, new(groupcoord.Membership))}
	if err != nil || !group.IsShare() {
		return group, err
	}

	n, err := k.coordinatorOf(groupcoord.Topic, func(n node) int32 { return n.Groups.PartitionFor(id) })
	if err != nil {
		return group, awaitMissingTopic(err)
	}
	req := &kmsg.DescribeShareGroupOffsetsRequest{
		Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: id}},
	}
	resp, err := req.RequestWith(ctx, n.client())
	if err != nil {
		return group, err
	}
	const subject = "failed to read the offsets of the share group"
	err = responseError(subject, resp.Groups[0].ErrorCode, resp.Groups[0].ErrorMessage)
	group.acknowledged = map[groupcoord.Partition]bool{}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, responseError(subject, p.ErrorCode, p.ErrorMessage))
			if p.StartOffset >= 0 {
				key := groupcoord.Partition{Topic: t.Topic, Index: p.Partition}
				group.Committed[key] = p.StartOffset
				group.acknowledged[key] = p.Lag == 0 // The stored start offset can be older.
			}
		}
	}
	return group, err
}

// inputTopics returns the sorted topics that g subscribes to or has offsets for.
func (g groupProgress) inputTopics() []string {
	names := slices.Clone(g.Topics)
	for p := range g.Committed {
		names = append(names, p.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// describeLag returns a line for each partition of topic that has a record that the group has not committed.
func (k *Kit) describeLag(ctx context.Context, g groupProgress, topic *metadata.Topic) (lines []string, err error) {
	ranges, err := k.committedRanges(ctx, topic)
	if err != nil {
		return nil, err
	}
	for i, r := range ranges {
		partition := groupcoord.Partition{Topic: topic.Name, Index: int32(i)}
		if g.acknowledged[partition] {
			continue
		}
		committed, hasCommitted := g.Committed[partition]
		first, err := r.firstRecord(ctx, committed)
		if err != nil {
			return nil, err
		}
		seed := k.lastSeed.Load()
		hidesSeed := seed != nil && r.end < r.highWatermark && seed.ends[partition] > max(r.end, committed)
		if first == nil && hidesSeed {
			lines = append(lines, fmt.Sprintf("%s: a seeded record follows the open transaction at offset %d",
				r.leader.TopicPartition(), r.end))
		}
		if first == nil {
			continue
		}

		if !hasCommitted {
			committed = -1
		}
		lines = append(lines, waits.Lag{
			Topic: topic.Name, Partition: partition.Index, Committed: committed, Next: first.Offset, End: r.end,
			Owner: g.describeOwner(partition),
		}.String())
	}
	return lines, nil
}

func (g groupProgress) describeOwner(partition groupcoord.Partition) string {
	for _, m := range g.Members {
		if slices.Contains(m.Assigned, partition) {
			return describeMember(m)
		}
	}
	return ""
}

// seedReceipt describes the last call of Seed that has written records for a read_committed consumer.
type seedReceipt struct {
	topic  string
	ends   map[groupcoord.Partition]int64 // The offset after the last seeded record of each partition.
	before traffic                        // The counters before the call.
}

// traffic holds the byte counters of the brokers. A broker's counters are lost when it stops.
type traffic struct {
	isRunning         map[*registration]bool // It has the latest start of each node.
	bytesIn, bytesOut map[string]int64       // The sums of the running brokers, by topic.
}

func (k *Kit) readTraffic() traffic {
	t := traffic{isRunning: map[*registration]bool{}, bytesIn: map[string]int64{}, bytesOut: map[string]int64{}}
	for _, r := range k.allNodes() {
		t.isRunning[r] = false
	}
	for _, n := range k.runningBrokers() {
		t.isRunning[n.registration] = true
		_, all := n.Partitions.Stats()
		for _, s := range all {
			t.bytesIn[s.Topic] += s.Stats[replication.BytesIn]
			t.bytesOut[s.Topic] += s.Stats[replication.BytesOut]
		}
	}
	return t
}

// checkSeedFetched returns an unavailableError if no client has fetched from the topic of the last seed since
// then. A group has no lag for such records if it has yet to subscribe to their topic, or has started after
// them. It ignores the seed in these cases:
//   - The request names another topic.
//   - A node has stopped or started since, so that the counters may lack the fetch.
//   - The group does not read the seeded topic, and its input has newer records. The wait is then for those, and
//     the seed may be that of an earlier test.
func (k *Kit) checkSeedFetched(ctx context.Context, req AwaitCaughtUpRequest) error {
	seed := k.lastSeed.Load()
	if seed == nil || (req.Topic != "" && req.Topic != seed.topic) {
		return nil
	}
	before, now := seed.before, k.readTraffic()
	if !maps.Equal(now.isRunning, before.isRunning) || now.bytesOut[seed.topic] != before.bytesOut[seed.topic] {
		return nil
	}
	group, err := k.readProgress(ctx, req.Group)
	if err != nil {
		return err
	}
	inputs := group.inputTopics()
	isInput := req.Topic != "" || slices.Contains(inputs, seed.topic)
	hasNewRecords := func(topic string) bool { return now.bytesIn[topic] != before.bytesIn[topic] }
	if !isInput && slices.ContainsFunc(inputs, hasNewRecords) {
		return nil
	}
	return unavailableError(fmt.Sprintf("it has no lag, but no client has fetched the records that were last seeded "+
		"to %s; if the group starts at the latest offset, call awaitAssigned before seed; if it does not read "+
		"that topic, name the topic to wait for", seed.topic))
}
