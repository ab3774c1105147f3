package groupcoord

import "slices"

// simpleAssignorName is the name of the only share group assignor.
const simpleAssignorName = "simple"

// assignablePartition identifies a partition that can be assigned.
type assignablePartition struct {
	topic     UUID
	partition int32
}

// assignShared computes the target assignment of a share group, with the guarantees of Kafka's
// SimpleAssignor: every assignable partition of a subscribed topic has a member, every member with
// such a partition to choose from has one, and the load is balanced. Within those limits, members
// keep their partitions. It returns one Assignment per member.
//
// If the members' subscriptions differ, each topic is balanced separately among its subscribers.
func assignShared(members []AssignMember, assignable Assignment) []Assignment {
	result := make([]Assignment, len(members))
	subscribers := map[UUID][]int{}
	homogeneous := true
	for i := range members {
		result[i] = Assignment{}
		if homogeneous && !sameTopics(members[i].Subscribed, members[0].Subscribed) {
			homogeneous = false
		}
		for _, topic := range members[i].Subscribed {
			subscribers[topic] = append(subscribers[topic], i)
		}
	}

	// A pool is a set of topics that are balanced together: all topics, or each topic by itself.
	topics := sortedTopics(subscribers)
	poolSize := 1
	if homogeneous {
		poolSize = max(1, len(topics))
	}

	rotation := 0
	for pool := range slices.Chunk(topics, poolSize) {
		// poolMembers holds indexes into members. Rotate it, so that different members receive each
		// topic's surplus partitions.
		poolMembers := subscribers[pool[0]]
		first := rotation % len(poolMembers)
		poolMembers = slices.Concat(poolMembers[first:], poolMembers[:first])

		balancer := newShareBalancer(pool, assignable, len(poolMembers))
		previousTarget := func(i int) Assignment { return members[poolMembers[i]].Target }
		for i, owned := range balancer.balance(previousTarget) {
			assignment := result[poolMembers[i]]
			slices.Sort(owned)
			for _, index := range owned {
				p := balancer.partitions[index]
				assignment[p.topic] = append(assignment[p.topic], p.partition)
			}
		}
		rotation += len(balancer.partitions)
	}
	return result
}

// shareBalancer distributes partitions among members that all subscribe to them. Each partition has
// ceil(members/partitions) slots, and the members' slot counts differ by at most one.
type shareBalancer struct {
	topics     []UUID
	partitions []assignablePartition
	indexes    map[assignablePartition]int // Index into partitions.
	free       []int                       // Number of free slots, by partition index.
	owned      [][]int                     // Partition indexes, by member.
	// Each member gets quota slots, and surplus members get one more.
	quota, surplus int
}

func newShareBalancer(topics []UUID, assignable Assignment, members int) *shareBalancer {
	b := &shareBalancer{topics: topics, indexes: map[assignablePartition]int{}, owned: make([][]int, members)}
	for _, topic := range topics {
		for _, partition := range assignable[topic] {
			b.indexes[assignablePartition{topic, partition}] = len(b.partitions)
			b.partitions = append(b.partitions, assignablePartition{topic, partition})
		}
	}
	if n := len(b.partitions); n > 0 {
		slotsPerPartition := (members + n - 1) / n
		b.free = slices.Repeat([]int{slotsPerPartition}, n)
		b.quota = slotsPerPartition * n / members
		b.surplus = slotsPerPartition * n % members
	}
	return b
}

// balance returns the partition indexes of each member. previous returns a member's last target.
func (b *shareBalancer) balance(previous func(member int) Assignment) [][]int {
	// Each member keeps previous partitions up to the quota.
	untried := make([][]int, len(b.owned))
	for member := range b.owned {
		untried[member] = b.keep(member, b.previousIndexes(previous(member)), b.quota)
	}

	// The surplus slots go first to members that can keep one more of their previous partitions.
	for member := range b.owned {
		if b.surplus > 0 {
			b.keep(member, untried[member], b.quota+1)
			if len(b.owned[member]) > b.quota {
				b.surplus--
			}
		}
	}

	// Members below the quota take free slots in partition order. If partitions are shared, the
	// quota is 1, so a member below it cannot get a partition twice.
	index := 0
	for member := range b.owned {
		for len(b.owned[member]) < b.quota {
			for b.free[index] == 0 {
				index++
			}
			b.assign(member, index)
		}
	}

	// Each remaining slot goes to a member that is at the quota. A slot stays free only if all such
	// members already share that partition.
	for ; index < len(b.free); index++ {
		for member, owned := range b.owned {
			if b.free[index] == 0 {
				break
			}
			if len(owned) == b.quota && !slices.Contains(owned, index) {
				b.assign(member, index)
			}
		}
	}
	return b.owned
}

// previousIndexes returns the indexes of the partitions in a that are still to be assigned.
func (b *shareBalancer) previousIndexes(a Assignment) (indexes []int) {
	for _, topic := range b.topics {
		for _, partition := range a[topic] {
			if index, ok := b.indexes[assignablePartition{topic, partition}]; ok {
				indexes = append(indexes, index)
			}
		}
	}
	return slices.Compact(indexes)
}

// keep assigns free candidates to a member until it has limit partitions. It returns the candidates
// that it did not try.
func (b *shareBalancer) keep(member int, candidates []int, limit int) []int {
	for len(candidates) > 0 && len(b.owned[member]) < limit {
		index := candidates[0]
		candidates = candidates[1:]
		if b.free[index] > 0 {
			b.assign(member, index)
		}
	}
	return candidates
}

func (b *shareBalancer) assign(member, index int) {
	b.owned[member] = append(b.owned[member], index)
	b.free[index]--
}
