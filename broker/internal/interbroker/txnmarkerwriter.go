package interbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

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

// WriteMarkers appends a marker to each partition without waiting for replication. It calls done
// exactly once for each: with nil when the marker is committed, or with an error, at the latest
// shortly after ctx is done.
//
// The markers of a log directory share one sync. They wait for no other directory, which may be stalled.
func (w *MarkerWriter) WriteMarkers(
	ctx context.Context, partitions []txncoord.TopicPartition, m coordinator.Marker,
	done func(txncoord.TopicPartition, error),
) {
	complete := func(tp txncoord.TopicPartition, err error) {
		if errors.Is(err, logstore.ErrProducerEpoch) || errors.Is(err, logstore.ErrCoordinatorEpoch) {
			err = fmt.Errorf("%w: %w", txncoord.ErrMarkerFenced, err)
		}
		done(tp, err)
	}
	for _, group := range w.groupByDir(partitions) {
		w.writeWithSharedSync(ctx, group, m, complete)
	}
}

// groupByDir groups the partitions by their log directory. A partition whose log is not open comes
// last and forms its own group, because opening it can take long.
func (w *MarkerWriter) groupByDir(partitions []txncoord.TopicPartition) [][]txncoord.TopicPartition {
	var dirs []string
	var groups, unopened [][]txncoord.TopicPartition
	for _, tp := range partitions {
		p, _ := w.Partitions.Lookup(tp.Topic, tp.Partition)
		if p == nil || !p.IsInitialized() || p.Log() == nil {
			unopened = append(unopened, []txncoord.TopicPartition{tp})
			continue
		}
		dir := p.Log().Dir()
		if i := slices.Index(dirs, dir); i >= 0 {
			groups[i] = append(groups[i], tp)
		} else {
			dirs = append(dirs, dir)
			groups = append(groups, []txncoord.TopicPartition{tp})
		}
	}
	return append(groups, unopened...)
}

// writeWithSharedSync requests the flushes of the markers only after the last append. Otherwise the
// first marker would start a sync, and the others would wait for a second one.
func (w *MarkerWriter) writeWithSharedSync(
	ctx context.Context, partitions []txncoord.TopicPartition, m coordinator.Marker,
	done func(txncoord.TopicPartition, error),
) {
	var actions replication.ActionQueue
	var ofOffsetsTopic []txncoord.TopicPartition
	for _, tp := range partitions {
		if tp.Topic == groupcoord.Topic {
			ofOffsetsTopic = append(ofOffsetsTopic, tp)
		} else {
			w.appendMarker(ctx, tp, m, &actions, func(err error) { done(tp, err) })
		}
	}
	startFlushes := sync.OnceFunc(func() {
		actions.StartMarkerFlushes()
		if actions.HasPending() { // The followers' fetches must not run on a coordinator's event loop.
			go actions.TryCompleteAll()
		}
	})
	if len(ofOffsetsTopic) == 0 {
		startFlushes()
	}
	for _, tp := range ofOffsetsTopic {
		w.writeOffsetsTopicMarker(ctx, tp.Partition, m, startFlushes, func(err error) {
			startFlushes() // The group coordinator may not have appended the marker.
			done(tp, err)
		})
	}
}

// appendMarker appends the marker of a partition without a coordinator, and leaves its flush to actions.
func (w *MarkerWriter) appendMarker(
	ctx context.Context, tp txncoord.TopicPartition, m coordinator.Marker, actions *replication.ActionQueue,
	done func(error),
) {
	p := w.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil {
		done(replication.ErrNotLeader)
		return
	}
	batch := protocol.AppendMarker(nil, m.ProducerID, m.ProducerEpoch,
		protocol.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}, w.Clock.Now().UnixMilli())
	result, err := p.Append(replication.AppendRequest{
		Batch: batch, Acks: -1, Internal: true, MarkerVersion: m.Version, Actions: actions,
	})
	if err != nil {
		done(err)
		return
	}
	p.OnCommit(ctx, result.LastOffset, result.LeaderEpoch, done)
}

// writeOffsetsTopicMarker writes a marker through the group coordinator, which must commit or discard
// the transaction's pending offsets. It maps transient errors to codes that Apache Kafka's transaction
// coordinator retries; after any other code the transaction would hang.
func (w *MarkerWriter) writeOffsetsTopicMarker(
	ctx context.Context, partition int32, m coordinator.Marker, onAppend func(), done func(error),
) {
	call := w.Groups.EndTransaction(partition, m, onAppend)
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
