package console

import (
	"context"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordreader"
)

// checkComplete returns an error if the export lacks records that a reader expects. An export without a summary has
// no other place to say so.
func (x *exporter) checkComplete(ctx context.Context) error {
	for _, withheld := range x.withheld {
		hasCommitted, err := x.hasCommittedRecords(ctx, withheld)
		if err != nil {
			return err
		}
		if hasCommitted {
			return httpErrorf(http.StatusConflict, "the export is incomplete: an open transaction withholds "+
				"the records of %s-%d from offset %d; add uncommitted=true to read past it, or summary=true "+
				"to accept the other records", withheld.Topic, withheld.Partition, withheld.Start)
		}
	}
	if len(x.omissions) > 0 {
		return httpErrorf(http.StatusConflict, "the export is incomplete: %s; add summary=true to accept that",
			strings.Join(x.omissions, "; "))
	}
	return nil
}

// hasCommittedRecords reports whether a range has a selected record that was committed when the export started.
// Only the markers below the high watermark of that time count, so a producer that keeps committing fails no export.
func (x *exporter) hasCommittedRecords(ctx context.Context, withheld recordreader.Range) (bool, error) {
	scanned := withheld
	scanned.End = x.bounds[withheld.Partition].HighWatermark
	hasRecords := map[int64]bool{} // By producer ID, for its current transaction.
	isCommitted := func(r *kgo.Record) bool {
		if r.Attrs.IsControl() {
			defer delete(hasRecords, r.ProducerID)
			return hasRecords[r.ProducerID] && controlRecordType(r.Key) == "commit"
		}
		if r.Offset >= withheld.End || !x.conditions.times.Contains(r.Timestamp) {
			return false
		}
		hasRecords[r.ProducerID] = true
		return !r.Attrs.IsTransactional()
	}
	for chunk, err := range x.readRanges(ctx, x.topic, []recordreader.Range{scanned}, entireLog) {
		if err != nil {
			return false, err
		}
		for _, r := range chunk.Records {
			if isCommitted(r) {
				return true, nil
			}
		}
		x.flushIfIdle()
	}
	return false, nil
}
