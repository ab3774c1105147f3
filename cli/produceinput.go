package cli

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"minikafka/records/recordinput"
	"minikafka/records/recordwriter"
)

// openInput returns the source of the records of in, as the flags describe them.
func (p *produceCmd) openInput(s *session, in io.Reader, maxBytes int) recordwriter.Source {
	hasJSONValues := p.encoding.Value != nil
	switch {
	case p.generation.isEnabled:
		return p.generation.open()
	case p.csv:
		warn := func(warning string) { s.printAsyncNotice("warning: %s", warning) }
		return p.skipLines.apply(recordinput.CSV(in, maxBytes, p.encoding.value.shape, p.keyField, warn))
	case p.keyField != nil && !hasJSONValues:
		return recordwriter.JSONValues(in, maxBytes, true /* splitsArrays */)
	case p.json:
		return recordwriter.JSONRecords(in, maxBytes)
	case hasJSONValues && p.separator == "":
		return recordwriter.JSONValues(in, maxBytes, !p.encoding.value.acceptsArray())
	case hasJSONValues:
		return recordwriter.TextLines(in, maxBytes)
	}
	return recordwriter.FileLines(in, maxBytes)
}

// openArguments returns a source with a record for each argument.
func (p *produceCmd) openArguments(values []string, maxBytes int) recordwriter.Source {
	return func(r *recordwriter.Record) error {
		if len(values) == 0 {
			return io.EOF
		}
		value := values[0]
		values = values[1:]
		if !p.json {
			r.Value.Data = []byte(value)
			if p.keyField != nil && !jsontext.Value(value).IsValid() {
				return errors.New("--key-field needs a value that is JSON")
			}
			return nil
		}
		next := recordwriter.JSONRecords(strings.NewReader(value), maxBytes)
		err := next(r)
		r.Position = recordwriter.Position{}
		if errors.Is(err, io.EOF) || err == nil && !errors.Is(next(new(recordwriter.Record)), io.EOF) {
			return errors.New("an argument must be one JSON record; pass several on standard input")
		}
		return err
	}
}

// applyFlags gives r the key and the headers that the flags specify.
func (p *produceCmd) applyFlags(r *recordwriter.Record) (err error) {
	if p.separator != "" {
		key, value, found := bytes.Cut(r.Value.Data, p.separatorBytes)
		if !found {
			return fmt.Errorf("line %.60q is missing the key separator %q", r.Value.Data, p.separatorBytes)
		}
		r.Key.Data, r.Value.Data = key[:len(key):len(key)], value
	} else if p.key != "" {
		r.Key.Data = []byte(p.key)
	} else if p.keyField != nil && !p.csv {
		if r.Key.Data, err = p.keyField.Extract(r.Value.Data); err != nil {
			return err
		}
	}
	if p.tombstone && len(r.Value.Data) == 0 {
		r.Value.Data = nil
	}
	if len(p.parsedHeaders) > 0 {
		r.Headers = p.parsedHeaders
	}
	return nil
}

// signalReader reports the end of the input as errSignaled if a signal has caused it. Ctrl-C also ends the writer of a
// pipe, perhaps within a line. That end can overtake a context, but not a channel that signal.Stop has settled.
type signalReader struct {
	in      io.Reader
	signals chan os.Signal
}

// newSignalReader returns a reader that watches for signals until ctx ends. A second signal then ends the process.
func newSignalReader(ctx context.Context, in io.Reader) *signalReader {
	r := &signalReader{in, make(chan os.Signal, 1)}
	signal.Notify(r.signals, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { signal.Stop(r.signals) })
	return r
}

// Read implements io.Reader.
func (r *signalReader) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	if errors.Is(err, io.EOF) {
		signal.Stop(r.signals)
		if len(r.signals) > 0 {
			return n, errSignaled
		}
	}
	return n, err
}
