package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"minikafka/internal/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/limit"
	"minikafka/protocol"
)

const (
	// eventWriteTimeout is the write deadline for one server-sent event.
	eventWriteTimeout = 10 * time.Second
	// pollInterval is the delay between live tail polls and between export retries.
	pollInterval = 500 * time.Millisecond
	// maxReadRetries limits consecutive retries of a tail or export, for example during a leader
	// election.
	maxReadRetries = 20
)

// streamRoutes returns the streaming endpoints by URL pattern. See docs/reference/console.md.
func streamRoutes() map[string]streamRoute {
	return map[string]streamRoute{
		"GET /api/v1/topics/{topic}/tail": {startTail, 4, 2},
		// Concurrent searches share one CPU.
		"GET /api/v1/topics/{topic}/search": {startSearch, 2, 1},
		// Allow one export per caller, so that a single slow client cannot block all other exports.
		"GET /api/v1/topics/{topic}/export": {startExport, 2, 1},
	}
}

// streamRoute describes a long-running endpoint and its concurrency limits.
type streamRoute struct {
	// start validates the request and returns the function that streams the response. Its errors
	// are sent as regular JSON error responses.
	start func(
		ctx context.Context, c *clusterClient, r *http.Request,
	) (func(context.Context, http.ResponseWriter), error)
	maxTotal int // Limit on open streams across all callers.
	// maxPerCaller limits the open streams of one logged-in user or anonymous client address.
	maxPerCaller int
}

// sseWriter writes server-sent events to one client.
type sseWriter struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	gaps       []string // The messages of the last "incomplete" event.
}

// serveSSE adapts run to a server-sent event response. An error from run is sent as a "problem"
// event.
func serveSSE(run func(context.Context, *sseWriter) error) func(context.Context, http.ResponseWriter) {
	return func(ctx context.Context, w http.ResponseWriter) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Accel-Buffering", "no") // Keep nginx from buffering events.
		e := &sseWriter{w: w, controller: http.NewResponseController(w)}
		err := run(ctx, e)
		if ctx.Err() != nil {
			err = context.Cause(ctx) // context.Canceled if the client has disconnected.
		}
		isDisconnect := ctx.Err() != nil && !errors.As(err, new(*httpError))
		if err != nil && !isDisconnect {
			// The error is ignored because sending fails only if the client is no longer reading.
			_ = e.send("problem", admin.ErrorMessage(err))
		}
	}
}

func (e *sseWriter) send(name string, data any) error {
	body, err := json.Marshal(data)
	if err != nil {
		return err
	}
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = e.controller.SetWriteDeadline(time.Now().Add(eventWriteTimeout))
	if _, err := fmt.Fprintf(e.w, "event: %s\ndata: %s\n\n", name, body); err != nil {
		return err
	}
	return e.controller.Flush()
}

// sendGaps sends an "incomplete" event, which replaces the previous one, if the gaps have changed.
func (e *sseWriter) sendGaps(gaps admin.Gaps) error {
	messages := gaps.Messages()
	if slices.Equal(messages, e.gaps) {
		return nil
	}
	e.gaps = messages
	return e.send("incomplete", messages)
}

func (c *Console) streamHandler(s streamRoute) http.Handler {
	limiter := limit.NewKeyed(s.maxTotal, s.maxPerCaller)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := c.identifyCaller(r)
		if err != nil {
			writeError(w, err)
			return
		}
		releasePermit, ok := limiter.TryAcquire(caller.limiterKey(r))
		if !ok {
			writeError(w, httpErrorf(http.StatusServiceUnavailable,
				"too many concurrent streams of this type (limit %d per broker, %d per caller); close one or retry later",
				s.maxTotal, s.maxPerCaller))
			return
		}
		defer releasePermit()
		client, release, err := c.acquireClient(caller)
		if err != nil {
			writeError(w, err)
			return
		}
		defer func() {
			release()
			c.touchSession(r) // The session's idle timeout starts when the stream ends.
		}()
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		run, err := s.start(ctx, client, r)
		if err != nil {
			writeError(w, err)
			return
		}
		streamCtx, stop := context.WithCancelCause(r.Context())
		defer stop(nil)
		go func(r *http.Request) { stop(c.awaitAccessLoss(r, caller.session)) }(r.Clone(streamCtx))
		run(streamCtx, w)
	})
}

// awaitAccessLoss returns the error that a new request like r would get, as soon as there is one,
// or nil when r's context is done. s is nil for an anonymous caller.
func (c *Console) awaitAccessLoss(r *http.Request, s *session) (err error) {
	check := c.authorizeAnonymous
	closed := (<-chan struct{})(nil)
	if s != nil {
		check = func(r *http.Request) error { return c.checkSession(s, r) }
		closed = s.closed
	}
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for ; err == nil; err = check(r) {
		select {
		case <-r.Context().Done():
			return nil
		case <-closed:
		case <-ticker.C:
		}
	}
	return err
}

type skippedOffsetsEvent struct {
	Offsets int64 `json:"offsets"`
}

// liveTail follows the end of a topic.
type liveTail struct {
	*topicReader
	// behind is true if the last poll filled its page or timed out. A tail with a filter skips
	// records only then, because most of the records between two polls may not match.
	behind bool
}

// startTail returns a stream of the newly produced records that pass the request's filter. If more
// than a page arrives between polls, it skips the older records and reports the count.
func startTail(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	conditions, err := parseRecordFilter(r.URL.Query())
	if err != nil {
		return nil, err
	}
	reader, _, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	reader.reverse = false // Read forward from the high watermark.
	if !conditions.isEmpty() {
		reader.filter = func(ctx context.Context, timestamp int64, _ *protocol.Record) bool {
			return reader.matchOrReport(ctx, conditions, timestamp)
		}
		reader.scanLock = c.searchMu
	}
	return serveSSE((&liveTail{topicReader: reader}).streamNewRecords), nil
}

// streamNewRecords polls for new records and sends them until the client disconnects.
func (r *liveTail) streamNewRecords(ctx context.Context, e *sseWriter) error {
	if err := e.send("records", []*recordView{}); err != nil {
		return err
	}
	for failures := 0; ; {
		skipCount, records, err := r.pollNewRecords(ctx)
		switch {
		case err == nil:
			failures = 0
		case failures == maxReadRetries:
			return err
		default:
			failures++
		}
		// The gaps of an interrupted poll would blame the brokers. A logout closes the client before ctx is done.
		if ctx.Err() == nil && r.raw.Context().Err() == nil {
			if err := e.sendGaps(r.Gaps()); err != nil {
				return err
			}
		}
		if err := e.sendTailUpdate(skipCount, records); err != nil {
			return err
		}
		if !kclient.Sleep(ctx, pollInterval) {
			return nil
		}
	}
}

func (e *sseWriter) sendTailUpdate(skipCount int64, records []*recordView) error {
	if skipCount > 0 {
		if err := e.send("skipped", skippedOffsetsEvent{skipCount}); err != nil {
			return err
		}
	}
	if len(records) > 0 {
		return e.send("records", records)
	}
	return nil
}

// pollNewRecords returns the newest page of records after the cursor, and the number of offsets
// skipped to reach it.
func (r *liveTail) pollNewRecords(ctx context.Context) (skipCount int64, records []*recordView, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Refresh the metadata to detect leader changes and topic deletion.
	t, err := r.FindTopic(ctx, r.topic.Topic)
	if err != nil {
		return 0, nil, err
	}
	r.topic = t
	ranges, err := r.clampCursor(ctx)
	if err != nil {
		return 0, nil, err
	}
	r.ClearGaps()
	r.RecordGaps(r.scanned.gaps...) // The records that were not searched are not read again.
	r.recordSkippedPartitions(ranges)
	if r.filter == nil || r.behind {
		skipCount = r.skipToLastPage(ranges)
	}
	page, err := r.readPage(ctx, ranges)
	if err != nil {
		r.behind = ctx.Err() != nil
		return skipCount, nil, err
	}
	r.behind = len(page.Records) == r.limit
	return skipCount, page.Records, nil
}

// skipToLastPage advances the cursor to about one page before the high watermarks and returns the
// number of offsets skipped.
func (r *topicReader) skipToLastPage(ranges map[int32]admin.OffsetRange) (totalSkipped int64) {
	lag := map[int32]int64{}
	var totalLag int64
	for p, e := range ranges {
		lag[p] = e.HighWatermark - r.offsets[p]
		totalLag += lag[p]
	}
	if totalLag <= int64(r.limit) {
		return 0
	}
	for p, n := range lag { // Divide the page among the partitions in proportion to their lag.
		if n == 0 {
			continue
		}
		skipCount := n - max(n*int64(r.limit)/totalLag, 1)
		r.offsets[p] += skipCount
		totalSkipped += skipCount
	}
	return totalSkipped
}
