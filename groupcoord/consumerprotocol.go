package groupcoord

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "minikafka/protocol"
)

// What consumers of the classic protocol tell each other within JoinGroup and SyncGroup. Nobody has checked these bytes before.

// highestConsumerProtocol is the last version of ConsumerProtocol's formats.
const highestConsumerProtocol = 3

// namedPartitions are partitions of one topic.
type namedPartitions struct {
	topic      string
	partitions []int32
}

// subscription is a ConsumerProtocolSubscription.
type subscription struct {
	topics []string
	owned  []namedPartitions
	rack   *string
}

// parseSubscription reads any version.
func parseSubscription(b []byte) (s subscription, ok bool) {
	r := wire.NewFieldReader(b)
	version := r.Int16()
	s.topics = make([]string, r.Count(2))
	for i := range s.topics {
		s.topics[i] = r.Text()
	}
	r.Opaque() // user data
	if version >= 1 {
		s.owned = readPartitions(r)
	}
	if version >= 2 {
		r.Int32() // generation
	}
	if version >= 3 {
		s.rack = r.NullableText()
	}
	return s, r.Err() == nil && version >= 0
}

// sortedOnce is a copy of the names, ascending and each once. A client can send half a million: slices.Sorted would take five times their memory.
func sortedOnce(names []string) []string {
	all := append([]string(nil), names...)
	slices.Sort(all)
	if all = slices.Compact(all); len(all) < len(names) {
		return slices.Clone(all) // it is kept
	}
	return all
}

// addSubscribed adds a subscription's topics, which come first in every version; false: they cannot be read.
func addSubscribed(topics map[string]bool, subscription []byte) bool {
	r := wire.NewFieldReader(subscription)
	version := r.Int16()
	for range r.Count(2) {
		topics[r.Text()] = true
	}
	return r.Err() == nil && version >= 0
}

// countSubscribed is how many topics a subscription says that it has, as far as there can be so many.
func countSubscribed(subscription []byte) int {
	r := wire.NewFieldReader(subscription)
	r.Int16() // version
	return r.Count(2)
}

func readPartitions(r *wire.FieldReader) []namedPartitions {
	const least = 2 + 4 // an empty name, and no partitions
	list := make([]namedPartitions, r.Count(least))
	for i := range list {
		list[i].topic = r.Text()
		list[i].partitions = make([]int32, r.Count(4))
		for j := range list[i].partitions {
			list[i].partitions[j] = r.Int32()
		}
	}
	return list
}

// parseAssignment reads a ConsumerProtocolAssignment, any version; an empty one has nothing. custom says that an assignor of the
// client's left data in it.
func parseAssignment(b []byte) (assigned []namedPartitions, custom, ok bool) {
	if len(b) == 0 {
		return nil, false, true
	}
	r := wire.NewFieldReader(b)
	version := r.Int16()
	assigned = readPartitions(r)
	custom = len(r.Opaque()) > 0
	return assigned, custom, r.Err() == nil && version >= 0
}

// classicAssignment is a ConsumerProtocolAssignment, in the version of a member's subscription. Topics that
// are no more are left out, because they have no name.
func classicAssignment(subscription []byte, a Assignment, topics Topics) []byte {
	v := kmsg.NewConsumerMemberAssignment()
	if len(subscription) >= 2 {
		v.Version = min(int16(binary.BigEndian.Uint16(subscription)), highestConsumerProtocol)
	}
	for _, id := range sortedTopics(a) {
		if t, ok := topics.ByID(id); ok {
			v.Topics = append(v.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: a[id]})
		}
	}
	return v.AppendTo(nil)
}
