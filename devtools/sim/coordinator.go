package sim

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/coordinator"
	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/txncoord"
)

// coordinated says that a topic is one of coordinators.
func coordinated(topic string) bool { return topic == groupcoord.Topic || topic == txncoord.Topic }

// coordinators are those of one process of a broker.
type coordinators struct {
	groups *groupcoord.Service
	// transactions are the machine's shards without its service, whose requests wait and whose markers have goroutines.
	transactions *coordinator.Shards[*txnShard, *txncoord.Machine]
	owners       []*owner
	heard        []*heard
}

type txnShard = coordinator.Shard[*txncoord.Machine]

// owner is a shard: the log that it was given, and its loop.
type owner struct {
	coordinator.Log
	of    *history
	epoch int32
	loop  coordinator.Loop
	busy  bool // its next step is under way
	seen  bool // it was found loaded
}

// startCoordinators comes when the broker serves: the image before may say what it led in its last life.
func (b *brokerNode) startCoordinators() {
	b.coordinators = &coordinators{}
	b.groups = groupcoord.NewService(groupcoord.ServiceOptions{
		NodeID: b.id, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Config: b.config, SimDriver: b,
		OpenLog: func(partition, epoch int32) coordinator.Log { return b.openLog(groupcoord.Topic, partition, epoch) },
	})
	b.transactions = coordinator.NewShards(coordinator.ShardsOptions[*txnShard]{Partitions: 1, Start: b.startTransactions, SimDriver: b})
	b.copy.Subscribe("owners", func(image *metadata.Image, _ *metadata.Delta) { b.story.check.appointed(image) })
	b.copy.Subscribe("groups", b.groups.Apply)
	b.copy.Subscribe("transactions", func(image *metadata.Image, _ *metadata.Delta) {
		if t := image.TopicByName(txncoord.Topic); t != nil {
			b.transactions.UpdateLeadership(t.LeaderEpochs(b.id))
		}
	})
}

func (b *brokerNode) openLog(topic string, partition, epoch int32) coordinator.Log {
	log := broker.CoordinatorLog(b.replicas.Manager, topic, partition, epoch)
	if log == nil {
		return nil
	}
	id := partitionID{b.copy.Image().TopicByName(topic).ID, topic, partition}
	return &owner{Log: log, of: b.story.check.of(id), epoch: epoch}
}

func (b *brokerNode) startTransactions(partition, epoch int32) (*txnShard, bool) {
	log := b.openLog(txncoord.Topic, partition, epoch)
	if log == nil {
		return nil, false
	}
	settings := txncoord.Settings{
		Expiration: 24 * time.Hour, ExpiryInterval: time.Minute, MaxBatchBytes: coordinator.BatchCapacity(log),
		TransactionVersion: func() int16 { return 2 },
		NextProducerID:     func() (int64, bool) { b.story.producers++; return b.story.producers, true },
	}
	return coordinator.Start(coordinator.Options[*txncoord.Machine]{
		Log: log, NewMachine: func() *txncoord.Machine { return txncoord.NewMachine(settings) }, Clock: b.clock, SimDriver: b,
		Logger: slog.New(slog.DiscardHandler), CommitTimeout: 5 * time.Second, LoadBufferBytes: 1 << 20,
	}), true
}

// AddLoop implements coordinator.SimDriver.
func (b *brokerNode) AddLoop(loop coordinator.Loop) {
	o := loop.Log().(*owner)
	o.loop = loop
	b.owners = append(b.owners, o)
}

// StopAsync implements coordinator.SimDriver. An old shard often lives on for a while: then only its epoch keeps it from doing harm.
func (b *brokerNode) StopAsync(stop func()) {
	var late time.Duration
	if b.story.happens(500) {
		late = b.story.between(0, 5*time.Second)
	}
	b.process.in(late, stop)
}

// coordinate has the shards go on that have something to do, and sends their answers. It returns when the broker has to look
// again: at next, or sooner.
func (b *brokerNode) coordinate(next time.Time) time.Time {
	if b.coordinators == nil {
		if !b.lifecycle.IsUnfenced() {
			return next
		}
		b.startCoordinators()
	}
	for _, o := range b.owners {
		if !o.seen && o.loop.Loaded() {
			o.seen = true
			b.story.check.owns(b, o)
		}
		if o.busy {
			continue
		}
		if now, at := o.loop.HasWork(); now {
			b.step(o)
		} else if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	b.heard = slices.DeleteFunc(b.heard, b.answer)
	return next
}

// step is an event of its own, and comes after the disk's time: the partition may have another leader by then.
func (b *brokerNode) step(o *owner) {
	o.busy = true
	b.process.in(b.slow+b.story.between(0, time.Millisecond), func() {
		if o.busy = false; !o.loop.Step() {
			b.owners = slices.DeleteFunc(b.owners, func(other *owner) bool { return other == o })
		}
	})
}

// heard is a question that a broker has passed to its coordinator.
type heard struct {
	question
	of    *history
	epoch int32 // the partition's, as the broker knew it then
	least int64 // where the oldest record stands that may be the answer
	// result is what the coordinator says; a nil value is a refusal.
	result func() (value *value, ready bool)
	reply  func(any)
}

// hear does not look who leads: that is up to the coordinators.
func (b *brokerNode) hear(q question, reply func(any)) {
	t := b.copy.Image().TopicByName(q.topic())
	if b.coordinators == nil || t == nil {
		reply(false)
		return
	}
	h := &heard{question: q, reply: reply}
	h.of, h.epoch = b.story.check.of(partitionID{t.ID, t.Name, q.partition()}), t.Partitions[q.partition()].LeaderEpoch
	h.least = h.of.kept.least(q.key, h.epoch)
	switch q.kind {
	case commitOffset:
		h.result = b.commit(q, t)
	case fetchOffset:
		h.result = b.fetch(q, t)
	case initProducer:
		h.result = b.initProducer(q)
	}
	b.heard = append(b.heard, h)
}

// answer is false while the coordinator has none.
func (b *brokerNode) answer(h *heard) bool {
	v, ready := h.result()
	if !ready {
		return false
	}
	if v != nil {
		b.story.check.told(b, h, *v)
	}
	h.reply(v != nil)
	return true
}

// commit is of an offset in the groups' own topic, as no fault deletes that one. A request may arrive twice, and after later ones.
// So each arrival gets a number as its metadata, by which the checks know its record.
func (b *brokerNode) commit(q question, t *metadata.Topic) func() (*value, bool) {
	b.story.arrivals++
	v, number := &value{q.key, q.offset, int64(b.story.arrivals)}, strconv.Itoa(b.story.arrivals)
	call := b.groups.OffsetCommit(&groupcoord.Commit{Group: q.key, Generation: -1, RetentionMs: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: t.Name, TopicID: t.ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: q.offset, LeaderEpoch: -1, Metadata: &number}},
	}}})
	return func() (*value, bool) {
		answer, _, ready := call.Poll()
		if resp, ok := answer.(*kmsg.OffsetCommitResponse); ok && resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return v, true
		}
		return nil, ready
	}
}

func (b *brokerNode) fetch(q question, t *metadata.Topic) func() (*value, bool) {
	asked := b.groups.OffsetFetch([]*groupcoord.Fetch{{
		Group: q.key, MemberEpoch: -1, Topics: []groupcoord.FetchTopic{{Topic: t.Name, TopicID: t.ID, Partitions: []int32{0}}},
	}})
	return func() (v *value, ready bool) {
		if !asked.Ready() {
			return nil, false
		}
		asked.ForEach(context.Background(), func(_ int, g kmsg.OffsetFetchResponseGroup) {
			if g.ErrorCode == 0 && g.Topics[0].Partitions[0].ErrorCode == 0 {
				p := g.Topics[0].Partitions[0]
				v = new(offsetValue(q.key, p.Offset, *p.Metadata))
			}
		})
		return v, true
	}
}

func (b *brokerNode) initProducer(q question) func() (*value, bool) {
	call := coordinator.CompletedCall(nil, coordinator.ErrNotCoordinator)
	if shard, ok := b.transactions.ForKey(q.key); ok {
		call = shard.Write(func(m *txncoord.Machine, now time.Time, from coordinator.Token) coordinator.Result {
			return m.InitProducerID(now, from, txncoord.InitProducerIDRequest{TransactionalID: q.key, TimeoutMs: 60_000, ProducerID: -1, Epoch: -1})
		})
	}
	return func() (*value, bool) {
		answer, _, ready := call.Poll()
		if id, ok := answer.(txncoord.ProducerIDAndEpoch); ok && id.Code == nil {
			return &value{q.key, int64(id.Epoch), id.ProducerID}, true
		}
		return nil, ready
	}
}
