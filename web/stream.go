package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"minikafka/admin"
	"minikafka/internal/limit"
	"minikafka/protocol"
)

const (
	// streamWrite is how long a reader may take nothing.
	streamWrite = 10 * time.Second
	// tailPause is between two looks at the end of a topic.
	tailPause = 500 * time.Millisecond
	// tailRetries are looks in a row that may fail, while partitions have no leader.
	tailRetries = 20
	// searchTime is the longest search; it says where it has ended.
	searchTime = 10 * time.Minute
	// progressPause is between two reports of a search.
	progressPause = 200 * time.Millisecond
)

// streams is the table of requests that go on: see docs/guides/console.md.
func streams() map[string]stream {
	return map[string]stream{
		"GET /api/v1/topics/{topic}/tail":   {tail, 4, 2},
		"GET /api/v1/topics/{topic}/search": {search, 2, 1}, // both share a processor
		"GET /api/v1/topics/{topic}/export": {export, 2, 1}, // it waits for its reader, who may take long
	}
}

// stream is a request that goes on.
type stream struct {
	// begin makes the checks, whose error is an ordinary answer. What it returns answers until it ends.
	begin func(ctx context.Context, c *clusterClient, r *http.Request) (func(context.Context, http.ResponseWriter), error)
	most  int // at once
	own   int // of one user, or of one address without a log-in
}

// events are sent to one reader.
type events struct {
	w     http.ResponseWriter
	flush *http.ResponseController
}

// sending answers with server-sent events.
func sending(run func(context.Context, *events) error) func(context.Context, http.ResponseWriter) {
	return func(ctx context.Context, w http.ResponseWriter) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Accel-Buffering", "no") // else nginx keeps events until it has many
		e := &events{w, http.NewResponseController(w)}
		if err := run(ctx, e); err != nil && ctx.Err() == nil {
			_ = e.send("problem", admin.ErrorMessage(err)) // or the reader has gone
		}
	}
}

func (e *events) send(name string, data any) error {
	body, err := json.Marshal(data)
	if err != nil {
		return err
	}
	_ = e.flush.SetWriteDeadline(time.Now().Add(streamWrite)) // a test's recorder has none
	if _, err := fmt.Fprintf(e.w, "event: %s\ndata: %s\n\n", name, body); err != nil {
		return err
	}
	return e.flush.Flush()
}

func (c *Console) stream(s stream) http.Handler {
	open := limit.NewKeyed(s.most, s.own)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, err := c.visitor(r)
		if err != nil {
			fail(w, err)
			return
		}
		over, ok := open.TryAcquire(who.name(r))
		if !ok {
			fail(w, problemf(http.StatusServiceUnavailable, "this broker has %d places for this, %d of them for you, and they are taken: close another one, or wait until it ends", s.most, s.own))
			return
		}
		defer over()
		client, done, err := c.connect(who)
		if err != nil {
			fail(w, err)
			return
		}
		defer func() {
			done()
			c.session(r) // is used until now
		}()
		ctx, cancel := context.WithTimeout(r.Context(), requestTime)
		defer cancel()
		run, err := s.begin(ctx, client, r)
		if err != nil {
			fail(w, err)
			return
		}
		run(r.Context(), w)
	})
}

type skipped struct {
	Offsets int64 `json:"offsets"`
}

// tail sends new records as they come. Where there are more than a page each time, it leaves the older ones out and says how many.
func tail(ctx context.Context, c *clusterClient, r *http.Request) (func(context.Context, http.ResponseWriter), error) {
	read, _, err := newReading(ctx, c, r)
	if err != nil {
		return nil, err
	}
	read.older = false // from the newest, on
	return sending(read.follow), nil
}

// follow sends what is new until its reader has gone.
func (r *reading) follow(ctx context.Context, e *events) error {
	if err := e.send("records", []*record{}); err != nil {
		return err
	}
	for failures := 0; ; {
		over, records, err := r.news(ctx)
		switch {
		case err == nil:
			failures = 0
		case failures == tailRetries:
			return err
		default:
			failures++
		}
		if err := e.sendNews(over, records); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(tailPause):
		}
	}
}

func (e *events) sendNews(over int64, records []*record) error {
	if over > 0 {
		if err := e.send("skipped", skipped{over}); err != nil {
			return err
		}
	}
	if len(records) > 0 {
		return e.send("records", records)
	}
	return nil
}

// news are the records behind the cursor, and over how many offsets it went to show the newest ones.
func (r *reading) news(ctx context.Context) (over int64, records []*record, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	t, err := r.FindTopic(ctx, r.topic.Topic) // partitions get other leaders, and topics are deleted
	if err != nil {
		return 0, nil, err
	}
	r.topic = t
	bounds, err := r.ClampOffsets(ctx, t, r.at)
	if err != nil {
		return 0, nil, err
	}
	over = r.skip(bounds)
	page, err := r.page(ctx, bounds)
	if err != nil {
		return over, nil, err
	}
	return over, page.Records, nil
}

// skip moves the cursor towards the end, so that a page reaches it, and returns over how many offsets.
func (r *reading) skip(bounds map[int32]admin.OffsetRange) (left int64) {
	waiting := map[int32]int64{}
	var all int64
	for p, e := range bounds {
		waiting[p] = e.HighWatermark - r.at[p]
		all += waiting[p]
	}
	if all <= int64(r.limit) {
		return 0
	}
	for p, n := range waiting { // each keeps its share
		if n == 0 {
			continue
		}
		over := n - max(n*int64(r.limit)/all, 1)
		r.at[p] += over
		left += over
	}
	return left
}

type progress struct {
	Searched int64  `json:"searched"` // offsets
	Total    int64  `json:"total"`
	Found    int    `json:"found"`
	Done     bool   `json:"done"`
	Next     string `json:"next"` // with Done: ?cursor= that goes on, where limit records were found or searchTime is over; "": all is searched
}

// searching looks for text in a topic.
type searching struct {
	*reading
	text   []byte
	ends   map[int32]int64
	events *events
	report progress
	told   time.Time // when the last report was sent
	begin  int64     // of the partition, less what was searched before it
	found  []*record // since then
}

// onward is a reading that goes on from the oldest record, or another place.
func onward(ctx context.Context, c *clusterClient, r *http.Request) (*reading, map[int32]admin.OffsetRange, error) {
	if q := r.URL.Query(); !q.Has("from") {
		q.Set("from", "oldest")
		r.URL.RawQuery = q.Encode()
	}
	read, bounds, err := newReading(ctx, c, r)
	if err != nil {
		return nil, nil, err
	}
	if read.older {
		return nil, nil, problemf(http.StatusBadRequest, "it begins at the oldest record, an offset or a time, and goes on from there")
	}
	return read, bounds, nil
}

// search reads a topic from its oldest record on, and sends those that have q in their key, value or a header.
func search(ctx context.Context, c *clusterClient, r *http.Request) (func(context.Context, http.ResponseWriter), error) {
	q := r.URL.Query().Get("q")
	if q == "" {
		return nil, problemf(http.StatusBadRequest, "q is missing: the text to search for")
	}
	read, bounds, err := onward(ctx, c, r)
	if err != nil {
		return nil, err
	}
	s := &searching{reading: read, text: []byte(q), ends: map[int32]int64{}}
	read.wanted, read.processor = s.matches, c.searching
	for p, e := range bounds {
		s.ends[p] = e.HighWatermark
		s.report.Total += e.HighWatermark - read.at[p]
	}
	return sending(s.run), nil
}

func (s *searching) matches(offset int64, r *protocol.Record) bool {
	if offset%1024 == 0 && time.Since(s.told) > progressPause {
		s.report.Searched = offset - s.begin
		s.tellOutOfTurn()
	}
	return recordContains(r, s.text)
}

// tellOutOfTurn lets others search meanwhile: the reader may take his time. The next fetch notices when he has gone.
func (s *searching) tellOutOfTurn() {
	s.processor.Unlock()
	defer s.processor.Lock()
	_ = s.tell()
}

// has says that a record has a text in its key, its value or that of a header.
func recordContains(e *protocol.Record, text []byte) bool {
	if bytes.Contains(e.Value, text) || bytes.Contains(e.Key, text) {
		return true
	}
	for _, value := range e.AllHeaders() {
		if bytes.Contains(value, text) {
			return true
		}
	}
	return false
}

// run goes through the partitions one after the other.
func (s *searching) run(ctx context.Context, e *events) error {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	s.events, s.told = e, time.Now()
	for _, p := range slices.Sorted(maps.Keys(s.ends)) {
		if s.report.Found == s.limit {
			break
		}
		begin, before := s.at[p], s.report.Searched
		s.begin = begin - before
		next, err := s.read(ctx, p, begin, s.ends[p], func(m *record) bool {
			s.found = append(s.found, m)
			s.report.Found++
			return s.report.Found < s.limit
		})
		s.at[p], s.report.Searched = next, before+next-begin
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			break
		}
		if err != nil {
			return err
		}
	}
	s.report.Done = true
	if s.report.Searched < s.report.Total {
		s.report.Next = s.cursor()
	}
	return s.tell()
}

// tell sends what was found since the last time, and how far the search is.
func (s *searching) tell() error {
	s.told = time.Now()
	if len(s.found) > 0 {
		if err := s.events.send("records", s.found); err != nil {
			return err
		}
		s.found = nil
	}
	return s.events.send("progress", s.report)
}
