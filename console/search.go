package console

import (
	"context"
	"errors"
	"net/http"
	"time"
)

const (
	// searchTimeout bounds a search. A search that times out returns a cursor to resume from.
	searchTimeout = 10 * time.Minute
	// progressInterval is the minimum time between a search's progress events.
	progressInterval = 200 * time.Millisecond
)

type searchProgress struct {
	Searched int64 `json:"searched"` // Number of offsets scanned so far.
	Total    int64 `json:"total"`
	Found    int   `json:"found"`
	Done     bool  `json:"done"`
	// Cursor to resume from if the search stopped at the record limit or timed out. Empty
	// otherwise.
	Next string `json:"next"`
	// MissingField is a path of the filter that none of the scanned records has.
	MissingField string `json:"missingField,omitempty"`
	// Warnings is that of the querySummary of a query.
	Warnings []string `json:"warnings,omitempty"`
}

// startSearch returns a stream of the records that pass the request's filter.
func startSearch(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	defaultToOldest(r)
	reader, bounds, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if err := reader.initFilter(r.URL.Query()); err != nil {
		return nil, err
	}
	if !reader.isFiltered() {
		return nil, httpErrorf(http.StatusBadRequest,
			"missing query parameter q (the search text), key, header, field, since or until")
	}
	reader.skipOlderRecords(ctx, bounds)
	reader.capPageSize(ctx, bounds)
	reader.scanLock = c.searchMu
	return serveSSE(reader.newMerger(bounds).search), nil
}

// search sends matches and progress events until the record limit or the timeout.
func (m *merger) search(ctx context.Context, e *sseWriter) error {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	if err := e.sendGaps(m.Gaps()); err != nil {
		return err
	}
	var pending []*recordView
	for lastProgress := time.Now(); !m.isDone(); {
		if time.Since(lastProgress) > progressInterval {
			if err := m.sendProgress(e, pending, searchProgress{}); err != nil {
				return err
			}
			pending, lastProgress = nil, time.Now()
		}
		released, err := m.scanRound(ctx)
		pending = append(pending, released...)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			break
		} else if err != nil {
			return err
		}
	}
	final := searchProgress{Done: true, MissingField: m.matcher.Filter.MissingField()}
	if m.hasMore() {
		final.Next = m.formatCursor()
	}
	return m.sendProgress(e, pending, final)
}

// sendProgress sends matches, followed by progress with the current counts.
func (m *merger) sendProgress(e *sseWriter, matches []*recordView, progress searchProgress) error {
	if err := e.sendGaps(m.Gaps()); err != nil {
		return err
	}
	if len(matches) > 0 {
		if err := e.send("records", matches); err != nil {
			return err
		}
	}
	progress.Searched, progress.Total, progress.Found = m.searched, m.total, m.found
	return e.send("progress", progress)
}
