package cli

import (
	"bufio"
	"strconv"
	"strings"

	"minikafka/admin"
	"minikafka/internal/spec/deadletter"
)

// recordPrinter writes one formatted record.
type recordPrinter func(*bufio.Writer, *admin.Record) error

// formatPart writes a part of a format. The writer keeps an error for its next write.
type formatPart func(*bufio.Writer, *admin.Record)

// newRecordPrinter parses a kcat-style format such as "%t-%p %o: %s".
func newRecordPrinter(format string) (recordPrinter, error) {
	quoted := strings.NewReplacer(`"`, `\"`, "\n", `\n`).Replace(format)
	text, err := strconv.Unquote(`"` + quoted + `"`)
	if err != nil {
		return nil, usageError(`invalid --format %s: bad escape sequence; use \n, \t, \\ or \x00`, format)
	}
	fields := map[byte]formatPart{
		't': func(w *bufio.Writer, r *admin.Record) { _, _ = w.WriteString(r.Topic) },
		'p': func(w *bufio.Writer, r *admin.Record) { writeInt(w, int64(r.Partition)) },
		'o': func(w *bufio.Writer, r *admin.Record) { writeInt(w, r.Offset) },
		'T': func(w *bufio.Writer, r *admin.Record) { writeInt(w, r.Timestamp.UnixMilli()) },
		'k': func(w *bufio.Writer, r *admin.Record) { writeField(w, r.Key, &r.DecodedKey) },
		's': func(w *bufio.Writer, r *admin.Record) { writeField(w, r.Value, &r.DecodedValue) },
		'K': func(w *bufio.Writer, r *admin.Record) { writeLength(w, r.Key) },
		'S': func(w *bufio.Writer, r *admin.Record) { writeLength(w, r.Value) },
		'h': writeHeaders,
		'%': func(w *bufio.Writer, _ *admin.Record) { _ = w.WriteByte('%') },
	}
	var parts []formatPart
	for {
		before, after, found := strings.Cut(text, "%")
		if !found {
			break
		}
		if after == "" || fields[after[0]] == nil {
			return nil, usageError("invalid --format %s: unknown placeholder %%%.1s; use %%t topic, %%p partition, %%o offset, %%T timestamp in ms, "+
				"%%k key, %%s value, %%h headers, %%K and %%S lengths, and %%%%", format, after)
		}
		parts = append(parts, func(w *bufio.Writer, _ *admin.Record) { _, _ = w.WriteString(before) }, fields[after[0]])
		text = after[1:]
	}
	return func(out *bufio.Writer, r *admin.Record) error {
		for _, part := range parts {
			part(out, r)
		}
		_, err := out.WriteString(text)
		return err
	}, nil
}

func writeInt(w *bufio.Writer, n int64) {
	_, _ = w.Write(strconv.AppendInt(w.AvailableBuffer(), n, 10))
}

// writeField writes the JSON of a key or value that was decoded, and otherwise its bytes.
func writeField(w *bufio.Writer, raw []byte, decoded *admin.Decoded) {
	if decoded.JSON != nil {
		raw = decoded.JSON
	}
	_, _ = w.Write(raw)
}

// writeLength writes the length of a key or value, or -1 if it is null, as kcat does.
func writeLength(w *bufio.Writer, field []byte) {
	if field == nil {
		writeInt(w, -1)
	} else {
		writeInt(w, int64(len(field)))
	}
}

func writeHeaders(w *bufio.Writer, r *admin.Record) {
	separator := ""
	for name, value := range r.Headers {
		_, _ = w.WriteString(separator)
		_, _ = w.Write(name)
		_ = w.WriteByte('=')
		if n, isInteger := deadletter.Integer(name, value); isInteger && r.IsForTerminal {
			writeInt(w, n)
		} else {
			_, _ = w.Write(value)
		}
		separator = ","
	}
}
