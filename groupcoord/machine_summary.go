package groupcoord

import (
	"iter"
	"slices"
	"time"

	"minikafka/groupcoord/streams"
	"minikafka/internal/server/coordinator"
)

// Summary holds the group statistics exported as metrics.
type Summary struct {
	States map[string]int // number of groups by state name
	Types  map[string]int // number of groups by type name
	// StreamsStates holds the number of streams groups by state name.
	StreamsStates map[string]int
	// Groups lists all groups. It is nil if there are more groups and offsets than the maxEntries
	// argument allows.
	Groups []GroupSummary
	// Partitions lists the partitions of the offsets topic that Service.Summary covers, in
	// ascending order. It omits those that are loading or cannot be read.
	Partitions []int32
	// remaining is the number of groups and offsets that can still be listed. It is negative once
	// maxEntries is exceeded.
	remaining int
}

// GroupSummary holds a group's member count and committed offsets.
type GroupSummary struct {
	Group     string
	Members   int
	Committed []Position
	// Uncommitted lists the assigned partitions without a committed offset. Their Offset is -1.
	Uncommitted []Position
}

// Position is a group's committed offset for one partition.
type Position struct {
	Topic     string
	Partition int32
	Offset    int64
}

// Lag returns the number of offsets that the group has yet to consume. Without a committed offset,
// the whole log counts. Package admin uses the same definition.
func (p Position) Lag(logStartOffset, highWatermark int64) int64 {
	if p.Offset < 0 {
		return max(0, highWatermark-logStartOffset)
	}
	return max(0, highWatermark-p.Offset)
}

// addGroup adds a group to the summary. The group and each of its offsets count toward maxEntries;
// once that is exceeded, only the counts by state are kept.
func (s *Summary) addGroup(id, state string, members int, committed partitionMap[offsetAndMetadata]) {
	s.States[state]++
	if s.remaining < 0 {
		return
	}

	s.remaining--
	for _, partitions := range committed {
		s.remaining -= len(partitions)
	}
	if s.remaining < 0 {
		s.Groups = nil
		return
	}

	g := GroupSummary{Group: id, Members: members}
	for topic, partitions := range committed {
		for partition, o := range partitions {
			g.Committed = append(g.Committed, Position{topic, partition, o.offset})
		}
	}
	s.Groups = append(s.Groups, g)
}

// addUncommitted adds the assigned partitions without a committed offset to the group that was
// added last. They count toward maxEntries.
func (s *Summary) addUncommitted(assigned iter.Seq[namedPartitions], committed partitionMap[offsetAndMetadata]) {
	if s.remaining < 0 {
		return
	}

	g := &s.Groups[len(s.Groups)-1]
	seen := map[Position]bool{} // A classic group's leader can assign a partition twice.
	for t := range assigned {
		for _, partition := range t.partitions {
			p := Position{t.topic, partition, -1}
			if _, isCommitted := committed[t.topic][partition]; isCommitted || seen[p] {
				continue
			}
			s.remaining--
			if s.remaining < 0 {
				s.Groups = nil
				return
			}
			seen[p] = true
			g.Uncommitted = append(g.Uncommitted, p)
		}
	}
}

// memberAssignments returns the partitions that a group's members own.
func (m *Machine) memberAssignments(id string) iter.Seq[namedPartitions] {
	var all []namedPartitions
	switch g := m.groups[id].(type) {
	case *consumerGroup:
		for _, member := range g.members {
			for topicID, partitions := range member.ownedPartitions() {
				if t, ok := m.topics.ByID(topicID); ok {
					all = append(all, namedPartitions{t.Name, partitions})
				}
			}
		}
	case *streamsGroup:
		for _, member := range g.members {
			all = append(all, g.inputPartitions(m.topics, member.current.Assigned[streams.Active])...)
		}
	case *classicGroup:
		return g.existingAssignments(m.topics)
	}
	return slices.Values(all)
}

// existingAssignments yields the partitions of one member at a time, because clients supply the
// assignments and they can be large. It omits the partitions that do not exist, which have no lag and
// would use up the entries of the other groups.
func (g *classicGroup) existingAssignments(topics Topics) iter.Seq[namedPartitions] {
	return func(yield func(namedPartitions) bool) {
		if g.protocolType != consumerProtocolType {
			return
		}
		for _, member := range g.members {
			assigned, _, ok := parseAssignment(member.assignment)
			if !ok {
				continue
			}
			for _, t := range assigned {
				topic, _ := topics.ByName(t.topic)
				isMissing := func(p int32) bool { return p < 0 || p >= topic.Partitions }
				t.partitions = slices.DeleteFunc(t.partitions, isMissing)
				if !yield(t) {
					return
				}
			}
		}
	}
}

// LimitExceeded reports whether the groups and offsets exceeded the entry limit.
func (s *Summary) LimitExceeded() bool { return s.remaining < 0 }

// Summarize replies with a *Summary of all groups, including groups that only have offsets.
// maxEntries limits the total number of groups and offsets listed.
func (m *Machine) Summarize(now time.Time, from coordinator.Token, maxEntries int) coordinator.Result {
	return m.runEvent(now, func() {
		s := &Summary{
			States:        map[string]int{},
			Types:         map[string]int{},
			StreamsStates: map[string]int{},
			remaining:     maxEntries,
		}
		for id, g := range m.groups {
			s.Types[g.typeName()]++
			state := g.stateName()
			if g.typeName() == streamsGroupType {
				s.StreamsStates[state]++
			}
			s.addGroup(id, state, g.memberCount(), m.offsets.byGroup[id])
			s.addUncommitted(m.memberAssignments(id), m.offsets.byGroup[id])
		}

		// Offsets whose group no longer exists count as an empty classic group.
		for id, committed := range m.offsets.byGroup {
			if m.groups[id] == nil {
				s.Types[classicGroupType]++
				s.addGroup(id, Empty.String(), 0 /* members */, committed)
			}
		}
		m.reply(from, s)
	})
}
