package groupcoord

import (
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

func (s *machineHarness) commitStandaloneOffset() {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "g"
	req.Generation = -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: "t", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1),
	}}
	s.appendRecords(s.m.OffsetCommit(s.now, 1, NewCommit(req)))
}

func TestOffsetCommittedWithSlowClockDoesNotExpireEarly(t *testing.T) {
	const lag = 24 * time.Hour
	s := newMachineHarness()
	s.m.settings.Timestamp = func(now time.Time) int64 { return now.Add(lag).UnixMilli() }
	s.commitStandaloneOffset()
	s.now = s.now.Add(lag)
	s.restart()
	s.advanceClock(s.settings.OffsetsRetention/2, func(coordinator.Result) {})
	require.NotEmpty(t, s.m.offsets.byGroup["g"])
}

func TestAssignmentTimeInFutureDoesNotDelayRebalance(t *testing.T) {
	s := newMachineHarness()
	s.assignmentInterval = time.Second
	run := func(line string) string {
		cmd, args, err := datadriven.ParseLine(line)
		require.NoError(t, err)
		return s.runCommand(&datadriven.TestData{Cmd: cmd, CmdArgs: args})
	}
	run("topics t=2")
	require.Contains(t, run("consumer-heartbeat member=a topics=t"), "computed new target assignment")
	s.now = s.now.Add(-10 * time.Minute)
	s.restart()
	require.Contains(t, run("consumer-heartbeat member=b topics=t"), "computed new target assignment")
	require.NotContains(t, run("consumer-heartbeat member=c topics=t"), "computed new target assignment")
}

func TestUntrustedClockSuspendsOffsetExpiry(t *testing.T) {
	s := newMachineHarness()
	s.commitStandaloneOffset()
	for _, trusted := range []bool{false, true} {
		s.m.settings.IsClockTrusted = func() bool { return trusted }
		s.advanceClock(2*time.Hour, func(coordinator.Result) {})
		require.Equal(t, trusted, len(s.m.offsets.byGroup["g"]) == 0)
	}
}
