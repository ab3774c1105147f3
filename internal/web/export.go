package web

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"minikafka/internal/admin"
	"minikafka/internal/admin/recordfilter"
	"minikafka/internal/admin/schema"
	"minikafka/internal/kclient/recordreader"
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
	return map[string]string{"json": ".jsonl", "keys": ".keys", "values": ".values"}
}

// exporter streams a range of a topic to an HTTP response, one partition after another.
type exporter struct {
	*topicReader
	conditions *recordFilter
	ranges     []recordreader.Range
	visible    visibility
	limit      int64 // Maximum number of records.
	format     string
	hasSummary bool // The response ends with a line that holds summary, whether or not the export fails.
	summary    exportSummary
	out        *bufio.Writer
	response   *deadlineWriter
}

// exportSummary is the result of an export. A browser needs it in the body, because it discards the end of an
// aborted response.
type exportSummary struct {
	Records int64 `json:"records"`
	// Blocked lists the partitions in which an open transaction has withheld records.
	Blocked []int32 `json:"blocked,omitempty"`
	Error   string  `json:"error,omitempty"`
}

// startExport validates an export request and returns the function that streams it. The query parameters are
// from, to, partition, limit, format, uncommitted, decode, summary and those of a recordFilter.
func startExport(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	q := r.URL.Query()
	limit, err := parseIntParam(q, "limit", math.MaxInt64, 1, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	x := &exporter{
		limit: limit, format: cmp.Or(q.Get("format"), "json"),
		visible: visibility(isSet(r, "uncommitted")), hasSummary: isSet(r, "summary"),
	}
	if exportFileExtensions()[x.format] == "" {
		return nil, httpErrorf(http.StatusBadRequest, "invalid format=%s: must be json, keys or values", x.format)
	}
	x.conditions, err = parseRecordFilter(q)
	if err != nil {
		return nil, err
	}
	// Remove the export's limit parameter, which newTopicReader would parse as a page size.
	q.Del("limit")
	q.Set("bytes", "0")
	r.URL.RawQuery = q.Encode()
	defaultToOldest(r)
	var bounds map[int32]admin.OffsetRange
	x.topicReader, bounds, err = newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if x.reverse {
		return nil, httpErrorf(http.StatusBadRequest,
			"an export reads forward: from must be oldest, an offset or a timestamp")
	}
	x.showDecoded = isSet(r, "decode") // An export is raw by default, so that it can be produced again.
	return x.run, x.initRanges(ctx, bounds, q.Get("to"))
}

// initRanges selects the offsets from the cursor to a position.
func (x *exporter) initRanges(ctx context.Context, bounds map[int32]admin.OffsetRange, to string) error {
	if to == "" || recordfilter.ParseBound(to) != nil { // The filter applies a timestamp.
		to = "newest"
	}
	ends := maps.Clone(x.offsets)
	if err := cmp.Or(x.SeekOffsets(ctx, x.topic, ends, to), x.seekToLast(ctx, ends, bounds, to)); err != nil {
		return err
	}
	x.skipOlderRecords(ctx, bounds, x.conditions.times)
	for _, p := range slices.Sorted(slices.Values(x.selectedPartitions())) {
		b, ok := bounds[p]
		if !ok {
			return httpErrorf(http.StatusServiceUnavailable,
				"cannot export: %s-%d has no leader; select another partition with partition=",
				x.topic.Topic, p)
		}
		x.ranges = append(x.ranges, recordreader.Range{
			Topic: x.topic.Topic, Partition: p,
			Start: max(x.offsets[p], b.LogStartOffset), End: min(ends[p], b.HighWatermark),
		})
	}
	return nil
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
	err := x.scan(ctx, x.writeRecord)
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

// scan calls use with each matching record, until the limit.
func (x *exporter) scan(ctx context.Context, use func(*admin.Record) error) error {
	for chunk, err := range x.readRanges(ctx, x.topic, x.ranges, x.visible) {
		if err != nil {
			return err
		}
		for i := range chunk.Records {
			selected, err := x.selectRecord(ctx, chunk, i)
			if selected != nil {
				err = use(selected)
				x.summary.Records++
			}
			if err != nil || x.summary.Records == x.limit {
				return err
			}
		}
		if chunk.IsBlocked {
			x.summary.Blocked = append(x.summary.Blocked, x.ranges[chunk.Index].Partition)
		}
		x.flushIfIdle()
	}
	return nil
}

// selectRecord returns a record of chunk in the form in which it is exported, or nil if it does not match.
func (x *exporter) selectRecord(ctx context.Context, chunk *recordreader.Chunk, i int) (_ *admin.Record, err error) {
	if chunk.Records[i].Attrs.IsControl() {
		return nil, ctx.Err()
	}
	x.scanned.reset(chunk.Records[i])
	matches, unknown := x.match(ctx, x.conditions)
	if schema.MayBeDecodable(unknown) {
		return nil, fmt.Errorf("failed to filter the records of %s (to filter the raw bytes, add decode=false): %w",
			x.topic.Topic, unknown)
	}
	if !matches || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	r := &x.scanned.Record
	if x.showDecoded {
		x.decodeScanned(ctx)
	} else {
		r.DecodedKey, r.DecodedValue = admin.Decoded{}, admin.Decoded{}
	}
	if x.visible == entireLog && chunk.Transactions[i] != recordreader.Committed {
		r.Transaction = string(chunk.Transactions[i])
	}
	return r, nil
}

func (x *exporter) writeRecord(r *admin.Record) error {
	if x.format == "json" {
		return r.WriteJSON(x.out)
	}
	field, decoded := r.Value, &r.DecodedValue
	if x.format == "keys" {
		field, decoded = r.Key, &r.DecodedKey
	}
	if decoded.Err != nil { // Only a JSON line can hold the reason.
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
