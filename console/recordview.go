package console

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/spec/deadletter"
	"minikafka/records/recordreader"
)

// maxHeaders is the maximum number of headers returned per record.
const maxHeaders = 50

// recordView is the JSON representation of a record in the message browser.
type recordView struct {
	Partition int32         `json:"partition"`
	Offset    int64         `json:"offset"`
	Timestamp time.Time     `json:"timestamp"`
	Key       *bytesPreview `json:"key"`   // Key is nil if the record's key is null.
	Value     *bytesPreview `json:"value"` // Value is nil if the record is a tombstone.
	Headers   []headerView  `json:"headers"`
	// Number of headers omitted from Headers.
	SkippedHeaders int `json:"skippedHeaders,omitempty"`
	// Transaction is "committed", "aborted" or "open". Open records are not visible to
	// read_committed consumers yet.
	Transaction string `json:"transaction,omitempty"`
	// Control is the type of a control record: "commit", "abort" or "other".
	Control string `json:"control,omitempty"`
	// ProducerID is -1 if the producer is not idempotent. It is a string, because it can exceed 2^53.
	ProducerID int64 `json:"producerId,string"`
	// Error is set if this entry is a placeholder for an unreadable batch that starts at Offset.
	Error string `json:"error,omitempty"`

	next int64 // The offset that follows this entry.
	// sortKey orders records from different partitions. It is the timestamp, adjusted to be
	// monotonic within the partition.
	sortKey int64
}

type headerView struct {
	Name  string        `json:"name"`
	Value *bytesPreview `json:"value"`
	// Integer is the number in a binary header of Spring Kafka. It is a string, because it can exceed 2^53.
	Integer string `json:"integer,omitempty"`
}

// bytesPreview is a possibly truncated key, value or header value: UTF-8 text, or base64 for binary
// data.
type bytesPreview struct {
	Size   int     `json:"size"` // Size in bytes before truncation.
	Text   *string `json:"text,omitempty"`
	Base64 []byte  `json:"base64,omitempty"`
	// Decoded is set for a key or value that has a schema ID or a protobufChoice, and for an integer or UUID key.
	Decoded *decodedPreview `json:"decoded,omitempty"`
}

// decodedPreview is the possibly truncated JSON of a key or value, or the reason why it has none.
type decodedPreview struct {
	Format     string        `json:"format,omitempty"` // See admin.Decoded.
	SchemaID   int           `json:"schemaId,omitempty"`
	SchemaGUID string        `json:"schemaGuid,omitempty"`
	JSON       *bytesPreview `json:"json,omitempty"`
	Error      string        `json:"error,omitempty"`
}

// setDecoded adds at most limit bytes of a decoded key or value. c may be nil.
func (c *bytesPreview) setDecoded(d *admin.Decoded, limit int) {
	hasResult := d.JSON != nil || d.Err != nil
	if c == nil || !hasResult {
		return
	}
	c.Decoded = &decodedPreview{d.Format, d.SchemaID, d.SchemaGUID, newBytesPreview(d.JSON, limit), ""}
	if d.Err != nil {
		c.Decoded.Error = d.Err.Error()
	}
}

// newBytesPreview copies at most limit bytes of b. It returns nil if b is nil.
func newBytesPreview(b []byte, limit int) *bytesPreview {
	if b == nil {
		return nil
	}
	c := &bytesPreview{Size: len(b)}
	prefix := b[:min(limit, len(b))]
	text := prefix
	if len(b) > limit { // Truncation may have split a multibyte character.
		for i := 1; i <= utf8.UTFMax && i <= len(prefix); i++ {
			if first := prefix[len(prefix)-i]; utf8.RuneStart(first) {
				if !utf8.FullRune(prefix[len(prefix)-i:]) {
					text = prefix[:len(prefix)-i]
				}
				break
			}
		}
	}
	if utf8.Valid(text) && !slices.Contains(text, 0) {
		s := string(text)
		c.Text = &s
	} else {
		c.Base64 = slices.Clone(prefix)
	}
	return c
}

// unreadableBatchView returns the placeholder entry for a batch that cannot be decoded.
func unreadableBatchView(batch *unreadableError) *recordView {
	return &recordView{
		Partition:  batch.at.Partition,
		Offset:     max(batch.at.Start, batch.First),
		Timestamp:  timestampToTime(batch.MaxTimestamp),
		sortKey:    batch.MaxTimestamp,
		Headers:    []headerView{},
		ProducerID: -1,
		Error:      batch.Err.Error(),
		next:       batch.Next,
	}
}

// timestampToTime converts Unix milliseconds to a time. It returns the zero time outside the years
// 1 to 9999, so that the result can always be encoded as JSON.
func timestampToTime(ms int64) time.Time {
	t := time.UnixMilli(ms).UTC()
	if y := t.Year(); y < 1 || y > 9999 {
		return time.Time{}
	}
	return t
}

// newView returns the current record of the matcher for display, decoded if the request asks for that.
func (r *topicReader) newView(
	ctx context.Context, record *kgo.Record, state recordreader.TransactionState,
) *recordView {
	v := newRecordView(record, r.previewBytes)
	v.Transaction = string(state)
	if v.Control == "" {
		decoded := r.matcher.Decoded(ctx)
		v.Key.setDecoded(&decoded.DecodedKey, r.previewBytes)
		v.Value.setDecoded(&decoded.DecodedValue, r.previewBytes)
	}
	return v
}

// newRecordView copies a record for display. The key, the value and the combined headers are each
// truncated to limit bytes.
func newRecordView(r *kgo.Record, limit int) *recordView {
	ms := r.Timestamp.UnixMilli()
	v := &recordView{
		Partition:  r.Partition,
		Offset:     r.Offset,
		Timestamp:  timestampToTime(ms),
		sortKey:    ms,
		Headers:    []headerView{},
		ProducerID: r.ProducerID,
		next:       r.Offset + 1,
	}
	if r.Attrs.IsControl() {
		v.Control = controlRecordType(r.Key)
		return v
	}
	v.Key = newBytesPreview(r.Key, limit)
	v.Value = newBytesPreview(r.Value, limit)
	remaining := limit
	for _, h := range r.Headers {
		if remaining <= 0 || len(v.Headers) == maxHeaders {
			break
		}
		name := strings.Clone(strings.ToValidUTF8(h.Key[:min(remaining, len(h.Key))], "�"))
		remaining -= len(name)
		header := headerView{Name: name, Value: newBytesPreview(h.Value, max(remaining, 0))}
		if n, isInteger := deadletter.Integer(h.Key, h.Value); isInteger {
			header.Integer = strconv.FormatInt(n, 10)
		}
		v.Headers = append(v.Headers, header)
		remaining -= len(h.Value)
	}
	v.SkippedHeaders = len(r.Headers) - len(v.Headers)
	return v
}

// controlRecordType decodes a control record's type, which follows a two-byte version in its key.
func controlRecordType(key []byte) string {
	if len(key) >= 4 {
		switch binary.BigEndian.Uint16(key[2:]) {
		case 0:
			return "abort"
		case 1:
			return "commit"
		}
	}
	return "other"
}
