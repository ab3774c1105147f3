package groupcoord

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/coordinator"
)

// roundTripRecord replays a record and encodes the resulting state as a record again.
func roundTripRecord(t *testing.T, k recordKey, r coordinator.Record) coordinator.Record {
	t.Helper()
	if r.Value == nil {
		if slices.Contains([]int16{
			keyConsumerGroupMetadata, keyConsumerGroupPartitionMetadata, keyConsumerGroupTargetAssignmentMetadata,
		}, k.recordType) {
			return consumerTombstone(k.recordType, k.group)
		}
		return consumerTombstone(k.recordType, k.group, k.member)
	}
	g, m := newConsumerGroup(k.group), NewMachine(Settings{})
	require.NoError(t, g.replay(k, r.Value))
	switch k.recordType {
	case keyConsumerGroupMetadata:
		m.saveGroupEpoch(g, g.epoch, g.hash)
	case keyConsumerGroupMemberMetadata:
		m.saveMember(g, g.members[k.member])
	case keyConsumerGroupTargetAssignmentMetadata:
		m.saveAssignmentEpoch(g, g.assignmentEpoch, g.assignedAt)
	case keyConsumerGroupTargetAssignmentMember:
		m.saveTargetAssignment(g, k.member, g.target[k.member])
	case keyConsumerGroupCurrentMemberAssignment:
		m.saveCurrentAssignment(g, g.members[k.member])
	case keyConsumerGroupRegularExpression:
		m.saveRegex(g, k.member, g.regexes[k.member])
	}
	require.Len(t, m.out.Records, 1)
	return m.out.Records[0]
}

// Records written by Apache Kafka 4.4.0 must re-encode to identical bytes, and fail to decode when
// truncated.
func TestKafkaConsumerGroupRecordsRoundTrip(t *testing.T) {
	kinds := map[[2]int]int{}
	for _, r := range readRecordFixture(t, "consumer-records-4.4.0.txt") {
		k, err := parseKey(r.Key)
		require.NoError(t, err)
		kinds[[2]int{int(k.recordType), min(len(r.Value), 1)}]++
		require.Equal(t, r, roundTripRecord(t, k, r), formatRecord(r))
		for n := range len(r.Key) {
			_, err := parseKey(r.Key[:n])
			require.Error(t, err)
		}
		for n := range len(r.Value) {
			require.Error(t, newConsumerGroup(k.group).replay(k, r.Value[:n]), "%s truncated to %d bytes",
				formatRecord(r), n)
		}
	}
	require.Len(t, kinds, 13,
		"got %v; want record types 3, 5, 6, 7, 8 and 16 with their tombstones, and a type 4 tombstone",
		slices.Collect(maps.Keys(kinds)))
}
