package sharefetch

import (
	"errors"
	"slices"
	"strconv"

	"minikafka/logstore"
	"minikafka/protocol"
)

// The causes in the __dlq.errors.message header, as in Kafka.
const (
	causeRejected      = "Offset rejected by client."
	causeDeliveryLimit = "Offset delivery count exceeded the threshold."
)

// recordOverheadBytes bounds the encoded size of a record's fields other than its key, value and
// headers, and of the lengths in six headers.
const recordOverheadBytes = 64

var errBatchComplete = errors.New("dead-letter batch is complete")

// deadLetterBuilder builds one batch of dead-letter records in Kafka's format (KIP-1191).
type deadLetterBuilder struct {
	group       string
	source      logstore.TopicPartition
	timestampMs int64
	maxBytes    int // The dead-letter topic's max.message.bytes.
	letters     []deadLetter

	// The next offset to add is next, in letters[index].
	index   int
	next    int64
	full    bool
	builder protocol.Builder
}

// build returns a batch with one record for each offset of a prefix of the letters, and that
// prefix. If copyRecords is set, it includes each key and value that still exists and fits.
func (b *deadLetterBuilder) build(log *logstore.Log, copyRecords bool) (batch []byte, covered []deadLetter, err error) {
	b.builder.Reset(protocol.NoProducer())
	b.next = b.letters[0].first
	end := b.letters[len(b.letters)-1].last + 1
	if copyRecords {
		err := log.Batches(max(b.next, log.LogStartOffset()), min(end, log.LogEndOffset()), b.addBatch)
		if err != nil && !errors.Is(err, errBatchComplete) && !errors.Is(err, protocol.ErrCorrupt) {
			return nil, nil, err
		}
	}
	b.addWithoutPayload(end)
	covered = slices.Clone(b.letters[:b.index])
	if b.index < len(b.letters) && b.next > b.letters[b.index].first {
		covered = append(covered, b.letters[b.index])
		covered[b.index].last = b.next - 1
	}
	batch, err = b.builder.AppendTo(nil)
	return batch, covered, err
}

func (b *deadLetterBuilder) done() bool { return b.full || b.index == len(b.letters) }

// addBatch adds the records of a source batch that are among the letters. Records that cannot be
// decoded, which may be why they were rejected, are added later without their payload.
func (b *deadLetterBuilder) addBatch(source protocol.Batch) error {
	if b.done() {
		return errBatchComplete
	}
	if source.Magic() < 2 || source.IsControl() || source.LastOffset() < b.next {
		return nil
	}
	records := source.IterateWithLimit(int32(max(b.maxBytes, maxDeadLetterBatchBytes)))
	defer records.Close()
	for r := (protocol.Record{}); !b.done() && records.Next(&r); {
		offset := source.BaseOffset() + int64(r.OffsetDelta)
		if b.addWithoutPayload(offset); !b.done() && b.next == offset {
			b.add(r.Key, r.Value)
		}
	}
	return nil
}

// addWithoutPayload adds the remaining offsets below end with a null key and value.
func (b *deadLetterBuilder) addWithoutPayload(end int64) {
	for !b.done() && b.next < end {
		b.add(nil, nil)
	}
}

// add adds the record for the next offset, or marks the batch as full.
func (b *deadLetterBuilder) add(key, value []byte) {
	letter := b.letters[b.index]
	cause := causeDeliveryLimit
	if letter.rejected {
		cause = causeRejected
	}
	headers := []protocol.RecordHeader{
		{Key: "__dlq.errors.topic", Value: []byte(b.source.Topic)},
		{Key: "__dlq.errors.partition", Value: strconv.AppendInt(nil, int64(b.source.Partition), 10)},
		{Key: "__dlq.errors.offset", Value: strconv.AppendInt(nil, b.next, 10)},
		{Key: "__dlq.errors.group", Value: []byte(b.group)},
		{Key: "__dlq.errors.delivery.count", Value: strconv.AppendInt(nil, int64(letter.deliveries), 10)},
		{Key: "__dlq.errors.message", Value: []byte(cause)},
	}
	size := recordOverheadBytes
	for _, h := range headers {
		size += len(h.Key) + len(h.Value)
	}
	if protocol.BatchHeaderSize+size+len(key)+len(value) > b.maxBytes {
		key = nil
		value = nil
	}
	if b.builder.Count() > 0 && b.builder.Size()+size+len(key)+len(value) > min(b.maxBytes, maxDeadLetterBatchBytes) {
		b.full = true
		return
	}
	b.builder.Append(b.timestampMs, key, value, headers)
	b.next++
	if b.next > letter.last {
		b.index++
		if b.index < len(b.letters) {
			b.next = b.letters[b.index].first
		}
	}
}
