package groupcoord

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// fakeTopics implements Topics with IDs derived from the topic names, and counts lookups.
type fakeTopics struct {
	version int64
	topics  map[string]TopicInfo
	lookups int

	shareStateVersion int64
}

func topicIDFromName(name string) (id UUID) { copy(id[:], name); return id }
func topicName(id UUID) string              { return strings.TrimRight(string(id[:]), "\x00") }

func newFakeTopics(version int64, partitions map[string]int32) *fakeTopics {
	f := &fakeTopics{version: version, topics: map[string]TopicInfo{}}
	for name, n := range partitions {
		f.topics[name] = TopicInfo{Name: name, ID: topicIDFromName(name), Partitions: n}
	}
	return f
}

func (f *fakeTopics) Version() int64           { return f.version }
func (f *fakeTopics) ShareStateVersion() int64 { return f.shareStateVersion }
func (f *fakeTopics) ByName(name string) (TopicInfo, bool) {
	f.lookups++
	t, ok := f.topics[name]
	return t, ok
}
func (f *fakeTopics) ByID(id UUID) (TopicInfo, bool) { return f.ByName(topicName(id)) }
func (f *fakeTopics) All() iter.Seq[TopicInfo]       { return maps.Values(f.topics) }

func consumerTestSettings(interval func() time.Duration) ConsumerSettings {
	return ConsumerSettings{
		Assignors: []Assignor{UniformAssignor{}, RangeAssignor{}}, MaxSize: 1000,
		Migration: MigrationBidirectional, RegexRefresh: 10 * time.Minute,
		Config: func(string) ConsumerConfig {
			return ConsumerConfig{
				SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second, HeartbeatIntervalSet: true,
				AssignmentInterval: interval(),
			}
		},
	}
}

// setTopics replaces all topics with those of a script command such as "topics t=3 u=1".
func (s *machineHarness) setTopics(d *datadriven.TestData) {
	partitions := map[string]int32{}
	for _, c := range d.CmdArgs {
		n, err := strconv.Atoi(c.Vals[0])
		if err != nil {
			panic(err)
		}
		partitions[c.Key] = int32(n)
	}
	s.topics = newFakeTopics(s.topics.version+1, partitions)
}

// runConsumerCommand runs a consumer group script command. It returns false for other commands.
func (s *machineHarness) runConsumerCommand(d *datadriven.TestData, a scriptArgs) (coordinator.Result, bool) {
	switch d.Cmd {
	case "topics":
		s.setTopics(d)
		return coordinator.Result{}, true
	case "consumer-heartbeat":
		req := consumerHeartbeatFromArgs(a)
		s.senders[s.token] = a.stringArg("from", req.MemberID)
		if apiErr := s.settings.CheckConsumerHeartbeat(req); apiErr != nil {
			return coordinator.Result{Replies: []coordinator.Reply{{Token: s.token, Response: apiErr}}}, true
		}
		return s.m.ConsumerGroupHeartbeat(
			s.now, s.token, a.client(), req,
			resolveRequestRegex(req, s.topics),
		), true
	case "consumer-describe":
		return s.m.ConsumerDescribe(s.now, s.token, []string{a.stringArg("group", "g")}), true
	}
	return coordinator.Result{}, false
}

// resolveRequestRegex resolves a heartbeat's regex as the Service would.
func resolveRequestRegex(req *kmsg.ConsumerGroupHeartbeatRequest, topics Topics) RegexMatch {
	if req.SubscribedTopicRegex == nil {
		return RegexMatch{}
	}
	return resolveUncached(*req.SubscribedTopicRegex, topics)
}

func resolveUncached(pattern string, topics Topics) RegexMatch {
	match, err := new(regexCache).resolve(context.Background(), "", pattern, topics)
	if err != nil {
		panic(err) // unreachable: the context is never canceled
	}
	return match
}

// runRegexRefreshes executes the regex refresh actions in a result and returns the follow-up
// results.
func runRegexRefreshes(
	m *Machine, now time.Time, topics Topics, result coordinator.Result,
) (results []coordinator.Result) {
	for _, action := range result.Actions {
		refresh, matches := action.(RefreshRegexAction), map[string]RegexMatch{}
		for _, pattern := range refresh.Patterns {
			matches[pattern] = resolveUncached(pattern, topics)
		}
		results = append(results, m.UpdateResolvedRegexes(now, 0, refresh.Group, matches))
	}
	return results
}

func consumerHeartbeatFromArgs(a scriptArgs) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version = int16(a.intArg("version", 1))
	req.Group, req.MemberID, req.MemberEpoch = a.stringArg("group", "g"), a.stringArg("member", ""),
		int32(a.intArg("epoch", 0))
	req.InstanceID, req.RackID, req.ServerAssignor = a.optionalArg("instance"), a.optionalArg("rack"),
		a.optionalArg("assignor")
	if regex := a.stringArg("regex", ""); regex != "" {
		regex = strings.TrimSuffix(regex, "-")
		req.SubscribedTopicRegex = &regex
	}
	if names := a.stringArg("topics", ""); names != "" {
		req.SubscribedTopicNames = []string{}
		if names != "-" {
			req.SubscribedTopicNames = strings.Split(names, ",")
		}
	}
	req.RebalanceTimeoutMillis = -1
	if a.stringArg("rebalance", "") != "" || req.MemberEpoch == 0 {
		req.RebalanceTimeoutMillis = int32(a.duration("rebalance", "30s").Milliseconds())
	}
	if owned := a.stringArg("owned", ""); owned != "" || req.MemberEpoch == 0 {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, tp := range strings.Split(strings.Trim(owned, "-"), ",") {
			name, partition, ok := strings.Cut(tp, ":")
			if !ok {
				continue
			}
			p, _ := strconv.Atoi(partition)
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID:    topicIDFromName(name),
				Partitions: []int32{int32(p)},
			})
		}
	}
	return req
}

func formatAssignedPartitions(h assignedPartitions) string {
	var parts []string
	for _, topic := range sortedTopics(h) {
		for _, p := range h[topic] {
			parts = append(parts, fmt.Sprintf("%s:%d@%d", topicName(topic), p.partition, p.epoch))
		}
	}
	return "[" + strings.Join(parts, " ") + "]"
}

func formatAssignment(a Assignment) string {
	var parts []string
	for _, topic := range sortedTopics(a) {
		for _, p := range a[topic] {
			parts = append(parts, fmt.Sprintf("%s:%d", topicName(topic), p))
		}
	}
	return "[" + strings.Join(parts, " ") + "]"
}

func formatConsumerRecord(k recordKey, r coordinator.Record) string {
	g := newConsumerGroup(k.group)
	label := map[int16]string{
		keyConsumerGroupMetadata:                 "epoch",
		keyConsumerGroupMemberMetadata:           "member",
		keyConsumerGroupPartitionMetadata:        "topics",
		keyConsumerGroupTargetAssignmentMetadata: "assignment",
		keyConsumerGroupTargetAssignmentMember:   "target",
		keyConsumerGroupCurrentMemberAssignment:  "current",
		keyConsumerGroupRegularExpression:        "regex",
	}[k.recordType]
	name := strings.TrimSpace(label + " " + k.member)
	if r.Value == nil {
		return name + " tombstone"
	}
	if err := g.replay(k, r.Value); err != nil {
		return err.Error()
	}
	c := g.members[k.member]
	switch k.recordType {
	case keyConsumerGroupMetadata:
		return fmt.Sprintf("%s %d", name, g.epoch)
	case keyConsumerGroupTargetAssignmentMetadata:
		return fmt.Sprintf("%s %d", name, g.assignmentEpoch)
	case keyConsumerGroupTargetAssignmentMember:
		return fmt.Sprintf("%s %s", name, formatAssignment(g.target[k.member]))
	case keyConsumerGroupRegularExpression:
		return fmt.Sprintf("%s %v", name, g.regexes[k.member].topics)
	case keyConsumerGroupCurrentMemberAssignment:
		return fmt.Sprintf("%s epoch %d (previous %d) %s assigned %s revoking %s",
			name, c.epoch, c.previousEpoch, c.state,
			formatAssignedPartitions(c.assigned), formatAssignedPartitions(c.revoking))
	}
	text := fmt.Sprintf("%s subscribes %v", name, c.topics)
	if c.subscribedRegex() != "" {
		text += " and " + c.subscribedRegex()
	}
	if c.instanceID != nil {
		text += " instance " + *c.instanceID
	}
	if c.classic != nil {
		text += " classic"
	}
	return text
}

func formatConsumerResponse(a any) (string, bool) {
	switch r := a.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.ErrorCode != 0 {
			return fmt.Sprintf("%s: %s", errorCodeName(r.ErrorCode), stringOrNull(r.ErrorMessage)), true
		}
		s := fmt.Sprintf("epoch %d", r.MemberEpoch)
		if r.Assignment != nil {
			assignment := Assignment{}
			for _, t := range r.Assignment.Topics {
				assignment[t.TopicID] = t.Partitions
			}
			s += " " + formatAssignment(assignment)
		}
		if r.HeartbeatIntervalMillis != 5000 && r.HeartbeatIntervalMillis != 0 {
			s += fmt.Sprintf(" next in %d ms", r.HeartbeatIntervalMillis)
		}
		return s, true
	case []kmsg.ConsumerGroupDescribeResponseGroup:
		var b strings.Builder
		for _, g := range r {
			if g.ErrorCode != 0 {
				fmt.Fprintf(&b, "%s: %s", errorCodeName(g.ErrorCode), stringOrNull(g.ErrorMessage))
				continue
			}
			fmt.Fprintf(&b, "%s epoch %d assignment %d %s", g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName)
			for _, m := range g.Members {
				fmt.Fprintf(&b, "\n  %s epoch %d type %d subscribes %v assigned %v target %v",
					m.MemberID, m.MemberEpoch, m.MemberType,
					m.SubscribedTopics, formatDescribedAssignment(m.Assignment),
					formatDescribedAssignment(m.TargetAssignment))
			}
		}
		return b.String(), true
	}
	return "", false
}

func formatDescribedAssignment(a kmsg.Assignment) string {
	assignment := Assignment{}
	for _, t := range a.TopicPartitions {
		assignment[t.TopicID] = t.Partitions
	}
	return formatAssignment(assignment)
}

// dumpConsumerGroup formats a consumer group's persistent state and indexes for comparison.
func dumpConsumerGroup(g *consumerGroup) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s epoch %d hash %d assignment %d at %d %s settled %d classic %d %v %v %v %v %v\n",
		g.id, g.epoch, g.hash,
		g.assignmentEpoch, g.assignedAt, g.state(), g.reconciled, g.classicCount, g.staticMembers, g.byName, g.byRegex,
		g.byAssignor, g.supported)
	for _, id := range g.memberIDs() {
		c := g.members[id]
		fmt.Fprintf(&b, "%s %s %s %s %v %q %d %s %v | %d %d %s %s %s | %s\n",
			c.id, stringOrNull(c.instanceID), stringOrNull(c.rack), c.clientID, c.topics,
			c.subscribedRegex(), c.rebalanceTimeoutMs, stringOrNull(c.assignor), c.classic, c.epoch, c.previousEpoch,
			c.state,
			formatAssignedPartitions(c.assigned), formatAssignedPartitions(c.revoking), formatAssignment(g.target[id]))
	}
	for _, pattern := range slices.Sorted(maps.Keys(g.regexes)) {
		fmt.Fprintf(&b, "%s %v\n", pattern, g.regexes[pattern])
	}
	for _, topic := range sortedTopics(g.owners) {
		for _, p := range slices.Sorted(maps.Keys(g.owners[topic])) {
			fmt.Fprintf(&b, "%s-%d of %s\n", topicName(topic), p, g.owners[topic][p])
		}
	}
	return b.String()
}
