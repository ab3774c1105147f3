package replication

import (
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Without the leader's offsets, the range would look like [0, 0) or start at the offset of an error response.
func TestFollowerKeepsLogAndBacksOffIfLeaderOffsetsAreUnavailable(t *testing.T) {
	rejected := &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{
		Topic:      "t",
		Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: kerr.NotLeaderForPartition.Code, Offset: 50}},
	}}}
	for name, c := range map[string]struct {
		resp kmsg.Response
		err  error
	}{
		"connection closed": {err: io.EOF},
		"partition error":   {resp: rejected},
		"partition missing": {resp: new(kmsg.ListOffsetsResponse)},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := newTestFetcher(t)
			f.addPartition(p, 0)
			f.applyResponse(fetchResponseFor(requireNextFetch(t, f, 0), kerr.OffsetOutOfRange.Code))
			follower := slices.Collect(maps.Values(f.partitions))[0]
			query := f.newOutOfRangePartitions([]*fetcherPartition{follower})
			if query.handleResponse(TimestampEarliest, c.resp, c.err) {
				require.False(t, query.handleResponse(TimestampLatest, c.resp, c.err))
			}
			require.Zero(t, p.localLogView().endOffset)
			require.Positive(t, follower.backoff)
		})
	}
}
