package cli

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// message is what produce --json reads of a line that consume, or an export of the console, has written.
type message struct {
	Time    time.Time `json:"time"`
	Key     *string   `json:"key"`   // null: none
	Value   *string   `json:"value"` // null: none, which deletes the key from a compacted topic
	Headers []header  `json:"headers"`
	// Base64 says that the key, the value and those of the headers are in base64, since one of them is no text.
	Base64 bool `json:"base64"`
	// Error is the last line of an export that was broken off.
	Error string `json:"error"`
}

type header struct {
	Name  string  `json:"name"`
	Value *string `json:"value"`
}

// record is what a producer sends of it: not where the record was before.
func (m *message) record() (*kgo.Record, error) {
	if m.Error != "" {
		return nil, fmt.Errorf("the export ended here: %s", m.Error)
	}
	var failed error
	data := func(s *string) []byte {
		if s == nil {
			return nil
		}
		if !m.Base64 {
			return []byte(*s)
		}
		b, err := base64.StdEncoding.DecodeString(*s)
		if err != nil {
			failed = fmt.Errorf("%q is not base64: %w", *s, err)
		}
		return append([]byte{}, b...)
	}
	r := &kgo.Record{Key: data(m.Key), Value: data(m.Value), Timestamp: m.Time}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name, Value: data(h.Value)})
	}
	return r, failed
}

// printer writes a record.
type printer func(*bufio.Writer, *kgo.Record) error

func printJSON(out *bufio.Writer, r *kgo.Record) error {
	whole := admin.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Time: r.Timestamp, Key: r.Key, Value: r.Value,
		Headers: func(yield func(name, value []byte) bool) {
			for _, h := range r.Headers {
				if !yield([]byte(h.Key), h.Value) {
					return
				}
			}
		}}
	return whole.WriteJSON(out)
}

// newPrinter reads a format as kcat has it, like %t-%p %o: %s\n.
func newPrinter(format string) (printer, error) {
	if format == "" {
		return printJSON, nil
	}
	quoted := strings.NewReplacer(`"`, `\"`, "\n", `\n`).Replace(format)
	text, err := strconv.Unquote(`"` + quoted + `"`)
	if err != nil {
		return nil, misuse(`--format %s: a \ is there without what it stands for: \n, \t, \\ and \x00 are known`, format)
	}
	fields := map[byte]func(*kgo.Record) string{
		't': func(r *kgo.Record) string { return r.Topic },
		'p': func(r *kgo.Record) string { return strconv.Itoa(int(r.Partition)) },
		'o': func(r *kgo.Record) string { return strconv.FormatInt(r.Offset, 10) },
		'T': func(r *kgo.Record) string { return strconv.FormatInt(r.Timestamp.UnixMilli(), 10) },
		'k': func(r *kgo.Record) string { return string(r.Key) },
		's': func(r *kgo.Record) string { return string(r.Value) },
		'K': func(r *kgo.Record) string { return length(r.Key) },
		'S': func(r *kgo.Record) string { return length(r.Value) },
		'h': headers,
		'%': func(*kgo.Record) string { return "%" },
	}
	var parts []func(*kgo.Record) string
	for {
		before, after, found := strings.Cut(text, "%")
		parts = append(parts, func(*kgo.Record) string { return before })
		if !found {
			break
		}
		if after == "" || fields[after[0]] == nil {
			return nil, misuse("--format %s: %%%.1s is not known: it can have %%t topic, %%p partition, %%o offset, %%T time in ms, "+
				"%%k key, %%s value, %%h headers, %%K and %%S lengths, and %%%%", format, after)
		}
		parts = append(parts, fields[after[0]])
		text = after[1:]
	}
	return func(out *bufio.Writer, r *kgo.Record) error {
		for _, part := range parts {
			if _, err := out.WriteString(part(r)); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// length is -1 for no field, as kcat has it.
func length(field []byte) string {
	if field == nil {
		return "-1"
	}
	return strconv.Itoa(len(field))
}

func headers(r *kgo.Record) string {
	var all []string
	for _, h := range r.Headers {
		all = append(all, h.Key+"="+string(h.Value))
	}
	return strings.Join(all, ",")
}
