package admin

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"iter"
	"strconv"
	"time"
	"unicode/utf8"
)

// Record is a complete Kafka record with its topic, partition and offset.
type Record struct {
	Topic      string
	Partition  int32
	Offset     int64
	Timestamp  time.Time
	Key, Value []byte // A nil slice represents a null key or value.
	// Headers yields the name and value of each record header. It must not be nil.
	Headers iter.Seq2[[]byte, []byte]
	// Transaction is "aborted", "open" or "unknown" for a transactional record that is not known to be
	// committed, and otherwise empty.
	Transaction string
	// DecodedKey and DecodedValue are zero unless a schema.Decoder has set them.
	DecodedKey, DecodedValue Decoded
}

// Decoded is the result of decoding a key or value. It is zero for data that needs no decoding.
type Decoded struct {
	JSON   []byte // Valid JSON without line breaks, or nil if the data was not decoded.
	Format string // AVRO, PROTOBUF, JSON, INT32, INT64 or UUID. It is set if JSON is.
	// SchemaID or SchemaGUID names the schema that the data refers to, if any.
	SchemaID   int
	SchemaGUID string
	Err        error // The reason why data that refers to a schema was not decoded.
}

// jsonChunkBytes is the number of bytes of a field that are JSON-encoded at a time.
const jsonChunkBytes = 32 << 10

// WriteJSON writes the record as one line of JSON: the output format of `minikafka consume` and
// console exports, and the input format of `minikafka produce --json`. Its extra memory use does
// not depend on the record size. If the key, the value or any header value is not valid UTF-8, all
// of them are base64-encoded. A header name that is not valid UTF-8 is written as "nameBase64".
//
// A decoded value is written as JSON, with "valueFormat" and "valueSchemaId" or "valueSchemaGuid". A value
// that failed to decode keeps its bytes and has "valueError". The same applies to keys.
func (r *Record) WriteJSON(w *bufio.Writer) error {
	l := jsonLineWriter{Writer: w}
	isBinary := func(decoded Decoded, raw []byte) bool { return decoded.JSON == nil && !utf8.Valid(raw) }
	l.base64 = isBinary(r.DecodedKey, r.Key) || isBinary(r.DecodedValue, r.Value)
	for _, value := range r.Headers {
		l.base64 = l.base64 || !utf8.Valid(value)
	}
	l.encoder = json.NewEncoder(&l.chunk)
	l.encoder.SetEscapeHTML(false)
	timestamp := r.Timestamp.UTC()
	if y := timestamp.Year(); y < 1 || y > 9999 { // RFC 3339 timestamps have four-digit years.
		timestamp = time.Time{}
	}
	l.writeRaw(`{"topic":`)
	l.writeQuoted([]byte(r.Topic))
	l.writeRaw(`,"partition":`, strconv.Itoa(int(r.Partition)), `,"offset":`, strconv.FormatInt(r.Offset, 10),
		`,"timestamp":"`, timestamp.Format(time.RFC3339Nano), `"`)
	l.writeField("key", r.Key, &r.DecodedKey)
	l.writeField("value", r.Value, &r.DecodedValue)
	prefix := `,"headers":[`
	for name, value := range r.Headers {
		if utf8.Valid(name) {
			l.writeRaw(prefix, `{"name":`)
			l.writeQuoted(name)
		} else {
			l.writeRaw(prefix, `{"nameBase64":`)
			l.writeBase64(name)
		}
		l.writeRaw(`,"value":`)
		l.writeNullableBytes(value)
		l.writeRaw(`}`)
		prefix = `,`
	}
	if prefix == `,` {
		l.writeRaw(`]`)
	}
	if r.Transaction != "" {
		l.writeRaw(`,"transaction":`)
		l.writeQuoted([]byte(r.Transaction))
	}
	if l.base64 {
		l.writeRaw(`,"base64":true`)
	}
	_, err := l.WriteString("}\n") // bufio.Writer also reports any earlier write error here.
	return err
}

// jsonLineWriter streams the fields of one record as JSON.
type jsonLineWriter struct {
	*bufio.Writer
	base64  bool
	chunk   bytes.Buffer
	encoder *json.Encoder // encoder writes its JSON output to chunk.
}

func (l *jsonLineWriter) writeRaw(tokens ...string) {
	for _, token := range tokens {
		_, _ = l.WriteString(token)
	}
}

func (l *jsonLineWriter) writeField(name string, raw []byte, d *Decoded) {
	l.writeRaw(`,"`, name, `":`)
	if d.JSON == nil {
		l.writeNullableBytes(raw)
	} else {
		_, _ = l.Write(d.JSON)
		l.writeRaw(`,"`, name, `Format":"`, d.Format, `"`)
	}
	if d.SchemaID != 0 {
		l.writeRaw(`,"`, name, `SchemaId":`, strconv.Itoa(d.SchemaID))
	}
	if d.SchemaGUID != "" {
		l.writeRaw(`,"`, name, `SchemaGuid":"`, d.SchemaGUID, `"`)
	}
	if d.Err != nil {
		l.writeRaw(`,"`, name, `Error":`)
		l.writeQuoted([]byte(d.Err.Error()))
	}
}

func (l *jsonLineWriter) writeNullableBytes(b []byte) {
	switch {
	case b == nil:
		l.writeRaw(`null`)
	case l.base64:
		l.writeBase64(b)
	default:
		l.writeQuoted(b)
	}
}

func (l *jsonLineWriter) writeBase64(b []byte) {
	l.writeRaw(`"`)
	e := base64.NewEncoder(base64.StdEncoding, l)
	_, _ = e.Write(b)
	_ = e.Close()
	l.writeRaw(`"`)
}

// writeQuoted writes b as a JSON string. It encodes in chunks, split at rune boundaries, because
// escaping expands a control character to six bytes.
func (l *jsonLineWriter) writeQuoted(b []byte) {
	l.writeRaw(`"`)
	for len(b) > 0 {
		n := min(len(b), jsonChunkBytes)
		for n < len(b) && n > jsonChunkBytes-utf8.UTFMax && !utf8.RuneStart(b[n]) {
			n--
		}
		l.chunk.Reset()
		_ = l.encoder.Encode(string(b[:n])) // Encoding a string cannot fail.
		quoted := l.chunk.Bytes()
		_, _ = l.Write(quoted[1 : len(quoted)-2]) // Strip the quotes and the trailing newline.
		b = b[n:]
	}
	l.writeRaw(`"`)
}
