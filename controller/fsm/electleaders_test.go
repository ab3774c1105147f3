package fsm

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request has a topic's name once, and its answer has a message for each of up to 100,000 partitions.
func TestALongNameIsNotRepeatedForEachPartition(t *testing.T) {
	s, name := newStory(t), strings.Repeat("x", math.MaxInt16)
	t.Run("elections", func(t *testing.T) {
		_, resp := s.machine.electLeaders(s.view(), &kmsg.ElectLeadersRequest{
			Topics: []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: []int32{0}}},
		})
		answer := resp.Topics[0].Partitions[0]
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, answer.ErrorCode)
		require.Less(t, len(*answer.ErrorMessage), 100)
	})
	t.Run("reassignments", func(t *testing.T) {
		_, resp := s.machine.alterPartitionReassignments(s.view(), &kmsg.AlterPartitionAssignmentsRequest{
			Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}}},
		})
		answer := resp.Topics[0].Partitions[0]
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, answer.ErrorCode)
		require.Less(t, len(*answer.ErrorMessage), 100)
	})
}
