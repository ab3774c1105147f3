package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// jsonRecord is an input line of "produce --json", as written by consume or a console export.
type jsonRecord struct {
	// Of the original position, only --keep-partitions keeps the partition.
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"` // Partition is -1 if the line has none.
	Offset    int64  `json:"offset"`

	Timestamp time.Time    `json:"timestamp"`
	Key       *string      `json:"key"`   // Nil for a null key.
	Value     *string      `json:"value"` // Nil for a null value (tombstone).
	Headers   []jsonHeader `json:"headers"`
	// Base64 is set if the key, the value and the header values are base64-encoded.
	Base64 bool `json:"base64"`
	// Transaction is set if the record is not known to be committed; see admin.Record.
	Transaction string `json:"transaction"`
	// Error is set on the last line of a failed export.
	Error string `json:"error"`
}

type jsonHeader struct {
	Name string `json:"name"`
	// NameBase64 replaces Name if the name is not valid UTF-8.
	NameBase64 []byte  `json:"nameBase64"`
	Value      *string `json:"value"`
}

// parseJSONRecord parses an input line of "produce --json". It rejects unknown fields and a missing
// value, which would otherwise produce a tombstone. Unless allowUncommitted is true, it also rejects a
// record that is not known to be committed, because its copy would be.
func parseJSONRecord(line []byte, allowUncommitted bool) (*kgo.Record, error) {
	m := jsonRecord{Partition: -1, Value: new(missingValue)}
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	err := d.Decode(&m)
	var wrongType *json.UnmarshalTypeError
	switch {
	case errors.As(err, &wrongType) && wrongType.Field != "":
		// For an element of an array, Field names the array.
		err = fmt.Errorf("unexpected %s in field %q", wrongType.Value, wrongType.Field)
	case err == nil && !utf8.Valid(line): // The decoder has replaced the invalid bytes.
		err = errors.New(`the line is not valid UTF-8; encode binary data in base64 and add "base64":true`)
	case err == nil && m.Error != "":
		return nil, fmt.Errorf("input is an incomplete export: %s", m.Error)
	case err == nil && m.Transaction != "" && !allowUncommitted:
		return nil, fmt.Errorf("its transaction is %s, but its copy would be committed\n"+
			"Read the source with --isolation-level read_committed, or add --allow-uncommitted", m.Transaction)
	case err == nil && len(bytes.TrimSpace(line[d.InputOffset():])) > 0:
		err = errors.New("unexpected text after the record")
	case err == nil && m.Value != nil && *m.Value == missingValue:
		err = errors.New(`missing field "value"`)
	}
	if err != nil && decodedRecordPattern().Match(line) {
		return nil, errors.New("the record was decoded and lacks its original bytes; consume it with --decode=false")
	}
	if err != nil {
		return nil, fmt.Errorf("invalid JSON record %.60q: %w\n"+
			`--json expects lines such as {"key":"k","value":"text"}. To produce each line as a value, omit --json`, line, err)
	}
	return m.toKafkaRecord()
}

// decodedRecordPattern matches the fields that admin.Record.WriteJSON adds to a decoded record.
func decodedRecordPattern() *regexp.Regexp {
	return regexp.MustCompile(`,"(key|value)(Format|SchemaId|SchemaGuid|Error)":`)
}

// missingValue marks a value that the input did not set. Decoded JSON is never invalid UTF-8.
const missingValue = "\xff"

func (m *jsonRecord) toKafkaRecord() (*kgo.Record, error) {
	var decodeErr error
	decode := func(s *string) []byte {
		if s == nil {
			return nil
		}
		if !m.Base64 {
			return []byte(*s)
		}
		b, err := base64.StdEncoding.DecodeString(*s)
		if err != nil {
			decodeErr = fmt.Errorf("invalid base64 %q: %w", *s, err)
		}
		return append([]byte{}, b...)
	}
	r := &kgo.Record{Key: decode(m.Key), Value: decode(m.Value), Timestamp: m.Timestamp, Partition: m.Partition}
	for _, h := range m.Headers {
		if h.Name != "" && h.NameBase64 != nil {
			return nil, fmt.Errorf("header %q has both name and nameBase64", h.Name)
		}
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name + string(h.NameBase64), Value: decode(h.Value)})
	}
	return r, decodeErr
}
