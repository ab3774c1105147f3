package groupcoord

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord/streams"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/testutil/testtier"
)

// streamsClient models one stream thread.
type streamsClient struct {
	id, process string
	instance    *string
	epoch       int32
	// running holds the tasks that the thread runs, and received its latest assignment.
	running, received streams.Assignment
}

// streamsModel drives a Machine with clients that lose responses, revoke slowly, crash and leave.
type streamsModel struct {
	*testing.T
	rng      *rand.Rand
	now      time.Time
	topics   *fakeTopics
	standbys int
	machine  *Machine
	log      []coordinator.Record
	clients  []*streamsClient
	joins    int
}

func modelTopology() *streams.Topology {
	return &streams.Topology{Subtopologies: []streams.Subtopology{
		{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"rep"}},
		{
			SubtopologyID:           "1",
			RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "rep", NumPartitions: 3}},
			StateChangelogTopics:    []kmsg.TopicInfo{{Topic: "log"}},
		},
	}}
}

func newStreamsModel(t *testing.T, seed uint64) *streamsModel {
	s := &streamsModel{T: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), standbys: int(seed % 3)}
	s.setInputPartitions(4)
	s.machine = s.load()
	return s
}

func (s *streamsModel) setInputPartitions(n int32) {
	s.topics = newFakeTopics(s.now.UnixNano(), map[string]int32{"in": n, "rep": 3, "log": 3})
}

// load returns a Machine that has replayed the log, compacted half of the time.
func (s *streamsModel) load() *Machine {
	m := NewMachine(Settings{
		ExpiryInterval: 24 * time.Hour, OffsetsRetention: 24 * time.Hour, OffsetMetadataMaxBytes: 100,
		Topics: func() Topics { return s.topics }, MaxBatchBytes: func() int { return 1 << 20 },
		StreamsConfig: func(string) config.StreamsGroupConfig {
			return config.StreamsGroupConfig{
				SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second, AssignmentInterval: time.Second,
				InitialRebalanceDelay: time.Second, MaxSize: 100, StandbyReplicas: s.standbys,
			}
		},
	})
	compacted, last := s.rng.IntN(2) == 0, map[string]int{}
	for i, r := range s.log {
		last[string(r.Key)] = i
	}
	for i, r := range s.log {
		if !compacted || last[string(r.Key)] == i {
			require.NoError(s, m.Replay(int64(i), -1, r))
		}
	}
	require.Empty(s, m.OnLoaded(s.now).Records)
	return m
}

func (s *streamsModel) apply(result coordinator.Result) any {
	s.log = append(s.log, result.Records...)
	if len(result.Replies) == 0 {
		return nil
	}
	return result.Replies[0].Response
}

func (s *streamsModel) describe(m *Machine) kmsg.StreamsGroupDescribeResponseGroup {
	return s.apply(m.StreamsDescribe(s.now, 1, []string{"g"})).([]kmsg.StreamsGroupDescribeResponseGroup)[0]
}

func (s *streamsModel) send(c *streamsClient, epoch int32) *kmsg.StreamsGroupHeartbeatResponse {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.InstanceID = "g", c.id, epoch, c.instance
	if epoch == joinGroupEpoch {
		req.RebalanceTimeoutMillis, req.Topology, req.ProcessID = 30_000, modelTopology(), &c.process
		req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: c.process, Port: 1}
	}
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = c.running[streams.Active].IDs(),
		c.running[streams.Standby].IDs(), []kmsg.TaskIDs{}
	require.Nil(s, CheckStreamsHeartbeat(req))
	return s.apply(s.machine.StreamsGroupHeartbeat(s.now, 1, Client{ID: c.id}, req)).(StreamsHeartbeatResult).Response
}

func (s *streamsModel) heartbeat(c *streamsClient, lost bool) {
	switch resp := s.send(c, c.epoch); {
	case lost:
	case resp.ErrorCode == kerr.UnknownMemberID.Code || resp.ErrorCode == kerr.FencedMemberEpoch.Code:
		c.epoch, c.running, c.received = joinGroupEpoch, streams.Assignment{}, streams.Assignment{}
	case resp.ErrorCode == kerr.UnreleasedInstanceID.Code:
	default:
		require.Zero(s, resp.ErrorCode, resp.ErrorMessage)
		if c.epoch = resp.MemberEpoch; resp.ActiveTasks != nil {
			c.received = streams.Assignment{streams.NewTasks(resp.ActiveTasks), streams.NewTasks(resp.StandbyTasks)}
		}
	}
}

// reconcile makes the client run the tasks that it last received. Like the Java client, it starts
// new tasks and revokes old ones before its next heartbeat, or else revokes none.
func (c *streamsClient) reconcile() { c.running = c.received }

func (s *streamsModel) advance(d time.Duration) {
	s.now = s.now.Add(d)
	s.apply(s.machine.Tick(s.now))
	// A client stops its tasks when its own timeouts expire, which is before the coordinator's.
	for _, c := range s.clients {
		if g := s.machine.findStreamsGroup("g"); g == nil || g.members[c.id] == nil {
			c.running, c.received = streams.Assignment{}, streams.Assignment{}
		}
	}
}

func (s *streamsModel) step() {
	if len(s.clients) == 0 || len(s.clients) < 6 && s.rng.IntN(25) == 0 {
		s.joins++
		c := &streamsClient{id: fmt.Sprint("m", s.joins), process: fmt.Sprint("p", s.rng.IntN(3))}
		if s.rng.IntN(3) == 0 {
			c.instance = new(c.process + "-static")
		}
		s.clients = append(s.clients, c)
	}
	i := s.rng.IntN(len(s.clients))
	switch c, n := s.clients[i], s.rng.IntN(100); {
	case n < 60:
		if c.received.Len() > 0 && !c.running.Contains(c.received) {
			c.reconcile()
		}
		s.heartbeat(c, s.rng.IntN(6) == 0)
	case n < 80:
		c.reconcile()
	case n < 92:
		s.advance(time.Duration(s.rng.IntN(4000)) * time.Millisecond)
	case n < 95:
		c.running = streams.Assignment{}
		if epoch := -s.rng.Int32N(3); epoch == leaveGroupEpoch || epoch == staticLeaveEpoch && c.instance != nil {
			s.send(c, epoch) // Otherwise the client crashes.
		}
		s.clients = append(s.clients[:i], s.clients[i+1:]...)
	case n < 96:
		s.advance(time.Millisecond)
		s.setInputPartitions(s.rng.Int32N(6)) // 0 deletes the topic.
	default:
		successor := s.load()
		require.Equal(s, s.describe(s.machine), s.describe(successor), "the log must reproduce the group")
		s.machine = successor
	}
}

// checkExclusive requires that no task is active on two clients or present twice in one process.
func (s *streamsModel) checkExclusive() {
	active, inProcess := map[streams.Task]string{}, map[string]string{}
	for _, c := range s.clients {
		for _, a := range []streams.Assignment{c.running, c.received} {
			for role, tasks := range a {
				for task := range tasks {
					key := fmt.Sprint(c.process, task)
					if other, taken := inProcess[key]; taken && other != c.id {
						s.Fatalf("%s and %s both have %s", other, c.id, key)
					}
					if inProcess[key] = c.id; streams.Role(role) != streams.Active {
						continue
					}
					if other, taken := active[task]; taken && other != c.id {
						s.Fatalf("%v is active on %s and %s", task, other, c.id)
					}
					active[task] = c.id
				}
			}
		}
	}
}

// converge runs the clients without faults until crashed members have expired.
func (s *streamsModel) converge() {
	s.advance(time.Millisecond)
	s.setInputPartitions(4)
	for range 30 {
		for _, c := range s.clients {
			s.heartbeat(c, false)
			c.reconcile()
			s.checkExclusive()
		}
		s.advance(2 * time.Second)
	}
}

func TestStreamsModelKeepsTasksExclusiveAndConverges(t *testing.T) {
	seeds := testtier.Sized[uint64]{Quick: 4, CI: 40}.Get(t)
	for seed := range seeds {
		s := newStreamsModel(t, seed)
		for range 600 {
			s.step()
			s.checkExclusive()
		}
		if len(s.clients) == 0 {
			s.clients = append(s.clients, &streamsClient{id: "last", process: "p0"})
		}
		s.converge()
		active := 0
		for _, c := range s.clients {
			active += len(c.running[streams.Active])
		}
		require.Equal(t, "Stable", s.describe(s.machine).State, "seed %d", seed)
		require.Equal(t, 4+3, active, "seed %d", seed)
	}
}

func TestStreamsCommitIsFencedAfterTaskMoves(t *testing.T) {
	s := newStreamsModel(t, 0)
	a := &streamsClient{id: "a", process: "a"}
	s.clients = []*streamsClient{a}
	s.converge()
	oldEpoch := a.epoch
	s.clients = append(s.clients, &streamsClient{id: "b", process: "b"})
	s.converge()
	for p := range int32(4) {
		c := &Commit{Group: "g", MemberID: "a", Generation: oldEpoch, RetentionMs: -1, SupportsMemberEpoch: true,
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic:      "in",
				Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p}},
			}}}
		want := kerr.StaleMemberEpoch.Code
		if a.running[streams.Active].Has(streams.Task{Subtopology: "0", Partition: p}) {
			want = 0
		}
		require.Equal(t, want,
			s.apply(s.machine.OffsetCommit(s.now, 1, c)).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
	}
}

func TestStreamsHeartbeatRejectsTooManyTasks(t *testing.T) {
	s := newStreamsModel(t, 0)
	s.setInputPartitions(100_000)
	require.Equal(t, kerr.UnknownServerError.Code, s.send(&streamsClient{id: "a"}, joinGroupEpoch).ErrorCode)
	require.Empty(t, s.log)
	require.Empty(t, s.machine.groups)
}

func TestStreamsGroupIsAssignedAgainAfterEviction(t *testing.T) {
	s := newStreamsModel(t, 0)
	c := &streamsClient{id: "m", process: "p", instance: new("static")}
	for range 2 {
		for range 4 {
			s.heartbeat(c, false /* lost */)
			c.reconcile()
			s.advance(time.Second)
		}
		g := s.apply(s.machine.DescribeMembership(s.now, 1, "g")).(*Membership)
		require.True(t, g.IsStable)
		require.Equal(t, []string{"in", "rep"}, g.Topics)
		require.Len(t, g.Members[0].Assigned, 4+3)

		require.Equal(t, Disturbance{Err: ErrGroupType}, s.apply(s.machine.Rebalance(s.now, 1, "g")))
		require.Equal(t, Disturbance{Evicted: []string{"m"}}, s.apply(s.machine.Evict(s.now, 1, "g", "static")))
		s.machine = s.load()
		require.Empty(t, s.describe(s.machine).Members)
	}
}
