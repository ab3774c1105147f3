package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/protocol"
)

const (
	// maxRecords is the largest page of records.
	maxRecords = 200
	// shownBytes of a key, a value and the headers are shown where the request does not say.
	shownBytes = 4 << 10
	// pageBytes is the most that a page may show of its keys, the same of its values, and of its headers.
	pageBytes = 1 << 20
	// readBytes of the logs are about what a page reads: it has fewer records where they are large.
	readBytes = 64 << 20
	// mergedPartitions are read for one page; of a topic with more, one is chosen.
	mergedPartitions = 100
	// sparseSteps is how often a page looks further back where compaction has left few records.
	sparseSteps = 4
)

type messagesView struct {
	Records []*record `json:"records"`
	// Next is ?cursor= of the page behind this one, in the same direction. "" at the log's start; at its end there is always one.
	Next string `json:"next"`
}

// reading is one request for records.
type reading struct {
	*clusterClient
	topic kadm.TopicDetail
	limit int // records
	bytes int // shown of each field
	older bool
	// wanted says whether a record is shown, by its offset and itself; nil: each is.
	wanted func(int64, *protocol.Record) bool
	at     map[int32]int64 // where to go on: the first offset to read, or for older the one behind the last
	// processor is held while records are looked at; nil: nobody else does so for long.
	processor sync.Locker
}

// readMessages: ?partition=0&from=newest|oldest|an offset|a time&limit=50&bytes=4096, or &cursor=…
func readMessages(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	read, bounds, err := newReading(ctx, c, r)
	if err != nil {
		return nil, err
	}
	return read.page(ctx, bounds)
}

func newReading(ctx context.Context, c *clusterClient, r *http.Request) (*reading, map[int32]admin.OffsetRange, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, nil, err
	}
	q := r.URL.Query()
	limit, err := number(q, "limit", defaultPage, 1, maxRecords)
	if err != nil {
		return nil, nil, err
	}
	shown, err := number(q, "bytes", shownBytes, 0, pageBytes/limit)
	if err != nil {
		return nil, nil, err
	}
	read := &reading{clusterClient: c, topic: t, limit: int(limit), bytes: int(shown)}
	if err := read.begin(ctx, q); err != nil {
		return nil, nil, err
	}
	bounds, err := c.ClampOffsets(ctx, t, read.at)
	if err != nil {
		return nil, nil, err
	}
	read.afford(ctx, bounds)
	return read, bounds, nil
}

// begin finds the offsets at which the page begins.
func (r *reading) begin(ctx context.Context, q url.Values) error {
	if q.Has("cursor") {
		return r.parse(q.Get("cursor"))
	}
	partitions := r.topic.Partitions
	if q.Has("partition") {
		n, err := number(q, "partition", 0, 0, math.MaxInt32)
		if err != nil {
			return err
		}
		p, ok := partitions[int32(n)]
		if !ok {
			return problemf(http.StatusNotFound, "topic %s has no partition %d", r.topic.Topic, n)
		}
		partitions = kadm.PartitionDetails{p.Partition: p}
	}
	if len(partitions) > mergedPartitions {
		return problemf(http.StatusBadRequest, "%s has %d partitions: choose one with partition=", r.topic.Topic, len(partitions))
	}
	r.at = map[int32]int64{}
	for p := range partitions {
		r.at[p] = 0
	}
	from := cmp.Or(q.Get("from"), "newest")
	r.older = from == "newest"
	return r.SeekOffsets(ctx, r.topic, r.at, from)
}

// A cursor is the direction and the offsets: older-0:17,1:4.
func (r *reading) cursor() string {
	var parts []string
	for _, p := range slices.Sorted(maps.Keys(r.at)) {
		parts = append(parts, fmt.Sprintf("%d:%d", p, r.at[p]))
	}
	if len(parts) == 0 {
		return ""
	}
	return map[bool]string{true: "older-", false: "newer-"}[r.older] + strings.Join(parts, ",")
}

func (r *reading) parse(cursor string) error {
	wrong := problemf(http.StatusBadRequest, "cursor=%s: it has to be what an answer had as next", cursor)
	direction, offsets, ok := strings.Cut(cursor, "-")
	if !ok || direction != "older" && direction != "newer" {
		return wrong
	}
	r.older, r.at = direction == "older", map[int32]int64{}
	for part := range strings.SplitSeq(offsets, ",") {
		var p int32
		var offset int64
		if n, err := fmt.Sscanf(part, "%d:%d", &p, &offset); n != 2 || err != nil || offset < 0 || len(r.at) == mergedPartitions {
			return wrong
		}
		if _, ok := r.topic.Partitions[p]; !ok {
			return wrong
		}
		r.at[p] = offset
	}
	return nil
}

// page merges the partitions by time, the newest first where it goes back.
func (r *reading) page(ctx context.Context, bounds map[int32]admin.OffsetRange) (*messagesView, error) {
	var merged []*record
	read := map[int32]int{}
	reached := maps.Clone(r.at)
	for _, p := range slices.Sorted(maps.Keys(r.at)) {
		e, ok := bounds[p]
		if !ok { // no leader just now
			continue
		}
		var records []*record
		var err error
		if r.older {
			records, reached[p], err = r.backward(ctx, p, e.LogStartOffset)
		} else {
			records, reached[p], err = r.forward(ctx, p, e.HighWatermark)
		}
		if err != nil {
			return nil, err
		}
		read[p] = len(records)
		merged = r.merge(merged, records)
		if r.older && reached[p] == e.LogStartOffset && e.LogStartOffset > 0 {
			reached[p] = 0 // nothing is left below it
		}
	}
	r.advance(merged, read, reached)
	return &messagesView{append([]*record{}, merged...), r.cursor()}, nil
}

// afford lowers the limit where records are large.
func (r *reading) afford(ctx context.Context, bounds map[int32]admin.OffsetRange) {
	set := kadm.TopicsSet{}
	for p := range bounds {
		set.Add(r.topic.Topic, p)
	}
	largest := int64(1) // what a record takes on average, in the partition where that is the most
	dirs, _ := r.DescribeAllLogDirs(ctx, set)
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if e := bounds[p.Partition]; e.HighWatermark > e.LogStartOffset {
				largest = max(largest, p.Size/(e.HighWatermark-e.LogStartOffset))
			}
		})
	})
	r.limit = min(r.limit, max(1, int(readBytes/largest)/max(1, len(bounds))))
}

// merge keeps the first records of the page. Those of a partition keep their order, whatever their times.
func (r *reading) merge(merged, records []*record) []*record {
	for i := 1; i < len(records); i++ {
		if r.older {
			records[i].order = min(records[i].order, records[i-1].order)
		} else {
			records[i].order = max(records[i].order, records[i-1].order)
		}
	}
	merged = append(merged, records...)
	slices.SortStableFunc(merged, func(a, b *record) int {
		if r.older {
			a, b = b, a
		}
		return cmp.Compare(a.order, b.order)
	})
	if len(merged) > r.limit {
		clear(merged[r.limit:]) // their bytes are free
		merged = merged[:r.limit]
	}
	return merged
}

// advance moves the cursor behind what the page shows. reached is where the reading of a partition ended, read how many records it gave.
func (r *reading) advance(merged []*record, read map[int32]int, reached map[int32]int64) {
	for _, m := range merged {
		read[m.Partition]--
		if r.older {
			r.at[m.Partition] = m.Offset
		} else {
			r.at[m.Partition] = m.Offset + 1
		}
	}
	for p := range r.at {
		if read[p] == 0 { // all are shown
			r.at[p] = reached[p]
		}
		if r.older && r.at[p] == 0 {
			delete(r.at, p)
		}
	}
}

// forward reads from the cursor on, and says where it ended.
func (r *reading) forward(ctx context.Context, p int32, end int64) (records []*record, reached int64, err error) {
	reached, err = r.read(ctx, p, r.at[p], end, func(m *record) bool {
		records = append(records, m)
		return len(records) < r.limit
	})
	return records, reached, err
}

// backward reads what is before the cursor, the newest first. Where few records are left it looks further back, but not for ever.
func (r *reading) backward(ctx context.Context, p int32, start int64) (records []*record, reached int64, err error) {
	reached = r.at[p]
	width := int64(r.limit)
	for step := 0; step < sparseSteps && reached > start && len(records) < r.limit; step++ {
		from, wanted := max(start, reached-width), r.limit-len(records)
		var last []*record // of the stretch
		_, err = r.read(ctx, p, from, reached, func(m *record) bool {
			if last = append(last, m); len(last) > wanted {
				last[0] = nil
				last = last[1:]
				from = last[0].Offset // what is before it is for the next page
			}
			return true
		})
		if err != nil {
			return nil, 0, err
		}
		slices.Reverse(last)
		records, reached, width = append(records, last...), from, width*8
	}
	return records, reached, nil
}

// stretch is a part of a partition that is being read.
type stretch struct {
	partition int32
	from, to  int64 // what is left of it
	visit     func(*record) bool
	more      bool // visit wants more
}

// read calls visit with the records from one offset up to another, until it returns false, and returns the offset behind the last,
// with an error too.
func (r *reading) read(ctx context.Context, p int32, from, to int64, visit func(*record) bool) (int64, error) {
	s := &stretch{p, from, to, visit, true}
	committed := true // the broker says of these which are aborted; those behind the last stable offset come only without
	for s.more && s.from < to {
		resp, err := r.Fetch(ctx, r.topic, p, s.from, committed)
		if errors.Is(err, kerr.OffsetOutOfRange) && r.overtaken(ctx, s) {
			continue
		}
		if err != nil {
			return s.from, err
		}
		begin, ended := s.from, aborted(resp.AbortedTransactions)
		err = eachBatch(resp.RecordBatches, func(batch protocol.Batch) bool {
			r.inTurn(func() { r.show(batch, ended.state(batch, committed), s) })
			return s.more && s.from < to && ctx.Err() == nil // a small batch can be much work
		})
		if err != nil {
			return s.from, fmt.Errorf("%s-%d from offset %d: %w", r.topic.Topic, p, s.from, err)
		}
		switch {
		case s.from > begin:
		case resp.HighWatermark < to: // of a leader that is new
			return s.from, kerr.OffsetNotAvailable
		case !committed || resp.LastStableOffset >= to:
			return to, nil // compaction has removed the rest
		}
		committed = committed && s.from > begin
	}
	return min(s.from, to), nil
}

// inTurn has searches share one processor: each takes all that it gets.
func (r *reading) inTurn(look func()) {
	if r.processor != nil {
		r.processor.Lock()
		defer r.processor.Unlock()
	}
	look()
}

// overtaken goes on where the log begins now, if retention has deleted records that were to be read.
func (r *reading) overtaken(ctx context.Context, s *stretch) bool {
	start := r.LogStartOffsets(ctx, r.topic)[s.partition]
	if start <= s.from {
		return false
	}
	s.from = start
	return true
}

// show visits the records of a batch that are in the stretch.
func (r *reading) show(batch protocol.Batch, transaction string, s *stretch) {
	begin, last := s.from, batch.LastOffset()
	if last < begin {
		return
	}
	err := eachRecord(batch, func(rec *protocol.Record) bool {
		offset := batch.BaseOffset() + int64(rec.OffsetDelta)
		if offset < begin || offset >= s.to {
			return offset < s.to
		}
		s.from = offset + 1
		if r.wanted != nil && (batch.IsControl() || !r.wanted(offset, rec)) {
			return true
		}
		m := newRecord(s.partition, batch, rec, r.bytes)
		m.Transaction = transaction
		s.more = s.visit(m)
		m.whole = nil // a page would hold all batches that it has something of
		return s.more
	})
	if err != nil {
		s.more = s.visit(unreadable(s.partition, batch, err))
	}
	if s.more || err != nil {
		s.from = last + 1
	}
}
