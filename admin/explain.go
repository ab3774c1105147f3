package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/topics"
)

// Activity returns what the clients have done recently. See kclient.ReadActivity for its errors, and AddTrends for the
// readers that fall behind.
func (c *Cluster) Activity(ctx context.Context) (*explain.Analysis, error) {
	return c.SelectedActivity(ctx, explain.Selector{})
}

// SelectedActivity is like Activity. If s has a group or a topic, the result suffices only for the summary of s.
func (c *Cluster) SelectedActivity(ctx context.Context, s explain.Selector) (*explain.Analysis, error) {
	snapshot, err := kclient.ReadSelectedActivity(ctx, c.raw, s.Group, s.Topic)
	if err != nil {
		return nil, err
	}
	return explain.Analyze(snapshot), nil
}

// StartExplanation reads the activity in the background, so that an unresponsive broker delays a
// command only once. The returned function waits for the summary, which has only a gap after a failure.
func (c *Cluster) StartExplanation(ctx context.Context, s explain.Selector) func() explain.Summary {
	await := c.startExplanation(ctx, s)
	return func() explain.Summary { return await().summary }
}

// explanation is a summary with the snapshot that it describes, which is nil after a failure.
type explanation struct {
	summary  explain.Summary
	snapshot *activity.Snapshot
	readAt   time.Time
}

func (c *Cluster) startExplanation(ctx context.Context, s explain.Selector) func() explanation {
	summarize := func() (e explanation, err error) {
		defer explain.Recover(&err) // The console runs in a broker.
		analysis, err := c.SelectedActivity(ctx, s)
		if err != nil {
			return e, err
		}
		readAt := time.Now()
		c.AddTrends(ctx, analysis, s)
		return explanation{analysis.Summarize(s), analysis.Snapshot, readAt}, nil
	}
	result := sync.OnceValue(func() explanation {
		e, err := summarize()
		if err == nil {
			return e
		}
		reason := "that needs Mini Kafka with minikafka.activity.enable=true"
		if !errors.Is(err, kclient.ErrNoActivity) {
			reason = ErrorMessage(err)
		}
		return explanation{summary: explain.Summary{
			Topics: []*explain.Topic{}, Findings: []Finding{},
			Gaps: []string{"The clients' requests were not checked: " + reason + "."},
		}}
	})
	go result()
	return result
}

// ExplainTopic returns the readers of a topic, and the findings of DiagnoseTopic before those about its clients.
// With ErrNotFound, the summary has the clients that wait for the topic.
func (c *Cluster) ExplainTopic(ctx context.Context, name string) (explain.Summary, error) {
	awaitSummary := c.StartExplanation(ctx, explain.Selector{Topic: name})
	findings, err := c.DiagnoseTopic(ctx, name)
	return withClusterFindings(awaitSummary(), findings), err
}

// withClusterFindings puts findings about partitions before those of a summary. A history tells the readers that a
// recent transaction holds back, so the note about one is then omitted.
func withClusterFindings(summary explain.Summary, findings []Finding) explain.Summary {
	if hasHistory := len(summary.Topics) > 0; hasHistory {
		findings = slices.DeleteFunc(findings, func(f Finding) bool {
			return f.IsNote && time.Since(f.Time) < explain.StallTime
		})
	}
	summary.Findings = slices.Insert(summary.Findings, 0, findings...)
	return summary
}

// ExplainGroup returns the result of VisibleGroup, with the group's state in each topic and the findings about
// the group and its partitions. With ErrNotFound, the summary has the clients that have yet to join.
func (c *Cluster) ExplainGroup(ctx context.Context, name string) (*GroupDetail, explain.Summary, error) {
	selector := explain.Selector{Group: name}
	await := c.startExplanation(ctx, selector)
	g, err := c.VisibleGroup(ctx, name)
	if err != nil {
		return nil, await().summary, err
	}
	names := slices.Clone(g.subscribedTopics)
	own := kadm.TopicsSet{}
	for _, o := range g.Offsets {
		names = append(names, o.Topic)
		own.Add(o.Topic, o.Partition)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	details := kadm.TopicDetails{}
	var findings []Finding
	if len(names) > 0 {
		details, err = c.probeGroupTopics(ctx, slices.Clone(names))
	}
	if err == nil && g.Type == ShareGroupType {
		findings, err = c.diagnoseShareGroup(ctx, g)
	}
	if err == nil && len(own) > 0 {
		var ofPartitions []Finding
		ofPartitions, err = c.diagnosePartitions(ctx, details, c.startPartitionOffsets(ctx, details), own.Lookup)
		findings = append(findings, ofPartitions...)
	}

	explained := await()
	g.AlignWith(explained.snapshot, explained.readAt)
	summary := withClusterFindings(explained.summary, findings)
	if len(summary.Topics) == 0 && IsApplicationGroup(name) {
		current := explain.Analyze(c.snapshotGroup(ctx, g, names, details)).Summarize(selector)
		summary.Topics = current.Topics
		summary.Findings = append(summary.Findings, current.Findings...)
	}
	return g, summary, err
}

// AlignWith replaces the offsets of a consumer group with those of a snapshot that was read at readAt, so that its lag
// agrees with the snapshot's summary while records flow. It keeps a partition whose lag is unknown in either.
// s may be nil.
func (v *GroupDetail) AlignWith(s *activity.Snapshot, readAt time.Time) {
	if s == nil || v.Type == ShareGroupType {
		return
	}
	index := slices.IndexFunc(s.Groups, func(g activity.Group) bool { return g.Name == v.Name && g.Unknown == "" })
	if index < 0 {
		return
	}
	for i := range v.Offsets {
		o := &v.Offsets[i]
		log, hasLog := s.Topics[o.Topic].Logs[o.Partition]
		position, hasCommit := s.Groups[index].Offsets[o.Topic][o.Partition]
		if !hasCommit {
			position = log.Start
		}
		lag := log.HighWatermark - position
		isComparable := hasLog && hasCommit == (o.Committed >= 0) && min(o.Lag, lag) >= 0
		if !isComparable || topics.IsLockToken(v.Name, o.Topic) {
			continue
		}
		if hasCommit {
			o.Committed = position
		}
		if v.Lag >= 0 {
			v.Lag += lag - o.Lag
			v.IsLagUpperBound = v.IsLagUpperBound || (!hasCommit && lag > 0)
		}
		o.Lag = lag
		o.LogStartOffset, o.HighWatermark, o.LastStableOffset = log.Start, log.HighWatermark, log.LastStable
		v.readAt = readAt
	}
}

// snapshotGroup returns a snapshot without events, from what Kafka's APIs say about a group and its topics.
func (c *Cluster) snapshotGroup(
	ctx context.Context, g *GroupDetail, names []string, details kadm.TopicDetails,
) *activity.Snapshot {
	s := &activity.Snapshot{Now: time.Now(), Topics: map[string]activity.Topic{}}
	state := g.activityGroup()
	stats := c.fetchPartitionOffsets(ctx, details)
	isCopy := c.findCopiesBehindGroup(ctx, g, details)
	for _, name := range names {
		t, isListed := details[name]
		if !isListed || IsAuthorizationError(t.Err) || IsNotFound(t.Err) {
			continue
		}
		topic := activity.Topic{
			Partitions: int32(len(t.Partitions)), Logs: map[int32]activity.Log{}, IsCopy: isCopy[name],
		}
		for id, e := range stats[name] {
			if min(e.logStartOffset, e.highWatermark, e.lastStableOffset) >= 0 {
				topic.Logs[id] = activity.Log{
					Start: e.logStartOffset, LastStable: e.lastStableOffset, HighWatermark: e.highWatermark,
					TailStart: e.highWatermark,
				}
			}
		}
		s.Topics[name] = topic
	}
	state.Topics = slices.DeleteFunc(slices.Clone(g.subscribedTopics), func(name string) bool {
		isDenied := IsAuthorizationError(details[name].Err)
		state.HasHiddenTopics = state.HasHiddenTopics || isDenied
		return isDenied
	})
	s.AddGroup(state)
	return s
}

// activityGroup converts v, without its subscriptions.
func (v *GroupDetail) activityGroup() *activity.Group {
	isClassic := v.Type == "classic" || v.Type == ""
	g := &activity.Group{
		Name: v.Name, Type: v.Type, Disconnected: slices.Clone(v.Disconnected),
		IsRebalancing: len(v.Members) > 0 && v.State != "Stable",
		IsEager:       isClassic && !strings.Contains(v.Assignor, "cooperative"),
		IsOpaque:      isClassic && len(v.Members) > 0 && v.Protocol != "consumer",
	}
	if v.State == "NotReady" && v.topology != nil {
		g.Status = v.topology.describeNotReady()
	}
	if v.describeErr != nil {
		g.Unknown = "its members or offsets are unavailable"
	}
	for _, o := range v.Offsets {
		if o.Committed >= 0 && !topics.IsLockToken(v.Name, o.Topic) {
			g.SetOffset(o.Topic, o.Partition, o.Committed)
		}
		if v.Type == ShareGroupType && min(o.Committed, o.HighWatermark, o.Lag) >= 0 {
			g.SetFinished(o.Topic, o.Partition, o.HighWatermark-o.Lag-o.Committed)
		}
	}
	for _, m := range v.Members {
		member := activity.Member{ID: m.ID, Client: activity.Client{ID: m.ClientID, Host: m.Host}}
		target := kadm.TopicsSet{}
		for _, t := range m.Target {
			target.Add(t.Topic, t.Partitions...)
		}
		for _, t := range m.Partitions {
			isRevoked := func(p int32) bool { return m.Target != nil && !target.Lookup(t.Topic, p) }
			kept := slices.DeleteFunc(slices.Clone(t.Partitions), isRevoked)
			member.IsAwaited = member.IsAwaited || len(kept) < len(t.Partitions)
			member.Assigned = append(member.Assigned, activity.TopicPartitions{Topic: t.Topic, Partitions: kept})
		}
		g.Members = append(g.Members, member)
	}
	return g
}

// findCopiesBehindGroup returns the topics in which g is beyond the log end only because a mirror or a restore has
// not copied the records yet.
func (c *Cluster) findCopiesBehindGroup(
	ctx context.Context, g *GroupDetail, details kadm.TopicDetails,
) map[string]bool {
	candidates := map[string]*Topic{}
	for i := range g.Offsets {
		if o := &g.Offsets[i]; g.isBeyondLogEnd(o) {
			candidates[o.Topic] = &Topic{Name: o.Topic, Partitions: len(details[o.Topic].Partitions)}
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	states, _ := c.readOnlyTopics(ctx, slices.Collect(maps.Values(candidates)))
	isCopy := map[string]bool{}
	for name, spec := range states {
		isCopy[name] = spec.State.IsCopy()
	}
	return isCopy
}
