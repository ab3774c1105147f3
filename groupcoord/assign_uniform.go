package groupcoord

import (
	"cmp"
	"slices"

	"minikafka/internal/server/metadata"
)

// UniformAssignor balances partition counts across members while moving as few partitions as
// possible. Revoked and newly assigned partitions are spread across topics, so that no member gets
// all of a busy topic. See assign_uniform_heterogeneous.go for members with different
// subscriptions.
type UniformAssignor struct{}

// Name returns "uniform".
func (UniformAssignor) Name() string { return "uniform" }

// Assign implements Assignor.
func (UniformAssignor) Assign(spec *AssignSpec) []Assignment {
	if len(spec.Members) == 0 {
		return nil
	}
	u := newUniformBuilder(spec)
	u.retainPreviousTargets()
	if spec.Homogeneous {
		u.assignRoundRobin(u.revokeAboveQuota())
	} else {
		u.assignToLeastLoaded()
		u.balance()
	}
	return u.assignments()
}

// packedPartition packs a topic index (high 32 bits), a partition number and a flag (bit 0) that is
// set if the partition is new to its member. Values sort by topic ID, then by partition.
type packedPartition uint64

func packPartition(topic int, partition int32) packedPartition {
	return packedPartition(topic)<<32 | packedPartition(partition)<<1
}
func (s packedPartition) topic() int             { return int(s >> 32) }
func (s packedPartition) partition() int32       { return int32(uint32(s) >> 1) }
func (s packedPartition) isNew() bool            { return s&1 != 0 }
func (s packedPartition) asNew() packedPartition { return s | 1 }

// uniformBuilder holds the working state of one UniformAssignor run.
type uniformBuilder struct {
	members     []AssignMember
	homogeneous bool            // all members have the same subscription
	topicIDs    []metadata.UUID // subscribed topics, sorted
	topicIndex  map[metadata.UUID]int
	// hasOwner[t][p] is true if a member retained partition p of topic t from its previous target.
	hasOwner [][]bool
	assigned [][]packedPartition // assigned[i] holds the partitions assigned to member i so far.
	// unchanged[i] is true while member i's partitions equal its previous target assignment.
	unchanged []bool
}

func newUniformBuilder(spec *AssignSpec) *uniformBuilder {
	u := &uniformBuilder{
		members: spec.Members, homogeneous: spec.Homogeneous, topicIndex: map[metadata.UUID]int{},
		assigned: make([][]packedPartition, len(spec.Members)), unchanged: make([]bool, len(spec.Members)),
	}
	if spec.Homogeneous {
		u.topicIDs = spec.Members[0].Subscribed
	} else {
		for i := range spec.Members {
			for _, id := range spec.Members[i].Subscribed {
				if _, ok := u.topicIndex[id]; !ok {
					u.topicIndex[id] = 0
					u.topicIDs = append(u.topicIDs, id)
				}
			}
		}
		slices.SortFunc(u.topicIDs, func(a, b metadata.UUID) int { return slices.Compare(a[:], b[:]) })
	}

	u.hasOwner = make([][]bool, len(u.topicIDs))
	for t, id := range u.topicIDs {
		info, _ := spec.Topics.ByID(id)
		u.topicIndex[id] = t
		u.hasOwner[t] = make([]bool, info.Partitions)
	}
	return u
}

// retainablePartitions returns the partitions of a member's previous target that still exist, are
// subscribed and have no other owner. all is true if that is the entire target.
func (u *uniformBuilder) retainablePartitions(m *AssignMember) (owned []packedPartition, all bool) {
	n := 0
	for _, partitions := range m.Target {
		n += len(partitions)
	}
	owned = make([]packedPartition, 0, n)
	for id, partitions := range m.Target {
		t, ok := u.topicIndex[id]
		if !ok || !u.homogeneous && !subscribesTo(m, id) {
			continue
		}
		for _, p := range partitions {
			if p >= 0 && int(p) < len(u.hasOwner[t]) && !u.hasOwner[t][p] {
				owned = append(owned, packPartition(t, p))
			}
		}
	}
	return owned, len(owned) == n
}

func subscribesTo(m *AssignMember, id metadata.UUID) bool {
	_, found := slices.BinarySearchFunc(m.Subscribed, id, func(a, b metadata.UUID) int {
		return slices.Compare(a[:], b[:])
	})
	return found
}

func (u *uniformBuilder) retainPartitions(member int, packed []packedPartition) {
	u.assigned[member] = packed
	for _, s := range packed {
		u.hasOwner[s.topic()][s.partition()] = true
	}
}

// retainPreviousTargets gives each member the still-valid partitions of its previous target.
func (u *uniformBuilder) retainPreviousTargets() {
	for i := range u.members {
		owned, all := u.retainablePartitions(&u.members[i])
		slices.Sort(owned)
		u.retainPartitions(i, owned)
		u.unchanged[i] = all
	}
}

// revokeAboveQuota unassigns the partitions that exceed each member's quota and returns the quotas.
func (u *uniformBuilder) revokeAboveQuota() []int {
	total := 0
	previous := make([]int, len(u.assigned))
	for _, partitions := range u.hasOwner {
		total += len(partitions)
	}

	for i := range u.assigned {
		previous[i] = len(u.assigned[i])
	}

	quotas := uniformQuotas(previous, total)
	for i, quota := range quotas {
		if previous[i] <= quota {
			continue
		}
		packed := interleaveTopics(u.assigned[i])
		for _, s := range packed[quota:] {
			u.hasOwner[s.topic()][s.partition()] = false
		}
		u.assigned[i] = packed[:quota]
		u.unchanged[i] = false
	}
	return quotas
}

// uniformQuotas returns the number of partitions that each member should get, given the previous
// counts. The remainder of the division goes first to members already above the minimum quota,
// which avoids moves.
func uniformQuotas(previous []int, partitions int) []int {
	quotas := make([]int, len(previous))
	remainder := partitions % len(previous)
	for i := range quotas {
		quotas[i] = partitions / len(previous)
		if remainder > 0 && previous[i] > quotas[i] {
			quotas[i]++
			remainder--
		}
	}
	for i := range quotas {
		if remainder > 0 && quotas[i] == partitions/len(previous) {
			quotas[i]++
			remainder--
		}
	}
	return quotas
}

// interleaveTopics reorders partitions in place so that every prefix contains about the same
// fraction of each topic.
func interleaveTopics(packed []packedPartition) []packedPartition {
	slices.Sort(packed)
	type rankedPartition struct {
		partition packedPartition
		// rank is the partition's index among the total input partitions of its topic.
		rank, total int
	}
	ranked := make([]rankedPartition, 0, len(packed))
	for from := 0; from < len(packed); {
		to := from + 1
		for to < len(packed) && packed[to].topic() == packed[from].topic() {
			to++
		}
		for i := from; i < to; i++ {
			ranked = append(ranked, rankedPartition{packed[i], i - from, to - from})
		}
		from = to
	}

	slices.SortStableFunc(ranked, func(a, b rankedPartition) int {
		return cmp.Compare((2*a.rank+1)*b.total, (2*b.rank+1)*a.total)
	})
	for i := range ranked {
		packed[i] = ranked[i].partition
	}
	return packed
}

// assignRoundRobin distributes the unassigned partitions among the members below their quota.
func (u *uniformBuilder) assignRoundRobin(quotas []int) {
	type unfilledMember struct{ member, capacity int }
	var unfilled []unfilledMember
	for i, quota := range quotas {
		if capacity := quota - len(u.assigned[i]); capacity > 0 {
			unfilled = append(unfilled, unfilledMember{i, capacity})
		}
	}

	next := 0
	for t, partitions := range u.hasOwner {
		for p, taken := range partitions {
			if taken {
				continue
			}
			h := &unfilled[next]
			u.assigned[h.member] = append(u.assigned[h.member], packPartition(t, int32(p)).asNew())
			u.unchanged[h.member] = false
			h.capacity--
			if h.capacity > 0 {
				next++
			} else {
				unfilled = slices.Delete(unfilled, next, next+1)
			}
			if next >= len(unfilled) {
				next = 0
			}
		}
	}
}

// assignments converts the working state to one Assignment per member.
func (u *uniformBuilder) assignments() []Assignment {
	out := make([]Assignment, len(u.members))
	for i := range u.members {
		if target := u.members[i].Target; u.unchanged[i] && target != nil {
			out[i] = target
			continue
		}
		packed := u.assigned[i]
		slices.Sort(packed)
		a := Assignment{}
		partitions := make([]int32, len(packed))
		for from := 0; from < len(packed); {
			to := from
			for ; to < len(packed) && packed[to].topic() == packed[from].topic(); to++ {
				partitions[to] = packed[to].partition()
			}
			a[u.topicIDs[packed[from].topic()]] = partitions[from:to:to]
			from = to
		}
		out[i] = a
	}
	return out
}
