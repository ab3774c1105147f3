package recordwriter

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/protocol"
)

// maxBatchesInFlight is the number of a producer's batches in which a broker recognizes a repetition.
const maxBatchesInFlight = 5

// errUnsafeRetry ends a delivery whose leader no longer recognizes the batches that it may have stored.
var errUnsafeRetry = errors.New("a retry could duplicate or reorder records")

// partitionQueue decides which batches of a partition to send, and with which sequence numbers. It does no I/O.
type partitionQueue struct {
	// pending starts with the oldest batch that is not known to be stored. A later one may be.
	pending []*batch
	// sent is the number of leading pending batches that the current attempt has covered.
	sent int
	// epoch is added to that of the producer. sequence is that of the first pending record.
	epoch    int16
	sequence int32
	// isEstablished is true if the leader has stored the previous batch. A broker that does not know the producer
	// accepts any sequence number, so a second batch in flight could overtake the first.
	isEstablished bool
	// endOffset follows the records of the previous batch. It is 0 before the first, and -1 if it is unknown.
	endOffset int64
}

// Gap holds the offsets [Start, End) that precede a batch which was sent again after an attempt without an outcome,
// and that follow the batch before it. Each record of ProducerID among them is a duplicate: the leader had stored
// the attempt, and had then forgotten the producer.
type Gap struct {
	Partition  int32
	ProducerID int64
	Start, End int64 // Start is -1 if it is unknown.
}

// producerID identifies an idempotent producer. Its id is protocol.NoProducerID for any other.
type producerID struct {
	id    int64
	epoch int16
}

// next returns the batches that the current attempt can send in addition, in order.
func (q *partitionQueue) next(producer producerID) (batches []*batch) {
	isIdempotent := producer.id != protocol.NoProducerID
	limit := 1
	if isIdempotent && q.isEstablished {
		limit = maxBatchesInFlight
	}
	sequence := q.sequence
	for i, b := range q.pending[:min(limit, len(q.pending))] {
		if i >= q.sent && !b.isStored {
			q.sent = i + 1
			b.producer, b.err, b.culprit = protocol.NoProducer(), nil, 0
			if isIdempotent {
				b.producer = protocol.BuilderOptions{
					ProducerID: producer.id, ProducerEpoch: producer.epoch + q.epoch, BaseSequence: sequence,
				}
			}
			batches = append(batches, b)
		}
		sequence = sequenceAfter(sequence, b)
	}
	return batches
}

// sequenceAfter returns the sequence number that follows a batch. It wraps to 0, as in Kafka.
func sequenceAfter(first int32, b *batch) int32 {
	return (first + int32(len(b.entries))) & math.MaxInt32
}

// advance removes the leading batches that are stored, which makes room for others in flight. It returns the gaps
// that are large enough for an earlier attempt of these batches.
func (q *partitionQueue) advance() (gaps []Gap) {
	for len(q.pending) > 0 && q.pending[0].isStored {
		b := q.pending[0]
		count, isIdempotent := int64(len(b.entries)), b.producer.ProducerID != protocol.NoProducerID
		if isIdempotent && b.mayBeStored && b.baseOffset-max(q.endOffset, 0) >= count {
			gaps = append(gaps, Gap{b.partition, b.producer.ProducerID, q.endOffset, b.baseOffset})
		}
		if q.endOffset = b.baseOffset + count; b.baseOffset < 0 {
			q.endOffset = -1
		}
		q.sequence, q.isEstablished = sequenceAfter(q.sequence, b), true
		q.pending[0], q.pending, q.sent = nil, q.pending[1:], max(q.sent-1, 0)
	}
	return gaps
}

// settle ends an attempt, once advance has followed each of its results. It returns the first pending batch if that has
// failed. The errors of later ones only follow from it.
func (q *partitionQueue) settle() (failed *batch) {
	q.sent = 0
	if len(q.pending) == 0 || q.pending[0].err == nil {
		return nil
	}
	failed, q.isEstablished = q.pending[0], false
	for _, b := range q.pending[1:] {
		b.err = nil
	}
	if !isSequenceError(failed.err) {
		return failed
	}
	// A new epoch starts the sequence again (KIP-360), but the leader recognizes no batch of the old one.
	if slices.ContainsFunc(q.pending, func(b *batch) bool { return b.isStored || b.mayBeStored }) {
		failed.err = fmt.Errorf("%w, because the leader has lost track of the producer: %w", errUnsafeRetry, failed.err)
	} else {
		q.epoch, q.sequence = q.epoch+1, 0
	}
	return failed
}

// isSequenceError reports whether the error of the first pending batch means that the leader cannot place it in
// the sequence. Retention may have deleted the batch before it. After a restart, Kafka remembers only the last batch.
func isSequenceError(err error) bool {
	return errors.Is(err, kerr.OutOfOrderSequenceNumber) || errors.Is(err, kerr.UnknownProducerID)
}

// isUnknownTopic reports whether err says that the topic or the partition does not exist, which is also the case while
// it is being created.
func isUnknownTopic(err error) bool {
	return errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)
}

// isFinal reports whether an error would recur. Kafka calls CORRUPT_MESSAGE retriable, but the bytes do not change.
func isFinal(err error) bool {
	isRejection := kclient.IsRejection(err) && !isSequenceError(err)
	return isRejection || errors.Is(err, kerr.CorruptMessage) || errors.Is(err, errUnsafeRetry) ||
		errors.Is(err, ErrTopicDeleted)
}

// precedesAppend reports whether the error of a batch that was sent rules out that this attempt has stored it.
func precedesAppend(err error) bool {
	isRejected := isFinal(err) && !errors.Is(err, kerr.UnknownServerError)
	return isRejected || isSequenceError(err) || isUnknownTopic(err) || errors.Is(err, kerr.NotEnoughReplicas)
}
