package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
)

const (
	// pollInterval is the delay between the polls of a live tail.
	pollInterval = 500 * time.Millisecond
	// maxTailRetries limits the consecutive failed polls of a tail, for example during a leader election.
	maxTailRetries = 20
	// maxTailBacklog is the number of records that a poll sends before the tail skips any. It fills the UI's table.
	maxTailBacklog = 2000
)

type skippedOffsetsEvent struct {
	Offsets int64 `json:"offsets"`
}

// liveTail follows the end of a topic. Every offset after its start is either scanned or reported as skipped. The ID
// of each event that moves the cursor is that cursor, with which another request continues.
type liveTail struct {
	*topicReader
	followsAll bool // Partitions that the cursor lacks are read from their start.
	maxBacklog int
	// end, if not nil, holds the offsets at which the stream ends. A partition that it lacks is not read.
	end map[int32]int64
	// isBehind is true if the last poll reached maxBacklog or timed out. A tail with a filter skips
	// records only then, because most of the records between two polls may not match.
	isBehind   bool
	sentCursor string
}

// startTail returns a stream of the newly produced records that pass the request's filter.
func startTail(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	q := r.URL.Query()
	if err := c.checkTopicID(ctx, r.PathValue("topic"), q.Get("topicId")); err != nil {
		return nil, err
	}
	reader, bounds, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	reader.reverse = false // Read forward from the high watermark.
	if reader.requested != nil {
		reader.offsets = reader.requested // The first poll reports the records that were deleted since.
	}
	t := &liveTail{topicReader: reader, followsAll: !q.Has("partition")}
	if err := cmp.Or(t.initFilter(q), t.initEnd(ctx, q)); err != nil {
		return nil, err
	}
	t.maxBacklog = min(maxTailBacklog, reader.capPageSize(ctx, bounds))
	if t.isFiltered() {
		t.scanLock = c.searchMu
	}
	return serveSSE(t.run), nil
}

// initEnd reads the parameter endCursor, with which a paused tail reads its records again.
func (t *liveTail) initEnd(ctx context.Context, q url.Values) error {
	body, err := readBodyOf(ctx)
	if err != nil {
		return err
	}
	switch end := cmp.Or(q.Get("endCursor"), body.EndCursor); end {
	case "":
	case "newest":
		_, ends := t.ListBounds(ctx, kadm.TopicDetails{t.topic.Topic: t.topic})
		t.end = map[int32]int64{}
		maps.Copy(t.end, ends[t.topic.Topic])
	default:
		t.end, _, err = t.parseCursor("endCursor", end)
	}
	return err
}

// run polls for new records and sends them until the client disconnects or the cursor reaches t.end.
func (t *liveTail) run(ctx context.Context, e *sseWriter) error {
	if err := t.send(e, "records", []*recordView{}); err != nil {
		return err
	}
	for failures := 0; ; {
		err := t.poll(ctx, e)
		switch {
		case err == nil && t.end != nil && !t.isBehind:
			return t.send(e, "end", struct{}{})
		case err == nil:
			failures = 0
		case failures == maxTailRetries || e.hasFailed || errors.As(err, new(*httpError)):
			return err
		default:
			failures++
		}
		if !kclient.Sleep(ctx, pollInterval) {
			return nil
		}
	}
}

func (t *liveTail) send(e *sseWriter, name string, data any) error {
	t.sentCursor = t.formatCursor()
	return e.sendWithID(name, t.sentCursor, data)
}

// poll sends the records between the cursor and the high watermarks.
func (t *liveTail) poll(streamCtx context.Context, e *sseWriter) error {
	ctx, cancel := context.WithTimeout(streamCtx, requestTimeout)
	defer cancel()
	bounds, skipped, err := t.refresh(ctx)
	skipped, t.deletedOffsets = skipped+t.deletedOffsets, 0
	if skipped > 0 {
		if err := t.send(e, "skipped", skippedOffsetsEvent{skipped}); err != nil {
			return err
		}
	}
	for sent, hasMore := 0, true; err == nil && hasMore; {
		var page []*recordView
		page, err = t.newMerger(bounds).readPage(ctx)
		// The gaps of an interrupted poll would blame the brokers. A logout closes the client before ctx is done.
		if streamCtx.Err() == nil && t.raw.Context().Err() == nil {
			if err := e.sendGaps(t.Gaps()); err != nil {
				return err
			}
		}
		if len(page) > 0 {
			if err := t.send(e, "records", page); err != nil {
				return err
			}
		}
		sent += len(page)
		t.isBehind = ctx.Err() != nil || sent > t.maxBacklog
		hasMore = len(page) == t.limit && !t.isBehind
	}
	if err == nil && t.formatCursor() != t.sentCursor {
		return t.send(e, "position", struct{}{})
	}
	return err
}

// refresh updates the partitions and their leaders. It returns their bounds, and the number of offsets past which it
// has moved the cursor.
func (t *liveTail) refresh(ctx context.Context) (bounds map[int32]admin.OffsetRange, skipped int64, _ error) {
	topic, err := t.FindTopic(ctx, t.topic.Topic)
	if err != nil {
		return nil, 0, err
	}
	if topic.ID != t.topic.ID {
		return nil, 0, changedError("topic %s was deleted and created again", topic.Topic)
	}
	t.topic = topic
	for p := range topic.Partitions {
		if _, ok := t.offsets[p]; t.followsAll && !ok && !slices.Contains(t.unresolved, p) {
			t.offsets[p] = 0
		}
	}
	before := maps.Clone(t.offsets)
	bounds, err = t.clampCursor(ctx)
	if err == nil {
		t.ClearGaps()
		t.RecordGaps(t.decodeGaps...) // The records that were not searched are not read again.
		t.recordSkippedPartitions(bounds)
		t.limitToEnd(bounds)
		if !t.isFiltered() || t.isBehind {
			t.limitBacklog(bounds)
		}
	}
	for p, offset := range before {
		skipped += max(t.offsets[p]-offset, 0)
	}
	return bounds, skipped, err
}

// limitToEnd lowers the high watermarks in bounds to t.end, but not below the cursor.
func (t *liveTail) limitToEnd(bounds map[int32]admin.OffsetRange) {
	if t.end == nil {
		return
	}
	for p, b := range bounds {
		b.HighWatermark = max(min(b.HighWatermark, t.end[p]), t.offsets[p])
		bounds[p] = b
	}
}

// limitBacklog advances the cursor to about maxBacklog offsets before the high watermarks.
func (t *liveTail) limitBacklog(bounds map[int32]admin.OffsetRange) {
	var backlog int64
	for p, b := range bounds {
		backlog += b.HighWatermark - t.offsets[p]
	}
	if backlog <= int64(t.maxBacklog) {
		return
	}
	for p, b := range bounds { // Each partition keeps the same fraction of its backlog.
		if lag := b.HighWatermark - t.offsets[p]; lag > 0 {
			t.offsets[p] = b.HighWatermark - max(lag*int64(t.maxBacklog)/backlog, 1)
		}
	}
}
