package web

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"minikafka/internal/admin"
	"minikafka/protocol"
)

const (
	// searchTimeout bounds a search. A search that times out returns a cursor to resume from.
	searchTimeout = 10 * time.Minute
	// progressInterval is the minimum time between a search's progress events.
	progressInterval = 200 * time.Millisecond
	// targetWindowBytes is the record data that a search aims to scan in one offset window. It is
	// several fetch responses, because the rest of a window's last response is discarded.
	targetWindowBytes = 8 << 20
	// minRecordBytes is counted for each record in addition to its key and value.
	minRecordBytes = 32
)

type searchProgress struct {
	Searched int64 `json:"searched"` // Number of offsets scanned so far.
	Total    int64 `json:"total"`
	Found    int   `json:"found"`
	Done     bool  `json:"done"`
	// Cursor to resume from if the search stopped at the record limit or timed out. Empty
	// otherwise.
	Next string `json:"next"`
}

// topicSearch scans a topic's partitions in offset windows and merges their matches by timestamp,
// in either direction. It always scans the partition that is furthest behind, and sends a match
// once no partition can have one that precedes it.
type topicSearch struct {
	*topicReader
	conditions   *recordFilter
	partitions   map[int32]*partitionScan
	candidates   []*recordView // Unsent matches in order, at most limit of them.
	pending      []*recordView // Matches to send with the next progress event.
	progress     searchProgress
	lastProgress time.Time // When the last progress event was sent.
}

// partitionScan is the state of a search in one partition.
type partitionScan struct {
	partition int32
	next, end int64 // The scan moves next toward end, which is lower if it reads backward.
	width     int64 // Number of offsets in the next window.
	// frontier is the sortKey that the scan has reached. No later match precedes it.
	frontier int64
	unsent   int // Number of matches before next that were not sent.
}

// startSearch returns a stream of the records that pass the request's filter.
func startSearch(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	conditions, err := parseRecordFilter(r.URL.Query())
	if err != nil {
		return nil, err
	}
	if conditions.isEmpty() {
		return nil, httpErrorf(http.StatusBadRequest,
			"missing query parameter q (the search text), key, header, field, since or until")
	}
	defaultToOldest(r)
	reader, ranges, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if err := reader.narrowToTimeRange(ctx, r, ranges); err != nil {
		return nil, err
	}
	reader.scanLock = c.searchMu
	s := &topicSearch{topicReader: reader, conditions: conditions, partitions: map[int32]*partitionScan{}}
	for p, e := range ranges {
		reader.offsets[p] = min(max(reader.offsets[p], e.LogStartOffset), e.HighWatermark)
		scan := &partitionScan{
			partition: p,
			next:      reader.offsets[p],
			end:       e.HighWatermark,
			width:     int64(reader.limit),
			frontier:  math.MinInt64,
		}
		if reader.reverse {
			scan.end = e.LogStartOffset
			scan.frontier = math.MaxInt64
		}
		s.partitions[p] = scan
		s.progress.Total += scan.remaining()
	}
	return serveSSE(s.run), nil
}

// narrowToTimeRange restricts ranges to the offsets from the first record at or after the since
// parameter to the first record at or after the until parameter.
func (r *topicReader) narrowToTimeRange(
	ctx context.Context, req *http.Request, ranges map[int32]admin.OffsetRange,
) error {
	for _, name := range []string{"since", "until"} {
		position := req.URL.Query().Get(name)
		if position == "" {
			continue
		}
		bounds := maps.Clone(r.offsets)
		if err := r.SeekOffsets(ctx, r.topic, bounds, position); err != nil {
			return err
		}
		for p, e := range ranges {
			bound, ok := bounds[p]
			if !ok { // The lookup failed. The filter still checks every timestamp.
				continue
			}
			bound = min(max(bound, e.LogStartOffset), e.HighWatermark)
			if name == "since" {
				e.LogStartOffset = bound
			} else {
				e.HighWatermark = bound
			}
			ranges[p] = e
		}
	}
	return nil
}

func (p *partitionScan) remaining() int64 { return max(p.end-p.next, p.next-p.end) }

// compareKeys orders two sort keys in the direction of the search.
func (s *topicSearch) compareKeys(a, b int64) int {
	if s.reverse {
		a, b = b, a
	}
	return cmp.Compare(a, b)
}

// run searches until the record limit or the timeout and sends a final progress event.
func (s *topicSearch) run(ctx context.Context, e *sseWriter) error {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	if err := e.sendGaps(s.Gaps()); err != nil {
		return err
	}
	s.lastProgress = time.Now()
	for {
		next := s.furthestBehind()
		s.releaseCandidates(next)
		if next == nil || s.progress.Found == s.limit {
			break
		}
		if time.Since(s.lastProgress) > progressInterval {
			if err := s.sendProgress(e); err != nil {
				return err
			}
		}
		if err := s.scanWindow(ctx, next); errors.Is(ctx.Err(), context.DeadlineExceeded) {
			break
		} else if err != nil {
			return err
		}
	}
	s.progress.Done = true
	for p := range s.offsets {
		// A partition without a leader was not searched, so it also needs a cursor.
		if scan := s.partitions[p]; scan == nil || scan.unsent > 0 || scan.remaining() > 0 {
			s.progress.Next = s.formatCursor()
			break
		}
	}
	return s.sendProgress(e)
}

// furthestBehind returns the unfinished partition with the earliest frontier, or nil if all are
// finished.
func (s *topicSearch) furthestBehind() (best *partitionScan) {
	for _, p := range s.partitions {
		if p.remaining() <= 0 {
			continue
		}
		if best == nil ||
			cmp.Or(s.compareKeys(p.frontier, best.frontier), cmp.Compare(p.partition, best.partition)) < 0 {
			best = p
		}
	}
	return best
}

// releaseCandidates queues the candidates that no match of next can precede, and moves the cursor
// past them. next is nil if all partitions are finished.
func (s *topicSearch) releaseCandidates(next *partitionScan) {
	for len(s.candidates) > 0 && s.progress.Found < s.limit {
		if next != nil && s.compareKeys(s.candidates[0].sortKey, next.frontier) > 0 {
			break
		}
		m := s.candidates[0]
		s.candidates = s.candidates[1:]
		s.pending = append(s.pending, m)
		s.progress.Found++
		p := s.partitions[m.Partition]
		p.unsent--
		switch {
		case p.unsent == 0:
			s.offsets[m.Partition] = p.next
		case s.reverse:
			s.offsets[m.Partition] = m.Offset
		default:
			s.offsets[m.Partition] = m.Offset + 1
		}
	}
}

// scanWindow scans the next offset window of p and adds its matches to the candidates.
func (s *topicSearch) scanWindow(ctx context.Context, p *partitionScan) (err error) {
	// edge is the timestamp of the window's last record in the direction of the search.
	edge, scannedBytes := p.frontier, 0
	s.filter = func(ctx context.Context, timestamp int64, r *protocol.Record) bool {
		if !s.reverse || scannedBytes == 0 {
			edge = timestamp
		}
		matches := s.matchOrReport(ctx, s.conditions, timestamp)
		scannedBytes += minRecordBytes + len(r.Key) + len(r.Value) + s.scanned.decodedBytes()
		return matches
	}
	var matches []*recordView
	var reached int64
	if s.reverse {
		matches, reached, err = s.readLast(ctx, p.partition, max(p.end, p.next-p.width), p.next, s.limit)
	} else {
		matches, reached, err = s.readFirst(ctx, p.partition, p.next, min(p.end, p.next+p.width))
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	advance := func(timestamp int64) int64 {
		p.frontier = slices.MaxFunc([]int64{p.frontier, timestamp}, s.compareKeys)
		return p.frontier
	}
	for _, m := range matches {
		m.sortKey = advance(m.sortKey)
	}
	if len(matches) < s.limit { // Otherwise the scan resumes at the last match.
		advance(edge)
	}
	s.progress.Searched += max(reached-p.next, p.next-reached)
	p.next = reached
	p.unsent = p.unsent + len(matches)
	if p.unsent == 0 {
		s.offsets[p.partition] = p.next
	}
	// A match that the merge drops follows limit others, so this search would not send it.
	s.candidates = s.mergeByTimestamp(s.candidates, matches)
	const maxGrowth = 8
	p.width = max(1, min(
		p.remaining(),
		int64(float64(p.width)*min(maxGrowth, targetWindowBytes/float64(scannedBytes+1))),
		math.MaxInt64/2/maxGrowth,
	))
	return nil
}

// sendProgress sends the pending matches, followed by a progress event.
func (s *topicSearch) sendProgress(e *sseWriter) error {
	s.lastProgress = time.Now()
	if err := e.sendGaps(s.Gaps()); err != nil {
		return err
	}
	if len(s.pending) > 0 {
		if err := e.send("records", s.pending); err != nil {
			return err
		}
		s.pending = nil
	}
	return e.send("progress", s.progress)
}
