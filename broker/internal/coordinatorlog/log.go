// Package coordinatorlog lets the group, transaction and share coordinators store their state in a
// replicated partition. It corresponds to Apache Kafka's CoordinatorPartitionWriter.
package coordinatorlog

import (
	"errors"
	"fmt"

	"minikafka/internal/server/coordinator"
	"minikafka/logstore"
	"minikafka/replication"
)

// coordinatorLog adapts a partition to coordinator.Log. It is valid for one leader epoch only,
// because another leader may write to the log afterward. Opening a log can be slow, so it happens
// on the coordinator's goroutine. The log of a newly created partition reports offset 0 without
// being opened, so that no request waits for all 50 logs of a new internal topic to open.
type coordinatorLog struct {
	p           *replication.Partition
	leaderEpoch int32
	isNew       bool
	partitions  *replication.Manager
}

// Open returns the coordinator.Log for a partition that this broker leads in leaderEpoch,
// or nil if the partition is unavailable.
func Open(partitions *replication.Manager, topic string, partition, leaderEpoch int32) coordinator.Log {
	p, isNew := partitions.Lookup(topic, partition)
	if p == nil {
		return nil
	}
	return &coordinatorLog{p, leaderEpoch, isNew, partitions}
}

// CheckWritable is called before every use of the log. It opens the log if necessary and
// returns an error unless it is writable.
func (l *coordinatorLog) CheckWritable() error {
	l.partitions.Open(l.p)
	if err := l.partitions.CheckConfirmed(l.p); replication.IsAwaitingPeer(err) {
		return fmt.Errorf("%w: %w", coordinator.ErrAwaitingPeer, err)
	} else if err != nil {
		return fmt.Errorf("%w: %w", coordinator.ErrUnconfirmed, err)
	}
	switch err := l.p.CheckWritable(l.leaderEpoch); {
	case err == nil && !l.p.Log().HasDiskSpace():
		return fmt.Errorf("%w: the disk is full", coordinator.ErrUnavailable)
	case err == nil:
		return nil
	case errors.Is(err, replication.ErrNotEnoughReplicas):
		return fmt.Errorf("%w: %w", coordinator.ErrNotEnoughReplicas, err)
	default:
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
}

// Append appends with acks=1: the ISR size was checked beforehand, and the coordinator itself waits
// for the high watermark.
func (l *coordinatorLog) Append(batch []byte) (int64, error) {
	result, err := l.p.Append(replication.AppendRequest{
		Batch:       batch,
		Acks:        1,
		Internal:    true,
		LeaderEpoch: &l.leaderEpoch,
	})
	if errors.Is(err, replication.ErrFencedLeaderEpoch) || errors.Is(err, replication.ErrNotLeader) {
		err = fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
	return result.FirstOffset, err
}

// CheckProducer also applies the memory limit for producers, which Append does not: a failed append
// would unload the coordinator. The client of a rejected producer gets COORDINATOR_LOAD_IN_PROGRESS.
func (l *coordinatorLog) CheckProducer(batch []byte, r coordinator.ProducerRules) error {
	err := l.p.Log().CheckProducers(logstore.AppendOptions{
		Origin: logstore.OriginCoordinator, MarkerVersion: r.MarkerVersion, NeedsAdmission: true,
		Verification: logstore.TxnVerification{Needed: true, Since: r.VerifiedSince},
	}, batch)
	if errors.Is(err, logstore.ErrProducerLimit) {
		return fmt.Errorf("%w: %w", coordinator.ErrBusy, err)
	}
	return err
}

func (l *coordinatorLog) Read(offset int64, maxBytes int32) ([]byte, error) {
	log := l.p.Log()
	result, err := log.Read(logstore.ReadOptions{
		Offset: offset, UpTo: log.LogEndOffset(), MaxBytes: maxBytes, MinOneBatch: true, Verify: logstore.VerifyAll,
	})
	if err != nil || result.Records == nil {
		return nil, err
	}
	defer result.Records.Release()
	return result.Records.AppendTo(make([]byte, 0, result.Records.Size()))
}

func (l *coordinatorLog) LogStartOffset() int64 {
	if !l.p.IsInitialized() || l.p.Log() == nil {
		return 0
	}
	return l.p.Log().LogStartOffset()
}

// LogEndOffset returns 1 for an existing log that has not been opened yet, so that the coordinator
// loads it instead of assuming it is empty.
func (l *coordinatorLog) LogEndOffset() int64 {
	switch {
	case !l.p.IsInitialized() && !l.isNew:
		return 1
	case !l.p.IsInitialized() || l.p.Log() == nil:
		return 0
	}
	return l.p.Log().LogEndOffset()
}

func (l *coordinatorLog) HighWatermark() int64 {
	if l.p.NeedsLogOpen() {
		return 0
	}
	return l.p.HighWatermarkInEpoch(l.leaderEpoch)
}

func (l *coordinatorLog) Watch(c chan struct{}) (cancel func()) { return l.p.Watch(c) }
func (l *coordinatorLog) MaxBatchBytes() int                    { return int(l.p.MaxMessageBytes()) }
