package protocol

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FetchResponse is a kmsg.FetchResponse that references its records instead of copying them.
// Sources has one entry per partition, in response order; a nil or missing entry means no records.
// The RecordBatches fields are ignored.
type FetchResponse struct {
	*kmsg.FetchResponse
	Sources []RecordSource
	// Rejected lists additional error-only partitions, sorted by topic index. They are encoded
	// after each topic's Partitions.
	Rejected []RejectedPartition
}

// RejectedPartition is a compact partition response that holds only an error code. A request can
// list tens of thousands of partitions, and the full kmsg struct is many times larger.
type RejectedPartition struct {
	Topic     int32 // Index into FetchResponse.Topics.
	Partition int32
	ErrorCode int16
}

// ResponsePart is a fragment of an encoded response: either bytes or a record source.
type ResponsePart struct {
	Bytes  []byte
	Source RecordSource
}

// RecordsResponse is a response that references record sources, which its sender must release.
type RecordsResponse interface {
	kmsg.Response
	// AppendParts encodes the response body; see FetchResponse.AppendParts.
	AppendParts(parts []ResponsePart) (out []ResponsePart, size int)
}

const (
	fetchFlexibleVersion = 12 // First Fetch version with tagged fields.
	// First Fetch version with node endpoints (kmsg's Brokers field).
	fetchNodeEndpointsVersion = 16
	// Encoded bytes per partition, excluding aborted transactions.
	partitionSizeEstimate         = 96
	rejectedPartitionSizeEstimate = 48 // Encoded bytes per rejected partition.
)

// AppendParts encodes the response body, without a header, and appends it to parts. size is the
// body length in bytes. Every non-nil source becomes a part, even if empty, and the sender must
// release it. If the last input part holds bytes, encoding continues in its buffer, so that one
// buffer holds the frame size, the header and all non-record data.
//
// AppendParts supports versions 4 to 18. Its output matches kmsg, except that, as in Kafka, node
// endpoints are omitted before version 16 and records are never null.
func (r *FetchResponse) AppendParts(parts []ResponsePart) (out []ResponsePart, size int) {
	e := fetchEncoder{version: r.Version, parts: parts, sources: r.Sources}
	//nolint:gosec // n is positive.
	if n := len(parts); n > 0 && parts[n-1].Source == nil {
		e.dst = parts[n-1].Bytes
		e.parts = parts[:n-1]
	}
	before := len(e.dst)
	e.dst = slices.Grow(e.dst, estimateFetchResponseSize(r))
	e.writeResponse(r)
	e.flush()
	return e.parts, e.size - before
}

// AppendTo encodes the body into dst, copying and releasing the record sources. A partition whose
// source cannot be read gets KAFKA_STORAGE_ERROR and no records. AppendTo is for tests and
// in-process calls; client responses use AppendParts.
func (r *FetchResponse) AppendTo(dst []byte) []byte {
	next := 0
	for t := range r.Topics {
		for p := range r.Topics[t].Partitions {
			if next < len(r.Sources) && r.Sources[next] != nil {
				source := r.Sources[next]
				b, err := source.AppendTo(nil)
				source.Release()
				if err != nil {
					r.Topics[t].Partitions[p].ErrorCode = kerr.KafkaStorageError.Code
					b = nil
				}
				r.Sources[next] = memoryRecordSource(b)
			}
			next++
		}
	}

	parts, _ := r.AppendParts(nil)
	for _, p := range parts {
		if p.Source != nil {
			dst, _ = p.Source.AppendTo(dst)
			continue
		}
		dst = append(dst, p.Bytes...)
	}
	return dst
}

// memoryRecordSource is a RecordSource backed by a byte slice.
type memoryRecordSource []byte

func (l memoryRecordSource) Size() int                           { return len(l) }
func (l memoryRecordSource) AppendTo(dst []byte) ([]byte, error) { return append(dst, l...), nil }
func (l memoryRecordSource) FileRange() (uintptr, int64, bool)   { return 0, 0, false }
func (l memoryRecordSource) Release()                            {}

// fetchEncoder encodes a Fetch response into dst. dst[:start] belongs to completed parts.
type fetchEncoder struct {
	version int16
	dst     []byte
	start   int
	size    int // Total bytes in completed parts.
	parts   []ResponsePart
	sources []RecordSource // Sources of the partitions not yet encoded.
}

func (e *fetchEncoder) flexible() bool { return e.version >= fetchFlexibleVersion }

func (e *fetchEncoder) writeInt16(v int16)           { e.dst = binary.BigEndian.AppendUint16(e.dst, uint16(v)) }
func (e *fetchEncoder) writeInt32(v int32)           { e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(v)) }
func (e *fetchEncoder) writeInt64(v int64)           { e.dst = binary.BigEndian.AppendUint64(e.dst, uint64(v)) }
func (e *fetchEncoder) writeUvarint(v int)           { e.dst = binary.AppendUvarint(e.dst, uint64(v)) }
func (e *fetchEncoder) writeTagHeader(number, n int) { e.writeUvarint(number); e.writeUvarint(n) }

// writeLength encodes the length of an array or records field; -1 means null.
func (e *fetchEncoder) writeLength(n int) {
	if e.flexible() {
		e.writeUvarint(n + 1)
		return
	}
	e.writeInt32(int32(n))
}

func (e *fetchEncoder) writeString(s string) {
	if e.flexible() {
		e.writeUvarint(len(s) + 1)
	} else {
		e.writeInt16(int16(len(s)))
	}
	e.dst = append(e.dst, s...)
}

// writeUnknownTags encodes unknown tagged fields, without the tag count.
func (e *fetchEncoder) writeUnknownTags(t *kmsg.Tags) {
	if t.Len() > 0 {
		e.dst = t.AppendEach(e.dst)
	}
}

func (e *fetchEncoder) writeTagSection(t *kmsg.Tags) {
	if e.flexible() {
		e.writeUvarint(t.Len())
		e.writeUnknownTags(t)
	}
}

// flush emits the bytes appended since the previous flush as a part.
func (e *fetchEncoder) flush() {
	if n := len(e.dst); n > e.start {
		e.parts = append(e.parts, ResponsePart{Bytes: e.dst[e.start:n:n]})
		e.size += n - e.start
		e.start = n
	}
}

func (e *fetchEncoder) writeResponse(r *FetchResponse) {
	e.writeInt32(r.ThrottleMillis)
	if e.version >= 7 {
		e.writeInt16(r.ErrorCode)
		e.writeInt32(r.SessionID)
	}

	e.writeLength(len(r.Topics))
	rejected := r.Rejected
	for i := range r.Topics {
		t := &r.Topics[i]
		n := 0
		for n < len(rejected) && rejected[n].Topic == int32(i) {
			n++
		}
		if e.version >= 13 {
			e.dst = append(e.dst, t.TopicID[:]...)
		} else {
			e.writeString(t.Topic)
		}
		e.writeLength(len(t.Partitions) + n)
		for j := range t.Partitions {
			e.writePartition(&t.Partitions[j])
		}
		e.writeRejectedPartitions(rejected[:n])
		rejected = rejected[n:]
		e.writeTagSection(&t.UnknownTags)
	}

	if e.flexible() {
		e.writeResponseTags(r.FetchResponse)
	}
}

func (e *fetchEncoder) writeRejectedPartitions(partitions []RejectedPartition) {
	if len(partitions) == 0 {
		return
	}
	entry := kmsg.NewFetchResponseTopicPartition()
	entry.HighWatermark = -1
	entry.LastStableOffset = -1
	entry.LogStartOffset = -1
	entry.PreferredReadReplica = -1
	entry.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	sources := e.sources
	e.sources = nil
	for _, p := range partitions {
		entry.Partition = p.Partition
		entry.ErrorCode = p.ErrorCode
		e.writePartition(&entry)
	}
	e.sources = sources
}

func (e *fetchEncoder) writeResponseTags(r *kmsg.FetchResponse) {
	if len(r.Brokers) == 0 || e.version < fetchNodeEndpointsVersion {
		e.writeTagSection(&r.UnknownTags)
		return
	}

	e.writeUvarint(1 + r.UnknownTags.Len())
	endpoints := fetchEncoder{version: e.version}
	endpoints.writeLength(len(r.Brokers))
	for i := range r.Brokers {
		b := &r.Brokers[i]
		endpoints.writeInt32(b.NodeID)
		endpoints.writeString(b.Host)
		endpoints.writeInt32(b.Port)
		if b.Rack == nil {
			endpoints.writeUvarint(0)
		} else {
			endpoints.writeString(*b.Rack)
		}
		endpoints.writeTagSection(&b.UnknownTags)
	}

	e.writeTagHeader(0, len(endpoints.dst))
	e.dst = append(e.dst, endpoints.dst...)
	e.writeUnknownTags(&r.UnknownTags)
}

func (e *fetchEncoder) writePartition(p *kmsg.FetchResponseTopicPartition) {
	e.writeInt32(p.Partition)
	e.writeInt16(p.ErrorCode)
	e.writeInt64(p.HighWatermark)
	e.writeInt64(p.LastStableOffset)
	if e.version >= 5 {
		e.writeInt64(p.LogStartOffset)
	}
	if p.AbortedTransactions == nil {
		e.writeLength(-1)
	} else {
		e.writeLength(len(p.AbortedTransactions))
	}

	for i := range p.AbortedTransactions {
		a := &p.AbortedTransactions[i]
		e.writeInt64(a.ProducerID)
		e.writeInt64(a.FirstOffset)
		e.writeTagSection(&a.UnknownTags)
	}

	if e.version >= 11 {
		e.writeInt32(p.PreferredReadReplica)
	}

	e.writeRecords()
	if e.flexible() {
		e.writePartitionTags(p)
	}
}

// writeRecords encodes the length of the next record source and emits the source as a part.
func (e *fetchEncoder) writeRecords() {
	var source RecordSource
	if len(e.sources) > 0 {
		source = e.sources[0]
		e.sources = e.sources[1:]
	}
	if source == nil {
		e.writeLength(0)
		return
	}
	e.writeLength(source.Size())
	e.flush()
	e.parts = append(e.parts, ResponsePart{Source: source})
	e.size += source.Size()
}

// writePartitionTags encodes DivergingEpoch, CurrentLeader and SnapshotID, omitting default values
// as Kafka does.
func (e *fetchEncoder) writePartitionTags(p *kmsg.FetchResponseTopicPartition) {
	d := &p.DivergingEpoch
	l := &p.CurrentLeader
	s := &p.SnapshotID
	diverging := d.Epoch != -1 || d.EndOffset != -1 || d.UnknownTags.Len() > 0
	leader := l.LeaderID != -1 || l.LeaderEpoch != -1 || l.UnknownTags.Len() > 0
	snapshot := s.EndOffset != -1 || s.Epoch != -1 || s.UnknownTags.Len() > 0
	n := p.UnknownTags.Len()
	for _, present := range [...]bool{diverging, leader, snapshot} {
		if present {
			n++
		}
	}

	e.writeUvarint(n)
	if diverging {
		e.writeTagHeader(0, 12+tagsSize(&d.UnknownTags))
		e.writeInt32(d.Epoch)
		e.writeInt64(d.EndOffset)
		e.writeTagSection(&d.UnknownTags)
	}

	if leader {
		e.writeTagHeader(1, 8+tagsSize(&l.UnknownTags))
		e.writeInt32(l.LeaderID)
		e.writeInt32(l.LeaderEpoch)
		e.writeTagSection(&l.UnknownTags)
	}

	if snapshot {
		e.writeTagHeader(2, 12+tagsSize(&s.UnknownTags))
		e.writeInt64(s.EndOffset)
		e.writeInt32(s.Epoch)
		e.writeTagSection(&s.UnknownTags)
	}
	e.writeUnknownTags(&p.UnknownTags)
}

// tagsSize returns the encoded size of a section of unknown tags. Outside tests the section is
// empty and takes one byte.
func tagsSize(t *kmsg.Tags) int {
	if t.Len() == 0 {
		return 1
	}
	return len(binary.AppendUvarint(nil, uint64(t.Len()))) + len(t.AppendEach(nil))
}

// estimateFetchResponseSize estimates the body size excluding records, so that the buffer grows
// only once.
func estimateFetchResponseSize(r *FetchResponse) int {
	n := 32 + 64*len(r.Brokers) + rejectedPartitionSizeEstimate*len(r.Rejected)
	for i := range r.Topics {
		t := &r.Topics[i]
		n += 24 + len(t.Topic) + partitionSizeEstimate*len(t.Partitions)
		for j := range t.Partitions {
			n += 17 * len(t.Partitions[j].AbortedTransactions)
		}
	}
	return n
}
