package web

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/protocol"
)

const (
	// exportBuffer has so many bytes of an export before they are sent.
	exportBuffer = 64 << 10
	// exportWrite is how long a reader may take nothing. Behind a slow line he takes megabytes at once, and then nothing for a while.
	exportWrite = 2 * time.Minute
	// exportPause is the longest time that what is found waits for more: a proxy takes a broker that sends nothing for dead.
	exportPause = 10 * time.Second
)

// exportFormats are the formats, and how their files' names end.
func exportFormats() map[string]string {
	return map[string]string{"json": ".jsonl", "keys": ".keys", "values": ".values"}
}

// exporting writes a part of a topic while it reads it.
type exporting struct {
	*reading
	ends   map[int32]int64
	left   int64 // records that may still be written
	all    bool  // those of aborted and open transactions, too
	format string
	out    *bufio.Writer
	taker  *patient
	some   bool  // a record is written
	broken error // why a record is not
}

// export: ?from=oldest&to=newest&partition=0&q=text&limit=100&format=json|keys|values&uncommitted=true.
func export(ctx context.Context, c *clusterClient, r *http.Request) (func(context.Context, http.ResponseWriter), error) {
	q := r.URL.Query()
	limit, err := number(q, "limit", math.MaxInt64, 1, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	x := &exporting{left: limit, all: q.Get("uncommitted") == "true", format: cmp.Or(q.Get("format"), "json")}
	if exportFormats()[x.format] == "" {
		return nil, problemf(http.StatusBadRequest, "format=%s: it has to be json, keys or values", x.format)
	}
	q.Del("limit") // that of a page is another
	q.Set("bytes", "0")
	r.URL.RawQuery = q.Encode()
	var bounds map[int32]admin.OffsetRange
	if x.reading, bounds, err = onward(ctx, c, r); err != nil {
		return nil, err
	}
	if x.ends, err = c.ResolveOffsets(ctx, x.topic, cmp.Or(q.Get("to"), "newest")); err != nil {
		return nil, err
	}
	if !x.all {
		x.endAtStable(ctx)
	}
	for p := range x.at {
		_, ok := bounds[p]
		if _, also := x.ends[p]; !ok || !also {
			return nil, problemf(http.StatusServiceUnavailable, "%s-%d has no leader now, and its records would be missing: choose others with partition=", x.topic.Topic, p)
		}
	}
	x.choose(q.Get("q"))
	return x.run, nil
}

// choose has those records written that have a text, and none of them wait for long.
func (x *exporting) choose(q string) {
	text := []byte(q)
	x.wanted = func(_ int64, e *protocol.Record) bool { // control records never are
		if time.Since(x.taker.sent) > exportPause {
			x.flush()
		}
		return recordContains(e, text) // "" is in all
	}
}

// endAtStable ends each partition at its first open transaction, as for a consumer of committed records: what becomes of that one, and so
// what is behind it, will be known later. Partitions without a leader lose their end.
func (x *exporting) endAtStable(ctx context.Context) {
	stable := x.LastStableOffsets(ctx, x.topic)
	for p, end := range x.ends {
		if last, ok := stable[p]; ok {
			x.ends[p] = min(end, last)
		} else {
			delete(x.ends, p)
		}
	}
}

// run sends the records. An error once some of them are on their way breaks the connection: nobody is to take a part for the whole.
func (x *exporting) run(ctx context.Context, w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream") // what is in a record is never a page of this console
	if x.format == "json" {
		h.Set("Content-Type", "application/x-ndjson")
	}
	h.Set("Content-Disposition", "attachment; filename="+x.topic.Topic+exportFormats()[x.format]) // no topic's name needs quotes
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Accel-Buffering", "no") // else nginx keeps it, as large as it is
	x.taker = &patient{ResponseWriter: w, sent: time.Now()}
	x.out = bufio.NewWriterSize(x.taker, exportBuffer)
	err := x.write(ctx)
	switch {
	case err == nil:
		if x.out.Flush() == nil {
			return
		}
	case !x.taker.begun:
		h.Del("Content-Disposition")
		fail(w, err)
		return
	case x.format == "json": // who has it from a proxy may not notice the broken connection
		reason, _ := json.Marshal(admin.ErrorMessage(err))
		_, _ = fmt.Fprintf(x.out, `{"error":%s}`+"\n", reason)
		x.flush() // else the server throws away what it still has
	}
	panic(http.ErrAbortHandler)
}

// patient gives the reader of a long answer time for each part of it.
type patient struct {
	http.ResponseWriter
	begun bool
	sent  time.Time // when something was, or it began
}

func (p *patient) Write(b []byte) (int, error) {
	p.wait()
	return p.ResponseWriter.Write(b)
}

func (p *patient) wait() {
	p.begun, p.sent = true, time.Now()
	_ = http.NewResponseController(p.ResponseWriter).SetWriteDeadline(p.sent.Add(exportWrite)) // a test's recorder has none
}

// flush sends all that there is, and be it the headers alone. An error comes again: the reader has gone.
func (x *exporting) flush() {
	_ = x.out.Flush()
	x.taker.wait()
	_ = http.NewResponseController(x.taker.ResponseWriter).Flush()
}

// write goes through the partitions one after the other. It waits for leaders that change meanwhile.
func (x *exporting) write(ctx context.Context) error {
	for _, p := range slices.Sorted(maps.Keys(x.at)) {
		for failures := 0; x.at[p] < x.ends[p] && x.left > 0; {
			next, err := x.read(ctx, p, x.at[p], x.ends[p], x.put)
			if next > x.at[p] {
				failures = 0
			}
			x.at[p] = next
			switch code := new(kerr.Error); {
			case x.broken != nil:
				return x.broken
			case ctx.Err() != nil:
				return ctx.Err()
			case err == nil:
				continue
			case errors.As(err, &code) && !code.Retriable || failures == tailRetries:
				return err
			}
			failures++
			time.Sleep(tailPause)
			if x.topic, err = x.FindTopic(ctx, x.topic.Topic); err != nil {
				return err
			}
		}
	}
	return nil
}

// put writes a record, and says whether there may be more.
func (x *exporting) put(m *record) bool {
	switch {
	case m.Error != "":
		x.broken = fmt.Errorf("%s-%d from offset %d: %s", x.topic.Topic, m.Partition, m.Offset, m.Error)
		return false
	case !x.all && (m.Transaction == "aborted" || m.Transaction == "open"):
		return true
	case x.format == "json":
		r := admin.Record{
			Topic: x.topic.Topic, Partition: m.Partition, Offset: m.Offset, Time: m.Time,
			Key: m.whole.Key, Value: m.whole.Value, Headers: m.whole.AllHeaders(),
		}
		x.broken = r.WriteJSON(x.out)
	default:
		field := m.whole.Value
		if x.format == "keys" {
			field = m.whole.Key
		}
		if x.some {
			_ = x.out.WriteByte('\n') // between them: one alone is its bytes, and nothing else
		}
		_, x.broken = x.out.Write(field)
	}
	x.some = true
	x.left--
	return x.broken == nil && x.left > 0
}
