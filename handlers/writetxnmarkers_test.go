package handlers

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/txncoord"
)

// barrierMarkerWriter completes no marker until the expected number has been submitted.
type barrierMarkerWriter struct {
	expected int
	held     []func()
}

func (h *barrierMarkerWriter) WriteMarkers(
	_ context.Context, partitions []txncoord.TopicPartition, _ txncoord.Marker,
	done func(txncoord.TopicPartition, error),
) {
	for _, tp := range partitions {
		h.held = append(h.held, func() {
			if tp.Partition == 0 {
				done(tp, context.DeadlineExceeded)
				return
			}
			done(tp, nil)
		})
	}
	if len(h.held) == h.expected {
		for _, complete := range h.held {
			complete()
		}
	}
}

func TestWriteTxnMarkersWritesPartitionsConcurrently(t *testing.T) {
	h := newClusterHandlers(t)
	h.Markers = &barrierMarkerWriter{expected: 4}
	topics := []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "three", Partitions: []int32{0, 1, 7}}}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 5, Topics: topics}, {ProducerID: 6, Topics: topics}}
	resp := h.handleWriteTxnMarkers(t.Context(), &Request{}, req).Async(t.Context()).(*kmsg.WriteTxnMarkersResponse)
	require.Len(t, resp.Markers, 2)
	for i, m := range resp.Markers {
		require.EqualValues(t, 5+i, m.ProducerID)
		require.Equal(t,
			[]kmsg.WriteTxnMarkersResponseMarkerTopic{{
				Topic: "three",
				Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{
					{Partition: 0, ErrorCode: kerr.RequestTimedOut.Code},
					{Partition: 1},
					{Partition: 7, ErrorCode: kerr.UnknownTopicOrPartition.Code},
				},
			}}, m.Topics)
	}
}
