package sim

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/groupcoord"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
)

// isCoordinatorTopic reports whether topic stores group or transaction coordinator state.
func isCoordinatorTopic(topic string) bool {
	return topic == groupcoord.Topic || topic == txncoord.Topic
}

// coordinators holds the group and transaction coordinators of one broker process.
type coordinators struct {
	groups *groupcoord.Service
	// transactions bypasses txncoord.Service, which blocks on requests and sends markers from
	// goroutines.
	transactions *coordinator.Shards[*txnShard, *txncoord.Machine]
	shards       []*simShard
	pendingCalls []*pendingCoordinatorCall
}

type txnShard = coordinator.Shard[*txncoord.Machine]

// simShard tracks a coordinator shard's log and event loop.
type simShard struct {
	coordinator.Log
	history       *partitionHistory
	epoch         int32
	loop          coordinator.Loop
	stepScheduled bool // stepScheduled is set while a step of the event loop is queued.
	loadChecked   bool // loadChecked is set once checkShardLoaded has run for this shard.
}

// startCoordinators starts the group and transaction coordinators. The broker must be unfenced,
// because an earlier metadata image may still list the leaderships of its previous incarnation.
func (b *brokerNode) startCoordinators() {
	b.coordinators = &coordinators{}
	b.groups = groupcoord.NewService(groupcoord.ServiceOptions{
		NodeID: b.id, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Config: b.config, SimDriver: b,
		OpenLog: func(partition, epoch int32) coordinator.Log {
			return b.openCoordinatorLog(groupcoord.Topic, partition, epoch)
		},
	})
	b.transactions = coordinator.NewShards(coordinator.ShardsOptions[*txnShard]{
		Partitions: 1,
		Start:      b.startTxnShard,
		SimDriver:  b,
	})
	b.observer.Subscribe("coordinator check", func(image *metadata.Image, _ *metadata.Delta) {
		b.scenario.checker.recordCoordinatorLeaders(image)
	})
	b.observer.Subscribe("groups", b.groups.Apply)
	b.observer.Subscribe("transactions", func(image *metadata.Image, _ *metadata.Delta) {
		if t := image.TopicByName(txncoord.Topic); t != nil {
			b.transactions.UpdateLeadership(t.LeaderEpochs(b.id))
		}
	})
}

func (b *brokerNode) openCoordinatorLog(topic string, partition, epoch int32) coordinator.Log {
	log := broker.CoordinatorLog(b.replicas.Manager, topic, partition, epoch)
	if log == nil {
		return nil
	}
	id := partitionID{b.observer.Image().TopicByName(topic).ID, topic, partition}
	return &simShard{Log: log, history: b.scenario.checker.historyFor(id), epoch: epoch}
}

func (b *brokerNode) startTxnShard(partition, epoch int32) (*txnShard, bool) {
	log := b.openCoordinatorLog(txncoord.Topic, partition, epoch)
	if log == nil {
		return nil, false
	}
	settings := txncoord.Settings{
		Expiration: 24 * time.Hour, ExpiryInterval: time.Minute, MaxBatchBytes: coordinator.BatchCapacity(log),
		TransactionVersion: func() int16 { return 2 },
		NextProducerID: func() (int64, bool) {
			b.scenario.lastProducerID++
			return b.scenario.lastProducerID, true
		},
	}
	return coordinator.Start(coordinator.Options[*txncoord.Machine]{
		Log:             log,
		NewMachine:      func() *txncoord.Machine { return txncoord.NewMachine(settings) },
		Clock:           b.clock,
		SimDriver:       b,
		Logger:          slog.New(slog.DiscardHandler),
		CommitTimeout:   5 * time.Second,
		LoadBufferBytes: 1 << 20,
	}), true
}

// AddLoop implements coordinator.SimDriver.
func (b *brokerNode) AddLoop(loop coordinator.Loop) {
	shard := loop.Log().(*simShard)
	shard.loop = loop
	b.shards = append(b.shards, shard)
}

// StopAsync implements coordinator.SimDriver. It often delays the stop, to test that the leader
// epoch alone fences a stale shard.
func (b *brokerNode) StopAsync(stop func()) {
	var delay time.Duration
	if b.scenario.chancePerMille(500) {
		delay = b.scenario.randomDuration(0, 5*time.Second)
	}
	b.process.schedule(delay, stop)
}

// pollCoordinators schedules the shards that have work and sends completed responses. It returns
// the earlier of next and the shards' next deadline.
func (b *brokerNode) pollCoordinators(next time.Time) time.Time {
	if b.coordinators == nil {
		if !b.lifecycle.IsUnfenced() {
			return next
		}
		b.startCoordinators()
	}
	for _, shard := range b.shards {
		if !shard.loadChecked && shard.loop.Loaded() {
			shard.loadChecked = true
			b.scenario.checker.checkShardLoaded(b, shard)
		}
		if shard.stepScheduled {
			continue
		}
		if ready, at := shard.loop.HasWork(); ready {
			b.scheduleShardStep(shard)
		} else if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	b.pendingCalls = slices.DeleteFunc(b.pendingCalls, b.tryCompleteCall)
	return next
}

// scheduleShardStep runs one shard step as a separate event after the disk latency, so leadership
// may change in between.
func (b *brokerNode) scheduleShardStep(shard *simShard) {
	shard.stepScheduled = true
	b.process.schedule(b.extraDiskLatency+b.scenario.randomDuration(0, time.Millisecond), func() {
		if shard.stepScheduled = false; !shard.loop.Step() {
			b.shards = slices.DeleteFunc(b.shards, func(other *simShard) bool { return other == shard })
		}
	})
}

// pendingCoordinatorCall is a client request that is waiting for a coordinator's result.
type pendingCoordinatorCall struct {
	coordinatorRequest
	history *partitionHistory
	epoch   int32 // epoch is the leader epoch that the broker knew when the request arrived.
	// minLogOffset is the log offset of the oldest record that the response may reflect without
	// being stale.
	minLogOffset int64
	// poll returns the coordinator's result. The value is nil if the request failed.
	poll  func() (value *recordValue, ready bool)
	reply func(any)
}

// handleCoordinatorRequest submits req without checking leadership, which is the coordinator's
// responsibility.
func (b *brokerNode) handleCoordinatorRequest(req coordinatorRequest, reply func(any)) {
	t := b.observer.Image().TopicByName(req.topic())
	if b.coordinators == nil || t == nil {
		reply(false)
		return
	}
	call := &pendingCoordinatorCall{coordinatorRequest: req, reply: reply}
	call.history, call.epoch = b.scenario.checker.historyFor(
		partitionID{t.ID, t.Name, req.partition()}), t.Partitions[req.partition()].LeaderEpoch
	call.minLogOffset = call.history.coordinator.minLogOffset(req.key, call.epoch)
	switch req.api {
	case apiOffsetCommit:
		call.poll = b.commitOffset(req, t)
	case apiOffsetFetch:
		call.poll = b.fetchOffset(req, t)
	case apiInitProducerID:
		call.poll = b.initProducerID(req)
	}
	b.pendingCalls = append(b.pendingCalls, call)
}

// tryCompleteCall checks and sends the call's result. It reports whether the result was ready.
func (b *brokerNode) tryCompleteCall(call *pendingCoordinatorCall) bool {
	v, ready := call.poll()
	if !ready {
		return false
	}
	if v != nil {
		b.scenario.checker.checkCoordinatorResponse(b, call, *v)
	}
	call.reply(v != nil)
	return true
}

// commitOffset commits an offset for the offsets topic itself, which no fault deletes. Requests can
// be duplicated and reordered, so each arrival gets a unique number as commit metadata, which
// identifies its record to the checker.
func (b *brokerNode) commitOffset(req coordinatorRequest, t *metadata.Topic) func() (*recordValue, bool) {
	b.scenario.commitArrivals++
	v := &recordValue{req.key, req.offset, int64(b.scenario.commitArrivals)}
	number := strconv.Itoa(b.scenario.commitArrivals)
	call := b.groups.OffsetCommit(
		&groupcoord.Commit{Group: req.key, Generation: -1, RetentionMs: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic:   t.Name,
			TopicID: t.ID,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{
				Offset:      req.offset,
				LeaderEpoch: -1,
				Metadata:    &number,
			}},
		}}})
	return func() (*recordValue, bool) {
		response, _, ready := call.Poll()
		if resp, ok := response.(*kmsg.OffsetCommitResponse); ok && resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return v, true
		}
		return nil, ready
	}
}

func (b *brokerNode) fetchOffset(req coordinatorRequest, t *metadata.Topic) func() (*recordValue, bool) {
	calls := b.groups.OffsetFetch([]*groupcoord.Fetch{{
		Group:       req.key,
		MemberEpoch: -1,
		Topics:      []groupcoord.FetchTopic{{Topic: t.Name, TopicID: t.ID, Partitions: []int32{0}}},
	}})
	return func() (v *recordValue, ready bool) {
		if !calls.Ready() {
			return nil, false
		}
		calls.ForEach(context.Background(), func(_ int, g kmsg.OffsetFetchResponseGroup) {
			if g.ErrorCode == 0 && g.Topics[0].Partitions[0].ErrorCode == 0 {
				p := g.Topics[0].Partitions[0]
				v = new(offsetCommitValue(req.key, p.Offset, *p.Metadata))
			}
		})
		return v, true
	}
}

func (b *brokerNode) initProducerID(req coordinatorRequest) func() (*recordValue, bool) {
	call := coordinator.CompletedCall(nil, coordinator.ErrNotCoordinator)
	if shard, ok := b.transactions.ForKey(req.key); ok {
		call = shard.Write(func(m *txncoord.Machine, now time.Time, from coordinator.Token) coordinator.Result {
			return m.InitProducerID(now, from, txncoord.InitProducerIDRequest{
				TransactionalID: req.key,
				TimeoutMs:       60_000,
				ProducerID:      -1,
				Epoch:           -1,
			})
		})
	}
	return func() (*recordValue, bool) {
		response, _, ready := call.Poll()
		if id, ok := response.(txncoord.ProducerIDAndEpoch); ok && id.Code == nil {
			return &recordValue{req.key, int64(id.Epoch), id.ProducerID}, true
		}
		return nil, ready
	}
}
