package admin

import (
	"bufio"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/deadletter"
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
	// IsForTerminal makes printers show each part on its own merits, and the known integer headers as numbers.
	IsForTerminal bool
}

// Decoded is the result of decoding a key or value. It is zero for data that needs no decoding.
type Decoded struct {
	JSON   []byte // Valid JSON without line breaks, or nil if the data was not decoded.
	Format string // AVRO, PROTOBUF, JSON, INT32, INT64 or UUID. It is set if JSON is.
	// SchemaID or SchemaGUID names the schema that the data refers to, if any.
	SchemaID   int
	SchemaGUID string
	Message    string // The Protobuf message of JSON, unless it is the schema's first.
	SchemaHash string // It identifies the schema of data that was not decoded; see schema.Exporter.
	Err        error  // The reason why data that refers to a schema was not decoded.
	// Schema describes JSON, given Message. It is nil if no schema has decoded the data.
	Schema interface {
		Shape(message string) (*schemaformat.Shape, error)
	}
}

// jsonChunkBytes is the number of bytes of a field that are encoded at a time. It is a multiple of 3, so that
// base64 pads only the last chunk.
const jsonChunkBytes = 3 << 10

// WriteJSON writes the record as one line of JSON: the output format of `minikafka consume` and
// console exports, and the input format of `minikafka produce --json`. Its extra memory use does
// not depend on the record size. If the key, the value or any header value is not valid UTF-8, all
// of them are base64-encoded. A header name that is not valid UTF-8 is written as "nameBase64".
//
// With IsForTerminal, only a part that is not valid UTF-8 is encoded, as {"base64":"…"}. An integer header is a number,
// with a "valueFormat" such as INT32. `minikafka produce --json` reads that form without a loss too.
//
// A decoded value is written as JSON, with "valueFormat" and "valueSchemaId" or "valueSchemaGuid". A value
// that failed to decode keeps its bytes and has "valueError". "valueMessage" and "valueSchemaHash" are the fields of
// Decoded. The same applies to keys.
func (r *Record) WriteJSON(w *bufio.Writer) error {
	l := jsonLineWriters.Get().(*jsonLineWriter)
	defer jsonLineWriters.Put(l)
	l.out, l.hasHeaders, l.isForTerminal, l.base64 = w, false, r.IsForTerminal, false
	isBinary := func(decoded *Decoded, raw []byte) bool { return decoded.JSON == nil && !utf8.Valid(raw) }
	if !r.IsForTerminal {
		l.base64 = isBinary(&r.DecodedKey, r.Key) || isBinary(&r.DecodedValue, r.Value)
		r.Headers(l.visitToCheck)
	}
	timestamp := r.Timestamp.UTC()
	if y := timestamp.Year(); y < 1 || y > 9999 { // RFC 3339 timestamps have four-digit years.
		timestamp = time.Time{}
	}
	l.writeRaw(`{"topic":`)
	l.writeText(r.Topic)
	l.writeRaw(`,"partition":`)
	l.line = strconv.AppendInt(l.line, int64(r.Partition), 10)
	l.writeRaw(`,"offset":`)
	l.line = strconv.AppendInt(l.line, r.Offset, 10)
	l.writeRaw(`,"timestamp":"`)
	l.line = timestamp.AppendFormat(l.line, time.RFC3339Nano)
	l.writeRaw(`"`)
	l.writeField(`,"key`, r.Key, &r.DecodedKey)
	l.writeField(`,"value`, r.Value, &r.DecodedValue)
	r.Headers(l.visitToWrite)
	if l.hasHeaders {
		l.writeRaw(`]`)
	}
	if r.Transaction != "" {
		l.writeRaw(`,"transaction":`)
		l.writeText(r.Transaction)
	}
	if l.base64 {
		l.writeRaw(`,"base64":true`)
	}
	l.writeRaw("}\n")
	err := l.flush() // bufio.Writer also reports any earlier write error here.
	l.out = nil
	return err
}

// jsonLineWriter streams the fields of one record as JSON.
type jsonLineWriter struct {
	out           *bufio.Writer
	line          []byte // The part of the line that has not been written to out.
	base64        bool
	hasHeaders    bool
	isForTerminal bool
	// These are checkHeader and writeHeader. A loop over Record.Headers would allocate for each record.
	visitToCheck, visitToWrite func(name, value []byte) bool
}

//nolint:gochecknoglobals // Buffers are shared process-wide.
var jsonLineWriters = sync.Pool{New: func() any {
	l := new(jsonLineWriter)
	l.visitToCheck, l.visitToWrite = l.checkHeader, l.writeHeader
	return l
}}

func (l *jsonLineWriter) flush() error {
	_, err := l.out.Write(l.line)
	l.line = l.line[:0]
	return err
}

func (l *jsonLineWriter) flushIfLong() {
	if len(l.line) >= jsonChunkBytes {
		_ = l.flush()
	}
}

func (l *jsonLineWriter) writeRaw(token string) { l.line = append(l.line, token...) }

func (l *jsonLineWriter) checkHeader(_, value []byte) bool {
	l.base64 = l.base64 || !utf8.Valid(value)
	return true
}

func (l *jsonLineWriter) writeHeader(name, value []byte) bool {
	if l.hasHeaders {
		l.writeRaw(`,`)
	} else {
		l.writeRaw(`,"headers":[`)
	}
	l.hasHeaders = true
	if utf8.Valid(name) {
		l.writeRaw(`{"name":`)
		l.writeQuoted(name)
	} else {
		l.writeRaw(`{"nameBase64":`)
		l.writeBase64(name)
	}
	l.writeRaw(`,"value":`)
	l.writeHeaderValue(name, value)
	l.writeRaw(`}`)
	l.flushIfLong()
	return true
}

func (l *jsonLineWriter) writeHeaderValue(name, value []byte) {
	if l.isForTerminal {
		if n, ok := deadletter.Integer(name, value); ok {
			l.line = fmt.Appendf(l.line, `%d,"valueFormat":"INT%d"`, n, 8*len(value))
			return
		}
	}
	l.writeNullableBytes(value)
}

// writeField writes the members of a key or value. Each starts with prefix.
func (l *jsonLineWriter) writeField(prefix string, raw []byte, d *Decoded) {
	writeName := func(suffix string) {
		l.writeRaw(prefix)
		l.writeRaw(suffix)
	}
	writeName(`":`)
	if d.JSON == nil {
		l.writeNullableBytes(raw)
	} else {
		_ = l.flush()
		_, _ = l.out.Write(d.JSON)
		writeName(`Format":`)
		l.writeText(d.Format)
	}
	if d.SchemaID != 0 {
		writeName(`SchemaId":`)
		l.line = strconv.AppendInt(l.line, int64(d.SchemaID), 10)
	}
	if d.SchemaGUID != "" {
		writeName(`SchemaGuid":`)
		l.writeText(d.SchemaGUID)
	}
	if d.Message != "" {
		writeName(`Message":`)
		l.writeText(d.Message)
	}
	if d.SchemaHash != "" {
		writeName(`SchemaHash":`)
		l.writeText(d.SchemaHash)
	}
	if d.Err != nil {
		writeName(`Error":`)
		l.writeText(d.Err.Error())
	}
}

func (l *jsonLineWriter) writeNullableBytes(b []byte) {
	switch {
	case b == nil:
		l.writeRaw(`null`)
	case l.base64:
		l.writeBase64(b)
	case l.isForTerminal && !utf8.Valid(b):
		l.writeRaw(`{"base64":`)
		l.writeBase64(b)
		l.writeRaw(`}`)
	default:
		l.writeQuoted(b)
	}
}

func (l *jsonLineWriter) writeBase64(b []byte) {
	l.writeRaw(`"`)
	for chunk := range slices.Chunk(b, jsonChunkBytes) {
		l.line = base64.StdEncoding.AppendEncode(l.line, chunk)
		l.flushIfLong()
	}
	l.writeRaw(`"`)
}

func (l *jsonLineWriter) writeText(text string) {
	l.writeQuoted([]byte(strings.ToValidUTF8(text, string(utf8.RuneError))))
}

// writeQuoted writes valid UTF-8 as a JSON string. It encodes in chunks, split at rune boundaries, because
// escaping expands a control character to six bytes.
func (l *jsonLineWriter) writeQuoted(b []byte) {
	l.writeRaw(`"`)
	for len(b) > 0 {
		n := min(len(b), jsonChunkBytes)
		for n < len(b) && !utf8.RuneStart(b[n]) {
			n++
		}
		l.line = appendEscaped(l.line, b[:n])
		l.flushIfLong()
		b = b[n:]
	}
	l.writeRaw(`"`)
}

// shortEscapes holds the form of each byte in a JSON string: up to two bytes in little-endian order, and their number
// in the third. It is zero for a byte that may start a \u escape.
//
//nolint:gochecknoglobals // It is constant.
var shortEscapes = func() (table [256]uint32) {
	for c := uint32(' '); c < 256; c++ {
		table[c] = 1<<16 | c
	}
	for i, c := range []byte("\"\\\b\f\n\r\t") {
		table[c] = 2<<16 | uint32(`"\bfnrt`[i])<<8 | '\\'
	}
	table["\u2028"[0]] = 0
	return table
}()

// appendEscaped appends valid UTF-8 with the escapes of encoding/json, except those for HTML. That package
// allocates, and branches on each quote, of which a JSON value has many.
func appendEscaped(dst, text []byte) []byte {
	const hexDigits, maxExpansion = "0123456789abcdef", len(`\u0000`)
	n := len(dst)
	dst = slices.Grow(dst, maxExpansion*len(text))
	dst = dst[:cap(dst)]
	for i := 0; i < len(text); i++ {
		if short := shortEscapes[text[i]]; short != 0 {
			binary.LittleEndian.PutUint16(dst[n:n+2], uint16(short))
			n += int(short >> 16)
			continue
		}
		r, size := utf8.DecodeRune(text[i:])
		if r < ' ' || r == '\u2028' || r == '\u2029' {
			n = len(append(dst[:n], '\\', 'u', hexDigits[r>>12], '0', hexDigits[r>>4&0xf], hexDigits[r&0xf]))
		} else {
			n += copy(dst[n:], text[i:i+size])
		}
		i += size - 1
	}
	return dst[:n]
}
