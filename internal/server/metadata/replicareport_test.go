package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReplicaReportRoundTripAndTruncation(t *testing.T) {
	report := ReplicaReport{
		Suspected:   []int32{1, 3},
		Unreachable: []int32{3},
		Logs:        []LogPosition{{Topic: UUID{7}, Partition: 2, LeaderEpoch: 5, LastEpoch: -1, EndOffset: 1 << 40}},
	}
	encoded := report.Encode()
	decoded, err := DecodeReplicaReport(append(encoded, "a later field"...))
	require.NoError(t, err)
	require.Equal(t, report, decoded)
	for n := 1; n < len(encoded); n++ {
		_, err := DecodeReplicaReport(encoded[:n])
		require.ErrorIs(t, err, errTruncatedReport, "%d bytes", n)
	}
	_, err = DecodeReplicaReport([]byte{0xff, 0xff, 0xff, 0xff})
	require.ErrorIs(t, err, errTruncatedReport)
}

func TestReplicaReportKeepsEpochsAndFlags(t *testing.T) {
	position := LogPosition{EndOffset: 9, Epochs: [4]EpochRange{{3, 5, 9}, {1, 0, 5}}}
	for _, want := range []ReplicaReport{{MetadataBlocked: true}, {Logs: []LogPosition{position}}} {
		got, err := DecodeReplicaReport(want.Encode())
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// The brokers and controllers of a rolling upgrade must agree on the size of a LogPosition.
func TestLogPositionEndsWithIgnoredZeroByte(t *testing.T) {
	report := ReplicaReport{Logs: []LogPosition{{EndOffset: 9}}}
	const reserved = 3*4 + 116
	encoded := report.Encode()
	require.Equal(t, []byte{0}, encoded[reserved:])
	encoded[reserved] = 1
	decoded, err := DecodeReplicaReport(encoded)
	require.NoError(t, err)
	require.Equal(t, report, decoded)
}
