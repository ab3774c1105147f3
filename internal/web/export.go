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
	"minikafka/internal/admin/schema"
	"minikafka/internal/kclient"
	"minikafka/protocol"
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

// exporter streams a range of a topic to an HTTP response.
type exporter struct {
	*topicReader
	endOffsets         map[int32]int64
	remaining          int64 // Number of records left before the limit is reached.
	includeUncommitted bool  // Also export records of aborted and open transactions.
	format             string
	out                *bufio.Writer
	response           *deadlineWriter
	wroteRecord        bool  // Whether at least one record has been written.
	err                error // Decode or write error that stops the export.
}

// startExport validates an export request and returns the function that streams it. The query
// parameters are from, to, partition, limit, format, uncommitted, decode and those of a recordFilter.
func startExport(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	q := r.URL.Query()
	limit, err := parseIntParam(q, "limit", math.MaxInt64, 1, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	x := &exporter{
		remaining:          limit,
		includeUncommitted: q.Get("uncommitted") == "true",
		format:             cmp.Or(q.Get("format"), "json"),
	}
	if exportFileExtensions()[x.format] == "" {
		return nil, httpErrorf(http.StatusBadRequest, "invalid format=%s: must be json, keys or values", x.format)
	}
	conditions, err := parseRecordFilter(q)
	if err != nil {
		return nil, err
	}
	// Remove the export's limit parameter, which newTopicReader would parse as a page size.
	q.Del("limit")
	q.Set("bytes", "0")
	r.URL.RawQuery = q.Encode()
	defaultToOldest(r)
	var ranges map[int32]admin.OffsetRange
	x.topicReader, ranges, err = newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if x.reverse {
		return nil, httpErrorf(http.StatusBadRequest,
			"an export reads forward: from must be oldest, an offset or a timestamp")
	}
	x.endOffsets, err = c.ResolveOffsets(ctx, x.topic, cmp.Or(q.Get("to"), "newest"))
	if err != nil {
		return nil, err
	}
	if !x.includeUncommitted {
		x.limitToLastStableOffsets(ctx)
	}
	for _, p := range x.selectedPartitions() {
		_, ok := ranges[p]
		if _, hasEnd := x.endOffsets[p]; !ok || !hasEnd {
			return nil, httpErrorf(http.StatusServiceUnavailable,
				"cannot export: %s-%d has no leader; select another partition with partition=",
				x.topic.Topic, p)
		}
	}
	x.showDecoded = q.Get("decode") == "true" // An export is raw by default, so that it can be produced again.
	x.setFilter(conditions)
	return x.run, nil
}

// setFilter restricts the export to the matching records. The filter also flushes the output
// periodically, so that sparse matches are not delayed.
func (x *exporter) setFilter(conditions *recordFilter) {
	// Setting a filter also excludes control records.
	x.filter = func(ctx context.Context, timestamp int64, _ *protocol.Record) bool {
		if time.Since(x.response.lastWrite) > exportFlushInterval {
			x.flush()
		}
		matches, unknown := x.match(ctx, conditions, timestamp)
		if schema.MayBeDecodable(unknown) {
			x.err = fmt.Errorf("failed to filter the records of %s (to filter the raw bytes, add decode=false): %w",
				x.topic.Topic, unknown)
			return true // writeRecord stops the export.
		}
		return matches
	}
}

// limitToLastStableOffsets caps each partition's end offset at its last stable offset, as for a
// read_committed consumer, because the outcome of an open transaction is not known yet. Leaderless
// partitions are removed from endOffsets.
func (x *exporter) limitToLastStableOffsets(ctx context.Context) {
	stable := x.LastStableOffsets(ctx, x.topic)
	for p, end := range x.endOffsets {
		if last, ok := stable[p]; ok {
			x.endOffsets[p] = min(end, last)
		} else {
			delete(x.endOffsets, p)
		}
	}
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
	err := x.writePartitions(ctx)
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

// writePartitions exports the partitions sequentially, retrying across leader changes.
func (x *exporter) writePartitions(ctx context.Context) error {
	for _, p := range slices.Sorted(maps.Keys(x.offsets)) {
		for failures := 0; x.offsets[p] < x.endOffsets[p] && x.remaining > 0; {
			next, err := x.readRange(ctx, p, x.offsets[p], x.endOffsets[p], x.writeRecord)
			if next > x.offsets[p] {
				failures = 0
			}
			x.offsets[p] = next
			switch {
			case x.err != nil:
				return x.err
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case err == nil:
				continue
			case kclient.IsRejection(err) || failures == maxReadRetries:
				return err
			}
			failures++
			if !kclient.Sleep(ctx, pollInterval) {
				return context.Cause(ctx)
			}
			x.topic, err = x.FindTopic(ctx, x.topic.Topic)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRecord writes one record and reports whether the export should continue.
func (x *exporter) writeRecord(m *recordView) bool {
	key, value := &x.scanned.DecodedKey, &x.scanned.DecodedValue
	if !x.showDecoded {
		*key, *value = admin.Decoded{}, admin.Decoded{}
	}
	field, decoded := x.scanned.Value, value
	if x.format == "keys" {
		field, decoded = x.scanned.Key, key
	}
	isUncommitted := m.Transaction == "aborted" || m.Transaction == "open"
	switch {
	case x.err != nil:
		return false
	case m.Error != "":
		x.err = fmt.Errorf("failed to read %s-%d at offset %d: %s", x.topic.Topic, m.Partition, m.Offset, m.Error)
		return false
	case isUncommitted && !x.includeUncommitted:
		return true
	case x.format != "json" && decoded.Err != nil: // Only a JSON line can hold the reason.
		x.err = fmt.Errorf("failed to decode %s-%d at offset %d: %w", x.topic.Topic, m.Partition, m.Offset, decoded.Err)
		return false
	case x.format == "json":
		r := admin.Record{
			Topic: x.topic.Topic, Partition: m.Partition, Offset: m.Offset, Timestamp: m.Timestamp,
			Key: m.source.Key, Value: m.source.Value, Headers: m.source.AllHeaders(),
			DecodedKey: *key, DecodedValue: *value,
		}
		if m.Transaction == "aborted" || m.Transaction == "open" {
			r.Transaction = m.Transaction
		}
		x.err = r.WriteJSON(x.out)
	default:
		if decoded.JSON != nil {
			field = decoded.JSON
		}
		if x.wroteRecord {
			// Newlines only separate records, so a single-record export is byte-exact.
			_ = x.out.WriteByte('\n')
		}
		_, x.err = x.out.Write(field)
	}
	x.wroteRecord = true
	x.remaining--
	return x.err == nil && x.remaining > 0
}
