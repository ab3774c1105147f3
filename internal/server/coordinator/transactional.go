package coordinator

import (
	"fmt"
	"time"

	"minikafka/protocol"
)

// Producer identifies the transactional producer that a request writes records for. VerifiedSince
// is the result of logstore.Log.VerificationPoint from before the transaction coordinator verified
// the transaction. If the producer's commit or abort marker was appended since then, the write is
// rejected.
type Producer struct {
	ID            int64
	Epoch         int16
	VerifiedSince int64
}

// Marker commits or aborts a producer's transaction on a partition.
type Marker struct {
	ProducerID       int64
	ProducerEpoch    int16
	Commit           bool
	CoordinatorEpoch int32
	Version          int8 // Transaction version; selects the producer epoch check.
}

// ProducerRules holds the parameters of Log.CheckProducer.
type ProducerRules struct {
	VerifiedSince int64
	MarkerVersion int8
}

// WriteTransactional submits a request whose records are part of p's transaction. If the producer
// state rejects the write, the step does not run and the call fails with the log's error.
func (s *Shard[M]) WriteTransactional(p Producer, step Step[M]) *Call {
	return s.submit(queuedRequest[M]{producer: &p, step: step})
}

// EndTransaction submits a transaction marker. The call has a nil response, and fails with the
// log's error if the producer state rejects the marker. If the marker is appended and onAppend is not
// nil, the event loop calls it immediately, so that other logs can share the marker's sync. It must not
// block.
func (s *Shard[M]) EndTransaction(m Marker, onAppend func()) *Call {
	return s.submit(queuedRequest[M]{marker: &pendingMarker{m, onAppend}})
}

// pendingMarker holds the arguments of EndTransaction.
type pendingMarker struct {
	Marker
	onAppend func()
}

// runTransactional runs a transactional write or marker in its own batch. An error makes the shard
// reload.
func (s *Shard[M]) runTransactional(o queuedRequest[M], now time.Time) error {
	s.lastToken++
	s.waiting[s.lastToken] = o.call
	if err := s.flush(); err != nil {
		return err
	}
	var rejected error
	if o.marker != nil {
		var err error
		rejected, err = s.appendMarker(o, now)
		if err != nil {
			return err
		}
	} else {
		rejected = s.checkProducer(o.producer)
	}
	if o.marker == nil && rejected == nil {
		s.producer = o.producer
		s.builder.Reset(s.batchOptions())
		err := s.applyResult(o.step(s.machine, now, s.lastToken), now)
		if err == nil {
			err = s.flush()
		}
		s.producer = nil
		s.builder.Reset(s.batchOptions())
		if err != nil {
			return err
		}
	}
	if rejected != nil {
		delete(s.waiting, s.lastToken)
		o.call.finish(nil, rejected)
	}
	return nil
}

func (s *Shard[M]) checkProducer(p *Producer) error {
	var b protocol.Builder
	b.Reset(transactionalBatchOptions(p))
	header, err := b.AppendTo(nil)
	if err != nil {
		return err
	}
	return s.o.Log.CheckProducer(header, ProducerRules{VerifiedSince: p.VerifiedSince})
}

// appendMarker appends a transaction marker. rejected is a producer state error, which fails only
// this request. err is an append failure, which makes the shard reload.
func (s *Shard[M]) appendMarker(o queuedRequest[M], now time.Time) (rejected, err error) {
	m := o.marker
	batch := protocol.AppendMarker(nil, m.ProducerID, m.ProducerEpoch,
		protocol.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}, now.UnixMilli())
	if err := s.o.Log.CheckProducer(batch, ProducerRules{MarkerVersion: m.Version}); err != nil {
		return err, nil
	}
	first, err := s.o.Log.Append(batch)
	switch {
	case err != nil:
		return nil, err
	case first != s.endOffset:
		return nil, fmt.Errorf("%w: appended at offset %d, expected %d: another writer modified the partition",
			ErrFailed, first, s.endOffset)
	}
	if m.onAppend != nil {
		m.onAppend()
	}
	s.endOffset++
	s.machine.ReplayMarker(m.ProducerID, m.Commit)
	return nil, s.applyResult(Result{Replies: []Reply{{Token: s.lastToken}}}, now)
}

// batchOptions returns the builder options for the pending batch.
func (s *Shard[M]) batchOptions() protocol.BuilderOptions {
	if s.producer == nil {
		return protocol.NoProducer()
	}
	return transactionalBatchOptions(s.producer)
}

func transactionalBatchOptions(p *Producer) protocol.BuilderOptions {
	return protocol.BuilderOptions{
		ProducerID: p.ID, ProducerEpoch: p.Epoch, BaseSequence: protocol.NoSequence, Transactional: true,
	}
}
