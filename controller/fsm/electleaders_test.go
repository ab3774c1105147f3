package fsm

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request contains the topic name once, but the response has an error message for each of up to
// 100,000 partitions.
func TestPartitionErrorsTruncateLongTopicName(t *testing.T) {
	s, name := newScenario(t), strings.Repeat("x", math.MaxInt16)
	t.Run("elections", func(t *testing.T) {
		_, resp := s.machine.electLeaders(s.view(), &kmsg.ElectLeadersRequest{
			Topics: []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: []int32{0}}},
		})
		result := resp.Topics[0].Partitions[0]
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, result.ErrorCode)
		require.Less(t, len(*result.ErrorMessage), 100)
	})
	t.Run("reassignments", func(t *testing.T) {
		_, resp := s.machine.alterPartitionReassignments(s.view(), &kmsg.AlterPartitionAssignmentsRequest{
			Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}},
			}},
		})
		result := resp.Topics[0].Partitions[0]
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, result.ErrorCode)
		require.Less(t, len(*result.ErrorMessage), 100)
	})
}
