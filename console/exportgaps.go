package console

import (
	"context"
	"net/http"
	"strings"

	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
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
func (x *exporter) hasCommittedRecords(ctx context.Context, withheld recordreader.Range) (bool, error) {
	rest := withheld
	rest.End = x.bounds[withheld.Partition].HighWatermark
	chunks := func(yield func(*recordreader.Chunk, error) bool) {
		for chunk, err := range x.readRanges(ctx, x.topic, []recordreader.Range{rest}, entireLog) {
			if !yield(chunk, err) {
				return
			}
			x.flushIfIdle()
		}
	}
	return recordscan.HasCommitted(chunks, withheld.End, x.matcher.Times)
}
