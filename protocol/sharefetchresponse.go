package protocol

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ShareFetchResponse is a kmsg.ShareFetchResponse that references its records instead of copying
// them. Sources has one entry per partition, in response order; a nil or missing entry means no
// records. The Records fields and unknown tags are ignored.
type ShareFetchResponse struct {
	*kmsg.ShareFetchResponse
	Sources []RecordSource
}

// AppendParts implements RecordsResponse for versions 1 and 2. As in Kafka, records are never null.
func (r *ShareFetchResponse) AppendParts(parts []ResponsePart) (out []ResponsePart, size int) {
	e := fetchEncoder{version: fetchFlexibleVersion, parts: parts}
	//nolint:gosec // n is positive.
	if n := len(parts); n > 0 && parts[n-1].Source == nil {
		e.dst = parts[n-1].Bytes
		e.parts = parts[:n-1]
	}

	before := len(e.dst)
	sources := r.Sources
	e.writeInt32(r.ThrottleMillis)
	e.writeError(r.ErrorCode, r.ErrorMessage)
	e.writeInt32(r.AcquisitionLockTimeoutMillis)
	e.writeLength(len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		e.dst = append(e.dst, t.TopicID[:]...)
		e.writeLength(len(t.Partitions))
		for j := range t.Partitions {
			var records RecordSource
			if len(sources) > 0 {
				records = sources[0]
				sources = sources[1:]
			}
			e.writeSharePartition(&t.Partitions[j], records)
		}
		e.writeNoTags()
	}

	e.writeLength(len(r.NodeEndpoints))
	for i := range r.NodeEndpoints {
		n := &r.NodeEndpoints[i]
		e.writeInt32(n.NodeID)
		e.writeString(n.Host)
		e.writeInt32(n.Port)
		e.writeNullableString(n.Rack)
		e.writeNoTags()
	}

	e.writeNoTags()
	e.flush()
	return e.parts, e.size - before
}

// AppendTo encodes the body into dst, copying and releasing the record sources. The records of a
// source that cannot be read are zeroed. AppendTo is for tests and in-process calls.
func (r *ShareFetchResponse) AppendTo(dst []byte) []byte {
	parts, _ := r.AppendParts(nil)
	for _, p := range parts {
		dst = append(dst, p.Bytes...)
		if p.Source == nil {
			continue
		}
		if b, err := p.Source.AppendTo(dst); err == nil {
			dst = b
		} else {
			dst = append(dst, make([]byte, p.Source.Size())...)
		}
		p.Source.Release()
	}
	r.Sources = nil
	return dst
}

func (e *fetchEncoder) writeSharePartition(p *kmsg.ShareFetchResponseTopicPartition, records RecordSource) {
	e.writeInt32(p.Partition)
	e.writeError(p.ErrorCode, p.ErrorMessage)
	e.writeError(p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage)
	e.writeInt32(p.CurrentLeader.LeaderID)
	e.writeInt32(p.CurrentLeader.LeaderEpoch)
	e.writeNoTags()
	if records == nil {
		e.writeLength(0)
	} else {
		e.writeLength(records.Size())
		e.flush()
		e.parts = append(e.parts, ResponsePart{Source: records})
		e.size += records.Size()
	}

	e.writeLength(len(p.AcquiredRecords))
	for i := range p.AcquiredRecords {
		a := &p.AcquiredRecords[i]
		e.writeInt64(a.FirstOffset)
		e.writeInt64(a.LastOffset)
		e.writeInt16(a.DeliveryCount)
		e.writeNoTags()
	}
	e.writeNoTags()
}

func (e *fetchEncoder) writeError(code int16, message *string) {
	e.writeInt16(code)
	e.writeNullableString(message)
}

func (e *fetchEncoder) writeNullableString(s *string) {
	if s == nil {
		e.writeLength(-1)
		return
	}
	e.writeString(*s)
}

func (e *fetchEncoder) writeNoTags() { e.writeUvarint(0) }
