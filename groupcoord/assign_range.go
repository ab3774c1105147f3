package groupcoord

import (
	"cmp"
	"slices"

	"minikafka/internal/server/metadata"
)

// RangeAssignor assigns each member a contiguous range of the partitions of each subscribed topic.
// All topics use the same member order, so members with equal subscriptions get the same partitions
// of co-partitioned topics. It ignores the previous assignment.
type RangeAssignor struct{}

// Name returns "range".
func (RangeAssignor) Name() string { return "range" }

// Assign implements Assignor.
func (RangeAssignor) Assign(spec *AssignSpec) []Assignment {
	order := rangeMemberOrder(spec.Members)
	subscribers := map[metadata.UUID]int32{} // number of subscribers by topic
	for i := range spec.Members {
		for _, topic := range spec.Members[i].Subscribed {
			subscribers[topic]++
		}
	}

	topics := make(map[metadata.UUID]*rangeTopic, len(subscribers))
	for id, n := range subscribers {
		info, _ := spec.Topics.ByID(id)
		topics[id] = &rangeTopic{quota: info.Partitions / n, extra: info.Partitions % n}
	}

	assignments := make([]Assignment, len(spec.Members))
	// cursors[j] is the state of topic subscribed[j]. Both are rebuilt only if a member's
	// subscription differs from the previous member's.
	var subscribed []metadata.UUID
	var cursors []*rangeTopic
	for _, i := range order {
		member := &spec.Members[i]
		if cursors == nil || !sameTopics(subscribed, member.Subscribed) {
			subscribed = member.Subscribed
			cursors = make([]*rangeTopic, len(member.Subscribed))
			for j, id := range subscribed {
				cursors[j] = topics[id]
			}
		}
		assignment := Assignment{}
		for j, t := range cursors {
			if partitions := t.nextRange(); len(partitions) > 0 {
				assignment[subscribed[j]] = partitions
			}
		}
		assignments[i] = reuseIfUnchanged(member.Target, assignment)
	}
	return assignments
}

// rangeTopic tracks a topic's unassigned partitions, which start at next. Each member gets quota
// partitions, and the first extra members get one more.
type rangeTopic struct{ quota, extra, next int32 }

// nextRange returns the partitions for the next member.
func (t *rangeTopic) nextRange() []int32 {
	n := t.quota
	if t.extra > 0 {
		t.extra--
		n++
	}
	if n == 0 {
		return nil
	}
	partitions := make([]int32, n)
	for i := range partitions {
		partitions[i] = t.next
		t.next++
	}
	return partitions
}

// rangeMemberOrder returns the member indexes in assignment order: static members by instance ID,
// which survives restarts, then dynamic members.
func rangeMemberOrder(members []AssignMember) []int {
	order := make([]int, len(members))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		x := members[a].InstanceID
		y := members[b].InstanceID
		if (x == "") != (y == "") {
			return -cmp.Compare(x, y) // dynamic members (empty instance ID) sort last
		}
		return cmp.Compare(x, y)
	})
	return order
}

// reuseIfUnchanged returns the previous target assignment if the new assignment a equals it, so
// that the existing map is reused. Otherwise it returns a.
func reuseIfUnchanged(target, a Assignment) Assignment {
	if len(target) != len(a) {
		return a
	}
	for topic, partitions := range a {
		if !slices.Equal(target[topic], partitions) {
			return a
		}
	}
	if target == nil {
		return a
	}
	return target
}
