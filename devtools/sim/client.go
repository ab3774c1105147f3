package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// clientID is where clients are in the network.
const clientID int32 = 200

// partitionID names a partition of one topic: a topic that is made again under its name is another one.
type partitionID struct {
	topic     metadata.UUID
	name      string
	partition int32
}

func (p partitionID) String() string { return fmt.Sprintf("%s-%d", p.name, p.partition) }

// write is a batch that a broker is asked to append, with acks=all.
type write struct {
	to    partitionID
	batch []byte

	// Of the broker, until all in-sync replicas have the batch.
	at    *replication.Partition
	last  int64
	epoch int32
	until time.Duration
	reply func(any)
}

// wrote is the answer: nil, or why the batch is not there, or perhaps is not.
type wrote struct{ err error }

var errNotHere = errors.New("the broker does not host the partition")

func (b *brokerNode) write(asked *write, reply func(any)) {
	w := *asked
	p := b.replicas.Partition(w.to.name, w.to.partition)
	if p == nil || p.TopicID() != w.to.topic {
		reply(wrote{err: errNotHere})
		return
	}
	r, err := p.Append(replication.AppendRequest{Batch: slices.Clone(w.batch), Acks: -1, ProduceVersion: 11})
	if err != nil {
		b.story.check.refused(b, &w, r.LeaderEpoch, err)
		reply(wrote{err: err})
		return
	}
	w.at, w.last, w.epoch, w.until = p, r.LastOffset, r.LeaderEpoch, b.story.now+commitTimeout
	w.reply = reply
	b.writes = append(b.writes, &w)
}

// completeWrites answers those whose records are committed, or will not be.
func (b *brokerNode) completeWrites() {
	open := b.writes[:0]
	for _, w := range b.writes {
		done, err := w.at.CheckCommitted(w.last, w.epoch)
		switch {
		case !done && b.story.now < w.until:
			open = append(open, w)
		case !done:
		case err != nil:
			w.reply(wrote{err: err})
		default:
			b.story.check.acknowledged(b, w)
			w.reply(wrote{})
		}
	}
	clear(b.writes[len(open):])
	b.writes = open
}

const (
	// writeTimeout is when a client has not heard of a write.
	writeTimeout = 5 * time.Second
	// commitTimeout is when a broker gives up a write: so late that it may have lost and won the partition meanwhile.
	commitTimeout = time.Minute
)

// writer is an idempotent producer with acks=all: it writes one batch at a time to one partition, and writes it again until
// it hears that it is there.
type writer struct {
	story    *story
	to       partitionID
	producer int64
	sequence int32
	batch    []byte // that is not acknowledged yet
	records  int32
	written  int           // batches
	last     time.Duration // when one was acknowledged
	over     bool          // the topic is gone
}

func (w *writer) next() {
	if w.over {
		return
	}
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: w.producer, ProducerEpoch: 0, BaseSequence: w.sequence})
	w.records = int32(1 + w.story.random.IntN(3))
	now := w.story.client.clock.Now().UnixMilli()
	for i := range w.records {
		b.Append(now, nil, fmt.Appendf(nil, "%v %d", w.to, w.sequence+i), nil)
	}
	w.batch, _ = b.AppendTo(nil) // it fails for a compressor alone
	w.send()
}

// send looks for the leader with any broker, and writes there.
func (w *writer) send() {
	if w.over {
		return
	}
	leader := w.story.leaderOf(w.to)
	if leader == metadata.NoLeader {
		w.again()
		return
	}
	w.story.ask(w.story.client, leader, &write{to: w.to, batch: w.batch}, writeTimeout, func(answer any, err error) {
		a, ok := answer.(wrote)
		switch {
		case !ok || errors.Is(a.err, errNotHere):
			w.again()
		case errors.Is(a.err, logstore.ErrOutOfOrderSeq) && w.to.name == lossyTopic:
			w.begin()
		case a.err != nil:
			w.again()
		default:
			w.written++
			w.last = w.story.now
			w.sequence += w.records
			w.story.client.in(w.story.pause(), w.next)
		}
	})
}

func (w *writer) again() {
	w.story.client.in(w.story.between(20*time.Millisecond, 300*time.Millisecond), w.send)
}

// begin takes a new producer id.
func (w *writer) begin() {
	w.story.producers++
	w.producer, w.sequence = w.story.producers, 0
	w.next()
}
