package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/membudget"
	"minikafka/records/recordfilter"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
)

const (
	// maxQueryBytes limits the memory of each sort and tally. So does the budget, by queryBudgetDivisor.
	maxQueryBytes      = 64 << 20
	queryBudgetDivisor = 16
)

// recordQuery reads a range of a topic, and passes it through the stages of package recordquery. Unlike a merger, it
// has no cursor: it reads one partition after another.
type recordQuery struct {
	*topicReader
	ranges       []recordreader.Range
	visible      visibility
	limit        int64 // Maximum number of records.
	latestPerKey bool
	sortsByTime  bool
	// afterChunk is called regularly while the ranges are read.
	afterChunk func() error

	transaction     recordreader.TransactionState // That of the current record, if visible is entireLog.
	searched, total int64
	summary         querySummary

	// These tell an incomplete result from one that only has warnings.
	bounds    map[int32]admin.OffsetRange // When the query started.
	withheld  []recordreader.Range        // By open transactions.
	omissions []string
}

// querySummary is the result of a query besides its records.
type querySummary struct {
	Records int64 `json:"records"`
	// Warnings says which records the result lacks, and which columns may be misspelled.
	Warnings []string `json:"warnings,omitempty"`
	Error    string   `json:"error,omitempty"`
}

// newRecordQuery reads the query parameters from, to, partition, limit, uncommitted, latest, sort, decode and those
// of initFilter.
func newRecordQuery(ctx context.Context, c *clusterClient, r *http.Request) (_ *recordQuery, err error) {
	params := r.URL.Query()
	q := &recordQuery{
		visible: visibility(isSet(r, "uncommitted")), latestPerKey: isSet(r, "latest"),
		sortsByTime: params.Get("sort") == "time",
	}
	switch {
	case params.Get("sort") != "" && !q.sortsByTime:
		return nil, httpErrorf(http.StatusBadRequest, "invalid sort=%s: must be time", params.Get("sort"))
	case q.visible == entireLog && (q.latestPerKey || q.sortsByTime):
		return nil, httpErrorf(http.StatusBadRequest, "uncommitted cannot be combined with latest or sort")
	}
	if q.limit, err = parseIntParam(params, "limit", math.MaxInt64, 1, math.MaxInt64); err != nil {
		return nil, err
	}
	params.Del("limit") // newTopicReader would parse it as a page size.
	r.URL.RawQuery = params.Encode()
	defaultToOldest(r)
	if q.topicReader, q.bounds, err = newTopicReader(ctx, c, r); err != nil {
		return nil, err
	}
	if err := q.initFilter(params); err != nil {
		return nil, err
	}
	if q.reverse {
		return nil, httpErrorf(http.StatusBadRequest,
			"an export or query reads forward: from must be oldest, an offset or a timestamp")
	}
	return q, q.initRanges(ctx, q.bounds, params)
}

// initRanges selects the offsets from the cursor to the position in the parameter to.
func (q *recordQuery) initRanges(ctx context.Context, bounds map[int32]admin.OffsetRange, params url.Values) error {
	to := params.Get("to")
	if to == "" || recordfilter.ParseBound(to) != nil { // The filter applies a timestamp.
		to = "newest"
	}
	ends := maps.Clone(q.offsets)
	if err := cmp.Or(q.SeekOffsets(ctx, q.topic, ends, to), q.seekToLast(ctx, ends, bounds, to)); err != nil {
		return err
	}
	q.skipOlderRecords(ctx, bounds)
	for _, p := range slices.Sorted(slices.Values(q.selectedPartitions())) {
		b, ok := bounds[p]
		if !ok {
			return httpErrorf(http.StatusServiceUnavailable,
				"cannot read all records: %s-%d has no leader; select another partition with partition=",
				q.topic.Topic, p)
		}
		start := max(q.offsets[p], b.LogStartOffset)
		end := max(start, min(ends[p], b.HighWatermark))
		q.ranges = append(q.ranges, recordreader.Range{Topic: q.topic.Topic, Partition: p, Start: start, End: end})
		q.total += end - start
	}
	return nil
}

func queryBytes() int {
	if budget := membudget.Current(); budget > 0 {
		return int(min(maxQueryBytes, budget/queryBudgetDivisor))
	}
	return maxQueryBytes
}

func (q *recordQuery) warnf(format string, args ...any) {
	q.summary.Warnings = append(q.summary.Warnings, fmt.Sprintf(format, args...))
}

// warnOfOmission reports selected records that could not be read.
func (q *recordQuery) warnOfOmission(records string) {
	q.warnf("the result omits %s", records)
	q.omissions = append(q.omissions, "it omits "+records)
}

// scan calls use with each record of the result, until the limit. The record is the current one of q.matcher.
func (q *recordQuery) scan(ctx context.Context, use func(*kgo.Record) error) error {
	undecodable := 0
	q.matcher.OnUndecodable = func(*admin.Record, error) { undecodable++ }
	pipeline := recordquery.Pipeline{
		Storage:      recordquery.Storage{MemoryBytes: queryBytes()},
		LatestPerKey: q.latestPerKey, SortByTime: q.sortsByTime, Limit: int(min(q.limit, math.MaxInt)),
		Restore: q.matcher.Reset,
		Match: func(r *kgo.Record) (bool, error) {
			matches, err := q.matcher.Match(ctx, r)
			return matches, cmp.Or(err, ctx.Err())
		},
	}
	if q.remote != nil {
		pipeline.Storage.TempDir = q.remote.TempDir
	}
	pipeline.Emit = func(r *kgo.Record) error {
		err := use(r)
		if err == nil {
			q.summary.Records++
		}
		return err
	}
	withoutKey, err := pipeline.Run(ctx, func(use func(*kgo.Record) error) error { return q.readEach(ctx, use) })
	if withoutKey > 0 {
		q.warnf("the result omits %s without a key", humanize.Count(withoutKey, "record"))
	}
	if undecodable > 0 {
		q.warnOfOmission(humanize.Count(undecodable, "record") + " that the filter could not decode")
	}
	if q.deletedOffsets > 0 {
		q.warnOfOmission(humanize.Count(int(q.deletedOffsets), "offset") + " deleted during the read")
	}
	if path := q.matcher.Filter.MissingField(); path != "" {
		q.warnf("none of the records that were tested has the field %s; check the path", path)
	}
	return err
}

// readEach calls use with each record of the ranges that is in the time range.
func (q *recordQuery) readEach(ctx context.Context, use func(*kgo.Record) error) error {
	var blocked []int32
	for chunk, err := range q.readRanges(ctx, q.topic, q.ranges, q.visible) {
		if err != nil {
			return err
		}
		for i, r := range chunk.Records {
			if q.visible == entireLog {
				q.transaction = chunk.Transactions[i]
			}
			if r.Attrs.IsControl() || !q.matcher.Times.Contains(r.Timestamp) {
				continue
			}
			if err := use(r); err != nil {
				return err
			}
		}
		span := &q.ranges[chunk.Index]
		q.searched += chunk.Next - span.Start
		span.Start = chunk.Next
		if chunk.IsBlocked {
			blocked = append(blocked, span.Partition)
			q.withheld = append(q.withheld, *span)
		}
		if err := q.afterChunk(); err != nil {
			return err
		}
	}
	if len(blocked) > 0 {
		q.warnf("an open transaction withholds the later records of partition %s", humanize.IDs(blocked, ", "))
	}
	return nil
}

// countTable holds the largest groups of a tally. The cells are text, because a browser would round large numbers.
type countTable struct {
	Names  []string    `json:"names"`
	Rows   [][]*string `json:"rows"`
	Groups int         `json:"groups"` // Including those that Rows omits.
}

// startQuery returns a stream with the first records of a query or, with the parameters countBy and sum, the
// first rows of its counts.
func startQuery(
	ctx context.Context, c *clusterClient, r *http.Request,
) (func(context.Context, http.ResponseWriter), error) {
	params := r.URL.Query()
	limit, err := parseIntParam(params, "limit", defaultPageSize, 1, maxPageRecords)
	if err != nil {
		return nil, err
	}
	var tally *recordquery.Tally
	if params.Has("countBy") || params.Has("sum") {
		if tally, err = recordquery.NewTally(params["countBy"], params["sum"], queryBytes()); err != nil {
			return nil, err
		}
	}
	q, err := newRecordQuery(ctx, c, r)
	if err != nil {
		return nil, err
	}
	q.previewBytes = min(q.previewBytes, maxPagePreviewBytes/int(limit))
	return serveSSE(func(ctx context.Context, e *sseWriter) error {
		lastProgress := time.Now()
		q.afterChunk = func() error {
			if time.Since(lastProgress) < progressInterval {
				return nil
			}
			lastProgress = time.Now()
			return e.send("progress", searchProgress{Searched: q.searched, Total: q.total})
		}
		send := q.sendRecords
		if tally != nil {
			send = func(ctx context.Context, e *sseWriter, n int) error { return q.sendCounts(ctx, e, tally, n) }
		}
		if err := send(ctx, e, int(limit)); err != nil {
			return err
		}
		return e.send("progress", searchProgress{
			Searched: q.searched, Total: q.total, Found: int(q.summary.Records), Done: true,
			Warnings: q.summary.Warnings,
		})
	}), nil
}

func (q *recordQuery) sendRecords(ctx context.Context, e *sseWriter, limit int) error {
	q.limit = int64(limit) + 1
	views := []*recordView{}
	if err := q.scan(ctx, func(r *kgo.Record) error {
		views = append(views, q.newView(ctx, r, q.transaction))
		return nil
	}); err != nil {
		return err
	}
	if len(views) > limit {
		views, q.summary.Records = views[:limit], int64(limit)
		q.warnf("these are the first %d records; export them to get all", limit)
	}
	return e.send("records", views)
}

func (q *recordQuery) sendCounts(ctx context.Context, e *sseWriter, tally *recordquery.Tally, limit int) error {
	rows := tally.RowsByCount
	if q.sortsByTime {
		rows = tally.RowsByTime
	}
	q.limit, q.sortsByTime = math.MaxInt64, false
	if err := q.scan(ctx, func(*kgo.Record) error {
		r, err := q.matcher.DecodedFor(ctx, tally)
		if err != nil {
			return err
		}
		return tally.Add(r)
	}); err != nil {
		return err
	}
	table := countTable{Names: tally.Names(), Rows: [][]*string{}}
	for row := range rows() {
		if table.Groups++; table.Groups > limit {
			continue
		}
		texts := make([]*string, len(row))
		for i, cell := range row {
			if cell.Kind != recordquery.Null {
				texts[i] = &cell.Text
			}
		}
		table.Rows = append(table.Rows, texts)
	}
	q.summary.Warnings = append(q.summary.Warnings, tally.Warnings()...)
	return e.send("counts", table)
}
