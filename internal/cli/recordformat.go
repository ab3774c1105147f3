package cli

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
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

// recordPrinter writes one formatted record.
type recordPrinter func(*bufio.Writer, *admin.Record) error

// newAdminRecord converts a fetched record. readCommitted is the isolation level that it was read with.
func newAdminRecord(r *kgo.Record, readCommitted bool) *admin.Record {
	record := &admin.Record{
		Topic:     r.Topic,
		Partition: r.Partition,
		Offset:    r.Offset,
		Timestamp: r.Timestamp,
		Key:       r.Key,
		Value:     r.Value,
		Headers: func(yield func(name, value []byte) bool) {
			for _, h := range r.Headers {
				if !yield([]byte(h.Key), h.Value) {
					return
				}
			}
		},
	}
	if r.Attrs.IsTransactional() && !readCommitted {
		record.Transaction = "unknown"
	}
	return record
}

// newRecordPrinter parses a kcat-style format such as "%t-%p %o: %s".
func newRecordPrinter(format string) (recordPrinter, error) {
	quoted := strings.NewReplacer(`"`, `\"`, "\n", `\n`).Replace(format)
	text, err := strconv.Unquote(`"` + quoted + `"`)
	if err != nil {
		return nil, usageError(`invalid --format %s: bad escape sequence; use \n, \t, \\ or \x00`, format)
	}
	fields := map[byte]func(*admin.Record) string{
		't': func(r *admin.Record) string { return r.Topic },
		'p': func(r *admin.Record) string { return strconv.Itoa(int(r.Partition)) },
		'o': func(r *admin.Record) string { return strconv.FormatInt(r.Offset, 10) },
		'T': func(r *admin.Record) string { return strconv.FormatInt(r.Timestamp.UnixMilli(), 10) },
		'k': func(r *admin.Record) string { return formatField(r.Key, &r.DecodedKey) },
		's': func(r *admin.Record) string { return formatField(r.Value, &r.DecodedValue) },
		'K': func(r *admin.Record) string { return formatLength(r.Key) },
		'S': func(r *admin.Record) string { return formatLength(r.Value) },
		'h': formatHeaders,
		'%': func(*admin.Record) string { return "%" },
	}
	var parts []func(*admin.Record) string
	for {
		before, after, found := strings.Cut(text, "%")
		parts = append(parts, func(*admin.Record) string { return before })
		if !found {
			break
		}
		if after == "" || fields[after[0]] == nil {
			return nil, usageError("invalid --format %s: unknown placeholder %%%.1s; use %%t topic, %%p partition, %%o offset, %%T timestamp in ms, "+
				"%%k key, %%s value, %%h headers, %%K and %%S lengths, and %%%%", format, after)
		}
		parts = append(parts, fields[after[0]])
		text = after[1:]
	}
	return func(out *bufio.Writer, r *admin.Record) error {
		for _, part := range parts {
			if _, err := out.WriteString(part(r)); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// formatField returns the JSON of a key or value that was decoded, and otherwise its bytes.
func formatField(raw []byte, decoded *admin.Decoded) string {
	if decoded.JSON != nil {
		return string(decoded.JSON)
	}
	return string(raw)
}

// formatLength returns the length of a key or value, or "-1" if it is null, as kcat does.
func formatLength(field []byte) string {
	if field == nil {
		return "-1"
	}
	return strconv.Itoa(len(field))
}

func formatHeaders(r *admin.Record) string {
	var all []string
	for name, value := range r.Headers {
		all = append(all, string(name)+"="+string(value))
	}
	return strings.Join(all, ",")
}
