package interbroker

import (
	"context"
	"errors"
	"fmt"

	"minikafka/groupcoord"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// MarkerWriter appends transaction markers to the partitions that this broker leads.
type MarkerWriter struct {
	Partitions *replication.Manager
	Groups     *groupcoord.Service
	Clock      clock.Clock
}

// WriteMarker appends a marker without waiting for replication. It calls done exactly once: with
// nil when the marker is committed, or with an error, at the latest shortly after ctx is done.
func (w *MarkerWriter) WriteMarker(
	ctx context.Context, tp txncoord.TopicPartition, m coordinator.Marker, done func(error),
) {
	complete := func(err error) {
		if errors.Is(err, logstore.ErrProducerEpoch) || errors.Is(err, logstore.ErrCoordinatorEpoch) {
			err = fmt.Errorf("%w: %w", txncoord.ErrMarkerFenced, err)
		}
		done(err)
	}
	// Markers for __consumer_offsets go through the group coordinator, which must commit or discard
	// the transaction's pending offsets.
	if tp.Topic == groupcoord.Topic {
		w.writeOffsetsTopicMarker(ctx, tp.Partition, m, complete)
		return
	}
	p := w.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil {
		complete(replication.ErrNotLeader)
		return
	}
	batch := protocol.AppendMarker(nil, m.ProducerID, m.ProducerEpoch,
		protocol.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}, w.Clock.Now().UnixMilli())
	result, err := p.Append(replication.AppendRequest{Batch: batch, Acks: -1, Internal: true, MarkerVersion: m.Version})
	if err != nil {
		complete(err)
		return
	}
	p.OnCommit(ctx, result.LastOffset, result.LeaderEpoch, complete)
}

// writeOffsetsTopicMarker writes a marker through the group coordinator. It maps transient errors
// to codes that Apache Kafka's transaction coordinator retries; after any other code the
// transaction would hang.
func (w *MarkerWriter) writeOffsetsTopicMarker(
	ctx context.Context, partition int32, m coordinator.Marker, done func(error),
) {
	call := w.Groups.EndTransaction(partition, m)
	go func() { // This wait is bounded by the coordinator's commit timeout.
		_, err := call.Wait(ctx)
		switch {
		case errors.Is(err, coordinator.ErrTimedOut):
			err = fmt.Errorf("%w: %w", context.DeadlineExceeded, err)
		case coordinator.IsRetriable(err):
			err = fmt.Errorf("%w: %w", replication.ErrNotLeader, err)
		}
		done(err)
	}()
}
