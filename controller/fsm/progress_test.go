package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// progressScenario has the active brokers 1 to 3 and one partition with min.insync.replicas=2.
type progressScenario struct {
	*scenario
	t *testing.T
}

func newProgressScenario(t *testing.T, replicas string) progressScenario {
	s := progressScenario{newScenario(t), t}
	s.run("register 1", "register 2", "register 3")
	for id := int32(1); id <= 3; id++ {
		s.report(id, metadata.ReplicaReport{})
	}
	s.run("create t assign=(0:" + replicas + ") config=(min.insync.replicas=2)")
	return s
}

func (s progressScenario) run(commands ...string) {
	for _, command := range commands {
		name, args, err := datadriven.ParseLine(command)
		require.NoError(s.t, err)
		s.runCommand(s.t, &datadriven.TestData{Cmd: name, CmdArgs: args})
	}
}

func (s progressScenario) partition() *metadata.Partition {
	return &s.image.TopicByName("t").Partitions[0]
}

func (s progressScenario) disableSelfRepair() {
	s.static = map[string]string{config.SelfRepairEnable.Name(): "false"}
}

// report sends r in two heartbeats, because one that unfences the broker causes no other election.
func (s progressScenario) report(id int32, r metadata.ReplicaReport) {
	for range 2 {
		req := &kmsg.BrokerHeartbeatRequest{
			BrokerID:              id,
			BrokerEpoch:           s.image.Broker(id).Epoch,
			CurrentMetadataOffset: s.image.Offset,
		}
		privatetag.ReplicaReport.Set(&req.UnknownTags, r.Encode())
		records, _ := s.machine.brokerHeartbeat(s.view(), req)
		s.apply(s.t, records)
	}
}

func (s progressScenario) cannotReach(id int32, others ...int32) {
	s.report(id, metadata.ReplicaReport{Suspected: others, Unreachable: others})
}

// reportLog reports a log whose records all have the same leader epoch.
func (s progressScenario) reportLog(id, lastEpoch int32, end int64) {
	s.reportPosition(id, logWithEpochs(metadata.EpochRange{Epoch: lastEpoch, End: end}))
}

func (s progressScenario) reportPosition(id int32, position metadata.LogPosition) {
	position.Topic = s.image.TopicByName("t").ID
	position.LeaderEpoch = s.partition().LeaderEpoch
	s.report(id, metadata.ReplicaReport{Logs: []metadata.LogPosition{position}})
}

// logWithEpochs returns the position of a log with the given epochs, the latest first.
func logWithEpochs(epochs ...metadata.EpochRange) metadata.LogPosition {
	position := metadata.LogPosition{LastEpoch: epochs[0].Epoch, EndOffset: epochs[0].End}
	if position.EndOffset > 0 {
		copy(position.Epochs[:], epochs)
	}
	return position
}

func TestUnreachableLeaderIsReplacedUntilItResponds(t *testing.T) {
	s := newProgressScenario(t, "1/2/3")
	s.cannotReach(1, 2, 3) // The fault affects both directions.
	s.cannotReach(2, 1)
	require.EqualValues(t, 1, s.partition().Leader, "one follower can still use the leader")
	s.cannotReach(3, 1)
	require.EqualValues(t, 2, s.partition().Leader)
	require.Len(t, s.partition().ISR, 3)
	s.run("balance")
	require.EqualValues(t, 2, s.partition().Leader, "the preferred leader is still unreachable")
	for id := int32(1); id <= 3; id++ {
		s.cannotReach(id)
	}
	s.run("balance")
	require.EqualValues(t, 1, s.partition().Leader)
}

func TestUnreachableLeaderIsReplacedFromELR(t *testing.T) {
	s := newProgressScenario(t, "1/2/3")
	s.run("isr t-0 by=1 members=(1,3)", "isr t-0 by=1 members=(1)")
	require.Equal(t, []int32{3}, s.partition().ELR)
	s.cannotReach(2, 1)
	require.EqualValues(t, 1, s.partition().Leader, "replica 2 may lack committed records")
	s.cannotReach(3, 1)
	require.EqualValues(t, 3, s.partition().Leader)
	require.Equal(t, []int32{1}, s.partition().ELR)
	require.Zero(t, s.partition().LeaderRecoveryState)
}

func TestUnreachableLeaderStaysIfNoReplicaIsBetter(t *testing.T) {
	// The leader may have acknowledged hours of records with acks=1, and the fault may be the follower's.
	for name, leave := range map[string]func(progressScenario){
		"the ELR member left long ago": func(s progressScenario) {
			s.run("isr t-0 by=1 members=(1)")
			s.now = s.now.Add(maxELRAge + time.Second)
		},
		"the ELR member was fenced": func(s progressScenario) { s.run("disconnect 2") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newProgressScenario(t, "1/2")
			leave(s)
			s.cannotReach(2, 1)
			require.Equal(t, []int32{2}, s.partition().ELR)
			require.False(t, s.image.Broker(2).Fenced)
			require.EqualValues(t, 1, s.partition().Leader)
		})
	}
	t.Run("all brokers are unreachable", func(t *testing.T) {
		s := newProgressScenario(t, "1/2/3")
		s.report(2, metadata.ReplicaReport{Suspected: []int32{1, 3}, Unreachable: []int32{1}})
		s.report(3, metadata.ReplicaReport{Suspected: []int32{1, 2}, Unreachable: []int32{1}})
		s.cannotReach(2, 1, 3)
		s.cannotReach(3, 1, 2)
		require.Zero(t, s.partition().LeaderEpoch)
	})
	t.Run("the only link is down", func(t *testing.T) {
		s := newProgressScenario(t, "1/2")
		s.report(1, metadata.ReplicaReport{Suspected: []int32{2}})
		s.cannotReach(2, 1)
		require.Zero(t, s.partition().LeaderEpoch)
	})
	t.Run("a follower sends no reports", func(t *testing.T) {
		s := newProgressScenario(t, "1/2/3")
		s.run("heartbeat 3")
		s.cannotReach(2, 1)
		require.Zero(t, s.partition().LeaderEpoch)
	})
	t.Run("self-repair is disabled", func(t *testing.T) {
		s := newProgressScenario(t, "1/2/3")
		s.disableSelfRepair()
		s.cannotReach(2, 1)
		s.cannotReach(3, 1)
		require.Zero(t, s.partition().LeaderEpoch)
	})
}

// newPowerLossScenario returns a partition whose last known leader is broker 3. All brokers have
// registered after an unclean shutdown, and are still fenced.
func newPowerLossScenario(t *testing.T) progressScenario {
	s := newProgressScenario(t, "1/2/3")
	s.run("disconnect 1", "disconnect 2", "disconnect 3", "register 1", "register 2", "register 3")
	require.True(t, s.partition().NeedsUncleanRecovery())
	require.Equal(t, []int32{3}, s.partition().LastKnownELR)
	return s
}

func TestRolledBackLastLeaderHasNoPrecedence(t *testing.T) {
	for name, c := range map[string]struct {
		logs map[int32]metadata.EpochRange
		want int32
	}{
		"its log has diverged": {
			map[int32]metadata.EpochRange{1: {Epoch: 2, End: 8}, 2: {Epoch: 2, End: 7}, 3: {Epoch: 1, End: 9}}, 1,
		},
		"its log is the longest": {map[int32]metadata.EpochRange{1: {End: 5}, 2: {End: 5}, 3: {End: 6}}, 3},
		"all logs are empty":     {map[int32]metadata.EpochRange{1: {}, 2: {}, 3: {}}, 1},
		"its log is empty":       {map[int32]metadata.EpochRange{1: {End: 5}, 2: {End: 6}, 3: {}}, 2},
		"its log is missing":     {map[int32]metadata.EpochRange{1: {End: 5}, 2: {End: 6}, 3: {End: -1}}, 2},
		"a replica is down":      {map[int32]metadata.EpochRange{1: {End: 5}, 3: {End: 5}}, metadata.NoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			s := newProgressScenario(t, "1/2/3")
			s.run("disconnect 1", "disconnect 2", "disconnect 3", "register 1", "register 2", "register 3 rolled-back")
			require.Empty(t, s.partition().LastKnownELR)
			for id, log := range c.logs {
				require.Equal(t, metadata.NoLeader, s.partition().Leader)
				s.reportLog(id, log.Epoch, log.End)
			}
			require.Equal(t, c.want, s.partition().Leader)
		})
	}
}

func TestComparisonWaitsUntilReturningDiskIsReported(t *testing.T) {
	s := newProgressScenario(t, "1/2/3")
	s.run("disconnect 1", "disconnect 2", "disconnect 3", "register 1", "register 2")
	s.run("register 3 rolled-back dirs=(200)")
	s.reportLog(1, 0, 5)
	s.reportLog(2, 0, 5)
	require.Equal(t, metadata.NoLeader, s.partition().Leader)
	s.assignReplica(3, metadata.UUID{15: 200})
	s.reportLog(3, 0, 6)
	require.EqualValues(t, 3, s.partition().Leader)
}

func TestUncleanRecoveryElectsByLastEpochThenEndOffset(t *testing.T) {
	// log takes the leader epoch and end offset of each epoch, in order.
	log := func(values ...int64) metadata.LogPosition {
		var epochs []metadata.EpochRange
		var start int64
		for pair := range slices.Chunk(values, 2) {
			epochs = slices.Insert(epochs, 0, metadata.EpochRange{Epoch: int32(pair[0]), Start: start, End: pair[1]})
			start = pair[1]
		}
		return logWithEpochs(epochs...)
	}
	type logs = [3]metadata.LogPosition
	for name, c := range map[string]struct {
		logs logs
		want int32
	}{
		"longest log":               {logs{log(0, 10), log(0, 5), log(0, 5)}, 1},
		"later epoch":               {logs{log(0, 10), log(0, 5, 1, 7), log(0, 5)}, 2},
		"last known leader on ties": {logs{log(0, 10), log(0, 10), log(0, 10)}, 3},
		"replica without a log":     {logs{log(-1, -1), log(0, 1), log(-1, 0)}, 2},
		// Broker 2 led epoch 1 and committed nothing. Broker 3 then committed its records of epoch 0.
		"diverged, shorter log":    {logs{log(0, 10), log(0, 5, 1, 7), log(0, 10)}, 3},
		"diverged, longer log":     {logs{log(0, 12), log(0, 5, 1, 20), log(0, 10)}, 1},
		"diverged in older epochs": {logs{log(0, 10), log(0, 5, 1, 15, 2, 20), log(0, 10)}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPowerLossScenario(t)
			for id := int32(3); id >= 1; id-- {
				require.EqualValues(t, metadata.NoLeader, s.partition().Leader, "broker %d has not reported", id)
				s.reportPosition(id, c.logs[id-1])
			}
			require.Equal(t, c.want, s.partition().Leader)
			require.Equal(t, []int32{c.want}, s.partition().ISR)
		})
	}
}

func TestUncleanRecoveryWaitsForResignedReplicaOnlyIfItsLogIsLongest(t *testing.T) {
	for end, want := range map[int64]int32{5: 2, 10: 2, 20: metadata.NoLeader} {
		s := newPowerLossScenario(t)
		assign := func(directory metadata.UUID) {
			change, _ := assignDirectory(s.view(), s.image.Broker(1), directory, s.image.TopicByName("t").ID, 0)
			s.apply(t, appendPartitionChange(nil, change))
		}
		assign(metadata.ResignedDirectory)
		s.reportLog(1, 0, end)
		s.reportLog(2, 0, 10)
		s.reportLog(3, 0, 5)
		require.Equal(t, want, s.partition().Leader, "end offset %d", end)
		if want == metadata.NoLeader {
			assign(metadata.UnassignedDirectory)
			require.EqualValues(t, 1, s.partition().Leader, "the replica has returned")
		}
	}
}

func TestHeartbeatResponseHasSyncLatencyOfPeers(t *testing.T) {
	for name, c := range map[string]struct {
		latencies [3]int64 // Zero is not reported.
		commands  []string
		want      int64 // For broker 1.
	}{
		"one slow broker":  {latencies: [3]int64{100, 2, 1}, want: 2},
		"two slow brokers": {latencies: [3]int64{100, 90, 1}, want: 90},
		"fenced peer":      {latencies: [3]int64{100, 90, 1}, commands: []string{"disconnect 2"}, want: 1},
		"one peer reports": {latencies: [3]int64{100, 0, 1}, want: 1},
		"no peer reports":  {latencies: [3]int64{100, 0, 0}},
	} {
		s := newProgressScenario(t, "1/2/3")
		heartbeat := func(id int32) (peers int64) {
			req := &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: s.image.Broker(id).Epoch}
			privatetag.ReplicaReport.Set(&req.UnknownTags, nil)
			if latency := c.latencies[id-1]; latency > 0 {
				privatetag.SyncLatency.Request().Set(&req.UnknownTags, latency)
			}
			_, resp := s.machine.brokerHeartbeat(s.view(), req)
			peers, _, err := privatetag.SyncLatency.Response().Get(&resp.UnknownTags)
			require.NoError(t, err)
			return peers
		}
		heartbeat(2)
		heartbeat(3)
		s.run(c.commands...)
		require.Equal(t, c.want, heartbeat(1), name)
	}
}

func TestBrokerWithBlockedMetadataIsFencedOnlyIfPeersAreBetter(t *testing.T) {
	for blocked, wantFenced := range map[int32]bool{1: true, 2: false, 3: false} {
		s := newProgressScenario(t, "1/2/3")
		report := metadata.ReplicaReport{MetadataBlocked: true}
		for id := int32(1); id <= blocked; id++ {
			s.report(id, report)
		}
		for id := int32(1); id <= blocked; id++ {
			req := &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: s.image.Broker(id).Epoch, WantFence: true}
			privatetag.ReplicaReport.Set(&req.UnknownTags, report.Encode())
			records, resp := s.machine.brokerHeartbeat(s.view(), req)
			s.apply(t, records)
			require.Equal(t, wantFenced, resp.IsFenced, "broker %d of %d blocked ones", id, blocked)
			require.Equal(t, wantFenced, s.image.Broker(id).Fenced)
		}
	}
}

func TestUncleanRecoveryWaitsForAbsentBrokerUnlessOverridden(t *testing.T) {
	for name, c := range map[string]struct {
		override func(progressScenario)
		want     int32
	}{
		"unclean election": {func(s progressScenario) {
			change, _ := electLeader(s.view(), "t", s.image.TopicByName("t"), 0, true)
			s.apply(s.t, appendPartitionChange(nil, change))
		}, 2},
		"broker is unregistered":  {func(s progressScenario) { s.run("unregister 1"); s.reportLog(3, 0, 5) }, 2},
		"broker sends no reports": {func(s progressScenario) { s.run("heartbeat 1") }, 3},
		"self-repair is disabled": {func(s progressScenario) { s.disableSelfRepair(); s.reportLog(3, 0, 5) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPowerLossScenario(t)
			s.reportLog(3, 0, 5)
			s.reportLog(2, 0, 10)
			s.run("balance", "reconcile")
			require.EqualValues(t, metadata.NoLeader, s.partition().Leader)
			c.override(s)
			require.Equal(t, c.want, s.partition().Leader)
		})
	}
}

func TestUncleanElectionPrefersLastLeaderThatHasNotReported(t *testing.T) {
	s := newPowerLossScenario(t)
	s.reportLog(2, 0, 10)
	s.report(3, metadata.ReplicaReport{})
	change, _ := electLeader(s.view(), "t", s.image.TopicByName("t"), 0, true)
	s.apply(t, appendPartitionChange(nil, change))
	require.EqualValues(t, 3, s.partition().Leader)
}

func TestBrokerThatStopsApplyingMetadataIsFenced(t *testing.T) {
	for name, c := range map[string]struct {
		// behind is each broker's metadata lag. It stays constant in a cluster without changes.
		behind         [3]int64
		advancing      bool
		disabled       bool
		controlRecords bool // The broker lacks only control records.
		apacheKafka    bool
		unreplicated   string // The assignment of a further topic.
		wantFenced     bool
	}{
		"Apache Kafka broker":      {behind: [3]int64{2, 0, 0}, apacheKafka: true},
		"one broker":               {behind: [3]int64{2, 0, 0}, wantFenced: true},
		"leads the only replica":   {behind: [3]int64{2, 0, 0}, unreplicated: "1"},
		"a peer leads one":         {behind: [3]int64{2, 0, 0}, unreplicated: "2", wantFenced: true},
		"control records":          {behind: [3]int64{2, 0, 0}, controlRecords: true},
		"most brokers":             {behind: [3]int64{2, 2, 0}},
		"all brokers":              {behind: [3]int64{2, 2, 2}},
		"all at different offsets": {behind: [3]int64{4, 3, 2}},
		"slow but advancing":       {behind: [3]int64{2, 0, 0}, advancing: true},
		"self-repair is disabled":  {behind: [3]int64{2, 0, 0}, disabled: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newProgressScenario(t, "1/2/3")
			if c.disabled {
				s.disableSelfRepair()
			}
			if c.unreplicated != "" {
				s.run("create u assign=(0:" + c.unreplicated + ")")
			}
			offset := s.image.Offset
			heartbeat := func(id int32, offset int64) {
				req := &kmsg.BrokerHeartbeatRequest{
					BrokerID: id, BrokerEpoch: s.image.Broker(id).Epoch, CurrentMetadataOffset: offset,
				}
				if !c.apacheKafka {
					var report metadata.ReplicaReport
					privatetag.ReplicaReport.Set(&req.UnknownTags, report.Encode())
				}
				records, _ := s.machine.brokerHeartbeat(s.view(), req)
				s.apply(t, records)
			}
			s.heartbeats = NewHeartbeatManager(s.image, NoBroker, 9*time.Second, s.now) // Forget the offsets.
			for second := range 60 {
				s.now = s.now.Add(time.Second)
				if c.advancing && second%20 == 0 {
					offset++
				}
				if !c.controlRecords {
					s.heartbeats.LastRecordOffset = offset
				}
				for i, behind := range c.behind {
					heartbeat(int32(i)+1, offset-behind)
				}
				require.False(t, second < 29 && s.image.Broker(1).Fenced)
			}
			require.Equal(t, c.wantFenced, s.image.Broker(1).Fenced)
			require.False(t, s.image.Broker(2).Fenced)
			heartbeat(1, s.image.Offset)
			require.False(t, s.image.Broker(1).Fenced, "the broker returns once it advances")
		})
	}
}

func TestLastReplicaThatResignsIsMarkedDegraded(t *testing.T) {
	s := newProgressScenario(t, "1/2/3")
	s.run("disconnect 2", "disconnect 3")
	topicID := s.image.TopicByName("t").ID
	change, code := assignDirectory(s.view(), s.image.Broker(1), metadata.ResignedDirectory, topicID, 0)
	require.Nil(t, code)
	require.NotNil(t, change)
	require.Contains(t, change.Directories, metadata.DegradedDirectory)
}
