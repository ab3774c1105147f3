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
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

const (
	// maxPageRecords is the maximum number of records in a page.
	maxPageRecords = 200
	// defaultPreviewBytes is the default truncation length of a record's key, value and headers.
	defaultPreviewBytes = 4 << 10
	// maxPagePreviewBytes limits the total size of a page's keys, and likewise of its values and
	// its headers.
	maxPagePreviewBytes = 1 << 20
	// maxPageReadBytes is the approximate limit on log data read for one page. Pages of large
	// records are shortened to fit.
	maxPageReadBytes = 64 << 20
)

type messagesResponse struct {
	Records []*recordView `json:"records"`
	// Next is the cursor of the next page in the same direction. It is empty once a backward read
	// reaches the log start; forward reads always have a next page.
	Next string `json:"next"`
}

// topicReader holds the cursor and options of one browse, tail, search or export request.
type topicReader struct {
	*clusterClient
	topic        kadm.TopicDetail
	limit        int // Maximum number of records per page.
	previewBytes int // Truncation length of each record field.
	reverse      bool
	// offsets holds each partition's next offset to read, or its exclusive upper bound when reading
	// backward.
	offsets map[int32]int64
	// unresolved lists the selected partitions that are missing from offsets, because their starting
	// offset is unknown.
	unresolved []int32
	// requested holds the offsets of the request's cursor before they were clamped. It is nil without a cursor.
	requested map[int32]int64
	// scanLock is held while a chunk is filtered, which limits the filters of all searches to one CPU. It is nil
	// for other requests.
	scanLock sync.Locker
	// matcher has no Decoder if the request has decode=false. The Decoder's cache serves only this request, so it has
	// the caller's permissions.
	matcher    recordscan.Matcher
	decodeGaps admin.Gaps // The reasons why records could not be searched.
}

// handleListMessages returns one page of records. The query parameters are partition, from, limit,
// bytes, cursor, decode and schemaContext.
func handleListMessages(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	reader, ranges, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	reader.capPageSize(ctx, ranges)
	page, err := reader.newMerger(ranges).readPage(ctx)
	return messagesResponse{page, reader.formatCursor()}, err
}

func newTopicReader(
	ctx context.Context, c *clusterClient, r *http.Request,
) (*topicReader, map[int32]admin.OffsetRange, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, nil, err
	}
	q := r.URL.Query()
	limit, err := parseIntParam(q, "limit", defaultPageSize, 1, maxPageRecords)
	if err != nil {
		return nil, nil, err
	}
	previewBytes, err := parseIntParam(q, "bytes", defaultPreviewBytes, 0, maxPagePreviewBytes/limit)
	if err != nil {
		return nil, nil, err
	}
	reader := &topicReader{clusterClient: c, topic: t, limit: int(limit), previewBytes: int(previewBytes)}
	if err := cmp.Or(reader.initDecoder(q), reader.initPlainCodecs(ctx), reader.initCursor(ctx, q)); err != nil {
		return nil, nil, err
	}
	ranges, err := reader.clampCursor(ctx)
	if err != nil {
		return nil, nil, err
	}
	if len(ranges) == 0 { // An empty result would look like an empty topic.
		return nil, nil, httpErrorf(http.StatusServiceUnavailable,
			"cannot read %s: the leaders of the selected partitions are unavailable",
			t.Topic)
	}
	reader.recordSkippedPartitions(ranges)
	if reader.requested == nil {
		err = reader.seekToLast(ctx, reader.offsets, ranges, q.Get("from"))
	}
	return reader, ranges, err
}

// clampCursor clamps the offsets to the readable ranges of the available partitions, and returns those ranges.
// It returns an error if the other partitions are missing because the topic was deleted or the client closed.
func (r *topicReader) clampCursor(ctx context.Context) (map[int32]admin.OffsetRange, error) {
	ranges, err := r.ClampOffsets(ctx, r.topic, r.offsets)
	if err == nil && len(ranges) < len(r.selectedPartitions()) {
		_, err = r.FindTopic(ctx, r.topic.Topic)
	}
	return ranges, err
}

// recordSkippedPartitions records a gap for each selected partition that has no entry in ranges.
func (r *topicReader) recordSkippedPartitions(ranges map[int32]admin.OffsetRange) {
	for _, p := range r.selectedPartitions() {
		if _, ok := ranges[p]; !ok {
			gap := admin.PartitionGap("read the records of", r.topic.Partitions[p])
			gap.OmitsEntries = true
			r.RecordGaps(gap)
		}
	}
}

func (r *topicReader) selectedPartitions() []int32 {
	return slices.AppendSeq(slices.Clone(r.unresolved), maps.Keys(r.offsets))
}

// defaultToOldest makes a request without a from parameter read forward from the oldest record.
func defaultToOldest(r *http.Request) {
	if q := r.URL.Query(); !q.Has("from") {
		q.Set("from", "oldest")
		r.URL.RawQuery = q.Encode()
	}
}

// initCursor sets the starting offsets from the "cursor" query parameter or, without it, from
// "partition" and "from".
func (r *topicReader) initCursor(ctx context.Context, q url.Values) error {
	body, err := readBodyOf(ctx)
	if err != nil {
		return err
	}
	if q.Has("cursor") || body.Cursor != "" {
		r.offsets, r.reverse, err = r.parseCursor("cursor", cmp.Or(q.Get("cursor"), body.Cursor))
		r.requested = maps.Clone(r.offsets)
		return err
	}
	partitions := r.topic.Partitions
	if q.Has("partition") {
		n, err := parseIntParam(q, "partition", 0, 0, math.MaxInt32)
		if err != nil {
			return err
		}
		p, ok := partitions[int32(n)]
		if !ok {
			return httpErrorf(http.StatusNotFound, "topic %s has no partition %d", r.topic.Topic, n)
		}
		partitions = kadm.PartitionDetails{p.Partition: p}
	}
	r.offsets = map[int32]int64{}
	for p := range partitions {
		r.offsets[p] = 0
	}
	from := cmp.Or(q.Get("from"), "newest")
	r.reverse = admin.IsEndPosition(from)
	err = r.SeekOffsets(ctx, r.topic, r.offsets, from)
	for p := range partitions {
		if _, ok := r.offsets[p]; !ok { // The timestamp lookup failed.
			r.unresolved = append(r.unresolved, p)
		}
	}
	return err
}

// formatCursor encodes the direction and the partition offsets, for example "older-0:17,1:4".
func (r *topicReader) formatCursor() string {
	var parts []string
	for _, p := range slices.Sorted(maps.Keys(r.offsets)) {
		parts = append(parts, fmt.Sprintf("%d:%d", p, r.offsets[p]))
	}
	if len(parts) == 0 {
		return ""
	}
	return map[bool]string{true: "older-", false: "newer-"}[r.reverse] + strings.Join(parts, ",")
}

// parseCursor reverses formatCursor. name is the parameter that holds the cursor.
func (r *topicReader) parseCursor(name, cursor string) (offsets map[int32]int64, reverse bool, _ error) {
	direction, list, _ := strings.Cut(cursor, "-")
	positions, ok := r.parsePositions(list)
	isKnownDirection := direction == "older" || direction == "newer"
	if !ok || !isKnownDirection {
		return nil, false, httpErrorf(http.StatusBadRequest,
			"invalid %s=%s: must be the next field of a previous response", name, cursor)
	}
	offsets = map[int32]int64{}
	for _, p := range positions {
		offsets[p.partition] = p.offset
	}
	return offsets, direction == "older", nil
}

// position is an offset of a partition.
type position struct {
	partition int32
	offset    int64
}

// parsePositions parses a list such as "0:17,1:4". It returns false if the topic lacks a partition.
func (r *topicReader) parsePositions(list string) (positions []position, ok bool) {
	for part := range strings.SplitSeq(list, ",") {
		var p position
		_, err := fmt.Sscanf(part, "%d:%d", &p.partition, &p.offset)
		if _, exists := r.topic.Partitions[p.partition]; err != nil || p.offset < 0 || !exists {
			return nil, false
		}
		positions = append(positions, p)
	}
	return positions, true
}

// capPageSize lowers the record limit so that a page reads about maxPageReadBytes at most. It returns the number of
// records that have that size.
func (r *topicReader) capPageSize(ctx context.Context, bounds map[int32]admin.OffsetRange) (records int) {
	set := kadm.TopicsSet{}
	for p := range bounds {
		set.Add(r.topic.Topic, p)
	}
	largest := int64(1) // Largest average record size of any partition, in bytes.
	dirs, _ := r.DescribeAllLogDirs(ctx, set)
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if e := bounds[p.Partition]; e.HighWatermark > e.LogStartOffset {
				largest = max(largest, p.Size/(e.HighWatermark-e.LogStartOffset))
			}
		})
	})
	records = max(1, int(maxPageReadBytes/largest))
	r.limit = min(r.limit, max(1, records/min(len(bounds), firstRoundPages)))
	return records
}

// skipOlderRecords moves the start of bounds to the first record that can be in the time range.
func (r *topicReader) skipOlderRecords(ctx context.Context, bounds map[int32]admin.OffsetRange) {
	since := r.matcher.Times.Since
	if since == nil {
		return
	}
	listed := r.ListOffsetsAt(ctx, kadm.TopicDetails{r.topic.Topic: r.topic}, time.UnixMilli(*since))
	// A partition whose lookup has failed keeps its bounds, because the filter checks every timestamp.
	for p, offset := range listed[r.topic.Topic] {
		if b, ok := bounds[p]; ok {
			if offset < 0 {
				offset = b.HighWatermark
			}
			b.LogStartOffset = min(max(offset, b.LogStartOffset), b.HighWatermark)
			bounds[p] = b
		}
	}
}

// seekToLast sets offsets to the last N records of each partition of bounds, if position is -N.
func (r *topicReader) seekToLast(
	ctx context.Context, offsets map[int32]int64, bounds map[int32]admin.OffsetRange, position string,
) error {
	n, _ := strconv.ParseInt(position, 10, 64)
	if n >= 0 {
		return nil
	}
	var ranges []recordreader.Range
	for p, b := range bounds {
		ranges = append(ranges,
			recordreader.Range{Topic: r.topic.Topic, Partition: p, Start: b.LogStartOffset, End: b.HighWatermark})
	}
	release, err := r.readLimiter.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	starts, err := r.newReader(r.topic, committedOnly).FindLast(ctx, ranges, -max(n, -math.MaxInt64))
	for i, start := range starts {
		offsets[ranges[i].Partition] = start
	}
	return err
}
