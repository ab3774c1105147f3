package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/coordinator"
	"minikafka/groupcoord"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// newGroups is the group coordinator over this broker's partitions.
func (b *Broker) newGroups() *groupcoord.Service {
	return groupcoord.NewService(groupcoord.ServiceOptions{
		NodeID: b.nodeID, Clock: b.o.Clock, Logger: b.o.Logger, Config: b.o.Config, Values: b.values.Load,
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, groupcoord.Topic, partition, leaderEpoch)
		},
		NewMemberID: randomUUID,
	})
}

// randomUUID is a random UUID in Java's text form.
func randomUUID() string {
	u := protocol.NewUUID()
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// coordinatorLog is a partition as its coordinator sees it, as long as this broker leads in one epoch: another may have written
// to the log before the next. The coordinator's own goroutine opens the log, as that may take long: a new one when it first
// asks for more than the ends, so that nobody waits for fifty of them.
type coordinatorLog struct {
	p           *replication.Partition
	leaderEpoch int32
	isNew       bool
	open        func(*replication.Partition)
}

// CoordinatorLog is what a broker gives the coordinator of a partition that it leads in an epoch; nil: the partition cannot be used.
// The simulated brokers (devtools/sim) use it, too.
func CoordinatorLog(partitions *replication.Manager, topic string, partition, leaderEpoch int32) coordinator.Log {
	p, isNew := partitions.Hosted(topic, partition)
	if p == nil {
		return nil
	}
	return &coordinatorLog{p, leaderEpoch, isNew, partitions.Open}
}

// Admit comes before every use of the log.
func (l *coordinatorLog) Admit() error {
	l.open(l.p)
	switch err := l.p.Writable(l.leaderEpoch); {
	case err == nil && !l.p.Log().HasRoom():
		return fmt.Errorf("%w: the disk is full", coordinator.ErrUnavailable)
	case err == nil:
		return nil
	case errors.Is(err, replication.ErrNotEnoughReplicas):
		return fmt.Errorf("%w: %w", coordinator.ErrUnavailable, err)
	default:
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
}

// Append is with acks=1: whether there are enough replicas was asked before, and the reply waits for the
// high watermark.
func (l *coordinatorLog) Append(batch []byte) (int64, error) {
	result, err := l.p.Append(replication.AppendRequest{Batch: batch, Acks: 1, Internal: true, LeaderEpoch: &l.leaderEpoch})
	return result.FirstOffset, err
}

func (l *coordinatorLog) CheckProducer(batch []byte, r coordinator.ProducerRules) error {
	return l.p.Log().CheckProducers(logstore.AppendRules{
		Origin: logstore.OriginCoordinator, MarkerVersion: r.MarkerVersion,
		Verification: logstore.Verification{Needed: true, Since: r.VerifiedSince},
	}, batch)
}

func (l *coordinatorLog) Read(offset int64, maxBytes int32) ([]byte, error) {
	log := l.p.Log()
	result, err := log.Read(offset, log.LogEndOffset(), maxBytes, true)
	if err != nil || result.Records == nil {
		return nil, err
	}
	defer result.Records.Release()
	return result.Records.AppendTo(make([]byte, 0, result.Records.Size()))
}

func (l *coordinatorLog) LogStartOffset() int64 {
	if !l.p.Settled() || l.p.Log() == nil {
		return 0
	}
	return l.p.Log().LogStartOffset()
}

// LogEndOffset is 1 as long as nobody knows whether an old log is empty: then the coordinator loads it.
func (l *coordinatorLog) LogEndOffset() int64 {
	switch {
	case !l.p.Settled() && !l.isNew:
		return 1
	case !l.p.Settled() || l.p.Log() == nil:
		return 0
	}
	return l.p.Log().LogEndOffset()
}

func (l *coordinatorLog) HighWatermark() int64 {
	if l.p.Unopened() {
		return 0
	}
	return l.p.HighWatermarkOf(l.leaderEpoch)
}

func (l *coordinatorLog) Watch(c chan struct{}) (cancel func()) { return l.p.Watch(c) }
func (l *coordinatorLog) MaxBatchBytes() int                    { return int(l.p.MaxMessageBytes()) }

// newTransactions is the transaction coordinator over this broker's partitions.
func (b *Broker) newTransactions(ids *txncoord.ProducerIDs) *txncoord.Service {
	return txncoord.NewService(txncoord.ServiceOptions{
		NodeID: b.nodeID, Clock: b.o.Clock, Logger: b.o.Logger, Config: b.o.Config,
		Level: func() int16 { return b.cluster.Image().Features()["transaction.version"] },
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, txncoord.Topic, partition, leaderEpoch)
		},
		ProducerIDs: ids, Markers: b.markers,
	})
}

// allocateProducerIDs gets a block from the controller.
func (b *Broker) allocateProducerIDs(ctx context.Context) (first int64, count int32, err error) {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = b.nodeID, b.epoch()
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	return block.ProducerIDStart, block.ProducerIDLen, kerr.ErrorForCode(block.ErrorCode)
}
