package console

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"minikafka/admin"
	"minikafka/records/recordreader"
)

const (
	// targetWindowBytes is the record data that a merger aims to scan in one offset window. It is
	// several fetch responses, because the rest of a window's last response is discarded.
	targetWindowBytes = 16 << 20
	// targetRoundBytes is the expected data after which a round includes no further partition.
	targetRoundBytes = 64 << 20
	// maxWindowGrowth limits the width of a window in relation to the previous one.
	maxWindowGrowth = 8
	// firstRoundPages is the number of pages that the first windows of all partitions add up to.
	firstRoundPages = 4
	// minRecordBytes is counted for each record in addition to its key and value.
	minRecordBytes = 32
)

// merger finds a page of records, in either direction, and advances the cursor past it. It scans the partitions in
// rounds of offset windows, and merges their matches by timestamp. It releases a match once no partition can have
// one that precedes it. The records of a partition stay in offset order regardless of their timestamps.
type merger struct {
	*topicReader
	partitions map[int32]*partitionScan
	candidates []*recordView // Unreleased matches in order, at most as many as the page lacks.
	found      int           // Number of released matches.
	searched   int64         // Number of offsets scanned so far.
	total      int64
}

// partitionScan is the state of a merger in one partition.
type partitionScan struct {
	partition     int32
	next, end     int64 // The scan moves next toward end, which is lower if it reads backward.
	width         int64 // Number of offsets in the next window.
	expectedBytes float64
	// frontier is the sortKey that the scan has reached. No later match precedes it.
	frontier   int64
	unreleased int // Number of matches before next that were not released.
}

func (p *partitionScan) remaining() int64 { return max(p.end-p.next, p.next-p.end) }

// window is the result of scanning a range of offsets.
type window struct {
	recordreader.Range
	matches []*recordView // In offset order.
	// isCut is true if the range was narrowed, because it has more matches than the page needs.
	isCut bool
	bytes int
	edge  int64 // The timestamp of the last record in the direction of the scan. It is valid if bytes > 0.
}

// newMerger starts at the cursor. bounds holds the offsets that may be read in each available partition.
func (r *topicReader) newMerger(bounds map[int32]admin.OffsetRange) *merger {
	m := &merger{topicReader: r, partitions: map[int32]*partitionScan{}}
	width := int64(min(r.limit, firstRoundPages*r.limit/max(len(bounds), 1)+1))
	for p, b := range bounds {
		r.offsets[p] = min(max(r.offsets[p], b.LogStartOffset), b.HighWatermark)
		scan := &partitionScan{
			partition: p, next: r.offsets[p], end: b.HighWatermark, width: width, frontier: math.MinInt64,
		}
		if r.reverse {
			scan.end, scan.frontier = b.LogStartOffset, math.MaxInt64
		}
		m.partitions[p] = scan
		m.total += scan.remaining()
		m.moveCursor(scan, scan.next)
	}
	return m
}

// readPage returns the entire page. With an error, it returns the part that the cursor has passed.
func (m *merger) readPage(ctx context.Context) (page []*recordView, err error) {
	page = []*recordView{}
	for err == nil && !m.isDone() {
		var released []*recordView
		released, err = m.scanRound(ctx)
		page = append(page, released...)
	}
	return page, err
}

func (m *merger) isDone() bool { return m.found == m.limit || m.searched == m.total }

// hasMore reports whether the cursor may lead to further matches.
func (m *merger) hasMore() bool {
	for p := range m.offsets {
		// A partition without a leader was not scanned.
		if scan := m.partitions[p]; scan == nil || scan.unreleased > 0 || scan.remaining() > 0 {
			return true
		}
	}
	return false
}

// compareKeys orders two sort keys in the direction of the scan.
func (m *merger) compareKeys(a, b int64) int {
	if m.reverse {
		a, b = b, a
	}
	return cmp.Compare(a, b)
}

// unfinished returns the partitions that may have a match for the page, those that are furthest behind first.
func (m *merger) unfinished() (scans []*partitionScan) {
	isFull := len(m.candidates) > 0 && m.found+len(m.candidates) == m.limit
	for _, p := range m.partitions {
		isPastPage := isFull && m.compareKeys(p.frontier, m.candidates[len(m.candidates)-1].sortKey) >= 0
		if p.remaining() > 0 && !isPastPage {
			scans = append(scans, p)
		}
	}
	slices.SortFunc(scans, func(a, b *partitionScan) int {
		return cmp.Or(m.compareKeys(a.frontier, b.frontier), cmp.Compare(a.partition, b.partition))
	})
	return scans
}

// scanRound scans the next window of several partitions, and returns the matches that this releases.
func (m *merger) scanRound(ctx context.Context) ([]*recordView, error) {
	var ranges []recordreader.Range
	expectedBytes := 0.0
	for _, p := range m.unfinished() {
		span := recordreader.Range{Topic: m.topic.Topic, Partition: p.partition, Start: p.next, End: p.next}
		if m.reverse {
			span.Start -= min(p.width, p.remaining())
		} else {
			span.End += min(p.width, p.remaining())
		}
		ranges = append(ranges, span)
		if expectedBytes += p.expectedBytes; expectedBytes >= targetRoundBytes {
			break
		}
	}
	err := m.scanWindows(ctx, ranges)
	return m.release(), err
}

// scanWindows adds the matches of ranges to the candidates. After an error, it has added only complete windows.
func (m *merger) scanWindows(ctx context.Context, ranges []recordreader.Range) error {
	current, w := 0, window{Range: ranges[0]}
	finishBefore := func(index int) {
		for ; current < index; current++ {
			m.finishWindow(&w)
			w = window{Range: ranges[min(current+1, len(ranges)-1)]}
		}
	}
	for chunk, err := range m.readRanges(ctx, m.topic, ranges, entireLog) {
		if chunk == nil {
			return err
		}
		finishBefore(chunk.Index)
		if unreadable, ok := errors.AsType[*unreadableError](err); ok {
			m.addUnreadable(&w, unreadable)
		} else if err := m.scanChunk(ctx, &w, chunk); err != nil {
			return err
		}
	}
	finishBefore(len(ranges))
	return nil
}

func (m *merger) scanChunk(ctx context.Context, w *window, chunk *recordreader.Chunk) error {
	if m.scanLock != nil {
		m.scanLock.Lock()
		defer m.scanLock.Unlock()
	}
	for i, record := range chunk.Records {
		if record.Offset >= w.End {
			break
		}
		if !m.reverse || w.bytes == 0 {
			w.edge = record.Timestamp.UnixMilli()
		}
		if m.matchOrReport(ctx, record) {
			m.addMatch(w, m.newView(ctx, record, chunk.Transactions[i]))
		}
		w.bytes += minRecordBytes + len(record.Key) + len(record.Value) + m.matcher.DecodedBytes()
		// Decoding makes the cost of a chunk independent of its size.
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// addUnreadable adds a placeholder for a batch, and widens the window to all of it, so that no other window has it.
func (m *merger) addUnreadable(w *window, batch *unreadableError) {
	if batch.at.Start >= w.End {
		return
	}
	v := unreadableBatchView(batch)
	if end := m.partitions[w.Partition].end; !m.reverse {
		v.next = min(v.next, end)
		w.End = max(w.End, v.next)
	} else if v.Offset == w.Start {
		v.Offset = max(min(v.Offset, batch.First), end)
		w.Start = v.Offset
	}
	m.addMatch(w, v)
}

// addMatch keeps the matches that come first in the direction of the scan.
func (m *merger) addMatch(w *window, v *recordView) {
	w.matches = append(w.matches, v)
	switch needed := m.limit - m.found; {
	case m.reverse && len(w.matches) > needed:
		w.matches[0] = nil
		w.matches = w.matches[1:]
		w.Start, w.isCut = w.matches[0].Offset, true
	case !m.reverse && len(w.matches) == needed:
		w.End, w.isCut = v.next, true
	}
}

// finishWindow advances the partition of w, and merges its matches into the candidates.
func (m *merger) finishWindow(w *window) {
	p := m.partitions[w.Partition]
	advance := func(timestamp int64) int64 {
		if m.compareKeys(timestamp, p.frontier) > 0 {
			p.frontier = timestamp
		}
		return p.frontier
	}
	p.next = w.End
	if m.reverse {
		p.next = w.Start
		slices.Reverse(w.matches)
	}
	for _, v := range w.matches {
		v.sortKey = advance(v.sortKey)
	}
	if !w.isCut && w.bytes > 0 {
		advance(w.edge)
	}
	m.searched += w.End - w.Start
	p.unreleased += len(w.matches)
	if p.unreleased == 0 {
		m.moveCursor(p, p.next)
	}
	growth := min(maxWindowGrowth, targetWindowBytes/float64(w.bytes+1))
	p.width = max(1, int64(min(float64(p.width)*growth, float64(p.remaining()), math.MaxInt64/2)))
	p.expectedBytes = float64(w.bytes) * growth

	if len(w.matches) == 0 {
		return
	}
	m.candidates = append(m.candidates, w.matches...)
	slices.SortStableFunc(m.candidates, func(a, b *recordView) int { return m.compareKeys(a.sortKey, b.sortKey) })
	// A dropped match follows a full page. The cursor stays before it.
	if needed := m.limit - m.found; len(m.candidates) > needed {
		m.candidates = slices.Delete(m.candidates, needed, len(m.candidates))
	}
}

// release removes the candidates that no other match can precede, and moves the cursor past them.
func (m *merger) release() (released []*recordView) {
	unfinished := m.unfinished()
	for _, v := range m.candidates {
		if len(unfinished) > 0 && m.compareKeys(v.sortKey, unfinished[0].frontier) > 0 {
			break
		}
		released = append(released, v)
		p := m.partitions[v.Partition]
		p.unreleased--
		switch {
		case p.unreleased == 0:
			m.moveCursor(p, p.next)
		case m.reverse:
			m.moveCursor(p, v.Offset)
		default:
			m.moveCursor(p, v.next)
		}
	}
	m.candidates = m.candidates[len(released):]
	m.found += len(released)
	return released
}

// moveCursor drops a partition from the cursor once a backward scan has reached its start.
func (m *merger) moveCursor(p *partitionScan, offset int64) {
	m.offsets[p.partition] = offset
	if m.reverse && offset == p.end {
		delete(m.offsets, p.partition)
	}
}
