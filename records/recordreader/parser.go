package recordreader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

const (
	// A chunk ends with the record that reaches one of these limits.
	chunkRecords = 2048
	chunkHeaders = 16 * chunkRecords
	chunkBytes   = 1 << 20
	// chunkBuffers is the number of chunks that exist at a time.
	chunkBuffers = 3
	// maxRecordBytes limits a record after decompression, and a batch, as franz-go does.
	maxRecordBytes = 1 << 30
	// headerBytes is the memory that a parsed header needs in addition to its name and value.
	headerBytes = 56
)

// chunkBuffer is a Chunk with the memory that is reused for the next one.
type chunkBuffer struct {
	Chunk
	records []kgo.Record
	headers []kgo.RecordHeader
	copies  []byte // The fields of records from compressed batches.
	bytes   int
	deleted Range // The argument of Reader.OnDeleted, or empty.
}

func (b *chunkBuffer) reset() {
	// Stale records would retain their responses.
	clear(b.records)
	clear(b.headers)
	clear(b.Records)
	if cap(b.copies) > 4*chunkBytes {
		b.copies = nil
	}
	*b = chunkBuffer{
		Chunk:   Chunk{Records: b.Records[:0], Transactions: b.Transactions[:0]},
		records: b.records[:0], headers: b.headers[:0], copies: b.copies[:0],
	}
}

func (b *chunkBuffer) isFull() bool {
	return len(b.records) >= chunkRecords || len(b.headers) >= chunkHeaders || b.bytes >= chunkBytes
}

// keep returns field in a form that outlasts the iterator of its batch.
func (b *chunkBuffer) keep(field []byte, isCompressed bool) []byte {
	b.bytes += len(field)
	switch {
	case field == nil || !isCompressed:
		return field
	case len(field) == 0:
		return []byte{}
	}
	b.copies = append(b.copies, field...)
	return slices.Clip(b.copies[len(b.copies)-len(field):])
}

// parser converts segments to chunks.
type parser struct {
	*Reader
	ranges     []Range
	free, full chan *chunkBuffer

	segment     segment
	buffer      *chunkBuffer
	state       TransactionState // That of the current batch.
	headerNames []string         // Those of the previous record, which the next one usually repeats.
}

func newParser(r *Reader, ranges []Range) *parser {
	p := &parser{
		Reader: r, ranges: ranges, buffer: new(chunkBuffer),
		free: make(chan *chunkBuffer, chunkBuffers), full: make(chan *chunkBuffer, chunkBuffers),
	}
	for range chunkBuffers - 1 {
		p.free <- new(chunkBuffer)
	}
	return p
}

// run sends the chunks of segments to p.full. It returns the first error of a segment or a batch.
func (p *parser) run(ctx context.Context, segments <-chan segment) error {
	for p.segment = range segments {
		if p.segment.err != nil {
			return p.segment.err
		}
		err := p.parseSegment(ctx)
		if err != nil {
			return cmp.Or(p.flush(ctx), readError(p.ranges[p.segment.index], p.segment.from, err))
		}
		if span := p.ranges[p.segment.index]; p.segment.isDeleted {
			p.buffer.deleted = Range{span.Topic, span.Partition, p.segment.from, p.segment.to}
		}
		p.segment.from = p.segment.to
		p.buffer.IsLast = p.segment.isLast
		p.buffer.IsBlocked, p.buffer.LastStableOffset = p.segment.isBlocked, p.segment.lastStableOffset
		if err := p.flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

// flush passes the chunk on, and waits for a free buffer.
func (p *parser) flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	b := p.buffer
	b.Index, b.Next = p.segment.index, p.segment.from
	for i := range b.records {
		b.Records = append(b.Records, &b.records[i])
	}
	p.full <- b // It has room for all buffers.
	select {
	case p.buffer = <-p.free:
		p.buffer.reset()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// parseSegment adds the records of p.segment to chunks, and advances its first offset past them.
func (p *parser) parseSegment(ctx context.Context) error {
	s := &p.segment
	aborted := newAbortedTransactions(s.aborted)
	for data := s.batches; len(data) > 0; {
		raw, next, err := nextBatch(data)
		if err != nil {
			return err
		}
		data = data[len(raw):]
		if isLegacy(raw) {
			p.state = ""
			err = p.parseLegacyMessage(ctx, raw)
		} else if err = p.selectBatch(ctx, raw, aborted); err != nil && ctx.Err() == nil {
			batch := protocol.Batch(raw)
			err = &BatchError{First: batch.BaseOffset(), Next: next, MaxTimestamp: batch.MaxTimestamp(), Err: err}
		}
		if err != nil {
			return err
		}
		s.from = min(max(s.from, next), s.to)
	}
	return nil
}

// selectBatch parses batch if the caller wants its records.
func (p *parser) selectBatch(ctx context.Context, batch protocol.Batch, aborted abortedTransactions) error {
	if !batch.CheckCRC() {
		return errors.New("the checksum of the batch does not match")
	}
	switch {
	case !batch.IsTransactional():
		p.state = ""
	case !p.ReadCommitted || p.segment.isUnstable:
		p.state = Open
	case aborted.contains(batch):
		p.state = Aborted
	default:
		p.state = Committed
	}
	if batch.IsControl() {
		if err := aborted.applyMarker(batch); err != nil {
			return err
		}
	}
	if !p.Inspect && (batch.IsControl() || p.state == Aborted) {
		return nil
	}
	return p.parseBatch(ctx, batch)
}

// iterate returns the records of batch, and whether the iterator reuses their memory.
func (p *parser) iterate(batch protocol.Batch) (_ protocol.RecordIterator, isReused bool) {
	isCompressed := batch.Codec() != protocol.CodecNone
	if p.Limits.BatchBytes == 0 {
		return batch.IterateWithLimit(maxRecordBytes), isCompressed
	}
	if lock := p.Limits.DecompressLock; isCompressed && lock != nil {
		lock.Lock()
		defer lock.Unlock()
	}
	return batch.IterateBuffered(p.Limits.BatchBytes), false
}

func (p *parser) parseBatch(ctx context.Context, batch protocol.Batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	span := &p.ranges[p.segment.index]
	attrs := kgo.RecordAttrsOpts{
		Codec:         kgo.CompressionCodecType(batch.Codec()),
		Transactional: batch.IsTransactional(), Control: batch.IsControl(),
	}
	if batch.IsLogAppendTime() {
		attrs.TimestampType = 1
	}
	record := kgo.Record{
		Topic: span.Topic, Partition: span.Partition,
		ProducerID: batch.ProducerID(), ProducerEpoch: batch.ProducerEpoch(), LeaderEpoch: batch.LeaderEpoch(),
		Attrs: kgo.NewRecordAttrs(attrs), Timestamp: time.UnixMilli(batch.MaxTimestamp()),
	}
	records, isCompressed := p.iterate(batch)
	defer records.Close()
	for r := new(protocol.Record); records.Next(r); {
		record.Offset = batch.BaseOffset() + int64(r.OffsetDelta)
		if record.Offset < p.segment.from {
			continue
		}
		if record.Offset >= p.segment.to {
			return nil
		}
		if limit := p.Limits.BatchBytes; limit > 0 && r.HeaderCount > limit/headerBytes {
			return protocol.ErrTooLarge
		}
		if !batch.IsLogAppendTime() {
			record.Timestamp = time.UnixMilli(batch.BaseTimestamp() + r.TimestampDelta)
		}
		record.Key = p.buffer.keep(r.Key, isCompressed)
		record.Value = p.buffer.keep(r.Value, isCompressed)
		record.Headers = p.keepHeaders(r, isCompressed)
		if err := p.add(ctx, &record); err != nil {
			return err
		}
	}
	return records.Err()
}

func (p *parser) keepHeaders(r *protocol.Record, isCompressed bool) []kgo.RecordHeader {
	if r.HeaderCount == 0 {
		return nil
	}
	b := p.buffer
	first := len(b.headers)
	for name, value := range r.AllHeaders() {
		i := len(b.headers) - first
		if i == len(p.headerNames) {
			p.headerNames = append(p.headerNames, "")
		}
		if p.headerNames[i] != string(name) {
			p.headerNames[i] = string(name)
		}
		b.bytes += len(name)
		b.headers = append(b.headers, kgo.RecordHeader{Key: p.headerNames[i], Value: b.keep(value, isCompressed)})
	}
	p.headerNames = p.headerNames[:r.HeaderCount]
	return slices.Clip(b.headers[first:])
}

func (p *parser) parseLegacyMessage(ctx context.Context, message []byte) error {
	span := &p.ranges[p.segment.index]
	opts := kgo.ProcessFetchPartitionOpts{Topic: span.Topic, Partition: span.Partition, Offset: p.segment.from}
	resp := &kmsg.FetchResponseTopicPartition{Partition: span.Partition, RecordBatches: message}
	parsed, _ := kgo.ProcessFetchPartition(opts, resp, kgo.DefaultDecompressor(), nil)
	for _, r := range parsed.Records {
		if r.Offset >= p.segment.to {
			break
		}
		p.buffer.bytes += len(r.Key) + len(r.Value)
		if err := p.add(ctx, r); err != nil {
			return err
		}
	}
	return parsed.Err
}

func (p *parser) add(ctx context.Context, r *kgo.Record) error {
	p.buffer.records = append(p.buffer.records, *r)
	if p.Inspect {
		p.buffer.Transactions = append(p.buffer.Transactions, p.state)
	}
	p.segment.from = r.Offset + 1
	if p.buffer.isFull() {
		return p.flush(ctx)
	}
	return nil
}

// abortedTransactions holds, for each producer, the sorted first offsets of the aborted transactions whose marker
// has not been read.
type abortedTransactions map[int64][]int64

func newAbortedTransactions(list []kmsg.FetchResponseTopicPartitionAbortedTransaction) abortedTransactions {
	a := abortedTransactions{}
	for _, t := range list {
		a[t.ProducerID] = append(a[t.ProducerID], t.FirstOffset)
	}
	for _, offsets := range a {
		slices.Sort(offsets)
	}
	return a
}

func (a abortedTransactions) contains(batch protocol.Batch) bool {
	offsets := a[batch.ProducerID()]
	return batch.IsTransactional() && len(offsets) > 0 && offsets[0] <= batch.LastOffset()
}

// applyMarker ends the producer's aborted transaction if batch is an abort marker.
func (a abortedTransactions) applyMarker(batch protocol.Batch) error {
	if !a.contains(batch) {
		return nil
	}
	marker, ok, err := protocol.ParseMarker(batch)
	for ok && !marker.Commit && a.contains(batch) {
		a[batch.ProducerID()] = a[batch.ProducerID()][1:]
	}
	return err
}
