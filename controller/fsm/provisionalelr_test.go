package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// newClearingScenario returns a partition with the replicas 1 to n, whose brokers clear the ELR.
func newClearingScenario(t *testing.T, n int32, minISR int) progressScenario {
	s := progressScenario{newScenario(t), t}
	var replicas []string
	for id := int32(1); id <= n; id++ {
		s.restart(id)
		replicas = append(replicas, fmt.Sprint(id))
	}
	s.run(fmt.Sprintf("create t assign=(0:%s) config=(min.insync.replicas=%d)", strings.Join(replicas, "/"), minISR))
	return s
}

// restart registers and unfences a broker that has lost no writes.
func (s progressScenario) restart(id int32) {
	s.run(fmt.Sprint("register ", id, " clean minikafka"))
	s.report(id, metadata.ReplicaReport{})
}

func (s progressScenario) kill(ids ...int32) {
	for _, id := range ids {
		s.run(fmt.Sprint("disconnect ", id))
	}
}

func TestReplicasThatStopTogetherStayEligible(t *testing.T) {
	for _, c := range []struct {
		n      int32
		minISR int
	}{{2, 1}, {2, 2}, {3, 1}, {3, 2}, {5, 1}, {5, 2}, {5, 3}} {
		for _, isClean := range []bool{false, true} {
			t.Run(fmt.Sprint(c, isClean), func(t *testing.T) {
				s := newClearingScenario(t, c.n, c.minISR)
				all := s.partition().Replicas
				for _, id := range all {
					if isClean {
						s.run(fmt.Sprint("heartbeat ", id, " shutdown"))
					}
					s.kill(id)
				}
				require.ElementsMatch(t, all, s.partition().ELR)

				s.restart(1)
				require.EqualValues(t, 1, s.partition().Leader)
				require.Zero(t, s.partition().LeaderRecoveryState)
				if c.n == 2 && c.minISR == 1 {
					require.Empty(t, s.partition().ELR, "the leader must not wait for the only other replica")
				} else {
					require.ElementsMatch(t, all[1:], s.partition().ELR, "any peer can confirm the leader's log")
				}
			})
		}
	}
}

func TestRunningPeerStaysEligibleAfterElectionWithMinISROne(t *testing.T) {
	s := newClearingScenario(t, 2, 1)
	s.kill(1, 2)
	s.run("register 2 clean minikafka")
	s.restart(1)
	require.EqualValues(t, 1, s.partition().Leader)
	require.Equal(t, []int32{2}, s.partition().ELR)
}

func TestProvisionalELRLastsUntilLeaderClearsIt(t *testing.T) {
	for name, c := range map[string]struct {
		event func(progressScenario)
		want  []int32
	}{
		"restart": {func(s progressScenario) { s.restart(3) }, []int32{3}},
		"directory assignment": {
			func(s progressScenario) { s.assignReplica(3, metadata.UnassignedDirectory) }, []int32{3},
		},
		"AlterPartition": {func(s progressScenario) { s.run("isr t-0 by=1 members=(1,2)") }, nil},
		"power failure":  {func(s progressScenario) { s.run("register 3 minikafka") }, nil},
		"lost log":       {func(s progressScenario) { s.assignReplica(3, metadata.LostDirectory) }, nil},
		"reassignment": {func(s progressScenario) {
			s.restart(4)
			s.run("reassign t-0 to=(1,2,4)")
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newClearingScenario(t, 3, 2)
			s.kill(3)
			c.event(s)
			require.Equal(t, []int32{1, 2}, s.partition().ISR)
			require.ElementsMatch(t, c.want, s.partition().ELR)
		})
	}
}

func TestNoProvisionalELRIfLeaderMayIgnoreIt(t *testing.T) {
	for name, prepare := range map[string]func(progressScenario){
		"Apache Kafka in the ISR": func(s progressScenario) {
			s.kill(2)
			s.run("register 2 clean", "heartbeat 2", "isr t-0 by=1 members=(1,2,3)")
		},
		"self-repair is off": progressScenario.disableSelfRepair,
		"ELR is disabled": func(s progressScenario) {
			s.apply(s.t, []metadata.Record{&metadata.FeatureLevelRecord{Name: FeatureELR}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newClearingScenario(t, 3, 2)
			prepare(s)
			s.kill(3)
			require.Equal(t, []int32{1, 2}, s.partition().ISR)
			require.Empty(t, s.partition().ELR)
		})
	}
}

func TestSuccessorOfYieldingLeaderAwaitsNoStoppedReplica(t *testing.T) {
	for name, c := range map[string]struct {
		minISR        int
		running, want []int32
	}{
		"one peer runs":            {2, []int32{2}, []int32{2}},
		"both peers run":           {2, []int32{2, 3}, []int32{2, 3}},
		"no peer runs":             {2, nil, []int32{2, 3}},
		"Apache Kafka's ELR stays": {3, []int32{2}, []int32{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newClearingScenario(t, 3, c.minISR)
			s.kill(1, 2, 3)
			s.restart(1)
			for _, id := range c.running { // A broker fetches before it is unfenced.
				s.run(fmt.Sprint("register ", id, " clean minikafka"))
			}
			s.assignReplica(1, metadata.LostDirectory)
			require.ElementsMatch(t, c.want, slices.Concat(s.partition().ISR, s.partition().ELR))
		})
	}
}
