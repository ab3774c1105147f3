package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/mirrorspec"
)

// ListOffsets timestamps that select the high watermark and the log start offset.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// committedOffset is a group's position in a partition.
type committedOffset struct {
	offset      int64
	leaderEpoch int32
	metadata    string
}

// groupOffsets holds committed offsets by group and partition.
type groupOffsets map[string]map[topicPartition]committedOffset

func (g groupOffsets) set(group string, tp topicPartition, o committedOffset) {
	if g[group] == nil {
		g[group] = map[topicPartition]committedOffset{}
	}
	g[group][tp] = o
}

// listGroups returns the selected groups that can have committed offsets.
func (c *cluster) listGroups(ctx context.Context, selects func(string) bool) (groups []string, err error) {
	resp, err := kclient.Send(ctx, c.client, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		if !strings.EqualFold(g.GroupType, "share") && selects(g.Group) {
			groups = append(groups, g.Group)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), kclient.ResponseError(resp.ErrorCode, nil)
}

// fetchOffsets returns the offsets of the groups, and the groups that the principal may not describe.
func (c *cluster) fetchOffsets(
	ctx context.Context, groups []string,
) (offsets groupOffsets, denied []string, err error) {
	offsets = groupOffsets{}
	for chunk := range slices.Chunk(groups, 5*maxResourcesPerRequest) {
		results, err := kclient.Call(ctx, requestTimeout,
			func(ctx context.Context) (kadm.FetchOffsetsResponses, error) {
				return kadm.NewClient(c.client).FetchManyOffsets(ctx, chunk...), nil
			})
		if err != nil {
			return nil, nil, fmt.Errorf("OffsetFetch request failed: %w", err)
		}
		for _, group := range chunk {
			switch r := results[group]; {
			case admin.IsAuthorizationError(r.Err):
				denied = append(denied, group)
			case errors.Is(r.Err, kerr.GroupIDNotFound):
			case r.Err != nil:
				return nil, nil, fmt.Errorf("failed to fetch the offsets of group %s: %w", group, r.Err)
			default:
				r.Fetched.Each(func(o kadm.OffsetResponse) {
					if o.Err == nil && o.At >= 0 {
						offsets.set(group, topicPartition{o.Topic, o.Partition}, committedOffset{
							o.At, o.LeaderEpoch, o.Metadata,
						})
					}
				})
			}
		}
	}
	return offsets, denied, nil
}

// commitOffsets commits without a leader epoch, because a consumer stalls on an epoch of another
// cluster. It returns the groups that reject the commit because they have members, and the errors of
// the other groups.
func (c *cluster) commitOffsets(ctx context.Context, offsets groupOffsets) (active []string, failed map[string]error) {
	var mu sync.Mutex
	var workers errgroup.Group
	workers.SetLimit(maxConcurrency)
	failed = map[string]error{}
	for group, partitions := range offsets {
		var commit kadm.Offsets
		for tp, o := range partitions {
			commit.Add(kadm.Offset{
				Topic:       tp.topic,
				Partition:   tp.partition,
				At:          o.offset,
				LeaderEpoch: -1,
				Metadata:    o.metadata,
			})
		}
		workers.Go(func() error {
			results, err := kclient.Call(ctx, requestTimeout, func(ctx context.Context) (kadm.OffsetResponses, error) {
				return kadm.NewClient(c.client).CommitOffsets(ctx, group, commit)
			})
			mu.Lock()
			defer mu.Unlock()
			err = cmp.Or(err, results.Error())
			if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.RebalanceInProgress) {
				active = append(active, group)
			} else if err != nil {
				failed[group] = fmt.Errorf("failed to commit the offsets of group %s: %w", group, err)
			}
			return nil
		})
	}
	_ = workers.Wait() // The workers return no error.
	slices.Sort(active)
	return active, failed
}

// firstError returns the error with the lowest key, or nil.
func firstError(errs map[string]error) error {
	if len(errs) == 0 {
		return nil
	}
	return errs[slices.Min(slices.Collect(maps.Keys(errs)))]
}

// listOffsets returns the offset for timestamp of every partition of the topics.
func (c *cluster) listOffsets(ctx context.Context, topics []*topic, timestamp int64) (map[topicPartition]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	for _, t := range topics {
		entry := kmsg.ListOffsetsRequestTopic{Topic: t.name}
		for p, leader := range t.leaders {
			if leader < 0 {
				return nil, admin.Errorf(kerr.LeaderNotAvailable, "partition %s-%d has no leader", t.name, p)
			}
			partition := kmsg.NewListOffsetsRequestTopicPartition()
			partition.Partition = int32(p)
			partition.Timestamp = timestamp
			entry.Partitions = append(entry.Partitions, partition)
		}
		req.Topics = append(req.Topics, entry)
	}
	offsets := map[topicPartition]int64{}
	if len(topics) == 0 {
		return offsets, nil
	}
	resp, err := kclient.Send(ctx, c.client, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kclient.ResponseError(p.ErrorCode, nil); err != nil {
				return nil, fmt.Errorf("failed to list the offsets of partition %s-%d: %w", t.Topic, p.Partition, err)
			}
			offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
		}
	}
	for _, t := range topics {
		for _, tp := range t.partitions() {
			if offset, ok := offsets[tp]; !ok || offset < 0 {
				return nil, admin.Errorf(kerr.OffsetNotAvailable,
					"the ListOffsets response has no offset for partition %s",
					tp)
			}
		}
	}
	return offsets, nil
}

// checkpoint is a consistent position of the source: the offsets of its groups, and the high
// watermarks that were read after them. Every record that a group's members had produced before
// they committed is below the watermarks. All partitions have their local names.
type checkpoint struct {
	time       time.Time // When the first request was sent.
	offsets    groupOffsets
	watermarks map[string][]int64 // Omits the topics that the source has deleted or recreated.
	denied     []string           // Groups whose offsets the source principal may not read.
}

// takeCheckpoint reads the source's position for the given local topics.
func (l *link) takeCheckpoint(ctx context.Context, topics []*topic) (*checkpoint, error) {
	c := &checkpoint{time: time.Now(), offsets: groupOffsets{}, watermarks: map[string][]int64{}}
	var offsets groupOffsets
	if l.def.Groups != NoGroups {
		groups, err := l.source.listGroups(ctx, l.selector.selectsGroup)
		if err == nil {
			offsets, c.denied, err = l.source.fetchOffsets(ctx, groups)
		}
		if err != nil {
			return nil, explainSourceError(l.def, err)
		}
	}
	// The partition counts must also be read after the group offsets.
	source, err := l.readSource(ctx, sourceNames(topics), false)
	if err != nil {
		return nil, err
	}
	var sources []*topic
	localNames := map[string]string{}
	for _, t := range topics {
		if s := source.topics[t.spec.SourceTopic]; t.isCopyOf(s) {
			sources = append(sources, s)
			localNames[s.name] = t.name
		}
	}
	ends, err := l.source.listOffsets(ctx, sources, latestOffset)
	if err != nil {
		return nil, explainSourceError(l.def, err)
	}
	for _, s := range sources {
		for _, tp := range s.partitions() {
			c.watermarks[localNames[s.name]] = append(c.watermarks[localNames[s.name]], ends[tp])
		}
	}
	for group, partitions := range offsets {
		for tp, o := range partitions {
			// A consumer would reset its position if the offset were beyond the log end.
			if end, ok := ends[tp]; ok {
				c.offsets.set(group, topicPartition{localNames[tp.topic], tp.partition}, committedOffset{
					min(o.offset, end), -1, o.metadata,
				})
			}
		}
	}
	return c, nil
}

// deniedError returns an error if the checkpoint lacks the offsets of a selected group.
func (c *checkpoint) deniedError() error {
	if len(c.denied) == 0 {
		return nil
	}
	return admin.Errorf(admin.ErrRejected,
		"the source principal needs the Describe ACL on these groups to copy their offsets: %s",
		listNames(c.denied))
}

func sourceNames(topics []*topic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.spec.SourceTopic
	}
	return names
}

// pending returns the first unmet condition for the topics to have reached the checkpoint, or "".
// check is leaderReport.checkCopied or leaderReport.checkStable.
func (c *checkpoint) pending(topics []*topic, reports leaderReports, check func(*leaderReport, int64) string) string {
	for _, t := range topics {
		if missing := len(c.watermarks[t.name]) - len(t.leaders); missing > 0 {
			return fmt.Sprintf("topic %s to get %d new partitions", t.name, missing)
		}
	}
	return reports.firstPending(topics, func(t *topic, r *leaderReport) string {
		switch ends := c.watermarks[t.name]; {
		case int(r.Partition) < len(ends):
			return check(r, ends[r.Partition])
		case r.Failure == mirrorspec.SourceDeleted: // There is nothing left to copy.
			return ""
		case ends != nil: // The partition was added after the checkpoint.
			return ""
		}
		return "to be found in the source"
	})
}

// offsetChanges returns the offsets of next that must be committed over the local ones. previous
// holds the source offsets that were copied last.
//
// A local offset is lowered only if the source's was, so that a local consumer keeps its progress.
// Without a previous offset, only a local offset that has no leader epoch counts as a copy.
func offsetChanges(previous, next, local groupOffsets, recommit bool) groupOffsets {
	changes := groupOffsets{}
	for group, partitions := range next {
		for tp, o := range partitions {
			current, exists := local[group][tp]
			last, seen := previous[group][tp]
			switch {
			case !exists, o.offset > current.offset:
			case o.offset == current.offset && (recommit || o.metadata != current.metadata):
			case o.offset < current.offset && (seen && o.offset < last.offset || !seen && current.leaderEpoch < 0):
			default:
				continue
			}
			changes.set(group, tp, o)
		}
	}
	return changes
}

// offsetCopier commits the group offsets of checkpoints.
type offsetCopier struct {
	local *cluster
	// copied holds the source offsets that each group last received.
	copied groupOffsets
	// sinceMs identifies, by topic, the mirror state in which the offsets were copied.
	sinceMs map[string]int64
}

// forgetChangedTopics discards the copied offsets of the topics whose state has changed. A local
// consumer or a truncation may have moved their local offsets while the source's stayed the same.
func (oc *offsetCopier) forgetChangedTopics(included []*topic) {
	current := map[string]int64{}
	for _, t := range included {
		current[t.name] = t.spec.SinceMs
	}
	if maps.Equal(current, oc.sinceMs) {
		return
	}
	for _, partitions := range oc.copied {
		maps.DeleteFunc(partitions, func(tp topicPartition, _ committedOffset) bool {
			return current[tp.topic] != oc.sinceMs[tp.topic]
		})
	}
	oc.sinceMs = current
}

// copy commits the offsets of the included topics. Unless recommit is set, it skips the groups whose
// source offsets are unchanged. It returns the groups that have local members.
func (oc *offsetCopier) copy(
	ctx context.Context, c *checkpoint, included []*topic, recommit bool,
) (active []string, err error) {
	oc.forgetChangedTopics(included)
	isIncluded := map[string]bool{}
	for _, t := range included {
		isIncluded[t.name] = true
	}
	next, copied := groupOffsets{}, groupOffsets{}
	for group, partitions := range c.offsets {
		partitions = maps.Clone(partitions)
		maps.DeleteFunc(partitions, func(tp topicPartition, _ committedOffset) bool { return !isIncluded[tp.topic] })
		copied[group] = oc.copied[group]
		if len(partitions) > 0 && (recommit || !maps.Equal(partitions, copied[group])) {
			next[group] = partitions
		}
	}
	local, denied, err := oc.local.fetchOffsets(ctx, slices.Sorted(maps.Keys(next)))
	if err != nil {
		return nil, err
	}
	if len(denied) > 0 {
		return nil, admin.Errorf(kerr.GroupAuthorizationFailed,
			"the destination principal needs the Read ACL on these groups: %s",
			listNames(denied))
	}
	active, failed := oc.local.commitOffsets(ctx, offsetChanges(oc.copied, next, local, recommit))
	for group := range next {
		if failed[group] == nil && !slices.Contains(active, group) {
			copied[group] = next[group]
		}
	}
	oc.copied = copied
	return active, firstError(failed)
}
