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
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/admin"
	"minikafka/internal/admin/schema"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/membudget"
	"minikafka/protocol"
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
	// maxMergedPartitions is the maximum number of partitions merged into one page. For larger
	// topics the request must select a partition.
	maxMergedPartitions = 100
	// maxBackwardScans limits how many offset windows a backward read scans in a sparse, compacted
	// log.
	maxBackwardScans = 4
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
	// filter reports whether to include a record with the given timestamp. If nil, all records are
	// included.
	filter func(context.Context, int64, *protocol.Record) bool
	// offsets holds each partition's next offset to read, or its exclusive upper bound when reading
	// backward.
	offsets map[int32]int64
	// unresolved lists the selected partitions that are missing from offsets, because their starting
	// offset is unknown.
	unresolved []int32
	// scanLock is held while a batch is scanned, which limits all searches to one CPU. It is nil
	// for other requests.
	scanLock sync.Locker
	permit   readPermit // Held from a large read until the next fetch or the end of the range.
	// decoder is nil if the request has decode=false. Its cache serves only this request, so it has the
	// caller's permissions. showDecoded adds its results to the records that the reader returns.
	decoder     *schema.Decoder
	showDecoded bool
	scanned     scannedRecord
}

// handleListMessages returns one page of records. The query parameters are partition, from, limit,
// bytes, cursor, decode and schemaContext.
func handleListMessages(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	reader, ranges, err := newTopicReader(ctx, c, r)
	if err != nil {
		return nil, err
	}
	return reader.readPage(ctx, ranges)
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
	reader.permit.limiter = c.readLimiter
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
	reader.capPageSize(ctx, ranges)
	return reader, ranges, nil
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
	if q.Has("cursor") {
		return r.parseCursor(q.Get("cursor"))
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
	if len(partitions) > maxMergedPartitions {
		return httpErrorf(http.StatusBadRequest,
			"topic %s has too many partitions to merge (%d); select one with partition=",
			r.topic.Topic, len(partitions))
	}
	r.offsets = map[int32]int64{}
	for p := range partitions {
		r.offsets[p] = 0
	}
	from := cmp.Or(q.Get("from"), "newest")
	r.reverse = admin.IsEndPosition(from)
	err := r.SeekOffsets(ctx, r.topic, r.offsets, from)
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

func (r *topicReader) parseCursor(cursor string) error {
	errInvalid := httpErrorf(http.StatusBadRequest, "invalid cursor=%s: must be the next field of a previous response",
		cursor)
	direction, offsets, ok := strings.Cut(cursor, "-")
	isKnownDirection := direction == "older" || direction == "newer"
	if !ok || !isKnownDirection {
		return errInvalid
	}
	r.reverse = direction == "older"
	r.offsets = map[int32]int64{}
	for part := range strings.SplitSeq(offsets, ",") {
		var p int32
		var offset int64
		n, err := fmt.Sscanf(part, "%d:%d", &p, &offset)
		if n != 2 || err != nil || offset < 0 || len(r.offsets) == maxMergedPartitions {
			return errInvalid
		}
		if _, ok := r.topic.Partitions[p]; !ok {
			return errInvalid
		}
		r.offsets[p] = offset
	}
	return nil
}

// readPage reads one page and advances the cursor. Partitions are merged by timestamp, newest first
// when reading backward.
func (r *topicReader) readPage(ctx context.Context, ranges map[int32]admin.OffsetRange) (*messagesResponse, error) {
	var merged []*recordView
	counts := map[int32]int{}
	reached := maps.Clone(r.offsets)
	for _, p := range slices.Sorted(maps.Keys(r.offsets)) {
		e, ok := ranges[p]
		if !ok { // The partition currently has no leader.
			continue
		}
		var records []*recordView
		var err error
		if r.reverse {
			records, reached[p], err = r.readBackward(ctx, p, e.LogStartOffset)
		} else {
			records, reached[p], err = r.readFirst(ctx, p, r.offsets[p], e.HighWatermark)
		}
		if err != nil {
			return nil, err
		}
		counts[p] = len(records)
		merged = r.mergeByTimestamp(merged, records)
		if r.reverse && reached[p] == e.LogStartOffset && e.LogStartOffset > 0 {
			// The log start was reached. Offset 0 makes advanceCursor drop the partition.
			reached[p] = 0
		}
	}
	r.advanceCursor(merged, counts, reached)
	return &messagesResponse{append([]*recordView{}, merged...), r.formatCursor()}, nil
}

// capPageSize lowers the record limit so that a page reads about maxPageReadBytes at most.
func (r *topicReader) capPageSize(ctx context.Context, ranges map[int32]admin.OffsetRange) {
	set := kadm.TopicsSet{}
	for p := range ranges {
		set.Add(r.topic.Topic, p)
	}
	largest := int64(1) // Largest average record size of any partition, in bytes.
	dirs, _ := r.DescribeAllLogDirs(ctx, set)
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if e := ranges[p.Partition]; e.HighWatermark > e.LogStartOffset {
				largest = max(largest, p.Size/(e.HighWatermark-e.LogStartOffset))
			}
		})
	})
	r.limit = min(r.limit, max(1, int(maxPageReadBytes/largest)/max(1, len(ranges))))
}

// mergeByTimestamp merges one partition's records into the page and truncates it to the limit.
// Records of a partition stay in offset order regardless of their timestamps.
func (r *topicReader) mergeByTimestamp(merged, records []*recordView) []*recordView {
	for i := 1; i < len(records); i++ {
		if r.reverse {
			records[i].sortKey = min(records[i].sortKey, records[i-1].sortKey)
		} else {
			records[i].sortKey = max(records[i].sortKey, records[i-1].sortKey)
		}
	}
	merged = append(merged, records...)
	slices.SortStableFunc(merged, func(a, b *recordView) int {
		if r.reverse {
			a, b = b, a
		}
		return cmp.Compare(a.sortKey, b.sortKey)
	})
	if len(merged) > r.limit {
		clear(merged[r.limit:]) // Let the dropped records be garbage collected.
		merged = merged[:r.limit]
	}
	return merged
}

// advanceCursor moves the cursor past the records in merged. For each partition, reached is the
// offset where reading stopped and counts is the number of records read.
func (r *topicReader) advanceCursor(merged []*recordView, counts map[int32]int, reached map[int32]int64) {
	for _, m := range merged {
		counts[m.Partition]--
		if r.reverse {
			r.offsets[m.Partition] = m.Offset
		} else {
			r.offsets[m.Partition] = m.Offset + 1
		}
	}
	for p := range r.offsets {
		if counts[p] == 0 { // Every record read from this partition is in the page.
			r.offsets[p] = reached[p]
		}
		if r.reverse && r.offsets[p] == 0 {
			delete(r.offsets, p)
		}
	}
}

// readFirst returns the first limit records of [from, to), and the offset where it stopped.
func (r *topicReader) readFirst(
	ctx context.Context, p int32, from, to int64,
) (records []*recordView, reached int64, err error) {
	reached, err = r.readRange(ctx, p, from, to, func(m *recordView) bool {
		records = append(records, m)
		return len(records) < r.limit
	})
	return records, reached, err
}

// readBackward returns up to limit records before the cursor, newest first. In a sparse log it
// scans growing offset windows, at most maxBackwardScans of them.
func (r *topicReader) readBackward(
	ctx context.Context, p int32, start int64,
) (records []*recordView, reached int64, err error) {
	reached = r.offsets[p]
	width := int64(r.limit)
	for step := 0; step < maxBackwardScans && reached > start && len(records) < r.limit; step++ {
		var last []*recordView
		last, reached, err = r.readLast(ctx, p, max(start, reached-width), reached, r.limit-len(records))
		if err != nil {
			return nil, 0, err
		}
		records = append(records, last...)
		width = width * 8
	}
	return records, reached, nil
}

// readLast returns the last n records of [from, to), newest first, and the offset down to which
// they cover the range.
func (r *topicReader) readLast(
	ctx context.Context, p int32, from, to int64, n int,
) (last []*recordView, reached int64, err error) {
	reached = from
	_, err = r.readRange(ctx, p, from, to, func(m *recordView) bool {
		last = append(last, m)
		if len(last) > n {
			last[0] = nil
			last = last[1:]
			reached = last[0].Offset // Earlier records belong to the next page.
		}
		return true
	})
	slices.Reverse(last)
	return last, reached, err
}

// partitionRange tracks the progress of reading an offset range of one partition.
type partitionRange struct {
	partition int32
	from, to  int64 // Offsets still to be read: [from, to).
	visit     func(*recordView) bool
	more      bool // more is true until the visit callback returns false to stop the read.
	// expectsLarge is true if the last response exceeded smallReadBytes.
	expectsLarge bool
}

// readRange calls visit for each record in [from, to) until visit returns false. It returns the
// next offset to read, even on error.
func (r *topicReader) readRange(
	ctx context.Context, p int32, from, to int64, visit func(*recordView) bool,
) (int64, error) {
	s := &partitionRange{partition: p, from: from, to: to, visit: visit, more: true}
	// Start with read_committed, whose responses list aborted transactions. Records beyond the last
	// stable offset then need read_uncommitted.
	readCommitted := true
	defer r.permit.release()
	for s.more && s.from < to {
		resp, err := r.fetchWithinLimit(ctx, s, readCommitted)
		if errors.Is(err, kerr.OffsetOutOfRange) && r.skipDeletedRecords(ctx, s) {
			continue
		}
		if err != nil {
			return s.from, err
		}
		start := s.from
		aborted := abortedTxns(resp.AbortedTransactions)
		err = eachBatch(resp.RecordBatches, func(batch protocol.Batch) bool {
			r.scanBatch(ctx, batch, aborted.txnState(batch, readCommitted), s)
			// Check for cancellation after each batch: even a small one can be expensive to
			// decompress.
			return s.more && s.from < to && ctx.Err() == nil
		})
		if err != nil {
			return s.from, fmt.Errorf("failed to read %s-%d at offset %d: %w", r.topic.Topic, p, s.from, err)
		}
		switch {
		case s.more && s.from < to && ctx.Err() != nil:
			return s.from, ctx.Err()
		case s.from > start:
		case resp.HighWatermark < to: // A newly elected leader's high watermark can lag.
			return s.from, kerr.OffsetNotAvailable
		case !readCommitted || resp.LastStableOffset >= to:
			return to, nil // Compaction removed the remaining records of the range.
		}
		readCommitted = readCommitted && s.from > start
	}
	return min(s.from, to), nil
}

// fetchWithinLimit fetches the next batches of s. It receives a large response only with the permit. A broker
// returns the first batch whatever its size, so only the client can enforce that.
func (r *topicReader) fetchWithinLimit(
	ctx context.Context, s *partitionRange, readCommitted bool,
) (*kmsg.FetchResponseTopicPartition, error) {
	r.permit.release()
	// A rejected response costs a new connection, so a reader that has just had a large one expects another.
	if !r.permit.allowsLargeRead() && !s.expectsLarge {
		if resp, err := r.fetchSmall(ctx, s, readCommitted); !kclient.IsResponseTooLarge(err) {
			return resp, err
		}
	}
	if err := r.permit.acquire(ctx); err != nil {
		return nil, err
	}
	resp, err := r.Fetch(ctx, r.topic, s.partition, s.from, readCommitted)
	if kclient.IsResponseTooLarge(err) {
		limitMiB := maxResponseBytes(membudget.Current()) >> 20
		return nil, fmt.Errorf("failed to read %s-%d at offset %d: the batch exceeds the console's limit of %d MiB; "+
			"read it with a Kafka consumer", r.topic.Topic, s.partition, s.from, limitMiB)
	}
	s.expectsLarge = err == nil && len(resp.RecordBatches) > smallReadBytes
	if !s.expectsLarge {
		r.permit.release()
	}
	return resp, err
}

// fetchSmall is like Fetch, but does not receive a response above smallReadBytes; see kclient.IsResponseTooLarge.
func (r *topicReader) fetchSmall(
	ctx context.Context, s *partitionRange, readCommitted bool,
) (*kmsg.FetchResponseTopicPartition, error) {
	client, err := r.smallReadClient()
	if err != nil {
		return nil, err
	}
	resp, err := admin.NewCluster(client).Fetch(ctx, r.topic, s.partition, s.from, readCommitted)
	if err != nil && !kclient.IsResponseTooLarge(err) {
		client.ForceMetadataRefresh() // The client sends only fetches, so it can have a broker's former address.
	}
	return resp, err
}

// scanBatch calls visitBatch under the scan lock, and waits for the permit if the batch needs it. If ctx is done
// first, the range stays before the batch.
func (r *topicReader) scanBatch(ctx context.Context, batch protocol.Batch, transaction string, s *partitionRange) {
	var needsPermit bool
	scan := func() { needsPermit = r.visitBatch(ctx, batch, transaction, s) }
	r.withScanLock(scan)
	if needsPermit && r.permit.acquire(ctx) == nil {
		r.withScanLock(scan)
	}
}

// withScanLock runs scan while holding scanLock, if set. Searches are CPU-bound, and the lock
// limits them to one CPU in total.
func (r *topicReader) withScanLock(scan func()) {
	if r.scanLock != nil {
		r.scanLock.Lock()
		defer r.scanLock.Unlock()
	}
	scan()
}

// skipDeletedRecords advances the range to the log start offset if retention deleted unread
// records. It reports whether the range changed.
func (r *topicReader) skipDeletedRecords(ctx context.Context, s *partitionRange) bool {
	start := r.LogStartOffsets(ctx, r.topic)[s.partition]
	if start <= s.from {
		return false
	}
	s.from = start
	return true
}

// visitBatch visits the records of batch that are in the range and pass the filter.
func (r *topicReader) visitBatch(
	ctx context.Context, batch protocol.Batch, transaction string, s *partitionRange,
) (needsPermit bool) {
	start, last := s.from, batch.LastOffset()
	if last < start {
		return false
	}
	isCanceled := false
	err := eachRecord(batch, &r.permit, func(rec *protocol.Record) bool {
		offset := batch.BaseOffset() + int64(rec.OffsetDelta)
		if offset < start || offset >= s.to {
			return offset < s.to
		}
		// Decoding makes the cost of a batch independent of its size. The cursor stays before this record.
		isCanceled = ctx.Err() != nil
		if isCanceled {
			return false
		}
		s.from = offset + 1
		r.scanned.reset(r.topic.Topic, rec)
		if r.filter != nil && batch.IsControl() {
			return true
		}
		if r.filter != nil && !r.filter(ctx, recordTimestamp(batch, rec), rec) {
			return true
		}
		m := newRecordView(s.partition, batch, rec, r.previewBytes)
		if r.showDecoded && !batch.IsControl() {
			r.decodeScanned(ctx)
			m.Key.setDecoded(&r.scanned.DecodedKey, r.previewBytes)
			m.Value.setDecoded(&r.scanned.DecodedValue, r.previewBytes)
		}
		m.Transaction = transaction
		s.more = s.visit(m)
		m.source = nil // Drop the reference so that the page does not retain entire batches.
		return s.more
	})
	r.scanned.reset("", new(protocol.Record)) // Do not retain the batch.
	if errors.Is(err, errNeedsPermit) {
		return true
	}
	if err != nil {
		s.more = s.visit(unreadableBatchView(s.partition, batch, err))
	}
	visitedAll := s.more && !isCanceled
	if visitedAll || err != nil {
		s.from = last + 1
	}
	return false
}
