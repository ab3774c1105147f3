package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/records/recordpath"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
)

// This file reads the records that the UI's table holds again, to fill in its columns. The table
// thus gains a column without repeating a long search or losing the records of a live tail.

const (
	// maxRecordPaths limits the paths that are listed for one record, and maxPathBytes each of them.
	maxRecordPaths = 60
	maxPathBytes   = 200
	// minCellBytes is the truncation length of a cell if there are many columns. It fits any number.
	minCellBytes = 64
	// maxSkippedOffsets limits the gap between two wanted records that one fetch reads through.
	maxSkippedOffsets = 1000
)

type cellsResponse struct {
	Columns []string `json:"columns"` // The items of the lists in the parameter select.
	// Records omits the positions that have no record.
	Records []*recordCells `json:"records"`
}

// recordCells holds the cells that a CSV export has for a record.
type recordCells struct {
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Timestamp time.Time `json:"timestamp"`
	// Transaction is like that of a recordView, but is "open" only until the transaction's marker.
	Transaction recordreader.TransactionState `json:"transaction,omitempty"`
	Cells       []cellView                    `json:"cells"`
	Paths       []string                      `json:"paths,omitempty"` // Those of the value's fields.
	// Error is the reason why a needed key or value was not decoded. An empty cell is then unknown.
	Error string `json:"error,omitempty"`

	producerID int64
}

// cellView is a recordquery.Cell. It is text, because a browser would round a large number.
type cellView struct {
	Text        *string `json:"text"`             // Nil if the field is null or absent.
	IsJSON      bool    `json:"isJson,omitempty"` // Text is an object, an array or a boolean.
	IsTruncated bool    `json:"isTruncated,omitempty"`
}

// handleReadCells evaluates columns for given records. The query parameters are at, select, paths,
// decode and schemaContext.
func handleReadCells(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	params := r.URL.Query()
	selection, err := recordquery.NewSelection(params["select"])
	if err != nil {
		return nil, err
	}
	reader, bounds, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	wanted, err := reader.parseWanted(params, bounds)
	if err != nil {
		return nil, err
	}
	response := cellsResponse{append([]string{}, recordpath.SplitLists(params["select"])...), []*recordCells{}}
	hasColumns, listsPaths := len(response.Columns) > 0, isSet(r, "paths")
	needsKey := hasColumns && selection.NeedsKey()
	needsValue := listsPaths || selection.NeedsValue()
	err = reader.readOffsets(ctx, wanted, bounds, func(record *kgo.Record, state recordreader.TransactionState) {
		row := &recordCells{
			Partition: record.Partition, Offset: record.Offset, producerID: record.ProducerID,
			Timestamp: timestampToTime(record.Timestamp.UnixMilli()), Transaction: state, Cells: []cellView{},
		}
		response.Records = append(response.Records, row)
		if !hasColumns && !listsPaths {
			return
		}
		reader.matcher.Reset(record)
		decoded := reader.matcher.Decoded(ctx)
		if hasColumns {
			row.Cells = newCellViews(selection.Row(decoded))
		}
		if err := decoded.DecodedKey.Err; err != nil && needsKey {
			row.Error = "key: " + err.Error()
		}
		if err := decoded.DecodedValue.Err; err != nil && needsValue {
			row.Error = err.Error()
		}
		if listsPaths {
			isLong := func(path string) bool { return len(path) > maxPathBytes }
			row.Paths = slices.DeleteFunc(recordquery.FieldPaths(decoded, maxRecordPaths), isLong)
		}
	})
	if err != nil {
		return nil, err
	}
	return response, reader.resolveTransactions(ctx, response.Records, bounds)
}

// newCellViews copies the cells of a record. They share the size of a preview.
func newCellViews(cells []recordquery.Cell) []cellView {
	limit := max(defaultPreviewBytes/len(cells), minCellBytes)
	views := make([]cellView, len(cells))
	for i, cell := range cells {
		if cell.Kind == recordquery.Null {
			continue
		}
		end := min(limit, len(cell.Text))
		for 0 < end && end < len(cell.Text) && !utf8.RuneStart(cell.Text[end]) {
			end--
		}
		text := strings.Clone(strings.ToValidUTF8(cell.Text[:end], string(utf8.RuneError)))
		views[i] = cellView{&text, cell.Kind == recordquery.JSON, end < len(cell.Text)}
	}
	return views
}

// parseWanted returns the sorted offsets in the parameter at that are within bounds, by partition.
func (r *topicReader) parseWanted(params url.Values, bounds map[int32]admin.OffsetRange) (map[int32][]int64, error) {
	positions, ok := r.parsePositions(params.Get("at"))
	if !ok || len(positions) > maxPageRecords {
		return nil, httpErrorf(http.StatusBadRequest,
			"invalid at=%.60s: must list 1 to %d partitions of the topic with an offset each, such as 0:17,0:20,1:4",
			params.Get("at"), maxPageRecords)
	}
	wanted := map[int32][]int64{}
	for _, p := range positions {
		b, ok := bounds[p.partition]
		if !ok {
			return nil, httpErrorf(http.StatusServiceUnavailable,
				"cannot read %s-%d: its leader is unavailable", r.topic.Topic, p.partition)
		}
		if b.LogStartOffset <= p.offset && p.offset < b.HighWatermark {
			wanted[p.partition] = append(wanted[p.partition], p.offset)
		}
	}
	for _, offsets := range wanted {
		slices.Sort(offsets)
	}
	return wanted, nil
}

// readOffsets calls use with each record at the sorted offsets of wanted, which it consumes. It
// skips markers, and records a gap for each partition that has unreadable batches.
func (r *topicReader) readOffsets(
	ctx context.Context, wanted map[int32][]int64, bounds map[int32]admin.OffsetRange,
	use func(*kgo.Record, recordreader.TransactionState),
) error {
	// Reading through a gap saves a round trip. All gaps together have at most the size of a page.
	// The size of records costs a request to every broker, which the rows of a tail rarely need.
	maxGap := sync.OnceValue(func() int64 {
		return int64(1 + min(r.capPageSize(ctx, bounds)/maxPageRecords, maxSkippedOffsets))
	})
	isNear := func(gap int64) bool { return gap <= 1 || gap <= maxGap() }
	for len(wanted) > 0 {
		ranges, runs := r.cutRuns(wanted, isNear)
		for chunk, err := range r.readRanges(ctx, r.topic, ranges, entireLog) {
			if chunk == nil {
				return err
			}
			r.recordUnreadable(err)
			for i, record := range chunk.Records {
				_, isWanted := slices.BinarySearch(runs[chunk.Index], record.Offset)
				if isWanted && !record.Attrs.IsControl() && ctx.Err() == nil {
					use(record, chunk.Transactions[i])
				}
			}
		}
	}
	return ctx.Err()
}

// recordUnreadable records a gap if err is an unreadableError.
func (r *topicReader) recordUnreadable(err error) {
	batch, ok := errors.AsType[*unreadableError](err)
	if !ok {
		return
	}
	gap := admin.Gap{
		Action: "read some records of", Subject: fmt.Sprintf("%s-%d", batch.at.Topic, batch.at.Partition),
		Cause: batch.Err.Error(), OmitsEntries: true,
	}
	if !slices.Contains(r.Gaps(), gap) {
		r.RecordGaps(gap)
	}
}

// cutRuns removes from each partition of wanted the first offsets that are near each other. It
// returns them, with the range that covers each run.
func (r *topicReader) cutRuns(
	wanted map[int32][]int64, isNear func(gap int64) bool,
) (ranges []recordreader.Range, runs [][]int64) {
	for _, p := range slices.Sorted(maps.Keys(wanted)) {
		offsets, n := wanted[p], 1
		for n < len(offsets) && isNear(offsets[n]-offsets[n-1]) {
			n++
		}
		runs = append(runs, offsets[:n])
		ranges = append(ranges,
			recordreader.Range{Topic: r.topic.Topic, Partition: p, Start: offsets[0], End: offsets[n-1] + 1})
		if wanted[p] = offsets[n:]; n == len(offsets) {
			delete(wanted, p)
		}
	}
	return ranges, runs
}
