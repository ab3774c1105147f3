package admin

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// FillGroupLag sets the MemberCount and Lag of each group, batching requests per coordinator and
// per partition leader.
func (c *Cluster) FillGroupLag(ctx context.Context, groups []Group) error {
	described := make(map[string]Group, len(groups))
	keepAll := func(*GroupDetail) bool { return true }
	err := c.visitGroups(ctx, groups, keepAll, func(d *GroupDetail) { described[d.Name] = d.Group })
	for i, g := range groups {
		groups[i] = cmp.Or(described[g.Name], g)
	}
	return err
}

// TopicConsumers returns the groups that have a committed offset or an assigned partition in a
// topic, sorted by name. MemberCount and Lag cover only that topic. See GroupSummaries for gaps.
func (c *Cluster) TopicConsumers(ctx context.Context, topic string) ([]Group, error) {
	consumers := []Group{}
	err := c.visitTopicConsumers(ctx, topic, func(d *GroupDetail) { consumers = append(consumers, d.Group) })
	slices.SortFunc(consumers, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return consumers, err
}

// PartitionConsumers is like TopicConsumers for one partition. Each group has only its offset in that partition.
func (c *Cluster) PartitionConsumers(ctx context.Context, topic string, partition int32) ([]*GroupDetail, error) {
	var consumers []*GroupDetail
	err := c.visitTopicConsumers(ctx, topic, func(d *GroupDetail) {
		if i := slices.IndexFunc(d.Offsets, func(o GroupOffset) bool { return o.Partition == partition }); i >= 0 {
			consumers = append(consumers, &GroupDetail{Group: d.Group, Offsets: []GroupOffset{d.Offsets[i]}})
		}
	})
	c.settleShareStarts(ctx, consumers...)
	slices.SortFunc(consumers, func(a, b *GroupDetail) int { return cmp.Compare(a.Name, b.Name) })
	return consumers, err
}

// visitTopicConsumers is like visitGroups for the groups of a topic, without their offsets in other topics.
func (c *Cluster) visitTopicConsumers(ctx context.Context, topic string, visit func(*GroupDetail)) error {
	if _, err := c.FindTopic(ctx, topic); err != nil {
		return err
	}
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return err
	}
	consumesTopic := func(d *GroupDetail) bool {
		d.Offsets = slices.DeleteFunc(d.Offsets, func(o GroupOffset) bool { return o.Topic != topic })
		if len(d.Offsets) == 0 && isOutage(d.describeErr) {
			c.RecordGaps(Gap{describeGroupAction, humanize.Name(d.Name), ErrorMessage(d.describeErr), true})
		}
		return len(d.Offsets) > 0
	}
	return c.visitGroups(ctx, all, consumesTopic, func(d *GroupDetail) {
		members := 0
		for _, m := range d.Members {
			if slices.ContainsFunc(m.Partitions, func(t TopicPartitions) bool { return t.Topic == topic }) {
				members++
			}
		}
		d.MemberCount = min(d.MemberCount, members)
		if d.HasUnknownAssignments() {
			d.MemberCount = -1
		}
		visit(d)
	})
}

// visitGroups describes groups with their members and offsets, but without their targets and tasks. For those that
// keep accepts, it adds the lag and calls visit, in no particular order. A group that cannot be described has a
// describeErr, and does not affect the others.
//
// Clients choose the size of each group and the number of groups. The groups are therefore expanded in batches of
// about the budget of one, and visit must not retain their members or offsets.
func (c *Cluster) visitGroups(
	ctx context.Context, groups []Group, keep func(*GroupDetail) bool, visit func(*GroupDetail),
) (err error) {
	const entryBytes = 160 // A GroupOffset or a Member, and the spare capacity of its slice.
	var batch []*GroupDetail
	var batchBytes int64
	flush := func() {
		if err == nil {
			err = c.fillLag(ctx, batch...)
		}
		for _, d := range batch {
			visit(d)
		}
		batch, batchBytes = nil, 0
	}
	add := func(d *GroupDetail) {
		rows := len(d.Offsets) // keep does not release the rows that it removes.
		if !keep(d) {
			return
		}
		// The lag needs only the offsets. The budget covers the members' topics, which may have no partitions.
		d.topology, d.subscribedTopics = nil, nil
		for i := range d.Members {
			d.Members[i].Target, d.Members[i].Streams = nil, nil
		}
		batch = append(batch, d)
		batchBytes += entryBytes*int64(len(d.Members)+rows) + d.budget.UsedBytes()
		if batchBytes >= kclient.MaxGroupBytes() {
			flush()
		}
	}

	permitErr := withGroupReadPermit(ctx, func() error {
		c.describeGroups(ctx, groups, add)
		flush()
		return nil
	})
	return cmp.Or(permitErr, err)
}

// describeGroups calls done for each group, with its members and offsets or with a describeErr.
func (c *Cluster) describeGroups(ctx context.Context, groups []Group, done func(*GroupDetail)) {
	shared, others := groupsByName{}, groupsByName{}
	for _, g := range groups {
		if g.Type == ShareGroupType {
			shared[g.Name] = &GroupDetail{Group: g}
		} else {
			others[g.Name] = &GroupDetail{Group: g}
		}
	}
	// A broker waits for an unresponsive share coordinator for longer than the other groups can.
	shareCtx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	c.describeShareGroups(shareCtx, shared, done)
	for results := range kclient.FetchGroupOffsets(ctx, c.raw, others.names(), nil) {
		readable := groupsByName{}
		committed := map[string]*kmsg.OffsetFetchResponseGroup{}
		for _, r := range results {
			d := others.remove(r.Group)
			if r.Err != nil {
				d.describeErr = r.Err
				done(d)
				continue
			}
			readable[r.Group] = d
			committed[r.Group] = r.Entry
		}
		c.fillMembers(ctx, readable, func(d *GroupDetail) {
			d.setOffsets(committedOffsets(committed[d.Name]))
			done(d)
		})
	}
}

// committedOffsets returns a group's offsets by topic and partition.
func committedOffsets(g *kmsg.OffsetFetchResponseGroup) kadm.OffsetResponses {
	all := kadm.OffsetResponses{}
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			offset := kadm.Offset{
				Topic: t.Topic, Partition: p.Partition, At: p.Offset, LeaderEpoch: p.LeaderEpoch,
				Metadata: stringOrEmpty(p.Metadata),
			}
			all.Add(kadm.OffsetResponse{Offset: offset, Err: kerr.ErrorForCode(p.ErrorCode)})
		}
	}
	return all
}

// probeGroupTopics is like probeTopics for names that the members of groups have sent, of any number and form.
// The result omits the names that no topic can have.
func (c *Cluster) probeGroupTopics(ctx context.Context, names []string) (kadm.TopicDetails, error) {
	const namesPerRequest, maxNameBytes = 2000, 249
	isLegal := regexp.MustCompile(`^[\w.-]+$`).MatchString
	names = slices.DeleteFunc(names, func(name string) bool { return len(name) > maxNameBytes || !isLegal(name) })
	all := kadm.TopicDetails{}
	for chunk := range slices.Chunk(names, namesPerRequest) {
		details, err := c.probeTopics(ctx, chunk)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, details)
	}
	return all, nil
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

// isOutage reports whether err is a failure other than a denial or the absence of a resource. That includes
// an unsupported request, whose data is unknown too.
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
		if kclient.IsUnsupported(g.describeErr) {
			c.Omit("the lag of some groups", g.describeErr)
		} else {
			c.recordFailure(describeGroupAction, g.Name, g.describeErr)
		}
		for _, o := range g.Offsets {
			set.Add(o.Topic, o.Partition)
		}
	}
	if len(set) == 0 {
		return ctx.Err()
	}
	details, err := c.probeGroupTopics(ctx, set.Topics())
	if err != nil {
		return err
	}
	stats := c.fetchPartitionOffsets(ctx, details)
	readAt := time.Now()
	for _, g := range groups {
		g.readAt = readAt
		c.setLag(g, details, stats)
	}
	return ctx.Err()
}

// setLag sets the lag of each partition of g, and the total if all are known.
func (c *Cluster) setLag(g *GroupDetail, details kadm.TopicDetails, stats statsByPartition) {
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
			c.recordUnknownLag(g, o, e, details[o.Topic].Partitions[o.Partition])
		}
		if g.isBeyondLogEnd(o) {
			o.Lag = -1 // The number of records that the group has yet to consume is unknown.
			isComplete = false
		}
		if o.Lag >= 0 {
			g.addLag(o)
		}
	}
	if !c.addUncommitted(g, details, stats) || !isComplete {
		g.Lag, g.IsLagUpperBound = -1, false
	}
}

func (v *GroupDetail) addLag(o *GroupOffset) {
	v.Lag = max(v.Lag, 0) + o.Lag
	v.IsLagUpperBound = v.IsLagUpperBound || (o.Committed < 0 && o.Lag > 0)
}

// addUncommitted adds the partitions of g's topics that have records, but neither a committed offset nor a member.
// They wait for the group as they do while they are assigned. It returns false if the offsets of one are unknown.
func (c *Cluster) addUncommitted(g *GroupDetail, details kadm.TopicDetails, stats statsByPartition) (isKnown bool) {
	if g.Type == ShareGroupType || !IsApplicationGroup(g.Name) {
		return true
	}
	listed := kadm.TopicsSet{}
	for _, o := range g.Offsets {
		listed.Add(o.Topic, o.Partition)
	}
	isKnown = true
	for topic, partitions := range listed {
		for id, e := range stats[topic] {
			o := GroupOffset{
				Topic: topic, Partition: id, Committed: -1, Lag: -1,
				LogStartOffset: e.logStartOffset, HighWatermark: e.highWatermark, LastStableOffset: e.lastStableOffset,
			}
			switch _, isListed := partitions[id]; {
			case isListed:
				continue
			case min(e.logStartOffset, e.highWatermark) < 0:
				isKnown = false
				c.RecordGaps(e.gap(details[topic].Partitions[id]))
			case e.highWatermark > e.logStartOffset:
				o.Lag = e.highWatermark - e.logStartOffset
				g.addLag(&o)
			default:
				continue
			}
			if g.uncommitted != nil {
				g.uncommitted = append(g.uncommitted, o)
			}
		}
	}
	return isKnown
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
func (c *Cluster) recordUnknownLag(g *GroupDetail, o *GroupOffset, e *partitionStats, p kadm.PartitionDetail) {
	const action = "compute the lag of group"
	switch {
	case g.Type != ShareGroupType || o.HighWatermark < 0:
		c.RecordGaps(e.gap(p))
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

// isBeyondLogEnd reports whether the lag of o, which belongs to v, is negative.
func (v *GroupDetail) isBeyondLogEnd(o *GroupOffset) bool {
	return o.HighWatermark >= 0 && o.Committed > o.HighWatermark && !topics.IsLockToken(v.Name, o.Topic)
}
