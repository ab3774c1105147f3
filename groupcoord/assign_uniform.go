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
		quotas := u.revokeAboveQuota()
		u.assignRoundRobin(quotas)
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

// topicRunEnd returns the index after the last partition that has the same topic as sorted[from].
func topicRunEnd(sorted []packedPartition, from int) int {
	end := from + 1
	for end < len(sorted) && sorted[end].topic() == sorted[from].topic() {
		end++
	}
	return end
}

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

// newUniformBuilder numbers the subscribed topics in the order of their IDs. No partition has an
// owner yet.
func newUniformBuilder(spec *AssignSpec) *uniformBuilder {
	u := &uniformBuilder{
		members:     spec.Members,
		homogeneous: spec.Homogeneous,
		topicIndex:  map[metadata.UUID]int{},
		assigned:    make([][]packedPartition, len(spec.Members)),
		unchanged:   make([]bool, len(spec.Members)),
	}
	if spec.Homogeneous {
		u.topicIDs = spec.Members[0].Subscribed
	} else {
		for i := range spec.Members {
			for _, id := range spec.Members[i].Subscribed {
				if _, ok := u.topicIndex[id]; !ok {
					u.topicIndex[id] = 0 // marks the topic as seen; its index is set below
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
	targetSize := 0
	for _, partitions := range m.Target {
		targetSize += len(partitions)
	}

	owned = make([]packedPartition, 0, targetSize)
	for id, partitions := range m.Target {
		t, hasSubscriber := u.topicIndex[id]
		if !hasSubscriber {
			continue
		}
		if !u.homogeneous && !isSubscribed(m.Subscribed, id) {
			continue
		}
		for _, p := range partitions {
			exists := p >= 0 && int(p) < len(u.hasOwner[t])
			if exists && !u.hasOwner[t][p] {
				owned = append(owned, packPartition(t, p))
			}
		}
	}
	return owned, len(owned) == targetSize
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
	for _, partitions := range u.hasOwner {
		total += len(partitions)
	}
	previous := make([]int, len(u.assigned))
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
	minQuota := partitions / len(previous)
	remainder := partitions % len(previous)
	for i := range quotas {
		quotas[i] = minQuota
		if remainder > 0 && previous[i] > minQuota {
			quotas[i]++
			remainder--
		}
	}
	for i := range quotas {
		if remainder > 0 && quotas[i] == minQuota {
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
		to := topicRunEnd(packed, from)
		for i := from; i < to; i++ {
			ranked = append(ranked, rankedPartition{packed[i], i - from, to - from})
		}
		from = to
	}

	// Sort by relative position within the topic, (rank + 1/2) / total, cross-multiplied to stay in
	// integers.
	slices.SortStableFunc(ranked, func(a, b rankedPartition) int {
		return cmp.Compare((2*a.rank+1)*b.total, (2*b.rank+1)*a.total)
	})
	for i := range ranked {
		packed[i] = ranked[i].partition
	}
	return packed
}

// assignRoundRobin distributes the unassigned partitions among the members below their quota, one
// partition to each in rotation. The quotas must add up to the number of partitions.
func (u *uniformBuilder) assignRoundRobin(quotas []int) {
	type unfilledMember struct{ member, capacity int }
	var unfilled []unfilledMember
	for i, quota := range quotas {
		if capacity := quota - len(u.assigned[i]); capacity > 0 {
			unfilled = append(unfilled, unfilledMember{i, capacity})
		}
	}

	next := 0 // index into unfilled
	for t, partitions := range u.hasOwner {
		for p, taken := range partitions {
			if taken {
				continue
			}
			receiver := &unfilled[next]
			u.assigned[receiver.member] = append(u.assigned[receiver.member], packPartition(t, int32(p)).asNew())
			u.unchanged[receiver.member] = false
			receiver.capacity--
			if receiver.capacity > 0 {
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

// assignments converts the working state to one Assignment per member. An unchanged member gets its
// previous target itself.
func (u *uniformBuilder) assignments() []Assignment {
	out := make([]Assignment, len(u.members))
	for i := range u.members {
		if target := u.members[i].Target; u.unchanged[i] && target != nil {
			out[i] = target
		} else {
			out[i] = u.unpack(u.assigned[i])
		}
	}
	return out
}

// unpack sorts packed and converts it to an Assignment, whose lists share one array.
func (u *uniformBuilder) unpack(packed []packedPartition) Assignment {
	slices.Sort(packed)
	partitions := make([]int32, len(packed))
	for i, p := range packed {
		partitions[i] = p.partition()
	}

	a := Assignment{}
	for from := 0; from < len(packed); {
		to := topicRunEnd(packed, from)
		a[u.topicIDs[packed[from].topic()]] = partitions[from:to:to]
		from = to
	}
	return a
}
