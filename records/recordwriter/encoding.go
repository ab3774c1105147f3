package recordwriter

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/registryspec"
)

// Encoder converts the text of a key or a value to its bytes.
type Encoder func(text []byte) ([]byte, error)

// Schema is a schema of a registry.
type Schema struct {
	ID     int
	Encode Encoder // It converts JSON to what follows the ID.
}

// SchemaFinder returns the schema of a field of r that has a subject, or that was decoded and has no Encoder.
type SchemaFinder func(r *Record, ref SchemaRef, isKey bool) (Schema, error)

// Encoding converts Records to Kafka records. It is safe for concurrent use if its functions are.
type Encoding struct {
	// Key and Value, unless nil, encode each key or value that is not null and does not name a subject itself.
	Key, Value Encoder
	FindSchema SchemaFinder
}

// Encode sets the key, the value, the headers, the partition and the timestamp of out.
func (e *Encoding) Encode(r *Record, out *kgo.Record) (err error) {
	out.Partition, out.Timestamp = r.Partition, r.Timestamp
	for _, h := range r.Headers {
		value, err := e.encodeField(r, h.Value, nil, false, out)
		if err != nil {
			return fmt.Errorf("header %.60q: %w", h.Name, err)
		}
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: h.Name, Value: value})
	}
	out.Key, err = e.encodeField(r, r.Key, e.Key, true, out)
	if err != nil {
		return fmt.Errorf("key: %w", err)
	}
	out.Value, err = e.encodeField(r, r.Value, e.Value, false, out)
	return err
}

func (e *Encoding) encodeField(r *Record, f Field, encode Encoder, isKey bool, out *kgo.Record) ([]byte, error) {
	hasSubject := f.Schema != nil && f.Schema.Subject != ""
	isDecoded := f.Schema != nil && f.Schema.Format != ""
	switch {
	case f.Data == nil, encode == nil && !hasSubject && !isDecoded:
		return f.Data, nil
	case encode != nil && !hasSubject:
		if isDecoded { // The header would take precedence over the new schema.
			out.Headers = slices.DeleteFunc(out.Headers,
				func(h kgo.RecordHeader) bool { return isSchemaHeader(h, isKey) })
		}
		return encode(f.Data)
	}
	if encode := PrimitiveEncoder(f.Schema.Format); encode != nil {
		data, err := encode(f.Data)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrForm, err)
		}
		return data, nil
	}
	schema, err := e.FindSchema(r, *f.Schema, isKey)
	if err != nil {
		return nil, err
	}
	payload, err := schema.Encode(f.Data)
	if err != nil {
		return nil, err
	}
	header := SchemaHeader(out, isKey)
	if header == nil || hasSubject {
		return registryspec.Frame(schema.ID, payload), nil
	}
	// The header keeps the ID, and for Protobuf the message indexes.
	framed, _, err := registryspec.ParseFramed(header, []byte{})
	data, ok := bytes.CutPrefix(payload, framed.Payload)
	if err != nil || !ok {
		return nil, fmt.Errorf("%w: its schema ID header is invalid, or selects another Protobuf message", ErrForm)
	}
	return data, nil
}

func isSchemaHeader(h kgo.RecordHeader, isKey bool) bool {
	if isKey {
		return h.Key == registryspec.KeySchemaHeader
	}
	return h.Key == registryspec.ValueSchemaHeader
}

// SchemaHeaderIndex returns the index of the last header for the schema ID of r's key or value, or -1.
func SchemaHeaderIndex(r *kgo.Record, isKey bool) int {
	for i, h := range slices.Backward(r.Headers) {
		if isSchemaHeader(h, isKey) {
			return i
		}
	}
	return -1
}

// SchemaHeader returns the value of the header at SchemaHeaderIndex, or nil.
func SchemaHeader(r *kgo.Record, isKey bool) []byte {
	if i := SchemaHeaderIndex(r, isKey); i >= 0 {
		return r.Headers[i].Value
	}
	return nil
}

// PrimitiveEncoder returns the encoder for the format INT32 or INT64, as of Kafka's IntegerSerializer and
// LongSerializer, or UUID, which has 16 bytes. The text may be quoted. It returns nil for another format.
func PrimitiveEncoder(format string) Encoder {
	switch format {
	case "INT32":
		return func(text []byte) ([]byte, error) { return encodeInteger(text, 4) }
	case "INT64":
		return func(text []byte) ([]byte, error) { return encodeInteger(text, 8) }
	case "UUID":
		return encodeUUID
	}
	return nil
}

func encodeInteger(text []byte, size int) ([]byte, error) {
	n, err := strconv.ParseInt(strings.Trim(string(text), `"`), 10, 8*size)
	if err != nil {
		return nil, fmt.Errorf("%.60q is not an integer of %d bits", text, 8*size)
	}
	return binary.BigEndian.AppendUint64(nil, uint64(n))[8-size:], nil
}

func encodeUUID(text []byte) ([]byte, error) {
	data, err := hex.DecodeString(strings.ReplaceAll(strings.Trim(string(text), `"`), "-", ""))
	if err != nil || len(data) != 16 {
		return nil, fmt.Errorf("%.60q is not a UUID", text)
	}
	return data, nil
}
