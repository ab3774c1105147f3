package undelete

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"minikafka/admin/restore"
	"minikafka/internal/deletedtopic"
	"minikafka/internal/kclient"
	"minikafka/internal/topics"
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
	// mayHaveExpired is true if a coordinator keeps offsets for less time than has passed since the deletion.
	mayHaveExpired bool
}

func (c *coordinatorOffsets) add(reported deletedtopic.CoordinatorOffsets, mayHaveExpired bool) {
	c.partitions = max(c.partitions, reported.Partitions)
	maps.Copy(c.shards, reported.Shards)
	c.mayHaveExpired = c.mayHaveExpired || mayHaveExpired && len(reported.Shards) > 0
}

// problem returns the reason why offsets may be missing, or "".
func (c *coordinatorOffsets) problem() string {
	subject := "the offsets of some groups"
	if c.isShare {
		subject = "the offsets of some share groups"
	}
	switch {
	case len(c.shards) < c.partitions:
		return fmt.Sprintf("%s are unknown, because %d of %d partitions of %s are unavailable; start their brokers",
			subject, c.partitions-len(c.shards), c.partitions, c.topic)
	case c.mayHaveExpired:
		return subject + " may have expired before the records"
	}
	for _, shard := range c.shards {
		if shard.MayBeEvicted {
			return subject + " may have been dropped, because too many topics were deleted"
		}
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

// fetchGroups sets s.groups, and returns the reasons why they may be incomplete. listed is the topic before this
// process held it.
func (s *Source) fetchGroups(ctx context.Context, listed *DeletedTopic, wasHeld bool) (problems []string, _ error) {
	d := s.topic.definition
	var ageMs int64
	for _, r := range listed.replicas {
		ageMs = max(ageMs, r.Topic.RetentionMs-r.RemainingMs)
	}
	_, hasOwnPeriod := d.Configs["file.delete.delay.ms"]
	consumers := &coordinatorOffsets{topic: topics.ConsumerOffsets, shards: map[int32]deletedtopic.ShardOffsets{}}
	shares := &coordinatorOffsets{topic: topics.ShareGroupState, isShare: true, shards: maps.Clone(consumers.shards)}
	req := deletedtopic.Request{
		Operation: deletedtopic.FetchOffsets, Name: d.Name, ID: d.ID, DeletedAtMs: d.DeletedAtMs,
	}
	hasResponses := false
	for deadline := time.Now().Add(min(coordinatorTimeout, s.timeout)); ; {
		for _, resp := range broadcast(ctx, s.client, req) {
			if hasResponses = true; hasOwnPeriod {
				resp.RetentionMs = d.RetentionMs
			}
			mayHaveExpired := !wasHeld && ageMs >= resp.RetentionMs
			consumers.add(resp.Groups, mayHaveExpired)
			shares.add(resp.ShareGroups, mayHaveExpired)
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
