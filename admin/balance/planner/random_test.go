package planner

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// randomCluster returns a cluster with uneven racks, disks, sizes and placement. Half of the
// clusters also have failed, cordoned or draining brokers and unhealthy partitions.
func randomCluster(seed uint64) (Snapshot, Policy) {
	rng := rand.New(rand.NewPCG(seed, 0))
	chance := func(percent int) bool { return rng.IntN(100) < percent }
	faulty, brokers, racks := chance(50), 1+rng.IntN(9), 1+rng.IntN(4)
	var s Snapshot
	for id := range brokers {
		b := Broker{ID: int32(id), Rack: fmt.Sprint(rng.IntN(racks))}
		for d := range 1 + rng.IntN(5)/3 {
			b.Dirs = append(b.Dirs, LogDir{
				Path:     fmt.Sprint("/", d),
				Cordoned: faulty && chance(6),
				Offline:  faulty && d > 0 && chance(10),
			})
		}
		b.Dead, b.Draining = faulty && chance(8), faulty && chance(8)
		b.Fenced = b.Dead || faulty && chance(3)
		s.Brokers = append(s.Brokers, b)
	}
	occupied, total := 1+rng.IntN(brokers), int64(0)
	for t := range 1 + rng.IntN(6) {
		factor, size, rate := 1+rng.IntN(min(occupied, 4)), math.Pow(10, 7+3*rng.Float64()), float64(rng.IntN(3))*2e6
		for i := range 1 + rng.IntN(16) {
			p := Partition{
				Topic:     fmt.Sprint("t", t),
				Partition: int32(i),
				Leader:    -1,
				Bytes:     int64(size * rng.ExpFloat64()),
				WriteRate: rate * rng.Float64(),
			}
			for _, id := range rng.Perm(occupied)[:factor] {
				b := s.Brokers[id]
				dir := &b.Dirs[rng.IntN(len(b.Dirs))]
				dir.UsableBytes, total = dir.UsableBytes-p.Bytes, total+p.Bytes
				p.Replicas, p.Dirs = append(p.Replicas, b.ID), append(p.Dirs, dir.Path)
				if b.Fenced || dir.Offline {
					p.Offline = append(p.Offline, b.ID)
				} else if !faulty || chance(97) {
					p.ISR = append(p.ISR, b.ID)
				}
			}
			if len(p.ISR) > 0 {
				p.Leader = p.ISR[rng.IntN(len(p.ISR))]
			}
			p.RecentlyMoved, p.Pinned = faulty && chance(3), faulty && chance(2)
			s.Partitions = append(s.Partitions, p)
		}
	}
	capacity := total * 4
	if chance(25) {
		capacity = total / int64(brokers)
	}
	for _, b := range s.Brokers {
		for i := range b.Dirs {
			d := &b.Dirs[i]
			d.TotalBytes = max(capacity*int64(1+rng.IntN(2)), -d.UsableBytes) + 1
			d.UsableBytes += d.TotalBytes
		}
	}
	if faulty && s.Brokers[0].Dead && chance(50) {
		s.Brokers = s.Brokers[1:] // Unregistered.
	}
	policy := Policy{MaxDiskPercent: 80, AllowRackViolation: chance(10)}
	if chance(20) {
		policy.LeaderRacks = []string{"0"}
	}
	if chance(10) {
		policy.Topics = regexp.MustCompile("t[0-2]")
	}
	if chance(20) {
		policy.Scope = Scope(rng.IntN(4))
	}
	return s, policy
}

// checkConstraints returns the first constraint that the plan violates. It uses only the exported
// types, so that it shares no logic with the planner.
func checkConstraints(s Snapshot, policy Policy, plan Plan) error {
	brokers, partitions := map[int32]Broker{}, map[string]Partition{}
	for _, b := range s.Brokers {
		brokers[b.ID] = b
	}
	for _, p := range s.Partitions {
		partitions[fmt.Sprint(p.Topic, "-", p.Partition)] = p
	}
	incoming := map[*LogDir]int64{}
	for _, m := range plan.Moves {
		name := fmt.Sprint(m.Topic, "-", m.Partition)
		p, ok := partitions[name]
		delete(partitions, name)
		switch {
		case !ok || !slices.Equal(m.From, p.Replicas) || m.Reason == "":
			return fmt.Errorf("duplicate or malformed move %+v", m)
		case len(m.To) != len(m.From) || len(slices.Compact(slices.Sorted(slices.Values(m.To)))) != len(m.To):
			return fmt.Errorf("replication factor changes: %+v", m)
		case p.Leader < 0 || p.Pinned || policy.Topics != nil && !policy.Topics.MatchString(p.Topic):
			return fmt.Errorf("immovable partition moves: %+v", m)
		case m.Bytes > 0 &&
			(policy.Scope == ScopeLeaders || m.Goal > GoalDiskLimit && (p.RecentlyMoved || plan.Waiting != "")):
			return fmt.Errorf("needless copy: %+v", m)
		case intactRacks(brokers, p, m.To) < intactRacks(brokers, p, m.From) &&
			(!policy.AllowRackViolation || m.Goal != GoalEvacuate):
			return fmt.Errorf("rack spread is reduced: %+v", m)
		}
		for _, id := range m.To {
			b, registered := brokers[id]
			open := slices.ContainsFunc(b.Dirs, func(d LogDir) bool { return !d.Cordoned && !d.Offline })
			if !slices.Equal(m.From, m.To) && (!registered || b.Draining || !open) {
				return fmt.Errorf("the controller would reject broker %d: %+v", id, m)
			}
			if slices.Contains(m.From, id) && m.Dirs[id] == "" {
				continue
			}
			dir := &b.Dirs[max(0, slices.IndexFunc(b.Dirs, func(d LogDir) bool { return d.Path == m.Dirs[id] }))]
			isTinyRepair := m.Goal < GoalDiskLimit && p.Bytes <= dir.UsableBytes/10_000
			if !isTinyRepair {
				incoming[dir] += p.Bytes
			}
			exceedsLimit := float64(dir.TotalBytes-dir.UsableBytes+incoming[dir]) > 0.8*float64(dir.TotalBytes)+1
			if b.Fenced || dir.Cordoned || dir.Offline || exceedsLimit && !isTinyRepair {
				return fmt.Errorf("broker %d cannot accept the replica: %+v", id, m)
			}
		}
	}
	return nil
}

func intactRacks(brokers map[int32]Broker, p Partition, replicas []int32) int {
	racks := map[string]bool{}
	for _, id := range replicas {
		if b, ok := brokers[id]; ok && !b.Dead && (b.Fenced || !slices.Contains(p.Offline, id)) {
			racks[b.Rack] = true
		}
	}
	return len(racks)
}

// checkEvacuated returns an error if a replica stays on a dead or draining broker without a report.
func checkEvacuated(after Snapshot, plan Plan) error {
	for _, p := range after.Partitions {
		for _, id := range p.Replicas {
			stays := slices.ContainsFunc(after.Brokers, func(b Broker) bool {
				return b.ID == id && !b.Dead && !b.Draining
			})
			if !stays && !p.Pinned && !slices.ContainsFunc(plan.Blocked, func(b Blocked) bool {
				return b.Topic == p.Topic && b.Partition == p.Partition && b.Broker == id
			}) {
				return fmt.Errorf("%s-%d stays on broker %d", p.Topic, p.Partition, id)
			}
		}
	}
	return nil
}

func TestRandomClustersKeepConstraintsAndConverge(t *testing.T) {
	t.Parallel()
	clusters := testtier.Sized[uint64]{Quick: 300, Endurance: 10_000}.Get(t)
	partial, replanned := 0, 0
	for seed := range clusters {
		s, policy := randomCluster(seed)
		for round := 0; ; round++ {
			plan := Balance(s, policy)
			require.NoError(t, checkConstraints(s, policy, plan), "seed %d", seed)
			s = s.Apply(plan.Moves)
			if policy.Scope != ScopeLeaders {
				require.NoError(t, checkEvacuated(s, plan), "seed %d", seed)
			}
			second := Balance(s, policy)
			if round == 0 && plan.Partial {
				partial++
				replanned += min(len(second.Moves), 1)
			}
			if len(second.Moves) == 0 {
				break
			}
			require.True(t, plan.Partial, "seed %d: the second plan is not empty: %+v", seed, second.Moves)
			require.Less(t, round, 10, "seed %d does not converge", seed)
		}
	}
	t.Logf("%d clusters; %d plans were partial, and %d of those needed a second plan", clusters, partial, replanned)
}

func TestPlanIgnoresInputOrderAndKeepsSnapshot(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		s, policy := randomCluster(seed)
		want := Balance(s, policy)
		original, _ := randomCluster(seed)
		require.Equal(t, original, s)
		slices.Reverse(s.Brokers)
		slices.Reverse(s.Partitions)
		require.Equal(t, want, Balance(s, policy), "seed %d", seed)
	}
}

// An executor starts a few moves and plans again. That must end too.
func TestReplanningAfterEachMoveConverges(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		s, policy := randomCluster(seed)
		for round := 0; ; round++ {
			plan := Balance(s, policy)
			if len(plan.Moves) == 0 {
				break
			}
			require.Less(t, round, 3*len(s.Partitions), "seed %d: %+v", seed, plan.Moves)
			moves := plan.Moves
			if moves[0].Goal != GoalLeaders {
				moves = moves[:1]
			}
			s, policy.Resume = s.Apply(moves), plan.Resume
			i := slices.IndexFunc(s.Partitions, func(p Partition) bool {
				return p.Topic == moves[0].Topic && p.Partition == moves[0].Partition
			})
			s.Partitions[i].RecentlyMoved = s.Partitions[i].RecentlyMoved || moves[0].Bytes > 0
		}
	}
}

func TestReasonNamesOnlyBrokersThatTheMoveChanges(t *testing.T) {
	t.Parallel()
	named := regexp.MustCompile(`broker (\d+)`)
	for seed := range uint64(500) {
		for _, m := range Balance(randomCluster(seed)).Moves {
			for _, match := range named.FindAllStringSubmatch(m.Reason, -1) {
				n, _ := strconv.Atoi(match[1])
				id := int32(n)
				changed := slices.Contains(m.From, id) != slices.Contains(m.To, id) || m.Dirs[id] != ""
				if m.Goal == GoalLeaders {
					changed = id == m.From[0] || id == m.To[0] || slices.Equal(m.From, m.To)
				}
				require.True(t, changed, "seed %d: %+v", seed, m)
			}
		}
	}
}
