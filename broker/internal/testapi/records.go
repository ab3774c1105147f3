package testapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/waits"
	"minikafka/protocol"
	"minikafka/records/recordreader"
	"minikafka/replication"
)

const (
	// maxRecords and maxRecordsBytes limit a response. The JSON of the decoded keys and values may take
	// another maxRecordsBytes.
	maxRecords      = 200_000
	maxRecordsBytes = 64_000_000
	// readBytes is the size of one read from a log.
	readBytes = 64 << 10
)

// Record is a record in a log. appendRecord has its JSON form.
type Record struct {
	Topic       string
	Partition   int32
	Offset      int64
	TimestampMs int64
	Key, Value  *Data
	Headers     []Header
}

// Header is a record header.
type Header struct {
	Key   string
	Value *Data
}

// size returns an upper bound of the bytes that r needs in a batch.
func (r *Record) size() int {
	size := recordOverheadBytes + len(r.Key.bytes()) + len(r.Value.bytes())
	for _, h := range r.Headers {
		size += recordOverheadBytes + len(h.Key) + len(h.Value.bytes())
	}
	return size
}

// RecordList is the result of the operations that return records.
type RecordList struct {
	Records []Record
}

// TopicRequest names a topic.
type TopicRequest struct {
	Topic string `json:"topic"`
}

// AwaitRecordsRequest names a topic and the minimum number of its records.
type AwaitRecordsRequest struct {
	Topic string `json:"topic"`
	Count *int   `json:"count"`
}

// Records returns what a read_committed consumer can read from a topic now, by partition and then by offset.
// It fails if the topic does not exist, or exceeds maxRecords or maxRecordsBytes.
func (k *Kit) Records(ctx context.Context, req TopicRequest) (RecordList, error) {
	return k.readTopic(ctx, req.Topic, 0, "the records of "+req.Topic, func(err error) error { return err })
}

// AwaitRecords is like Records, but waits until the topic exists and has at least req.Count records.
func (k *Kit) AwaitRecords(ctx context.Context, req AwaitRecordsRequest) (RecordList, error) {
	if req.Count == nil || *req.Count < 0 || *req.Count > maxRecords {
		return RecordList{}, invalidError(fmt.Sprintf("count must be an integer from 0 to %d", maxRecords))
	}
	goal := humanize.Count(*req.Count, "record") + " in " + req.Topic
	return k.readTopic(ctx, req.Topic, *req.Count, goal, awaitMissingTopic)
}

// readTopic returns the decoded records of a topic once there are at least count. mapLookupError decides
// whether a missing topic ends the wait.
func (k *Kit) readTopic(
	ctx context.Context, name string, count int, goal string, mapLookupError func(error) error,
) (RecordList, error) {
	if name == "" {
		return RecordList{}, errNoTopic
	}
	var records []Record
	var read []committedRange // The ranges that records holds.
	err := await(ctx, goal, func() error {
		topic, err := k.latestTopic(name)
		if err != nil {
			return mapLookupError(err)
		}
		ranges, err := k.committedRanges(ctx, topic)
		if err != nil {
			return err
		}
		if !slices.EqualFunc(ranges, read, committedRange.hasSameRecords) {
			all, err := collectRecords(ctx, ranges)
			if err != nil {
				return err
			}
			records, read = all, ranges
		}
		if len(records) < count {
			return unavailableError("it has " + humanize.Count(len(records), "record") + describeRanges(ranges))
		}
		return nil
	})
	if err != nil {
		return RecordList{}, err
	}
	return RecordList{records}, k.newSchemaCodec().decode(ctx, records)
}

func collectRecords(ctx context.Context, ranges []committedRange) ([]Record, error) {
	var offsets int64
	for _, r := range ranges {
		offsets += max(r.end-r.start, 0) // A deletion may have moved the start since the end was read.
	}
	records, size := make([]Record, 0, min(offsets, maxRecords+1)), 0
	for _, r := range ranges {
		err := r.scan(ctx, r.start, func(read *kgo.Record) bool {
			record := copyRecord(read)
			records = append(records, record)
			size += record.size()
			return len(records) <= maxRecords && size <= maxRecordsBytes
		})
		if err != nil {
			return nil, err
		}
		if len(records) > maxRecords || size > maxRecordsBytes {
			return nil, tooManyRecordsError(r.leader.TopicPartition().Topic)
		}
	}
	return records, nil
}

// copyRecord returns a record that does not retain the batches around r.
func copyRecord(r *kgo.Record) Record {
	return toRecord(r, func(b []byte) *Data { return newData(slices.Clone(b)) })
}

func toRecord(r *kgo.Record, toData func([]byte) *Data) Record {
	record := Record{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMs: r.Timestamp.UnixMilli(),
		Key: toData(r.Key), Value: toData(r.Value),
	}
	for _, h := range r.Headers {
		record.Headers = append(record.Headers, Header{Key: h.Key, Value: toData(h.Value)})
	}
	return record
}

func tooManyRecordsError(topic string) error {
	return conflictError(fmt.Sprintf("topic %q has more than %d records or %s; read it with a consumer",
		topic, maxRecords, humanize.Bytes(maxRecordsBytes)))
}

// committedRange holds the offsets of a partition that a read_committed consumer can read.
type committedRange struct {
	leader        replica
	start, end    int64 // The log start offset and the last stable offset.
	highWatermark int64 // It exceeds end while a transaction is open.
}

func (r committedRange) hasSameRecords(other committedRange) bool {
	return r.leader.Partition == other.leader.Partition && r.start == other.start && r.end == other.end
}

func describeRanges(ranges []committedRange) string {
	var lines []string
	for _, r := range ranges {
		p := r.leader.TopicPartition()
		lines = append(lines, waits.DescribeLog(p.Topic, p.Partition, r.start, r.end, r.highWatermark))
	}
	return waits.Indent(lines)
}

// committedRanges returns the range of each partition of topic. The ranges include every write and every
// transaction that a client has seen succeed before the call.
func (k *Kit) committedRanges(ctx context.Context, topic *metadata.Topic) ([]committedRange, error) {
	ranges := make([]committedRange, len(topic.Partitions))
	for i := range ranges {
		leader, err := k.leaderReplica(topic, int32(i))
		if err != nil {
			return nil, err
		}
		ranges[i], err = k.readRange(ctx, leader)
		if err != nil {
			return nil, err
		}
	}
	return ranges, nil
}

// readRange returns the range of a leader. If the last stable offset is below the high watermark, the
// transaction at that offset is in one of these states, and only the first is no error:
//   - It is open.
//   - Its producer has ended it, and the coordinator has yet to write the marker.
//   - Its marker is written, but not replicated.
func (k *Kit) readRange(ctx context.Context, leader replica) (committedRange, error) {
	_, highWatermark, _, _ := leader.Offsets()
	// This fails until a new leader has reached the previous leader's high watermark (KIP-207).
	stable, err := leader.ListOffset(replication.ListOffsetsRequest{
		Timestamp: replication.TimestampLatest, Isolation: replication.ReadCommitted, CurrentLeaderEpoch: -1,
	})
	if err != nil {
		return committedRange{}, leader.readError(err)
	}
	start, _, _, _ := leader.Offsets()
	r := committedRange{leader, start, stable.Offset, max(highWatermark, stable.Offset)}
	if r.end == r.highWatermark {
		return r, nil
	}

	// The log is read again after the coordinators, because they may complete the transaction meanwhile.
	if err := k.checkMarkersWritten(ctx, leader.transactionsOpenAt(r.end)); err != nil {
		return r, err
	}
	if len(leader.transactionsOpenAt(r.end)) == 0 {
		return r, unavailableError(fmt.Sprintf("a transaction marker in %s is not replicated yet",
			leader.TopicPartition()))
	}
	return r, nil
}

// transactionsOpenAt returns the IDs of the producers whose transaction starts at or before offset, and
// has no marker in r yet.
func (r replica) transactionsOpenAt(offset int64) (producerIDs []int64) {
	for _, p := range r.Log().ActiveProducers() {
		if p.CurrentTxnStartOffset >= 0 && p.CurrentTxnStartOffset <= offset {
			producerIDs = append(producerIDs, p.ProducerID)
		}
	}
	return producerIDs
}

// checkMarkersWritten returns an unavailableError if one of the producers has ended a transaction whose
// markers are not all written. A coordinator responds to EndTxn before it writes them.
func (k *Kit) checkMarkersWritten(ctx context.Context, producerIDs []int64) error {
	if len(producerIDs) == 0 {
		return nil
	}
	for _, n := range k.runningBrokers() {
		req := kmsg.NewPtrListTransactionsRequest()
		req.StateFilters = []string{"PrepareCommit", "PrepareAbort"}
		req.ProducerIDFilters = producerIDs
		resp, err := req.RequestWith(ctx, n.client())
		if err != nil {
			return err
		}
		if err := responseError("failed to list the transactions", resp.ErrorCode, nil); err != nil {
			return err
		}
		if pending := resp.TransactionStates; len(pending) > 0 {
			return unavailableError(fmt.Sprintf("the markers of transaction %q are not written yet",
				pending[0].TransactionalID))
		}
	}
	return nil
}

func (r replica) readError(err error) error {
	return unavailableError(fmt.Sprintf("failed to read %s on broker %d: %v", r.TopicPartition(), r.broker.ID, err))
}

// firstRecord returns the first committed record of r from an offset on, or nil.
func (r committedRange) firstRecord(ctx context.Context, offset int64) (first *Record, err error) {
	err = r.scan(ctx, max(offset, r.start), func(record *kgo.Record) bool {
		first = new(copyRecord(record))
		return false
	})
	return first, err
}

// scan calls visit for each committed record of r from an offset on, until visit returns false. It skips
// transaction markers and aborted records. A record and its bytes are valid only during the call.
func (r committedRange) scan(ctx context.Context, offset int64, visit func(*kgo.Record) bool) error {
	if offset >= r.end { // The waits poll many partitions without new records.
		return nil
	}
	tp := r.leader.TopicPartition()
	reader := recordreader.Reader{ReadCommitted: true, Limits: recordreader.Limits{
		BatchBytes: maxRecordsBytes, DecompressLock: &r.leader.broker.decompressMu,
	}}
	span := recordreader.Range{Topic: tp.Topic, Partition: tp.Partition, Start: offset, End: r.end}
	for chunk, err := range reader.ReadLog(ctx, span, r.leader.readBatches) {
		switch {
		case errors.Is(err, protocol.ErrTooLarge):
			return tooManyRecordsError(tp.Topic)
		case errors.As(err, new(*recordreader.BatchError)):
			return conflictError(err.Error())
		case err != nil:
			return r.leader.readError(err)
		}
		for _, record := range chunk.Records {
			if !visit(record) {
				return nil
			}
		}
	}
	return nil
}

// readBatches is the recordreader.Log of a read_committed consumer.
func (r replica) readBatches(
	offset int64,
) (batches []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction, err error) {
	result, err := r.Read(replication.ReadRequest{
		Offset: offset, MaxBytes: readBytes, MinOneBatch: true, Isolation: replication.ReadCommitted,
		CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
	})
	if err != nil || result.Records == nil {
		return nil, nil, err
	}
	defer result.Records.Release()
	for _, a := range result.Aborted {
		aborted = append(aborted,
			kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	batches, err = result.Records.AppendTo(nil)
	return batches, aborted, err
}
