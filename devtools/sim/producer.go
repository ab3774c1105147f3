package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// clientNodeID is the network address shared by all simulated clients.
const clientNodeID int32 = 200

// partitionID identifies a partition. It includes the topic ID to distinguish recreated topics.
type partitionID struct {
	topic     metadata.UUID
	name      string
	partition int32
}

func (p partitionID) String() string { return fmt.Sprintf("%s-%d", p.name, p.partition) }

// produceRequest is a simulated request to append one batch with acks=all.
type produceRequest struct {
	partition partitionID
	batch     []byte

	// The broker sets the remaining fields while it waits for the batch to be committed.
	replica    *replication.Partition
	lastOffset int64
	epoch      int32
	deadline   time.Duration
	reply      func(any)
}

// produceResult is the response to a produceRequest. After an error, the batch may or may not have
// been appended.
type produceResult struct{ err error }

var errPartitionNotHosted = errors.New("the broker does not host the partition")

func (b *brokerNode) handleProduce(req *produceRequest, reply func(any)) {
	produce := *req
	p := b.replicas.Partition(produce.partition.name, produce.partition.partition)
	if p == nil || p.TopicID() != produce.partition.topic {
		reply(produceResult{err: errPartitionNotHosted})
		return
	}
	r, err := p.Append(replication.AppendRequest{Batch: slices.Clone(produce.batch), Acks: -1, ProduceVersion: 11})
	if err != nil {
		b.scenario.checker.checkRejectedProduce(b, &produce, r.LeaderEpoch, err)
		reply(produceResult{err: err})
		return
	}
	if len(produce.batch) > largeValueBytes {
		b.recordJournalEvent(produce.partition, JournalLargeWrite)
	}
	produce.replica = p
	produce.lastOffset = r.LastOffset
	produce.epoch = r.LeaderEpoch
	produce.deadline = b.scenario.now + commitTimeout
	produce.reply = reply
	b.pendingProduces = append(b.pendingProduces, &produce)
}

// completeProduces responds to pending produce requests that have committed or failed, and drops
// those that timed out.
func (b *brokerNode) completeProduces() {
	pending := b.pendingProduces[:0]
	for _, produce := range b.pendingProduces {
		done, err := produce.replica.CheckCommitted(produce.lastOffset, produce.epoch)
		switch {
		case !done && b.scenario.now < produce.deadline:
			pending = append(pending, produce)
		case !done:
		case err != nil:
			produce.reply(produceResult{err: err})
		default:
			b.scenario.checker.checkAcknowledgedProduce(b, produce)
			produce.reply(produceResult{})
			b.scenario.maybeCutAllPower()
		}
	}
	clear(b.pendingProduces[len(pending):])
	b.pendingProduces = pending
}

const (
	// clientRequestTimeout is the time a client waits for a response before it retries.
	clientRequestTimeout = 5 * time.Second
	// commitTimeout is the time a broker waits for a batch to commit. It is long enough for the
	// broker to lose and regain leadership.
	commitTimeout = time.Minute
)

// producer is an idempotent acks=all producer for one partition. It has one batch in flight and
// retries it until it is acknowledged.
type producer struct {
	scenario     *scenario
	partition    partitionID
	producerID   int64
	sequence     int32
	batch        []byte // batch is the encoded record batch that awaits acknowledgment.
	records      int32
	ackedBatches int // number of acknowledged batches
	createdAt    time.Duration
	lastAck      time.Duration // time of the last acknowledgment
	stopped      bool          // stopped is set when the producer's topic is deleted.
}

func (p *producer) sendNextBatch() {
	if p.stopped {
		return
	}
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: p.producerID, ProducerEpoch: 0, BaseSequence: p.sequence})
	p.records = int32(1 + p.scenario.random.IntN(3))
	now := p.scenario.client.clock.Now().UnixMilli()
	for i := range p.records {
		value := fmt.Appendf(nil, "%v %d", p.partition, p.sequence+i)
		if p.scenario.durable && p.scenario.chancePerMille(2) {
			value = append(value, make([]byte, largeValueBytes)...)
		}
		b.Append(now, nil, value, nil)
	}
	p.batch, _ = b.AppendTo(nil) // Encoding an uncompressed batch cannot fail.
	p.send()
}

// send looks up the leader on a random broker and sends it the in-flight batch.
func (p *producer) send() {
	if p.stopped {
		return
	}
	leader := p.scenario.lookupLeader(p.partition)
	if leader == metadata.NoLeader {
		p.retry()
		return
	}
	p.scenario.sendRequest(p.scenario.client, leader, &produceRequest{partition: p.partition, batch: p.batch},
		clientRequestTimeout, func(response any, err error) {
			a, ok := response.(produceResult)
			switch {
			case !ok || errors.Is(a.err, errPartitionNotHosted):
				p.retry()
			case errors.Is(a.err, logstore.ErrOutOfOrderSeq) && p.partition.name == lossyTopic:
				p.startWithNewID()
			case a.err != nil:
				p.retry()
			default:
				p.ackedBatches++
				p.lastAck = p.scenario.now
				p.sequence += p.records
				p.scenario.client.schedule(p.scenario.produceDelay(), p.sendNextBatch)
			}
		})
}

func (p *producer) retry() {
	p.scenario.client.schedule(p.scenario.randomDuration(20*time.Millisecond, 300*time.Millisecond), p.send)
}

// startWithNewID allocates a producer ID and starts producing at sequence 0.
func (p *producer) startWithNewID() {
	p.scenario.lastProducerID++
	p.producerID = p.scenario.lastProducerID
	p.sequence = 0
	p.sendNextBatch()
}
