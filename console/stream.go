package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"minikafka/admin"
	"minikafka/internal/lib/limit"
)

// eventWriteTimeout is the write deadline for one server-sent event.
const eventWriteTimeout = 10 * time.Second

// streamRoutes returns the streaming endpoints by URL pattern. See docs/reference/console.md.
func streamRoutes() map[string]streamRoute {
	return map[string]streamRoute{
		"GET /api/v1/topics/{topic}/tail": {startTail, pageParameters + filterParameters + "topicId endCursor ", 4, 2},
		// The filters of concurrent searches share one CPU.
		"GET /api/v1/topics/{topic}/search": {startSearch, pageParameters + filterParameters, 2, 1},
		// One page can run two queries, for its table and for a count. The third is for another caller.
		"GET /api/v1/topics/{topic}/query": {startQuery, queryParameters + "bytes countBy sum ", 3, 2},
		// Allow one export per caller, so that a single slow client cannot block all other exports.
		"GET /api/v1/topics/{topic}/export": {startExport, queryParameters + "format select summary ", 2, 1},
	}
}

// streamRoute describes a long-running endpoint and its concurrency limits.
type streamRoute struct {
	// start validates the request and returns the function that streams the response. Its errors
	// are sent as regular JSON error responses.
	start func(
		ctx context.Context, c *clusterClient, r *http.Request,
	) (func(context.Context, http.ResponseWriter), error)
	parameters parameters
	maxTotal   int // Limit on open streams across all callers.
	// maxPerCaller limits the open streams of one logged-in user or anonymous client address.
	maxPerCaller int
}

// sseWriter writes server-sent events to one client.
type sseWriter struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	gaps       []string // The messages of the last "incomplete" event.
	hasFailed  bool     // The client has stopped reading.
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

func (e *sseWriter) send(name string, data any) error { return e.sendWithID(name, "", data) }

func (e *sseWriter) sendWithID(name, id string, data any) error {
	body, err := json.Marshal(data)
	if err != nil {
		return err
	}
	if id != "" {
		body = append(body, "\nid: "+id...)
	}
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = e.controller.SetWriteDeadline(time.Now().Add(eventWriteTimeout))
	if _, err = fmt.Fprintf(e.w, "event: %s\ndata: %s\n\n", name, body); err == nil {
		err = e.controller.Flush()
	}
	e.hasFailed = err != nil
	return err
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
		if err == nil {
			err = s.parameters.prepare(r)
		}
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
