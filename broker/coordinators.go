package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/coordinatorlog"
	"minikafka/broker/internal/interbroker"
	"minikafka/broker/internal/noticelog"
	"minikafka/broker/internal/txnlogs"
	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/replication"
)

// newGroupCoordinator returns the group coordinator for the __consumer_offsets partitions that this
// broker leads.
func (b *Broker) newGroupCoordinator() *groupcoord.Service {
	return groupcoord.NewService(groupcoord.ServiceOptions{
		NodeID: b.nodeID,
		Clock:  b.opts.Clock,
		Logger: b.logger(loggers.GroupCoordinator),
		Config: b.opts.Config,
		Values: b.currentConfig.Load,
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, groupcoord.Topic, partition, leaderEpoch)
		},
		NewMemberID: func() string { return uuid.NewV4().String() },
		Budget:      b.memory.Account(membudget.Groups),
		ShareState:  b.sharePersister,
		Activity:    b.activity,

		IsClockTrusted: b.clockCheck.IsTrusted,
		Timestamp:      b.clockCheck.Timestamp,
	})
}

// CoordinatorLog returns the coordinator.Log for a partition that this broker leads in leaderEpoch,
// or nil if the partition is unavailable. It is exported for the simulator (devtools/sim).
func CoordinatorLog(partitions *replication.Manager, topic string, partition, leaderEpoch int32) coordinator.Log {
	return coordinatorlog.Open(partitions, topic, partition, leaderEpoch)
}

// newTxnCoordinator returns the transaction coordinator for the __transaction_state partitions that
// this broker leads.
func (b *Broker) newTxnCoordinator(
	ids *txncoord.ProducerIDManager, markers *interbroker.MarkerSender,
) *txncoord.Service {
	return txncoord.NewService(txncoord.ServiceOptions{
		NodeID: b.nodeID, Clock: b.opts.Clock, Logger: b.logger(loggers.TxnCoordinator), Config: b.opts.Config,
		TransactionVersion: func() int16 { return b.cluster.Image().Features()["transaction.version"] },
		OpenLog: func(partition, leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, txncoord.Topic, partition, leaderEpoch)
		},
		ProducerIDs: ids, Markers: markers, Budget: b.memory.Account(membudget.Transactions),
		IsClockTrusted: b.clockCheck.IsTrusted,
		Timestamp:      b.clockCheck.Timestamp,
		Activity:       b.activity,
		Losses:         b.txnLosses,
		Logs:           &txnlogs.Logs{Partitions: b.partitions, Image: b.cluster.Image},
	})
}

// onLoss implements logstore.Options.OnLoss.
func (b *Broker) onLoss(tp logstore.TopicPartition, offset int64) {
	b.txnLosses.ReportLoss(txncoord.TopicPartition{Topic: tp.Topic, Partition: tp.Partition}, offset)
}

// newSchemaRegistry returns the schema registry. It uses the other components only once they have started.
func (b *Broker) newSchemaRegistry() registryapi.Service {
	return b.opts.SchemaRegistry(registryapi.Options{
		NodeID: b.nodeID, Clock: b.opts.Clock, Logger: b.opts.Logger, Authorizer: b.authorizer, Audit: b.audit,
		Memory: b.memory, Config: b.currentConfig.Load, HasTestKit: b.opts.TestKit != nil,
		Image:           func() *metadata.Image { return b.cluster.Image() },
		ConfirmMetadata: func() bool { return b.lifecycle.Load().ConfirmMetadata() },
		OpenLog: func(leaderEpoch int32) coordinator.Log {
			return CoordinatorLog(b.partitions, topics.Schemas, 0, leaderEpoch)
		},
		CreateTopic: func(ctx context.Context) error { return b.handlers.CreateSchemasTopic(ctx) },
		Controller: func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
			return b.cluster.Request(ctx, req)
		},
		Forward: func(ctx context.Context, id int32, req *registryspec.Request) (*registryspec.Response, error) {
			return b.registryClient.Forward(ctx, id, req)
		},
		HasMembers: func(ctx context.Context, group string) (bool, error) {
			return b.groups.HasClassicMembers(ctx, group)
		},
		HasMembersOn: func(ctx context.Context, id int32, group string) (bool, error) {
			return b.registryClient.HasMembers(ctx, id, group)
		},
		MirrorStatus: func() mirrorspec.Status { return b.mirrors.Status() },
		IsImplicit:   b.isRegistryImplicit(),
		OnRejection:  b.network.Broker.ReportRegistryRejection,
	})
}

// isRegistryImplicit reports whether a default, and not the operator, enables the schema registry.
func (b *Broker) isRegistryImplicit() bool {
	return b.opts.SchemaRegistryDefault != "" && !b.opts.Config.IsSet(config.SchemaRegistryListeners.Name())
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

// watchActivity reports the findings about applications, and keeps the history aware of deleted topics and
// unregistered brokers.
func (b *Broker) watchActivity() {
	b.cluster.Subscribe("activity", func(image *metadata.Image, delta *metadata.Delta) {
		for id := range delta.Brokers {
			if image.Broker(id) == nil {
				b.activity.MarkBrokerRemoved()
			}
		}
		deleted := map[string]bool{}
		for _, t := range delta.DeletedTopics {
			deleted[t.Name] = true
		}
		if len(deleted) > 0 {
			b.activity.MarkDeleted(deleted)
		}
	})
	b.stops.background.Push(noticelog.Start(noticelog.Options{
		Snapshot: b.snapshotWatchedActivity, Logger: b.logger(loggers.Handlers), Print: b.opts.PrintNotice,
	}))
}

// snapshotWatchedActivity returns the merged activity of the brokers that b watches. It returns nil if they are
// idle, or if another broker watches them.
func (b *Broker) snapshotWatchedActivity(ctx context.Context) *activity.Snapshot {
	watched := []*Broker{b}
	if b.opts.Colocated != nil {
		watched = slices.DeleteFunc(b.opts.Colocated(), func(other *Broker) bool { return other.activity == nil })
	}
	isActive := func(other *Broker) bool { return !other.activity.IsIdleFor(noticelog.IdleTime) }
	if !slices.ContainsFunc(watched, isActive) || watched[0] != b {
		return nil
	}

	snapshots := map[int32]*activity.Snapshot{}
	for _, other := range watched {
		snapshots[other.nodeID] = other.handlers.ActivitySnapshot(ctx)
	}
	merged := activity.Merge(slices.Collect(maps.Values(snapshots))...)
	for registered := range b.cluster.Image().Brokers() {
		if snapshots[registered.ID] == nil {
			merged.Missing = append(merged.Missing, fmt.Sprintf("The activity on broker %d is missing.", registered.ID))
		}
	}
	return merged
}
