package faultproxy

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	maxFrameSize = 64 << 20
	// headerSize is the size of the request header fields common to all versions: API key, version
	// and correlation ID.
	headerSize = 8
)

// readFrame reads a frame and returns it including its length prefix.
func readFrame(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxFrameSize {
		return nil, fmt.Errorf("frame of %d bytes exceeds the size limit", n)
	}
	frame := make([]byte, 4+n)
	copy(frame, size[:])
	_, err := io.ReadFull(r, frame[4:])
	return frame, err
}

// Request is an encoded Kafka request passing through the proxy.
type Request struct {
	Key     int16
	Version int16
	frame   []byte
}

func parseRequest(frame []byte) (*Request, error) {
	if len(frame) < 4+headerSize {
		return nil, errors.New("frame too short for a request header")
	}
	return &Request{
		Key:     int16(binary.BigEndian.Uint16(frame[4:])),
		Version: int16(binary.BigEndian.Uint16(frame[6:])),
		frame:   frame,
	}, nil
}

// decode returns the request body and its position in the frame.
func (r *Request) decode() (kmsg.Request, int, error) {
	req := kmsg.RequestForKey(r.Key)
	if req == nil {
		return nil, 0, fmt.Errorf("unknown API key %d", r.Key)
	}
	req.SetVersion(r.Version)
	b := kbin.Reader{Src: r.frame[4+headerSize:]}
	b.NullableString() // Skip the client ID in the request header.
	if req.IsFlexible() {
		skipTags(&b)
	}
	if err := b.Complete(); err != nil {
		return nil, 0, err
	}
	return req, len(r.frame) - len(b.Src), req.ReadFrom(b.Src)
}

func skipTags(b *kbin.Reader) {
	for range b.Uvarint() {
		b.Uvarint()
		b.Span(int(b.Uvarint()))
	}
}

// rewrite passes the decoded request to change and re-encodes it if change returns true.
func (r *Request) rewrite(change func(kmsg.Request) bool) error {
	req, bodyStart, err := r.decode()
	if err != nil || !change(req) {
		return err
	}
	r.frame = req.AppendTo(slices.Clone(r.frame[:bodyStart]))
	binary.BigEndian.PutUint32(r.frame, uint32(len(r.frame)-4))
	return nil
}

// String describes the request's API, version and producer for logs.
func (r *Request) String() string {
	text := fmt.Sprintf("%s v%d", kmsg.NameForKey(r.Key), r.Version)
	req, _, err := r.decode()
	if err != nil {
		return text + ": " + err.Error()
	}
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		text += formatProduceRequest(req)
	case *kmsg.EndTxnRequest:
		text += fmt.Sprintf(" %s producer=%d/%d commit=%v", req.TransactionalID, req.ProducerID, req.ProducerEpoch,
			req.Commit)
	case *kmsg.TxnOffsetCommitRequest:
		text += fmt.Sprintf(" %s producer=%d/%d", req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	case *kmsg.AddPartitionsToTxnRequest:
		text += fmt.Sprintf(" %s producer=%d/%d", req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID != nil {
			text += " " + *req.TransactionalID
		}
		text += fmt.Sprintf(" producer=%d/%d", req.ProducerID, req.ProducerEpoch)
	}
	return text
}

// formatProduceRequest formats each batch as topic-partition=producerID/epoch@sequence+count.
func formatProduceRequest(req *kmsg.ProduceRequest) string {
	var text strings.Builder
	if req.TransactionID != nil {
		text.WriteString(" " + *req.TransactionID)
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			var b kmsg.RecordBatch
			if b.ReadFrom(p.Records) == nil {
				name := t.Topic
				if name == "" {
					name = fmt.Sprintf("%x", t.TopicID[:4])
				}
				fmt.Fprintf(&text, " %s-%d=%d/%d@%d+%d", name, p.Partition, b.ProducerID, b.ProducerEpoch,
					b.FirstSequence, b.NumRecords)
			}
		}
	}
	return text.String()
}

// responseOutcome returns the name of the first error code in a response frame, or "OK".
// It inspects only the response types that errorCodes handles.
func responseOutcome(r *Request, frame []byte) string {
	req := kmsg.RequestForKey(r.Key)
	if req == nil || len(frame) < 8 {
		return "undecodable response"
	}
	req.SetVersion(r.Version)
	resp := req.ResponseKind()
	b := kbin.Reader{Src: frame[8:]}
	if resp.IsFlexible() && r.Key != kmsg.ApiVersions.Int16() {
		skipTags(&b)
	}
	if err := resp.ReadFrom(b.Src); err != nil {
		return err.Error()
	}
	for _, code := range errorCodes(resp) {
		if err := kerr.ErrorForCode(code); err != nil {
			return kerr.TypedErrorForCode(code).Message
		}
	}
	return "OK"
}

func errorCodes(resp kmsg.Response) (found []int16) {
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				found = append(found, p.ErrorCode)
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				found = append(found, p.ErrorCode)
			}
		}
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				found = append(found, p.ErrorCode)
			}
		}
	case *kmsg.EndTxnResponse:
		found = append(found, resp.ErrorCode)
	case *kmsg.InitProducerIDResponse:
		found = append(found, resp.ErrorCode)
	case *kmsg.AddOffsetsToTxnResponse:
		found = append(found, resp.ErrorCode)
	}
	return found
}
