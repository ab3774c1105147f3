package console

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/records/recordinput"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
)

const (
	// exportBufferBytes is the size of an export's write buffer.
	exportBufferBytes = 64 << 10
	// exportWriteTimeout is the deadline for each write. It is long because on a slow link the
	// socket accepts megabytes in a burst and then blocks.
	exportWriteTimeout = 2 * time.Minute
	// exportFlushInterval bounds how long matching records stay buffered, because proxies time out
	// idle responses.
	exportFlushInterval = 10 * time.Second
)

// exportFileExtensions maps each export format to its file name extension.
func exportFileExtensions() map[string]string {
	return map[string]string{"json": ".jsonl", "csv": ".csv", "keys": ".keys", "values": ".values"}
}

// exporter streams the records of a query to an HTTP response.
type exporter struct {
	*recordQuery
	format       string
	showsDecoded bool
	// hasSummary ends the response with a line that holds the summary, even if the export fails. A browser needs
	// that, because it discards the end of an aborted response.
	hasSummary bool
	selection  *recordquery.Selection // The columns of CSV.
	out        *bufio.Writer
	response   *deadlineWriter
	schemas    *schema.Exporter // Nil until a record has needed it.
}

// startExport validates an export request and returns the function that streams it. The query parameters are
// format, select, summary and those of newRecordQuery.
func startExport(
	ctx context.Context, c *clusterClient, r *http.Request,
) (_ func(context.Context, http.ResponseWriter), err error) {
	params := r.URL.Query()
	x := &exporter{format: cmp.Or(params.Get("format"), "json"), hasSummary: isSet(r, "summary")}
	x.showsDecoded = isSet(r, "decode") // An export is raw by default, so that it keeps the exact bytes.
	if exportFileExtensions()[x.format] == "" {
		return nil, httpErrorf(http.StatusBadRequest, "invalid format=%s: must be json, csv, keys or values", x.format)
	}
	if x.format == "csv" {
		if x.selection, err = recordquery.NewSelection(params["select"]); err != nil {
			return nil, err
		}
	} else if params.Has("select") {
		return nil, httpErrorf(http.StatusBadRequest, "select needs format=csv")
	}
	if x.recordQuery, err = newRecordQuery(ctx, c, r); err != nil {
		return nil, err
	}
	x.afterChunk = func() error {
		x.flushIfIdle()
		return nil
	}
	return x.run, nil
}

// run streams the export. If an error occurs after the response has started, it aborts the
// connection so that the client cannot mistake a truncated export for a complete one.
func (x *exporter) run(ctx context.Context, w http.ResponseWriter) {
	h := w.Header()
	// Record data must never be rendered as a page of the console's origin.
	h.Set("Content-Type", "application/octet-stream")
	if x.format == "json" {
		h.Set("Content-Type", "application/x-ndjson")
	}
	// Valid topic names need no quoting.
	h.Set("Content-Disposition", "attachment; filename="+x.topic.Topic+exportFileExtensions()[x.format])
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Accel-Buffering", "no") // Keep nginx from buffering the entire export.
	x.response = &deadlineWriter{ResponseWriter: w, lastWrite: time.Now()}
	x.out = bufio.NewWriterSize(x.response, exportBufferBytes)
	err := x.writeRecords(ctx)
	if err == nil && !x.hasSummary {
		err = x.checkComplete(ctx)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if x.hasSummary {
		x.summary.Error = admin.ErrorMessage(err)
		line, _ := json.Marshal(x.summary)
		_, err = fmt.Fprintf(x.out, "\n%s", line)
	}
	switch {
	case err == nil:
		if x.out.Flush() == nil {
			return
		}
	case !x.response.started:
		h.Del("Content-Disposition")
		writeError(w, err)
		return
	case x.format == "json":
		// A client behind a proxy may not notice the aborted connection, so append an error line.
		reason, _ := json.Marshal(admin.ErrorMessage(err))
		_, _ = fmt.Fprintf(x.out, `{"error":%s}`+"\n", reason)
		x.flush() // Aborting the handler discards unflushed output.
	}
	panic(http.ErrAbortHandler)
}

// deadlineWriter extends the connection's write deadline before each write of a long response.
type deadlineWriter struct {
	http.ResponseWriter
	started   bool
	lastWrite time.Time // Time of the last write, initially the start of the export.
}

func (p *deadlineWriter) Write(b []byte) (int, error) {
	p.extendDeadline()
	return p.ResponseWriter.Write(b)
}

func (p *deadlineWriter) extendDeadline() {
	p.started, p.lastWrite = true, time.Now()
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = http.NewResponseController(p.ResponseWriter).SetWriteDeadline(p.lastWrite.Add(exportWriteTimeout))
}

// flush sends the buffered output, or just the response headers if there is none. It ignores
// errors, because the next write to a disconnected client fails as well.
func (x *exporter) flush() {
	_ = x.out.Flush()
	x.response.extendDeadline()
	_ = http.NewResponseController(x.response.ResponseWriter).Flush()
}

// flushIfIdle keeps sparse matches from being delayed.
func (x *exporter) flushIfIdle() {
	if time.Since(x.response.lastWrite) > exportFlushInterval {
		x.flush()
	}
}

// writeRecords writes the result of the query.
func (x *exporter) writeRecords(ctx context.Context) error {
	if x.selection == nil {
		return x.scan(ctx, func(*kgo.Record) error { return x.writeRecord(ctx) })
	}
	table := recordinput.NewCSVExport(x.out, x.selection)
	err := x.scan(ctx, func(*kgo.Record) error {
		r, err := x.matcher.DecodedFor(ctx, x.selection)
		if err != nil {
			return err
		}
		return table.Write(r)
	})
	x.summary.Warnings = append(x.summary.Warnings, table.Warnings()...)
	return err
}

// writeRecord writes the current record of the matcher.
func (x *exporter) writeRecord(ctx context.Context) error {
	var r *admin.Record
	if x.showsDecoded {
		r = x.matcher.Decoded(ctx)
	} else {
		r = x.matcher.Raw()
		x.identifySchemas(ctx, r)
	}
	if x.transaction != recordreader.Committed {
		r.Transaction = string(x.transaction)
	}
	if x.format == "json" {
		return r.WriteJSON(x.out)
	}
	field, decoded := r.Value, &r.DecodedValue
	if x.format == "keys" {
		field, decoded = r.Key, &r.DecodedKey
	}
	// Only a JSON line can hold the reason. Another registry's format has no other form here than its bytes.
	if decoded.Err != nil && !errors.Is(decoded.Err, schema.ErrOtherFraming) {
		return fmt.Errorf("failed to decode %s-%d at offset %d: %w", r.Topic, r.Partition, r.Offset, decoded.Err)
	}
	if decoded.JSON != nil {
		field = decoded.JSON
	}
	if x.summary.Records > 0 {
		// Newlines only separate records, so a single-record export is byte-exact.
		_ = x.out.WriteByte('\n')
	}
	_, err := x.out.Write(field)
	return err
}

// identifySchemas lets an import check that the schema IDs of r mean the same in its registry.
func (x *exporter) identifySchemas(ctx context.Context, r *admin.Record) {
	if x.matcher.Decoder == nil || x.format != "json" {
		return
	}
	if x.schemas == nil {
		x.schemas = x.registry.NewExporter(x.matcher.Decoder.Context, x.matcher.Decoder.Samples)
	}
	x.schemas.Identify(ctx, r)
}
