package undelete

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"minikafka/internal/admin/restore"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/topics"
)

const (
	// coordinatorTimeout exceeds the time in which a failed broker is fenced and its coordinators are loaded elsewhere.
	coordinatorTimeout = 15 * time.Second
	coordinatorBackoff = 250 * time.Millisecond
)

// coordinatorOffsets collects the offsets in the partitions of one coordinator's topic.
type coordinatorOffsets struct {
	topic      string
	isShare    bool
	partitions int
	shards     map[int32]deletedtopic.ShardOffsets
}

func (c *coordinatorOffsets) add(reported deletedtopic.CoordinatorOffsets) {
	c.partitions = max(c.partitions, reported.Partitions)
	maps.Copy(c.shards, reported.Shards)
}

// problem returns the reason why offsets may be missing, or "".
func (c *coordinatorOffsets) problem() string {
	subject := "the offsets of some groups"
	if c.isShare {
		subject = "the offsets of some share groups"
	}
	shards := slices.Collect(maps.Values(c.shards))
	switch {
	case len(c.shards) < c.partitions:
		return fmt.Sprintf("%s are unknown, because %d of %d partitions of %s are unavailable; start their brokers",
			subject, c.partitions-len(c.shards), c.partitions, c.topic)
	case slices.ContainsFunc(shards, func(s deletedtopic.ShardOffsets) bool { return s.MayHaveExpired }):
		return subject + " may have expired before the records"
	case slices.ContainsFunc(shards, func(s deletedtopic.ShardOffsets) bool { return s.MayBeEvicted }):
		return subject + " may have been dropped, because too many topics were deleted"
	}
	return ""
}

// groups returns the groups of t, sorted by name.
func (c *coordinatorOffsets) groups(t *DeletedTopic) (groups []restore.Group) {
	byName := map[string][]restore.GroupOffset{}
	for _, shard := range c.shards {
		for _, o := range shard.Offsets {
			if o.Partition >= 0 && o.Partition < t.Partitions {
				byName[string(o.Group)] = append(byName[string(o.Group)], restore.GroupOffset{
					Topic: t.Name, Partition: o.Partition, Offset: o.Offset, Metadata: string(o.Metadata),
				})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		slices.SortFunc(byName[name], func(a, b restore.GroupOffset) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
		groups = append(groups, restore.Group{Name: name, IsShare: c.isShare, Offsets: byName[name]})
	}
	return groups
}

// offsetRequest returns a FetchOffsets or Hold request for t.
func (t *DeletedTopic) offsetRequest(operation deletedtopic.Operation) deletedtopic.Request {
	d := &t.definition
	req := deletedtopic.Request{Operation: operation, Name: d.Name, ID: d.ID, DeletedAtMs: d.DeletedAtMs}
	if _, isSet := d.Configs["file.delete.delay.ms"]; isSet {
		req.OwnRetentionMs = d.RetentionMs
	}
	return req
}

// fetchGroups sets s.groups, and returns the reasons why they may be incomplete.
func (s *topicSource) fetchGroups(ctx context.Context) (problems []string, _ error) {
	consumers := &coordinatorOffsets{topic: topics.ConsumerOffsets, shards: map[int32]deletedtopic.ShardOffsets{}}
	shares := &coordinatorOffsets{topic: topics.ShareGroupState, isShare: true, shards: maps.Clone(consumers.shards)}
	req := s.topic.offsetRequest(deletedtopic.FetchOffsets)
	hasResponses := false
	for deadline := time.Now().Add(min(coordinatorTimeout, s.timeout)); ; {
		for _, resp := range broadcast(ctx, s.client, req) {
			hasResponses = true
			consumers.add(resp.Groups)
			shares.add(resp.ShareGroups)
		}
		isDone := hasResponses && len(consumers.shards) >= consumers.partitions &&
			len(shares.shards) >= shares.partitions
		if isDone || time.Now().After(deadline) {
			break
		}
		if !kclient.Sleep(ctx, coordinatorBackoff) {
			return nil, ctx.Err()
		}
	}
	if !hasResponses {
		return []string{"the offsets of the groups are unknown, because no broker responded"}, nil
	}
	s.groups = slices.Concat(consumers.groups(s.topic), shares.groups(s.topic))
	problems = []string{consumers.problem(), shares.problem()}
	return slices.DeleteFunc(problems, func(p string) bool { return p == "" }), nil
}
