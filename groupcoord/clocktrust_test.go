package groupcoord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/coordinator"
)

func TestUntrustedClockSuspendsOffsetExpiry(t *testing.T) {
	s := newMachineHarness()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "g"
	req.Generation = -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: "t", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1),
	}}
	s.appendRecords(s.m.OffsetCommit(s.now, 1, NewCommit(req)))
	for _, trusted := range []bool{false, true} {
		s.m.settings.IsClockTrusted = func() bool { return trusted }
		s.advanceClock(2*time.Hour, func(coordinator.Result) {})
		require.Equal(t, trusted, len(s.m.offsets.byGroup["g"]) == 0)
	}
}
