package recordwriter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/protocol"
)

const (
	// maxRequestBytes limits the batches of a request, unless it has only one. A node with little memory accepts 1 MiB
	// more than message.max.bytes.
	maxRequestBytes = 1 << 20
	// unknownTopicTimeout is how long a topic may take to appear.
	unknownTopicTimeout = time.Second

	// leaderCheckInterval is how long await waits before it requests the metadata. Each event restarts the wait: the
	// end of any request, a new round, or the result of the previous check.
	leaderCheckInterval = 500 * time.Millisecond

	minBackoff, maxBackoff = 5 * time.Millisecond, 250 * time.Millisecond
)

// sender delivers batches. franz-go provides its connections. The producer of franz-go is not used, because it keeps
// each record until the response, which takes twice the CPU, and it cannot tell whether a failed batch was sent.
//
// An attempt sends each batch as soon as its partitionQueue allows that. It ends with the first failure, once no
// request is in flight. One goroutine owns the sender and the state of its batches.
type sender struct {
	target  *Target
	codec   protocol.Codec
	onRetry func(error)
	// onStored is called for each acknowledgement. baseOffset is -1 if it is unknown.
	onStored func(b *batch, baseOffset int64)
	// incoming has the closed rounds. It is not closed while one of them is undelivered.
	incoming <-chan *round

	producer *producerID // It is nil before the first delivery.
	rounds   []*round    // Those that are being delivered, oldest first.
	queues   map[int32]*partitionQueue
	active   []*partitionQueue // The queues that have pending batches.
	gaps     []Gap

	inFlight []*request // In the order of their creation.
	ended    chan *request
	// hasFailed is true from when a batch of any round fails or lacks a leader until the queues are settled.
	hasFailed bool
	// leadersChecked is closed once the layout is updated. It is nil unless await has requested that.
	leadersChecked chan struct{}
}

// laggingLeaderError is the error of a leader that does not know a partition which the metadata has. It is retried
// without unknownTopicTimeout: if the topic is gone, the next metadata says so.
type laggingLeaderError struct{ error }

func (e laggingLeaderError) Unwrap() error { return e.error }

// retry repeats attempt until it succeeds, its error is final, or ctx ends.
func retry(ctx context.Context, onRetry func(error), attempt func(context.Context) error) error {
	var unknownSince time.Time
	return kclient.Retry(ctx, kclient.Policy{
		MinBackoff: minBackoff, MaxBackoff: maxBackoff, OnRetry: onRetry,
		RetryIf: func(err error) bool {
			if !isUnknownTopic(err) || errors.As(err, new(laggingLeaderError)) {
				unknownSince = time.Time{}
				return !isFinal(err) && !errors.Is(err, kgo.ErrClientClosed)
			}
			if unknownSince.IsZero() {
				unknownSince = time.Now()
			}
			return time.Since(unknownSince) < unknownTopicTimeout
		},
	}, attempt)
}

// add queues the batches of a closed round.
func (s *sender) add(r *round) {
	s.rounds = append(s.rounds, r)
	for _, b := range r.batches {
		q := s.queues[b.partition]
		if q == nil {
			q = new(partitionQueue)
			s.queues[b.partition] = q
		}
		if len(q.pending) == 0 {
			s.active = append(s.active, q)
		}
		q.pending = append(q.pending, b)
	}
}

// deliver returns once the oldest round, r, is stored. Batches of later rounds may then be in flight. After an error
// none is, and deliver must not be called again.
func (s *sender) deliver(ctx context.Context, r *round) error {
	failed, isRetry := r.batches[0], false
	err := retry(ctx, s.onRetry, func(ctx context.Context) error {
		if err := s.prepare(ctx, isRetry); err != nil {
			return err
		}
		isRetry = true
		for !s.hasFailed && !r.isStored() {
			if s.sendNext(ctx); !s.hasFailed {
				s.await(ctx)
			}
		}
		if !s.hasFailed {
			return nil
		}
		s.drain(ctx)
		failed, s.hasFailed = settleAll(s.active), false
		return failed.err
	})
	if err == nil {
		return nil
	}
	if isUnknownTopic(err) && ctx.Err() == nil { // The metadata has lacked it for unknownTopicTimeout.
		err = ErrTopicDeleted
	}
	culprit := failed.entries[failed.culprit]
	return &RecordError{culprit.number, culprit.size, s.target.topic, err}
}

// settleAll settles the queues, and returns a failed batch or nil. It prefers one whose error is final, and then the
// oldest.
func settleAll(queues []*partitionQueue) (worst *batch) {
	for _, q := range queues {
		switch b := q.settle(); {
		case b == nil:
		case worst == nil:
			worst = b
		case isFinal(b.err) != isFinal(worst.err):
			if isFinal(b.err) {
				worst = b
			}
		case b.entries[0].number < worst.entries[0].number:
			worst = b
		}
	}
	return worst
}

// prepare obtains the producer ID, and after a failure the current leaders.
func (s *sender) prepare(ctx context.Context, isRetry bool) error {
	if s.producer == nil {
		id, err := kclient.Call(ctx, kclient.NoTimeout, func(context.Context) (producerID, error) {
			return s.target.firstProducerID()
		})
		if err != nil {
			if id, err = s.target.newProducerID(ctx); err != nil {
				return err
			}
		}
		s.producer = &id
	}
	if isRetry {
		return s.target.refresh(ctx)
	}
	return nil
}

// sendNext sends the batches that the queues allow.
func (s *sender) sendNext(ctx context.Context) {
	l := s.target.layout.Load()
	// A request has at most one batch of a partition, so the first batches of all partitions precede the second ones.
	byLeader := map[int32]*[maxBatchesInFlight][]*batch{}
	for _, q := range s.active {
		for rank, b := range q.next(*s.producer) {
			var leader int32
			if leader, b.err = l.leader(b.partition); b.err != nil {
				s.hasFailed = true
				continue
			}
			if byLeader[leader] == nil {
				byLeader[leader] = new([maxBatchesInFlight][]*batch)
			}
			byLeader[leader][rank] = append(byLeader[leader][rank], b)
		}
	}
	for leader, ranks := range byLeader {
		for _, rest := range ranks {
			for len(rest) > 0 {
				var batches []*batch
				batches, rest = cutRequest(rest)
				s.start(ctx, &request{leader: leader, topicID: l.id, batches: batches})
			}
		}
	}
}

// cutRequest splits off the batches of the first request.
func cutRequest(batches []*batch) (first, rest []*batch) {
	count, bytes := 1, batches[0].builder.Size()
	for ; count < len(batches); count++ {
		if bytes += batches[count].builder.Size(); bytes > maxRequestBytes {
			break
		}
	}
	return batches[:count], batches[count:]
}

// start sends r after the earlier requests to its leader, without waiting for their responses.
func (s *sender) start(ctx context.Context, r *request) {
	var previous *request
	for _, other := range s.inFlight {
		if other.leader == r.leader {
			previous = other
		}
	}
	ctx, r.abandon = context.WithCancel(ctx)
	r.placed = make(chan struct{})
	s.inFlight = append(s.inFlight, r)
	go func() {
		defer r.abandon()
		r.send(ctx, s.target, s.codec, previous)
		s.ended <- r
	}()
}

// drain waits until no request is in flight.
func (s *sender) drain(ctx context.Context) {
	for len(s.inFlight) > 0 {
		s.await(ctx)
	}
}

// await handles one event. A request must be in flight.
//
// A frozen leader neither responds nor closes its connection, so only the metadata shows that it has been replaced. A
// timeout would have to exceed what a quota or a slow disk can take.
func (s *sender) await(ctx context.Context) {
	incoming := s.incoming
	if len(s.rounds) == maxRoundsInFlight {
		incoming = nil
	}
	select {
	case r := <-incoming:
		s.add(r)
	case r := <-s.ended:
		s.finish(r)
	case <-time.After(leaderCheckInterval):
		if s.leadersChecked == nil {
			checked := make(chan struct{})
			s.leadersChecked = checked
			go func() {
				defer close(checked)
				_, _ = s.target.requestLayout(ctx, false /* creates */) // A failure concerns no record.
			}()
		}
	case <-s.leadersChecked:
		s.leadersChecked = nil
		for _, r := range s.inFlight {
			r.abandonIfMisdirected(s.target.layout.Load())
		}
	}
}

// finish applies the result of a request to its batches.
func (s *sender) finish(r *request) {
	s.inFlight = slices.DeleteFunc(s.inFlight, func(other *request) bool { return other == r })
	for _, b := range r.batches {
		switch result := r.results[b.partition]; {
		case r.err != nil:
			b.err, b.mayBeStored = r.err, b.mayBeStored || r.isPlaced
		case s.target.acks() == 0:
			s.store(b, -1)
		case result == nil:
			b.err = fmt.Errorf("the response of broker %d lacks partition %d", r.leader, b.partition)
			b.mayBeStored = true
		default:
			s.applyResult(b, result)
		}
		s.hasFailed = s.hasFailed || b.err != nil
		s.gaps = append(s.gaps, s.queues[b.partition].advance()...)
	}
	s.active = slices.DeleteFunc(s.active, func(q *partitionQueue) bool { return len(q.pending) == 0 })
}

func (s *sender) applyResult(b *batch, result *kmsg.ProduceResponseTopicPartition) {
	b.err = kclient.ResponseError(result.ErrorCode, result.ErrorMessage)
	if b.err == nil || errors.Is(b.err, kerr.DuplicateSequenceNumber) {
		s.store(b, result.BaseOffset)
		return
	}
	b.mayBeStored = b.mayBeStored || !precedesAppend(b.err)
	if isUnknownTopic(b.err) {
		b.err = laggingLeaderError{b.err}
	}
	if len(result.ErrorRecords) > 0 {
		b.culprit = min(max(int(result.ErrorRecords[0].RelativeOffset), 0), len(b.entries)-1)
	}
}

func (s *sender) store(b *batch, baseOffset int64) {
	b.isStored, b.baseOffset, b.err = true, baseOffset, nil
	s.onStored(b, baseOffset)
}
