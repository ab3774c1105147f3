package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// FillGroupLag sets the MemberCount and Lag of each group, batching requests per coordinator and
// per partition leader.
func (c *Cluster) FillGroupLag(ctx context.Context, groups []Group) error {
	details := c.describeGroups(ctx, groups)
	err := c.fillLag(ctx, details...)
	for i, d := range details {
		groups[i] = d.Group
	}
	return err
}

// TopicConsumers returns the groups that have a committed offset or an assigned partition in a
// topic, sorted by name. MemberCount and Lag cover only that topic. See GroupSummaries for gaps.
func (c *Cluster) TopicConsumers(ctx context.Context, topic string) ([]Group, error) {
	details, err := c.DescribeTopicConsumers(ctx, topic)
	consumers := []Group{}
	for _, d := range details {
		consumers = append(consumers, d.Group)
	}
	return consumers, err
}

// DescribeTopicConsumers is like TopicConsumers, but includes each group's offsets in the topic.
func (c *Cluster) DescribeTopicConsumers(ctx context.Context, topic string) ([]*GroupDetail, error) {
	if _, err := c.FindTopic(ctx, topic); err != nil {
		return nil, err
	}
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	var details []*GroupDetail
	for _, d := range c.describeGroups(ctx, all) {
		d.Offsets = slices.DeleteFunc(d.Offsets, func(o GroupOffset) bool { return o.Topic != topic })
		if len(d.Offsets) > 0 {
			details = append(details, d)
		} else if isOutage(d.describeErr) {
			c.RecordGaps(Gap{describeGroupAction, humanize.Name(d.Name), ErrorMessage(d.describeErr), true})
		}
	}
	err = c.fillLag(ctx, details...)
	for _, d := range details {
		members := 0
		for _, m := range d.Members {
			if slices.ContainsFunc(m.Partitions, func(t TopicPartitions) bool { return t.Topic == topic }) {
				members++
			}
		}
		d.MemberCount = min(d.MemberCount, members)
	}
	return details, err
}

// describeGroups returns the members and committed offsets of groups, in the same order. A group
// that cannot be described has neither, so that one failure does not hide the other groups.
func (c *Cluster) describeGroups(ctx context.Context, groups []Group) []*GroupDetail {
	details := make([]*GroupDetail, len(groups))
	var shared, readable []*GroupDetail
	var names []string
	for i, g := range groups {
		details[i] = (&GroupDetail{Group: g})
		if g.Type == ShareGroupType {
			shared = append(shared, details[i])
		} else {
			readable = append(readable, details[i])
			names = append(names, g.Name)
		}
	}
	// A broker waits for an unresponsive share coordinator for longer than the other groups can.
	shareCtx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	shareErr := c.fillShareGroups(shareCtx, shared...)
	for _, d := range shared {
		if d.MemberCount < 0 {
			d.describeErr = shareErr
		}
		if IsAuthorizationError(d.describeErr) { // See the same case below.
			d.describeErr = c.fillShareGroups(shareCtx, d)
		}
	}
	committed := c.FetchManyOffsets(ctx, names...)
	readable = slices.DeleteFunc(readable, func(d *GroupDetail) bool {
		d.describeErr = committed[d.Name].Err
		return d.describeErr != nil
	})
	err := c.fillMembers(ctx, readable)
	for _, d := range readable {
		if d.MemberCount < 0 {
			d.describeErr = err
		}
		// kadm drops the rest of a response at the first authorization error.
		if IsAuthorizationError(d.describeErr) {
			d.describeErr = c.fillMembers(ctx, []*GroupDetail{d})
		}
		d.setOffsets(committed[d.Name].Fetched)
	}
	return details
}

// setOffsets lists every partition that has a committed offset or is assigned to a member.
func (v *GroupDetail) setOffsets(committed kadm.OffsetResponses) {
	owners := map[partitionKey]string{}
	set := committed.Partitions()
	for _, m := range v.Members {
		for _, t := range m.Partitions {
			for _, p := range t.Partitions {
				set.Add(t.Topic, p)
				owners[partitionKey{t.Topic, p}] = m.ID
			}
		}
	}
	for _, t := range set.Sorted() {
		for _, p := range t.Partitions {
			o := GroupOffset{
				Topic:            t.Topic,
				Partition:        p,
				Committed:        -1,
				LogStartOffset:   -1,
				HighWatermark:    -1,
				LastStableOffset: -1,
				Lag:              -1,
				Member:           owners[partitionKey{t.Topic, p}],
			}
			if commit, ok := committed.Lookup(t.Topic, p); ok && commit.Err == nil {
				o.Committed = commit.At
			} else if isOutage(commit.Err) {
				v.describeErr = commit.Err
				o.isUnavailable = true
			}
			v.Offsets = append(v.Offsets, o)
		}
	}
}

const describeGroupAction = "describe group"

// isOutage reports whether err is a failure other than a denial or the absence of a resource.
func isOutage(err error) bool {
	return err != nil && !IsAuthorizationError(err) && !IsNotFound(err) && !hasErrorCode(err, kerr.UnknownTopicID)
}

// fillLag sets the log offsets and lag of the groups' Offsets, and each group's total lag. It records
// a Gap for each group and partition whose lag is unknown because of an outage.
//
// It removes the topics that the principal may not describe. A group's total is then unknown if:
//   - it is a classic group, and a member is assigned such a topic;
//   - it has another type, and the coordinator withholds its members for that reason.
//
// The coordinator silently omits the committed offsets of such a topic. If no member is assigned it,
// the total therefore covers only the other topics.
func (c *Cluster) fillLag(ctx context.Context, groups ...*GroupDetail) error {
	set := kadm.TopicsSet{}
	for _, g := range groups {
		c.recordFailure(describeGroupAction, g.Name, g.describeErr)
		for _, o := range g.Offsets {
			set.Add(o.Topic, o.Partition)
		}
	}
	if len(set) == 0 {
		return ctx.Err()
	}
	details, err := c.probeTopics(ctx, set.Topics())
	if err != nil {
		return err
	}
	stats := c.fetchPartitionOffsets(ctx, details)
	for _, g := range groups {
		hasDeniedTopics := g.removeDeniedTopics(details) || g.HasHiddenMembers()
		isComplete := !hasDeniedTopics && !isOutage(g.describeErr)
		for i := range g.Offsets {
			o := &g.Offsets[i]
			e := stats[o.Topic][o.Partition]
			if e == nil { // The topic was deleted.
				continue
			}
			if !g.setPartitionLag(o, e) {
				isComplete = false
				c.recordUnknownLag(g, o, details[o.Topic].Partitions[o.Partition])
			}
			if g.isBeyondLogEnd(o) {
				o.Lag = -1 // The number of records that the group has yet to consume is unknown.
				isComplete = false
			}
			if o.Lag >= 0 {
				g.Lag = max(g.Lag, 0) + o.Lag
			}
		}
		if !isComplete {
			g.Lag = -1
		}
	}
	return ctx.Err()
}

// removeDeniedTopics removes the offsets and assignments of the topics that have an authorization
// error in details, and reports whether v had any.
func (v *GroupDetail) removeDeniedTopics(details kadm.TopicDetails) bool {
	isDenied := func(topic string) bool { return IsAuthorizationError(details[topic].Err) }
	count := len(v.Offsets)
	v.Offsets = slices.DeleteFunc(v.Offsets, func(o GroupOffset) bool { return isDenied(o.Topic) })
	if len(v.Offsets) == count { // Offsets includes the assigned partitions.
		return false
	}
	for i := range v.Members {
		m := &v.Members[i]
		m.Partitions = slices.DeleteFunc(m.Partitions, func(t TopicPartitions) bool { return isDenied(t.Topic) })
	}
	return true
}

// recordUnknownLag records the reason why o, which is the offset of g in p, has no lag.
func (c *Cluster) recordUnknownLag(g *GroupDetail, o *GroupOffset, p kadm.PartitionDetail) {
	const action = "compute the lag of group"
	switch {
	case g.Type != ShareGroupType || o.HighWatermark < 0:
		c.RecordGaps(PartitionGap(readOffsetsAction, p))
	case isOutage(g.describeErr): // The group already has a gap.
	case o.Committed < 0:
		c.RecordGaps(Gap{action, humanize.Name(g.Name),
			"a partition has no start offset until a member fetches from it", false})
	default:
		c.RecordGaps(Gap{action, humanize.Name(g.Name),
			"the share coordinator has not counted the finished records yet", false})
	}
}

// setPartitionLag sets the log offsets and lag of o. It returns false if the lag is unknown.
func (v *GroupDetail) setPartitionLag(o *GroupOffset, e *partitionStats) bool {
	o.LogStartOffset = e.logStartOffset
	o.HighWatermark = e.highWatermark
	o.LastStableOffset = e.lastStableOffset
	position := o.Committed
	switch {
	case topics.IsLockToken(v.Name, o.Topic):
		return true
	case v.Type == ShareGroupType: // The coordinator has computed the lag.
		if o.Lag < 0 && o.HighWatermark >= 0 && max(position, o.LogStartOffset) >= o.HighWatermark {
			o.Lag = 0 // No record is left to deliver.
		}
		return o.Lag >= 0
	case position < 0 && o.Member == "":
		return true
	case position < 0:
		position = o.LogStartOffset
	}
	if position >= 0 && o.HighWatermark >= 0 {
		o.Lag = max(o.HighWatermark-position, 0)
	}
	return o.Lag >= 0
}
