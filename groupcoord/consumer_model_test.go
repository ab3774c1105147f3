package groupcoord

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/testutil/testtier"
)

type topicPartition struct {
	topic     UUID
	partition int32
}

// consumerClient is a simulated client of the consumer protocol.
type consumerClient struct {
	group      string
	instance   *string
	id         string
	epoch      int32 // 0 if the client must join
	topics     []string
	regex      *string
	consuming  map[topicPartition]bool // partitions being consumed
	assignment map[topicPartition]bool // last assignment received
	full       bool                    // send all fields in the next heartbeat
}

// consumerModel drives the state machine with simulated clients and checks the protocol's
// guarantees.
type consumerModel struct {
	t         *testing.T
	rand      *rand.Rand
	m         *Machine
	settings  Settings
	interval  time.Duration
	now       time.Time
	ids       int
	token     coordinator.Token
	topics    map[string]int32
	view      *fakeTopics
	clients   []*consumerClient
	classics  []*classicClient
	waiting   map[coordinator.Token]*classicClient
	ending    bool                          // final phase, in which no member leaves
	migrating bool                          // use few consumer protocol members, which leave often
	log       map[string]coordinator.Record // compacted log, by record key
	epochs    map[string]int32              // last epoch by record key; must not decrease
	counts    map[string]int
}

func newConsumerModel(t *testing.T, seed uint64) *consumerModel {
	m := &consumerModel{
		t:       t,
		rand:    rand.New(rand.NewPCG(seed, 2)),
		now:     time.UnixMilli(1_000_000),
		topics:  map[string]int32{"t1": 4, "t2": 3},
		log:     map[string]coordinator.Record{},
		epochs:  map[string]int32{},
		counts:  map[string]int{},
		waiting: map[coordinator.Token]*classicClient{},
	}
	m.view = newFakeTopics(1, m.topics)
	m.settings = Settings{
		OffsetMetadataMaxBytes: 10, OffsetsRetention: 1000 * time.Hour, ExpiryInterval: time.Hour,
		MaxBatchBytes: func() int { return 1 << 20 },
		Topics:        func() Topics { return m.view },
		NewMemberID:   func() string { m.ids++; return strconv.Itoa(m.ids) },
		Consumer:      consumerTestSettings(func() time.Duration { return m.interval }),
	}
	m.settings.Consumer.MaxSize, m.settings.MaxSize = 6, 6
	consumers, classics := 12, 4
	if m.migrating = seed%2 == 1; m.migrating {
		consumers, classics = 4, 6
	}
	for i := range consumers {
		c := &consumerClient{group: fmt.Sprintf("g%d", i%2)}
		if i%3 == 0 {
			name := fmt.Sprintf("i%d", i)
			c.instance = &name
		}
		m.clients = append(m.clients, c)
	}
	for i := range classics {
		m.classics = append(m.classics, &classicClient{group: fmt.Sprintf("g%d", i%2)})
	}
	m.restart()
	return m
}

func (m *consumerModel) restart() {
	m.m = NewMachine(m.settings)
	m.waiting = map[coordinator.Token]*classicClient{}
	for _, c := range m.classics {
		c.awaitingResponse = false
	}
	for _, r := range m.log {
		require.NoError(m.t, m.m.Replay(0, -1, r))
	}
	m.apply(m.m.OnLoaded(m.now))
}

func (m *consumerModel) apply(o coordinator.Result) {
	for _, r := range o.Records {
		require.NoError(m.t, m.m.Replay(0, -1, r))
		if r.Value == nil {
			delete(m.log, string(r.Key))
			delete(m.epochs, string(r.Key))
			continue
		}
		m.log[string(r.Key)] = r
		m.checkEpoch(r)
	}
	for _, e := range o.Events {
		if e.Message == "downgraded consumer group to classic group" {
			m.counts["consumer to classic"]++
		}
	}
	defer func() {
		for _, resp := range runRegexRefreshes(m.m, m.now, m.view, o) {
			m.apply(resp)
		}
	}()
	for _, reply := range o.Replies {
		if c := m.waiting[reply.Token]; c != nil {
			delete(m.waiting, reply.Token)
			m.handleClassicResponse(c, reply.Response)
		}
	}
	if len(o.Records) == 0 {
		return
	}
	// A request affects one group; timers and loading may affect several.
	k, err := parseKey(o.Records[0].Key)
	require.NoError(m.t, err)
	for id, g := range groupsOfType[*consumerGroup](m.m) {
		if id == k.group || len(o.Replies) == 0 {
			m.checkOwners(g)
		}
	}
}

// checkEpoch fails if a record's epoch is lower than that of the previous record with the same key.
func (m *consumerModel) checkEpoch(r coordinator.Record) {
	k, err := parseKey(r.Key)
	require.NoError(m.t, err)
	g := newConsumerGroup(k.group)
	var epoch int32
	switch k.recordType {
	case keyConsumerGroupMetadata:
		require.NoError(m.t, g.replay(k, r.Value))
		epoch = g.epoch
	case keyConsumerGroupTargetAssignmentMetadata:
		require.NoError(m.t, g.replay(k, r.Value))
		epoch = g.assignmentEpoch
	case keyConsumerGroupCurrentMemberAssignment:
		require.NoError(m.t, g.replay(k, r.Value))
		if epoch = g.members[k.member].epoch; epoch == staticLeaveEpoch {
			return
		}
	default:
		return
	}
	if epoch < m.epochs[string(r.Key)] {
		m.t.Fatalf("%s: epoch decreased from %d", formatRecord(r), m.epochs[string(r.Key)])
	}
	m.epochs[string(r.Key)] = epoch
}

// checkOwners fails if a partition is owned or consumed by more than one member.
func (m *consumerModel) checkOwners(g *consumerGroup) {
	owners, inUse := map[topicPartition]string{}, map[topicPartition]string{}
	for _, c := range g.members {
		for _, h := range [...]assignedPartitions{c.assigned, c.revoking} {
			for topic, list := range h {
				for _, p := range list {
					tp := topicPartition{topic, p.partition}
					if other := owners[tp]; other != "" {
						m.t.Fatalf("%s-%d is owned by both %s and %s:\n%s",
							topicName(topic), p.partition, other, c.id, dumpConsumerGroup(g))
					}
					owners[tp] = c.id
				}
			}
		}
	}
	use := func(group, id string, epoch int32, uses map[topicPartition]bool) {
		if group != g.id || g.members[id] == nil || epoch <= 0 {
			return // a fenced client may still be consuming, but its commits are rejected
		}
		for tp := range uses {
			if other := inUse[tp]; other != "" && other != id {
				m.t.Fatalf("%s-%d is consumed by both %s and %s:\n%s",
					topicName(tp.topic), tp.partition, other, id, dumpConsumerGroup(g))
			}
			inUse[tp] = id
		}
	}
	for _, c := range m.clients {
		use(c.group, c.id, c.epoch, c.consuming)
	}
	for _, c := range m.classics {
		use(c.group, c.id, c.generation, c.consuming)
	}
}

func (m *consumerModel) randomOperation() {
	c := m.clients[m.rand.IntN(len(m.clients))]
	switch n := m.rand.IntN(1000); {
	case n < 550 && !m.migrating, n < 150:
		m.sendHeartbeat(c, m.rand.IntN(3) > 0)
	case n < 700:
		m.stepClassicClient(m.classics[m.rand.IntN(len(m.classics))])
	case n < 720, m.migrating && n > 900 && n < 960:
		m.leave(c, leaveGroupEpoch)
	case n < 730 && c.instance != nil:
		m.leave(c, staticLeaveEpoch)
	case n < 750:
		m.subscribe(c)
		c.full = true
	case n < 752:
		// The client crashes and restarts.
		c.id, c.epoch, c.consuming, c.assignment = "", 0, nil, nil
	case n < 754:
		m.restart()
	case n < 760:
		m.changeTopics()
	case n < 765:
		m.interval = time.Duration(m.rand.IntN(2)) * time.Second
	case n < 775:
		m.token++
		m.apply(m.m.Rebalance(m.now, m.token, c.group))
	default:
		m.advanceClock(time.Duration(m.rand.IntN(3000)) * time.Millisecond)
	}
}

func (m *consumerModel) advanceClock(d time.Duration) {
	m.now = m.now.Add(d)
	for range 100 {
		if wake := m.m.NextDeadline(); wake.After(m.now) {
			break
		}
		m.apply(m.m.Tick(m.now))
	}
}

func (m *consumerModel) changeTopics() {
	name := "t" + strconv.Itoa(m.rand.IntN(4))
	switch n, exists := m.topics[name]; {
	case !exists:
		m.topics[name] = int32(1 + m.rand.IntN(4))
	case m.rand.IntN(3) == 0:
		delete(m.topics, name)
	default:
		m.topics[name] = min(n+1, 8)
	}
	m.view = newFakeTopics(m.view.version+1, m.topics)
}

func (m *consumerModel) subscribe(c *consumerClient) {
	c.topics, c.regex = []string{}, nil
	for i := range 4 {
		if m.rand.IntN(2) == 0 {
			c.topics = append(c.topics, "t"+strconv.Itoa(i))
		}
	}
	pattern := [...]string{"", "t[12]", "t.*"}[m.rand.IntN(3)]
	c.regex = &pattern
}

// sendHeartbeat sends a heartbeat. If reconciled is true, the client first applies its last
// assignment.
func (m *consumerModel) sendHeartbeat(c *consumerClient, reconciled bool) {
	if reconciled {
		c.applyAssignment()
		if g := m.m.findConsumerGroup(c.group); g != nil && m.rand.IntN(4) == 0 {
			m.checkOwners(g)
		}
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.InstanceID, req.MemberEpoch = 1, c.group, c.instance, c.epoch
	if c.id == "" {
		c.id = m.settings.NewMemberID()
	}
	if c.topics == nil {
		m.subscribe(c)
	}
	req.MemberID = c.id
	if c.epoch == 0 || c.full {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.SubscribedTopicRegex = 5000, c.topics, c.regex
		c.full = false
	}
	if req.RebalanceTimeoutMillis != -1 || reconciled || m.rand.IntN(2) == 0 {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for tp := range c.consuming {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID:    tp.topic,
				Partitions: []int32{tp.partition},
			})
		}
	}
	resp := m.send(req)
	if m.rand.IntN(20) == 0 {
		// Simulate a lost response. The client discards its pending assignment: if it applied one
		// after reporting that it had not, the protocol could protect other members only by
		// rejecting its commits.
		c.full, c.assignment = true, nil
		return
	}
	m.handleResponse(c, resp)
}

func (m *consumerModel) send(req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	if apiErr := m.settings.CheckConsumerHeartbeat(req); apiErr != nil {
		m.t.Fatal(*apiErr.ErrorMessage)
	}
	m.token++
	classic := m.m.findClassicGroup(req.Group)
	o := m.m.ConsumerGroupHeartbeat(m.now, m.token, Client{ID: "c"}, req, resolveRequestRegex(req, m.view))
	m.apply(o)
	i := slices.IndexFunc(o.Replies, func(r coordinator.Reply) bool { return r.Token == m.token })
	require.GreaterOrEqual(m.t, i, 0)
	resp := o.Replies[i].Response.(*kmsg.ConsumerGroupHeartbeatResponse)
	m.counts[errorCodeName(resp.ErrorCode)]++
	if classic != nil && len(classic.members) > 0 && m.m.findConsumerGroup(req.Group) != nil {
		m.counts["classic to consumer"]++
	}
	if resp.ErrorCode != 0 {
		require.Empty(m.t, o.Records, "a rejected request must not write records")
	}
	return resp
}

// applyAssignment switches the client to the last assignment that it received.
func (c *consumerClient) applyAssignment() {
	if c.assignment == nil {
		return
	}
	c.consuming = map[topicPartition]bool{}
	for tp := range c.assignment {
		c.consuming[tp] = true
	}
}

func (m *consumerModel) handleResponse(c *consumerClient, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	switch errorCodeName(resp.ErrorCode) {
	case "ok":
		c.epoch = resp.MemberEpoch
	case "UNRELEASED_INSTANCE_ID", "GROUP_MAX_SIZE_REACHED":
		return
	case "FENCED_INSTANCE_ID":
		c.id, c.epoch, c.consuming, c.assignment = "", 0, nil, nil
		return
	default:
		c.epoch, c.consuming, c.assignment = 0, nil, nil
		return
	}
	if resp.Assignment == nil {
		return
	}
	c.assignment = map[topicPartition]bool{}
	for _, t := range resp.Assignment.Topics {
		for _, p := range t.Partitions {
			c.assignment[topicPartition{t.TopicID, p}] = true
		}
	}
}

func (m *consumerModel) leave(c *consumerClient, epoch int32) {
	if c.id == "" {
		return
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.InstanceID = 1, c.group, c.id, epoch, c.instance
	c.consuming, c.assignment, c.epoch = nil, nil, 0
	m.send(req)
	c.id = ""
}

// requireConvergence sends heartbeats until the groups are stable and checks that every partition
// is assigned.
func (m *consumerModel) requireConvergence() {
	m.interval, m.ending = 0, true
	for range 30 {
		m.advanceClock(100 * time.Millisecond)
		for _, c := range m.clients {
			m.sendHeartbeat(c, true)
		}
		for range 4 {
			for _, c := range m.classics {
				m.stepClassicClient(c)
			}
		}
	}
	m.advanceClock(44 * time.Second) // let the sessions of crashed clients expire
	for range 30 {
		m.advanceClock(2 * time.Second)
		for _, c := range m.clients {
			m.sendHeartbeat(c, true)
		}
		for range 4 {
			for _, c := range m.classics {
				m.stepClassicClient(c)
			}
		}
	}
	for _, g := range groupsOfType[*consumerGroup](m.m) {
		require.Equal(m.t, ConsumerStable, g.state(), dumpConsumerGroup(g))
		held := map[topicPartition]bool{}
		for _, c := range g.members {
			for topic, list := range c.assigned {
				for _, p := range list {
					held[topicPartition{topic, p.partition}] = true
				}
			}
		}
		for name := range g.subscribedTopics() {
			for p := range m.topics[name] {
				require.True(m.t, held[topicPartition{topicIDFromName(name), p}], "%s-%d is unassigned:\n%s", name, p,
					dumpConsumerGroup(g))
			}
		}
	}
}

// TestConsumerGroupInvariantsUnderRandomOperations mixes both protocols and checks that:
//   - no partition is owned or consumed by two members
//   - epochs never decrease
//   - a rejected request writes no records
//   - the in-memory state equals a replay of the log
//   - once faults stop, groups become stable with every partition assigned
func TestConsumerGroupInvariantsUnderRandomOperations(t *testing.T) {
	testtier.Require(t, testtier.CI)
	// The heap is small, so the default setting would collect constantly.
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	const seeds = 20
	operations := 1_000_000
	if testtier.RaceEnabled {
		// The state machine has no goroutines, so the race detector only slows it down.
		operations = 100_000
	}
	counts := map[string]int{}
	for seed := range uint64(seeds) {
		m := newConsumerModel(t, seed)
		for i := range operations / seeds {
			m.randomOperation()
			if i%5000 == 0 {
				s := &machineHarness{m: m.m, now: m.now, settings: m.settings}
				for _, r := range m.log {
					s.log = append(s.log, r)
				}
				requireStateMatchesReplay(t, s)
			}
		}
		m.requireConvergence()
		for name, n := range m.counts {
			counts[name] += n
		}
	}
	t.Log(counts)
	for _, name := range []string{
		"classic to consumer", "consumer to classic", "classic assigned by the coordinator",
		"classic assigned by its leader",
		"ok", "UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH", "UNRELEASED_INSTANCE_ID", "GROUP_MAX_SIZE_REACHED",
		"FENCED_INSTANCE_ID",
	} {
		require.NotZero(t, counts[name], "the random operations never produced %q", name)
	}
}
