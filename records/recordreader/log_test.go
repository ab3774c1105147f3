package recordreader

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

func TestReadLogEndsAtRangeGapOrError(t *testing.T) {
	t.Parallel()
	var builder protocol.Builder
	builder.Reset(protocol.BuilderOptions{ProducerID: -1})
	for range 3 {
		builder.Append(0, nil, []byte("a"), nil)
	}
	batch, err := builder.AppendTo(nil)
	require.NoError(t, err)

	errOffline := errors.New("offline")
	for _, c := range []struct {
		name       string
		start, end int64
		err        error // That of a read after the batch.
		want       []int64
	}{
		{"part of a batch", 1, 2, nil, []int64{1}},
		{"compacted end", 0, 9, nil, []int64{0, 1, 2}},
		{"failed read", 2, 9, errOffline, []int64{2}},
	} {
		log := func(offset int64) ([]byte, []kmsg.FetchResponseTopicPartitionAbortedTransaction, error) {
			if offset < 3 {
				return batch, nil, nil
			}
			return nil, nil, c.err
		}
		var offsets []int64
		var lastErr error
		for chunk, err := range new(Reader).ReadLog(t.Context(), Range{Start: c.start, End: c.end}, log) {
			if lastErr = err; err != nil {
				break
			}
			for _, r := range chunk.Records {
				offsets = append(offsets, r.Offset)
			}
		}
		require.Equal(t, c.want, offsets, c.name)
		require.Equal(t, c.err, lastErr, c.name)
	}
}
