package broker

import (
	"context"

	"minikafka/broker/internal/interbroker"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/sharecoord"
	"minikafka/replication"
)

// initShareCoordinator creates the share coordinator for the __share_group_state partitions that
// this broker leads, and the clients through which share groups reach other brokers.
func (b *Broker) initShareCoordinator(peers interbroker.Options) {
	b.shareCoordinator = sharecoord.NewService(sharecoord.ServiceOptions{
		NodeID: b.nodeID,
		Clock:  b.opts.Clock,
		Logger: b.logger(loggers.ShareCoordinator),
		Config: b.opts.Config.ShareCoordinator(),
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, sharecoord.Topic, partition, leaderEpoch)
		},
		DeleteRecords: func(partition int32, offset int64) error {
			p := b.partitions.Partition(sharecoord.Topic, partition)
			if p == nil {
				return replication.ErrNotLeader
			}
			_, err := p.DeleteRecords(offset)
			return err
		},
		Budget: b.memory.Account(membudget.Groups),
	})
	// Only client requests initialize share partitions, so b.handlers is set by then.
	b.sharePersister = interbroker.NewSharePersister(peers, b.shareCoordinator, func(ctx context.Context) error {
		return b.handlers.CreateShareStateTopic(ctx)
	})
	b.offsetLister = interbroker.NewOffsetLister(peers, b.partitions)
	b.stops.components.Push(
		b.store.StopUnlessStalled(b.sharePersister.Close, b.offsetLister.Close, b.shareCoordinator.Close),
	)
}
