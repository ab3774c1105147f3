package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/coordinator"
	"minikafka/groupcoord"
	"minikafka/internal/loggers"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// newGroupCoordinator returns the group coordinator for the __consumer_offsets partitions that this
// broker leads.
func (b *Broker) newGroupCoordinator() *groupcoord.Service {
	return groupcoord.NewService(groupcoord.ServiceOptions{
		NodeID: b.nodeID, Clock: b.opts.Clock, Logger: b.logger(loggers.GroupCoordinator), Config: b.opts.Config, Values: b.currentConfig.Load,
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, groupcoord.Topic, partition, leaderEpoch)
		},
		NewMemberID: randomUUID, Budget: b.groupBudget, ShareState: b.sharePersister,
	})
}

// randomUUID returns a random UUID in the format of Java's UUID.toString.
func randomUUID() string {
	u := protocol.NewUUID()
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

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

// CoordinatorLog returns the coordinator.Log for a partition that this broker leads in leaderEpoch,
// or nil if the partition is unavailable. It is exported for the simulator (devtools/sim).
func CoordinatorLog(partitions *replication.Manager, topic string, partition, leaderEpoch int32) coordinator.Log {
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
	if err := l.partitions.CheckConfirmed(l.p); err != nil {
		return fmt.Errorf("%w: %w", coordinator.ErrUnconfirmed, err)
	}
	switch err := l.p.CheckWritable(l.leaderEpoch); {
	case err == nil && !l.p.Log().HasDiskSpace():
		return fmt.Errorf("%w: the disk is full", coordinator.ErrUnavailable)
	case err == nil:
		return nil
	case errors.Is(err, replication.ErrNotEnoughReplicas):
		return fmt.Errorf("%w: %w", coordinator.ErrUnavailable, err)
	default:
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
}

// Append appends with acks=1: the ISR size was checked beforehand, and the coordinator itself waits
// for the high watermark.
func (l *coordinatorLog) Append(batch []byte) (int64, error) {
	result, err := l.p.Append(replication.AppendRequest{Batch: batch, Acks: 1, Internal: true, LeaderEpoch: &l.leaderEpoch})
	return result.FirstOffset, err
}

func (l *coordinatorLog) CheckProducer(batch []byte, r coordinator.ProducerRules) error {
	return l.p.Log().CheckProducers(logstore.AppendOptions{
		Origin: logstore.OriginCoordinator, MarkerVersion: r.MarkerVersion,
		Verification: logstore.TxnVerification{Needed: true, Since: r.VerifiedSince},
	}, batch)
}

func (l *coordinatorLog) Read(offset int64, maxBytes int32) ([]byte, error) {
	log := l.p.Log()
	result, err := log.ReadVerified(offset, log.LogEndOffset(), maxBytes, true)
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

// newTxnCoordinator returns the transaction coordinator for the __transaction_state partitions that
// this broker leads.
func (b *Broker) newTxnCoordinator(ids *txncoord.ProducerIDManager) *txncoord.Service {
	return txncoord.NewService(txncoord.ServiceOptions{
		NodeID: b.nodeID, Clock: b.opts.Clock, Logger: b.logger(loggers.TxnCoordinator), Config: b.opts.Config,
		TransactionVersion: func() int16 { return b.cluster.Image().Features()["transaction.version"] },
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, txncoord.Topic, partition, leaderEpoch)
		},
		ProducerIDs: ids, Markers: b.markers, Budget: b.txnBudget,
	})
}

// allocateProducerIDs requests a block of producer IDs from the controller.
func (b *Broker) allocateProducerIDs(ctx context.Context) (first int64, count int32, err error) {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = b.nodeID, b.brokerEpoch()
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	return block.ProducerIDStart, block.ProducerIDLen, kerr.ErrorForCode(block.ErrorCode)
}
