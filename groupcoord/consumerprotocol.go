package groupcoord

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "minikafka/protocol"
)

// This file handles the ConsumerProtocol payloads embedded in JoinGroup and SyncGroup. They are
// untrusted input that request decoding does not validate.

// maxConsumerProtocolVersion is the latest ConsumerProtocol schema version.
const maxConsumerProtocolVersion = 3

// namedPartitions lists partitions of one topic, identified by name.
type namedPartitions struct {
	topic      string
	partitions []int32
}

// subscription is a decoded ConsumerProtocolSubscription.
type subscription struct {
	topics []string
	owned  []namedPartitions
	rack   *string
}

// parseSubscription decodes a ConsumerProtocolSubscription of any version.
func parseSubscription(b []byte) (s subscription, ok bool) {
	r := wire.NewFieldReader(b)
	version := r.Int16()
	s.topics = make([]string, r.Count(2))
	for i := range s.topics {
		s.topics[i] = r.NonNullString()
	}
	r.RawBytes() // user data
	if version >= 1 {
		s.owned = readPartitions(r)
	}
	if version >= 2 {
		r.Int32() // generation
	}
	if version >= 3 {
		s.rack = r.NullableString()
	}
	return s, r.Err() == nil && version >= 0
}

// sortedUnique returns a sorted copy of names without duplicates. A client can send half a million
// names, for which slices.Sorted would allocate five times the memory.
func sortedUnique(names []string) []string {
	all := append([]string(nil), names...)
	slices.Sort(all)
	all = slices.Compact(all)
	if len(all) < len(names) {
		// The group retains the result, so copy it to release the capacity that the duplicates
		// used.
		return slices.Clone(all)
	}
	return all
}

// addSubscribedTopics adds the topics of an encoded subscription to a set and reports whether they
// could be parsed. The topic list comes first in every version.
func addSubscribedTopics(topics map[string]bool, subscription []byte) bool {
	r := wire.NewFieldReader(subscription)
	version := r.Int16()
	for range r.Count(2) {
		topics[r.NonNullString()] = true
	}
	return r.Err() == nil && version >= 0
}

// countSubscribedTopics returns the topic count that an encoded subscription declares, bounded by
// the size of the input.
func countSubscribedTopics(subscription []byte) int {
	r := wire.NewFieldReader(subscription)
	r.Int16() // version
	return r.Count(2)
}

func readPartitions(r *wire.FieldReader) []namedPartitions {
	// The smallest entry has an empty topic name (2 bytes) and no partitions (4 bytes).
	const minEntryBytes = 2 + 4
	list := make([]namedPartitions, r.Count(minEntryBytes))
	for i := range list {
		list[i].topic = r.NonNullString()
		list[i].partitions = make([]int32, r.Count(4))
		for j := range list[i].partitions {
			list[i].partitions[j] = r.Int32()
		}
	}
	return list
}

// parseAssignment decodes a ConsumerProtocolAssignment of any version. Empty input is an empty
// assignment. custom is true if a client-side assignor attached user data.
func parseAssignment(b []byte) (assigned []namedPartitions, custom, ok bool) {
	if len(b) == 0 {
		return nil, false, true
	}
	r := wire.NewFieldReader(b)
	version := r.Int16()
	assigned = readPartitions(r)
	custom = len(r.RawBytes()) > 0
	return assigned, custom, r.Err() == nil && version >= 0
}

// encodeClassicAssignment encodes a ConsumerProtocolAssignment in the version of the member's
// subscription. Deleted topics are omitted because their names are unknown.
func encodeClassicAssignment(subscription []byte, a Assignment, topics Topics) []byte {
	v := kmsg.NewConsumerMemberAssignment()
	if len(subscription) >= 2 {
		v.Version = min(int16(binary.BigEndian.Uint16(subscription)), maxConsumerProtocolVersion)
	}
	for _, id := range sortedTopics(a) {
		if t, ok := topics.ByID(id); ok {
			v.Topics = append(v.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: a[id]})
		}
	}
	return v.AppendTo(nil)
}
