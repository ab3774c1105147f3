package interbroker

import (
	"context"
	"errors"
	"fmt"

	"minikafka/coordinator"
	"minikafka/groupcoord"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// MarkerWriter writes transaction markers on this broker's partitions.
type MarkerWriter struct {
	Partitions *replication.Manager
	Groups     *groupcoord.Service
	Clock      clock.Clock
}

// WriteMarker begins to write a marker and does not wait for what becomes of it: done is called once, with nil when the marker
// is committed. When ctx has ended, done comes soon.
func (w *MarkerWriter) WriteMarker(ctx context.Context, on txncoord.TopicPartition, m coordinator.Marker, done func(error)) {
	ended := func(err error) {
		if errors.Is(err, logstore.ErrProducerEpoch) || errors.Is(err, logstore.ErrCoordinatorEpoch) {
			err = fmt.Errorf("%w: %w", txncoord.ErrMarkerFenced, err)
		}
		done(err)
	}
	if on.Topic == groupcoord.Topic { // its coordinator has to know
		w.tellGroups(ctx, on.Partition, m, ended)
		return
	}
	p := w.Partitions.Partition(on.Topic, on.Partition)
	if p == nil {
		ended(replication.ErrNotLeader)
		return
	}
	batch := protocol.AppendMarker(nil, m.ProducerID, m.ProducerEpoch,
		protocol.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}, w.Clock.Now().UnixMilli())
	result, err := p.Append(replication.AppendRequest{Batch: batch, Acks: -1, Internal: true, MarkerVersion: m.Version})
	if err != nil {
		ended(err)
		return
	}
	p.OnCommit(ctx, result.LastOffset, result.LeaderEpoch, ended)
}

// tellGroups has errors that pass told by codes after which Apache Kafka's coordinators try again. After others they do not, and
// the transaction never ends.
func (w *MarkerWriter) tellGroups(ctx context.Context, partition int32, m coordinator.Marker, done func(error)) {
	call := w.Groups.EndTransaction(partition, m)
	go func() { // not for long: the shard gives up what is not committed in time
		_, err := call.Wait(ctx)
		switch {
		case errors.Is(err, coordinator.ErrTimedOut):
			err = fmt.Errorf("%w: %w", context.DeadlineExceeded, err)
		case coordinator.Passes(err):
			err = fmt.Errorf("%w: %w", replication.ErrNotLeader, err)
		}
		done(err)
	}()
}
