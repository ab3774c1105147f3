package web

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// Of a record's headers so many are shown.
const maxHeaders = 50

// record is one of a topic's, as the API shows it.
type record struct {
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Time      time.Time `json:"time"`
	Key       *content  `json:"key"`   // null: none
	Value     *content  `json:"value"` // null: none, a tombstone in a compacted topic
	Headers   []header  `json:"headers"`
	Skipped   int       `json:"skippedHeaders,omitempty"` // headers that are there, too
	// Transaction is committed, aborted or open; open: consumers that read committed records only do not see it yet.
	Transaction string `json:"transaction,omitempty"`
	// Control is what a record of the broker's own says to consumers: commit or abort.
	Control  string `json:"control,omitempty"`
	Producer int64  `json:"producer"` // its id; -1: not idempotent
	// Error says why a whole batch, which begins at Offset, cannot be shown.
	Error string `json:"error,omitempty"`

	whole *protocol.Record // while it is visited
	order int64            // among partitions: its time, or that of a neighbour where times go backwards
}

type header struct {
	Name  string   `json:"name"`
	Value *content `json:"value"`
}

// content is bytes: as text, or in base64 where they are no UTF-8.
type content struct {
	Size   int     `json:"size"` // of all, in bytes; what is shown may be the begin
	Text   *string `json:"text,omitempty"`
	Base64 []byte  `json:"base64,omitempty"`
}

// newContent copies at most limit bytes.
func newContent(b []byte, limit int) *content {
	if b == nil {
		return nil
	}
	c := &content{Size: len(b)}
	shown := b[:min(limit, len(b))]
	text := shown
	if len(b) > limit { // the cut may be within a character
		for i := 1; i <= utf8.UTFMax && i <= len(shown); i++ {
			if first := shown[len(shown)-i]; utf8.RuneStart(first) {
				if !utf8.FullRune(shown[len(shown)-i:]) {
					text = shown[:len(shown)-i]
				}
				break
			}
		}
	}
	if utf8.Valid(text) && !slices.Contains(text, 0) {
		s := string(text)
		c.Text = &s
	} else {
		c.Base64 = slices.Clone(shown)
	}
	return c
}

// unreadable stands for a batch.
func unreadable(partition int32, batch protocol.Batch, err error) *record {
	return &record{
		Partition: partition, Offset: batch.BaseOffset(), Time: timeOf(batch.MaxTimestamp()), order: batch.MaxTimestamp(),
		Headers: []header{}, Producer: batch.ProducerID(), Error: err.Error(),
	}
}

// timeOf is a producer's time; those that JSON does not have are year 1.
func timeOf(ms int64) time.Time {
	t := time.UnixMilli(ms).UTC()
	if y := t.Year(); y < 1 || y > 9999 {
		return time.Time{}
	}
	return t
}

// newRecord copies what is shown: at most limit bytes of the key, of the value and of all headers.
func newRecord(partition int32, batch protocol.Batch, r *protocol.Record, limit int) *record {
	ms := batch.BaseTimestamp() + r.TimestampDelta
	if batch.IsLogAppendTime() {
		ms = batch.MaxTimestamp()
	}
	v := &record{
		Partition: partition, Offset: batch.BaseOffset() + int64(r.OffsetDelta), Time: timeOf(ms), order: ms,
		Headers: []header{}, Producer: batch.ProducerID(), whole: r,
	}
	if batch.IsControl() {
		v.Control = control(r.Key)
		return v
	}
	v.Key, v.Value = newContent(r.Key, limit), newContent(r.Value, limit)
	left := limit
	for key, value := range r.AllHeaders() {
		if left <= 0 || len(v.Headers) == maxHeaders {
			break
		}
		name := strings.ToValidUTF8(string(key[:min(left, len(key))]), "�")
		left -= len(name)
		v.Headers = append(v.Headers, header{name, newContent(value, max(left, 0))})
		left -= len(value)
	}
	v.Skipped = r.HeaderCount - len(v.Headers)
	return v
}

// control is the type of a control record, which its key has behind a version.
func control(key []byte) string {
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

// aborted knows which records of a fetch answer belong to aborted transactions.
type aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction

// state is what has become of a batch's transaction. Batches come in their order.
func (a *aborted) state(batch protocol.Batch, committed bool) string {
	if !batch.IsTransactional() {
		return ""
	}
	if !committed {
		return "open"
	}
	i := slices.IndexFunc(*a, func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
		return t.ProducerID == batch.ProducerID() && t.FirstOffset <= batch.BaseOffset()
	})
	if i < 0 {
		return "committed"
	}
	if batch.IsControl() { // its marker: the producer's next transaction may be another's fate
		*a = slices.Delete(*a, i, i+1)
	}
	return "aborted"
}
