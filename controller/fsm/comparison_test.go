package fsm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// newWaitScenario returns a partition whose leader 1 has 10 records and waits for broker 2, which is down.
// Broker 3 runs, but is not eligible.
func newWaitScenario(t *testing.T) progressScenario {
	s := newProgressScenario(t, "1/2/3")
	s.run("isr t-0 by=1 members=(1,2)", "disconnect 2")
	s.reportLog(1, 0, 10)
	require.EqualValues(t, 1, s.partition().Leader)
	require.Equal(t, []int32{2}, s.partition().ELR)
	return s
}

func (s progressScenario) electUncleanly() {
	records, _ := s.machine.electLeaders(s.view(), &kmsg.ElectLeadersRequest{ElectionType: uncleanElection})
	s.apply(s.t, records)
}

func (s progressScenario) assignReplica(id int32, directory metadata.UUID) {
	change, _ := assignDirectory(s.view(), s.image.Broker(id), directory, s.image.TopicByName("t").ID, 0)
	s.apply(s.t, appendPartitionChange(nil, change))
}

func TestComparisonElectsLongestRunningLog(t *testing.T) {
	endings := map[string]func(progressScenario){
		"election": progressScenario.electUncleanly,
		"config": func(s progressScenario) {
			s.static = map[string]string{config.UncleanLeaderElectionEnable.Name(): "true"}
		},
		"election without a leader": func(s progressScenario) {
			s.assignReplica(1, metadata.LostDirectory)
			s.assignReplica(1, metadata.UnassignedDirectory)
			require.Equal(s.t, metadata.NoLeader, s.partition().Leader)
			s.electUncleanly()
			require.True(s.t, s.partition().NeedsUncleanRecovery())
		},
	}
	for name, c := range map[string]struct {
		replica3 func(progressScenario)
		want     int32
	}{
		"longer":        {func(s progressScenario) { s.reportLog(3, 0, 20) }, 3},
		"equal":         {func(s progressScenario) { s.reportLog(3, 0, 10) }, 1},
		"shorter":       {func(s progressScenario) { s.reportLog(3, 0, 5) }, 1},
		"unusable":      {func(s progressScenario) { s.reportLog(3, -1, -1) }, 1},
		"diverged":      {func(s progressScenario) { s.reportLog(3, 1, 20) }, 1},
		"stops":         {func(s progressScenario) { s.run("disconnect 3") }, 1},
		"cannot report": {func(s progressScenario) { s.run("heartbeat 3") }, 1},
		"never reports": {func(s progressScenario) {
			s.now = s.now.Add(comparisonTimeout)
			s.report(3, metadata.ReplicaReport{})
		}, 1},
		"was reported lost": {func(s progressScenario) {
			s.assignReplica(3, metadata.LostDirectory)
			s.reportLog(3, 0, 20)
			s.assignReplica(3, metadata.UnassignedDirectory)
		}, 3},
	} {
		for ending, endWait := range endings {
			t.Run(ending+"/"+name, func(t *testing.T) {
				s := newWaitScenario(t)
				endWait(s)
				s.reportLog(1, 0, 10)
				s.reportLog(1, 0, 10) // In the epoch without a leader.
				require.True(t, s.partition().NeedsUncleanRecovery())
				c.replica3(s)
				require.Equal(t, c.want, s.partition().Leader)
				require.Equal(t, LeaderRecovering, s.partition().LeaderRecoveryState)
				require.False(t, s.heartbeats.hasComparisons(s.image))
			})
		}
	}
}

func TestComparisonWaitsForLeaderThatStopsBeforeItReports(t *testing.T) {
	s := newWaitScenario(t)
	s.electUncleanly()
	s.run("disconnect 1")
	s.now = s.now.Add(comparisonTimeout)
	s.reportLog(3, 0, 5)
	require.Equal(t, metadata.NoLeader, s.partition().Leader)
}

func TestUncleanElectionKeepsWaitingLeaderIfNoOtherReplicaRuns(t *testing.T) {
	s := newWaitScenario(t)
	s.run("disconnect 3")
	s.electUncleanly()
	require.Empty(t, s.partition().ELR)
	require.EqualValues(t, 1, s.partition().Leader)
	require.Equal(t, LeaderRecovering, s.partition().LeaderRecoveryState)
}

// The election keeps the leader epoch, so the leader's next heartbeat can repeat the report of its wait.
func TestStaleReportDoesNotUndoUncleanElectionOfWaitingLeader(t *testing.T) {
	for name, next := range map[string]func(progressScenario){
		"heartbeat": func(s progressScenario) { s.reportLog(1, 0, 10) },
		"restart": func(s progressScenario) {
			s.run("disconnect 1", "register 1 clean")
			s.report(1, metadata.ReplicaReport{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWaitScenario(t)
			s.run("disconnect 3")
			s.electUncleanly()
			next(s)
			require.EqualValues(t, 1, s.partition().Leader)
		})
	}
}

func TestDueComparisonSurvivesRestartOfLeader(t *testing.T) {
	for name, stop := range map[string]func(progressScenario){
		"kill": func(s progressScenario) { s.run("disconnect 1") },
		"controlled shutdown": func(s progressScenario) {
			req := &kmsg.BrokerHeartbeatRequest{BrokerID: 1, BrokerEpoch: s.image.Broker(1).Epoch, WantShutdown: true}
			report := metadata.ReplicaReport{Logs: []metadata.LogPosition{
				{Topic: s.image.TopicByName("t").ID, LeaderEpoch: s.partition().LeaderEpoch},
			}}
			privatetag.ReplicaReport.Set(&req.UnknownTags, report.Encode())
			records, _ := s.machine.brokerHeartbeat(s.view(), req)
			s.apply(s.t, records)
			s.run("disconnect 1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWaitScenario(t)
			s.run("unregister 2")
			stop(s)
			s.failOver()
			s.run("register 1 clean")
			s.report(1, metadata.ReplicaReport{})
			require.Equal(t, metadata.NoLeader, s.partition().Leader, "it would serve without a comparison")
			s.reportLog(1, 0, 10)
			s.reportLog(3, 0, 20)
			require.EqualValues(t, 3, s.partition().Leader)
		})
	}
}

func TestStoppedLeaderStaysEligibleIfNoComparisonIsDue(t *testing.T) {
	s := newWaitScenario(t)
	s.run("disconnect 1")
	require.ElementsMatch(t, []int32{1, 2}, s.partition().ELR)

	s = newWaitScenario(t)
	s.report(1, metadata.ReplicaReport{})
	s.run("unregister 2", "disconnect 1")
	require.Equal(t, []int32{1}, s.partition().ELR)
}

func TestUncleanElectionIgnoresLeaderThatServes(t *testing.T) {
	s := newWaitScenario(t)
	s.report(1, metadata.ReplicaReport{})
	s.electUncleanly()
	require.Equal(t, []int32{2}, s.partition().ELR)
}

func TestAutomaticComparisonWaitsForEveryReplicaThatMayHaveLog(t *testing.T) {
	for _, ending := range []string{"unregister 2", "register 2"} {
		for _, isElected := range []bool{false, true} {
			s := newWaitScenario(t)
			s.run("disconnect 3", ending)
			s.reportLog(1, 0, 10)
			s.now = s.now.Add(comparisonTimeout)
			s.reportLog(1, 0, 10) // In the epoch without a leader.
			want := int32(1)
			if ending == "register 2" {
				s.reportLog(2, 0, 15)
				want = 2
			}
			require.Equal(t, metadata.NoLeader, s.partition().Leader)
			if isElected {
				s.electUncleanly()
			} else {
				s.reportLog(3, 0, 20)
				want = 3
			}
			require.Equal(t, want, s.partition().Leader)
		}
	}
}

func TestUncleanElectionWaitsForFencedBrokerThatHasRegistered(t *testing.T) {
	for _, isThirdRunning := range []bool{false, true} {
		for _, isUnfenced := range []bool{false, true} {
			s := newWaitScenario(t)
			if !isThirdRunning {
				s.run("disconnect 3")
			}
			s.run("register 2")
			s.electUncleanly()
			s.reportLog(1, 0, 10)
			if isThirdRunning {
				s.reportLog(3, 0, 5)
			}
			require.Equal(t, metadata.NoLeader, s.partition().Leader)
			if isUnfenced {
				s.reportLog(2, 0, 20)
				require.EqualValues(t, 2, s.partition().Leader)
				continue
			}
			s.now = s.now.Add(comparisonTimeout)
			s.heartbeats.RenewAll(s.now)
			s.reportLog(1, 0, 10)
			require.EqualValues(t, 1, s.partition().Leader)
		}
	}
}

func (s progressScenario) failOver() {
	s.heartbeats = NewHeartbeatManager(s.image, NoBroker, 9*time.Second, s.now)
	s.apply(s.t, ReconcilePartitions(s.view()))
}

func TestComparisonSurvivesControllerFailover(t *testing.T) {
	for _, returns := range []bool{false, true} {
		s := newWaitScenario(t)
		s.electUncleanly()
		s.failOver()
		s.reportLog(1, 0, 10)
		s.reportLog(3, 0, 20)
		require.Equal(t, metadata.NoLeader, s.partition().Leader, "broker 2 may not have found the controller yet")
		if returns {
			s.reportLog(2, 0, 30)
			require.EqualValues(t, 2, s.partition().Leader)
			continue
		}
		s.now = s.now.Add(comparisonTimeout)
		s.reportLog(3, 0, 20)
		require.EqualValues(t, 3, s.partition().Leader)
	}
}

func TestFailoverDoesNotShortenRecoveryFromPowerLoss(t *testing.T) {
	s := newWaitScenario(t)
	s.run("disconnect 1", "register 2", "disconnect 2", "register 1")
	require.True(t, s.partition().NeedsUncleanRecovery())
	s.failOver()
	s.now = s.now.Add(comparisonTimeout)
	s.reportLog(1, 0, 10)
	s.reportLog(3, 0, 20)
	require.Equal(t, metadata.NoLeader, s.partition().Leader)
}

func TestUncleanElectionSkipsLastKnownLeaderWithoutUsableLog(t *testing.T) {
	enable := func(s progressScenario) {
		s.static = map[string]string{config.UncleanLeaderElectionEnable.Name(): "true"}
	}
	for name, c := range map[string]struct {
		start func(progressScenario)
		want  int32
	}{
		"no unclean election": {func(progressScenario) {}, 1}, // It compares the fetch offsets as the leader.
		"config":              {enable, 3},
		"election":            {nil, 3},
	} {
		for _, order := range [][]int32{{1, 2, 3}, {2, 1, 3}, {2, 3, 1}} {
			s := newWaitScenario(t)
			s.run("register 2")
			if c.start == nil {
				s.electUncleanly()
			} else {
				s.reportLog(1, 0, 10)
				c.start(s)
			}
			require.True(t, s.partition().NeedsUncleanRecovery())
			for _, id := range append(order, order...) { // A deferred election starts a new leader epoch.
				if s.partition().Leader == metadata.NoLeader {
					s.reportLog(id, 0, map[int32]int64{1: -1, 2: 10, 3: 20}[id])
				}
			}
			require.Equal(t, c.want, s.partition().Leader, "%s, order %v", name, order)
		}
	}
}

func TestLastReplicaThatYieldsStaysEligibleUntilUncleanElection(t *testing.T) {
	for ending, want := range map[string]int32{"restart": 1, "kill": 1, "election": 3} {
		s := newProgressScenario(t, "1/2/3")
		s.run("isr t-0 by=1 members=(1,2)", "isr t-0 by=1 members=(1)", "disconnect 2", "register 2")
		s.report(2, metadata.ReplicaReport{})
		s.assignReplica(1, metadata.LostDirectory)
		require.Equal(t, metadata.NoLeader, s.partition().Leader)
		require.Equal(t, []int32{1}, s.partition().ELR)
		end := int64(30)
		switch ending {
		case "election":
			s.electUncleanly()
			end = -1
		case "kill":
			s.run("disconnect 1", "register 1")
			fallthrough
		default:
			s.assignReplica(1, metadata.UnassignedDirectory)
		}
		for i, end := range []int64{end, 10, 20} {
			if s.partition().Leader == metadata.NoLeader {
				s.reportLog(int32(i+1), 0, end)
			}
		}
		require.Equal(t, want, s.partition().Leader, ending)
	}
}

func TestLeaderEpochEndsIfAwaitedReplicaBecomesIneligible(t *testing.T) {
	for name, loseLog := range map[string]func(progressScenario){
		"lost log":         func(s progressScenario) { s.assignReplica(2, metadata.LostDirectory) },
		"unclean shutdown": func(s progressScenario) { s.run("register 2") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newWaitScenario(t)
			epoch := s.partition().LeaderEpoch
			loseLog(s)
			require.Empty(t, s.partition().ELR)
			require.EqualValues(t, 1, s.partition().Leader)
			require.Greater(t, s.partition().LeaderEpoch, epoch)
		})
	}
}

func TestHeartbeatResponseShowsWhetherControllerComparesLogs(t *testing.T) {
	s := newProgressScenario(t, "1/2/3")
	req := &kmsg.BrokerHeartbeatRequest{BrokerID: 1, BrokerEpoch: s.image.Broker(1).Epoch}
	comparesLogs := func() bool {
		_, resp := s.machine.brokerHeartbeat(s.view(), req)
		found := privatetag.ComparesLogs.IsSet(&resp.UnknownTags)
		return found
	}
	require.False(t, comparesLogs(), "the broker sends no reports")
	privatetag.ReplicaReport.Set(&req.UnknownTags, nil)
	require.True(t, comparesLogs())
	s.disableSelfRepair()
	require.False(t, comparesLogs())
}
