package producers

import (
	"errors"
	"fmt"
	"math"

	"minikafka/internal/lib/invariant"
	"minikafka/protocol"
)

// Errors with which State.CheckBatches rejects an append.
var (
	// ErrOutOfOrderSeq means that a batch does not continue its producer's sequence numbers.
	ErrOutOfOrderSeq = errors.New("out of order sequence number")
	// ErrProducerEpoch means that the producer has been fenced by a higher epoch.
	ErrProducerEpoch = errors.New("stale producer epoch")
	// ErrCoordinatorEpoch means that a marker is from a coordinator that has been replaced.
	ErrCoordinatorEpoch = errors.New("stale transaction coordinator epoch")
	// ErrTxnState means that a batch does not fit the producer's open or verified transaction.
	ErrTxnState = errors.New("invalid transaction state")
	// ErrProducerLimit means that the log has no memory for another producer. Nothing was appended,
	// and the client can retry.
	ErrProducerLimit = errors.New("memory budget for producer state exceeded")
)

// Origin identifies the source of an append (Kafka's AppendOrigin).
type Origin int8

// Append origins. Client appends are checked for duplicates and sequence numbers, and coordinator
// appends only for epochs. Replication appends keep their offsets and leader epochs. OriginRaft is
// used by the leader of the metadata log.
const (
	OriginClient Origin = iota
	OriginCoordinator
	OriginReplication
	OriginRaft
)

// AppendOptions specifies the origin of an append and how its producer state is validated.
type AppendOptions struct {
	Origin Origin
	// NowMs is the time of the append, which saves the log from reading its clock. Zero means that it must.
	NowMs int64
	// TransactionV2 is set if the producer adds partitions implicitly (Produce v12+). Without
	// existing state, its first sequence number must be 0.
	TransactionV2 bool
	// MarkerVersion is the transaction version of a marker (WriteTxnMarkers v2): from 2 on, the
	// marker's epoch must be larger than the data's.
	MarkerVersion int8
	// Verification records the coordinator's confirmation that the partition is part of the
	// producer's transaction.
	Verification TxnVerification
	// Contiguous makes a replication append fail if it has an offset gap or a decreasing leader
	// epoch.
	Contiguous bool
	// InSync is set for a replication append if the replica has all committed records of its leader.
	InSync bool
	// CanRetry lets a replication append fail with ErrProducerLimit, because the caller repeats it.
	CanRetry bool
	// NeedsAdmission lets a coordinator's batch, other than a marker, fail with ErrProducerLimit. A coordinator
	// sets it only for CheckProducers, because it cannot undo a state change if the append fails.
	NeedsAdmission bool
}

// TxnVerification records that the transaction coordinator confirmed the partition as part of the
// producer's transaction. Since is the Log.VerificationPoint taken before contacting the
// coordinator. A later marker ends that transaction, and appending after it would create a hanging
// transaction. The zero value disables the check.
type TxnVerification struct {
	Needed bool
	Since  int64
}

// VerificationPoint returns the number of markers applied so far, for TxnVerification.Since. ongoing
// reports that the producer has an open transaction with this epoch. It returns ErrProducerEpoch for a
// stale epoch.
func (s *State) VerificationPoint(producerID int64, epoch int16) (since int64, ongoing bool, err error) {
	since = s.markerCount
	p := s.byID[producerID]
	switch {
	case p == nil:
		return since, false, nil
	case epoch < p.Epoch:
		return since, false, fmt.Errorf("%w: epoch of producer %d is %d, which is smaller than the last seen epoch %d",
			ErrProducerEpoch, producerID, epoch, p.Epoch)
	}
	return since, p.TxnFirstOffset >= 0 && p.Epoch == epoch, nil
}

// CheckBatches validates complete batches before they are appended. It does not record them:
//
//   - Replicated and raft batches are accepted, unless opts.CanRetry is set and memory is exhausted.
//   - If a client's batch is a retry, ok is true and dup describes the original.
//   - Other batches may be rejected with a wrapped error of this package, or with
//     protocol.ErrInvalidRecord for a malformed marker.
func (s *State) CheckBatches(batches []byte, opts AppendOptions) (dup BatchMetadata, ok bool, err error) {
	// Apply may evict producers by record timestamp, but only in a log that is not in sync.
	s.isInSync = opts.Origin != OriginReplication || opts.InSync
	if opts.CanRetry {
		return dup, false, s.admitReplicated(batches)
	}
	if opts.Origin == OriginReplication || opts.Origin == OriginRaft {
		return dup, false, nil
	}
	for rest := batches; len(rest) > 0; {
		b, after, err := protocol.NextBatch(rest)
		if err != nil {
			return dup, false, err
		}
		rest = after
		if !b.HasProducerID() {
			continue
		}
		if opts.Origin == OriginClient {
			if dup, ok := s.findDuplicate(b); ok {
				return dup, true, nil
			}
		}
		if err := s.validateBatch(b, opts); err != nil {
			return dup, false, err
		}
	}
	return dup, false, nil
}

// SkipsSequence reports whether a client's batch follows one that the log does not have. checkErr is
// the result of CheckBatches.
//
// On a full disk the likely cause is that the previous batch was just rejected. Both must get the same
// retriable error: OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka bump its epoch and write duplicates,
// and accepting an unknown producer's second batch would leave no way to append its first.
func (s *State) SkipsSequence(batches []byte, checkErr error) bool {
	if checkErr != nil {
		return errors.Is(checkErr, ErrOutOfOrderSeq)
	}
	b := protocol.Batch(batches)
	return b.HasProducerID() && b.BaseSequence() > 0 && s.byID[b.ProducerID()] == nil
}

// findDuplicate returns the producer's recent batch with the same epoch and sequence range as b.
func (s *State) findDuplicate(b protocol.Batch) (BatchMetadata, bool) {
	p := s.byID[b.ProducerID()]
	if p == nil || p.Epoch != b.ProducerEpoch() || b.BaseSequence() < 0 {
		return BatchMetadata{}, false
	}
	first := b.BaseSequence()
	last := b.LastSequence()
	for _, old := range p.batches[:p.count] {
		if old.LastSequence == last && old.firstSequence() == first {
			return old, true
		}
	}
	return BatchMetadata{}, false
}

// AssertDetectsRetry checks that a retry of a client's batch, which has just been applied, would be a duplicate.
// It ignores a sequence of several batches.
func (s *State) AssertDetectsRetry(batch []byte) {
	b, rest, err := protocol.NextBatch(batch)
	if err != nil || len(rest) > 0 || !b.HasProducerID() || b.IsControl() || b.BaseSequence() < 0 {
		return
	}
	if _, ok := s.findDuplicate(b); !ok {
		invariant.Check(false, "producer %d could repeat sequence number %d", b.ProducerID(), b.BaseSequence())
	}
}

// validateBatch checks whether b may be appended. Call findDuplicate first. It returns a wrapped
// ErrProducerEpoch, ErrOutOfOrderSeq, ErrTxnState, ErrCoordinatorEpoch or ErrProducerLimit, or
// protocol.ErrInvalidRecord for a malformed marker. The base offset is used only in error messages.
// Replication and raft appends always pass.
func (s *State) validateBatch(b protocol.Batch, r AppendOptions) error {
	if !b.HasProducerID() || r.Origin == OriginReplication || r.Origin == OriginRaft {
		return nil
	}
	p := s.byID[b.ProducerID()]
	if b.IsControl() {
		return s.checkMarker(b, p, r)
	}
	currentEpoch := protocol.NoProducerEpoch
	if p != nil {
		currentEpoch = p.Epoch
	}
	if b.ProducerEpoch() < currentEpoch {
		return staleProducerEpochError(b, currentEpoch)
	}
	// A rejected producer aborts its transaction, and that marker must not admit its next attempt.
	isAdmitted := p != nil && !p.isMarkerOnly
	if r.NeedsAdmission && !isAdmitted && !s.hasCapacity() {
		return s.rejectProducer()
	}
	if r.Origin == OriginClient {
		if p == nil {
			return s.validateFirstBatch(b, r)
		}
		if p.isMarkerOnly {
			if err := s.admitProducer(b); err != nil {
				return err
			}
		}
		if err := checkSequence(b, p, r); err != nil {
			return err
		}
	}
	if p != nil && p.TxnFirstOffset >= 0 && !b.IsTransactional() {
		return fmt.Errorf("%w: expected transactional write from producer %d at offset %d",
			ErrTxnState, b.ProducerID(), b.BaseOffset())
	}
	if b.IsTransactional() {
		return checkTxnVerified(b, p, r.Verification)
	}
	return nil
}

// validateFirstBatch validates a client's batch whose producer has no entry. Admission comes first,
// so that the batches that follow a rejected one get the same retriable error.
func (s *State) validateFirstBatch(b protocol.Batch, r AppendOptions) error {
	if err := s.admitProducer(b); err != nil {
		return err
	}
	return checkSequence(b, nil, r)
}

// checkTxnVerified requires transactional records to belong to an open transaction of the same
// epoch or to a verified transaction that has not ended.
func checkTxnVerified(b protocol.Batch, p *producerEntry, v TxnVerification) error {
	switch {
	case !v.Needed || p == nil || p.lastMarkerSeq < v.Since:
		return nil
	case p.TxnFirstOffset >= 0 && p.Epoch == b.ProducerEpoch():
		return nil
	}
	return fmt.Errorf("%w: the transaction of producer %d has ended after it was verified", ErrTxnState, b.ProducerID())
}

func staleProducerEpochError(b protocol.Batch, currentEpoch int16) error {
	return fmt.Errorf("%w: epoch of producer %d at offset %d is %d, which is smaller than the last seen epoch %d",
		ErrProducerEpoch, b.ProducerID(), b.BaseOffset(), b.ProducerEpoch(), currentEpoch)
}

// checkSequence returns ErrOutOfOrderSeq unless b starts at a sequence number that p, which may be nil, allows:
//
//   - Any number, if the producer is unknown. With transaction version 2 and no entry, only 0.
//   - 0, in a new producer epoch.
//   - Otherwise the successor of the last number, which wraps around to 0.
func checkSequence(b protocol.Batch, p *producerEntry, r AppendOptions) error {
	first := b.BaseSequence()
	switch {
	case p == nil || p.Epoch == protocol.NoProducerEpoch:
		if r.TransactionV2 && first != 0 && p == nil {
			return fmt.Errorf("%w: expected sequence 0 for transactions v2 idempotent producer with no existing state",
				ErrOutOfOrderSeq)
		}
		return nil // Retention or DeleteRecords may have removed the producer's earlier batches.
	case b.ProducerEpoch() != p.Epoch:
		if first != 0 {
			return fmt.Errorf("%w: invalid sequence number for new epoch of producer %d at offset %d: %d (request epoch), %d (seq. number), %d (current producer epoch)",
				ErrOutOfOrderSeq, b.ProducerID(), b.BaseOffset(), b.ProducerEpoch(), first, p.Epoch)
		}
		return nil
	}
	last := p.lastBatch().LastSequence
	wrapsAround := first == 0 && last == math.MaxInt32
	if int64(first) == int64(last)+1 || wrapsAround {
		return nil
	}
	return fmt.Errorf("%w: out of order sequence number for producer %d at offset %d: %d (incoming seq. number), %d (current end sequence number)",
		ErrOutOfOrderSeq, b.ProducerID(), b.BaseOffset(), first, last)
}

func (s *State) checkMarker(b protocol.Batch, p *producerEntry, r AppendOptions) error {
	m, ok, err := protocol.ParseMarker(b)
	if err != nil || !ok || p == nil {
		return err
	}
	epoch := b.ProducerEpoch()
	// A marker may reuse the current producer epoch if it is a retry or the epoch cannot be bumped
	// further.
	retry := p.TxnFirstOffset < 0 || epoch == math.MaxInt16
	if epoch < p.Epoch {
		return staleProducerEpochError(b, p.Epoch)
	}
	if r.MarkerVersion >= 2 && epoch == p.Epoch && !retry {
		return fmt.Errorf(
			"%w: the marker of producer %d at offset %d has epoch %d, which is not larger than its transaction's",
			ErrProducerEpoch, b.ProducerID(), b.BaseOffset(), epoch)
	}
	if m.CoordinatorEpoch < p.CoordinatorEpoch {
		return fmt.Errorf("%w: invalid coordinator epoch for producer %d at offset %d: %d (zombie), %d (current)",
			ErrCoordinatorEpoch, b.ProducerID(), b.BaseOffset(), m.CoordinatorEpoch, p.CoordinatorEpoch)
	}
	return nil
}
