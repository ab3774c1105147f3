package console

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

// A fetch tells the outcome of a transaction only below the last stable offset. One open transaction
// therefore makes all later ones of its partition look open, even after their markers.

// maxMarkerSearchBytes limits the records that one request reads to find markers. The UI repeats
// the request while a row is open.
const maxMarkerSearchBytes = 16 << 20

// resolveTransactions sets the outcome of the rows that look open, but whose transaction has ended.
// The rows of a partition must be in offset order.
func (r *topicReader) resolveTransactions(
	ctx context.Context, rows []*recordCells, bounds map[int32]admin.OffsetRange,
) error {
	open, partitions := map[int32][]*recordCells{}, kadm.TopicsSet{}
	for _, row := range rows {
		if row.Transaction == recordreader.Open {
			open[row.Partition] = append(open[row.Partition], row)
			partitions.Add(r.topic.Topic, row.Partition)
		}
	}
	if len(open) == 0 {
		return nil
	}
	// The search for a marker that does not exist would read to the end of the log. If a broker does
	// not describe its producers, the rows stay open, which they are for a read_committed consumer.
	described, _ := r.DescribeProducers(ctx, partitions)
	remainingBytes := maxMarkerSearchBytes
	for _, p := range described[r.topic.Topic].Partitions {
		ended := slices.DeleteFunc(open[p.Partition], func(row *recordCells) bool {
			producer, ok := p.ActiveProducers[row.producerID]
			return ok && producer.CurrentTxnStartOffset >= 0 && producer.CurrentTxnStartOffset <= row.Offset
		})
		if p.Err != nil || len(ended) == 0 || remainingBytes <= 0 {
			continue
		}
		if err := r.applyMarkers(ctx, ended, bounds[p.Partition].HighWatermark, &remainingBytes); err != nil {
			return err
		}
	}
	return nil
}

// applyMarkers gives each of the rows, which are in one partition, the outcome of the next marker of
// its producer before end. It subtracts what it reads from *remainingBytes, and stops at zero.
func (r *topicReader) applyMarkers(ctx context.Context, rows []*recordCells, end int64, remainingBytes *int) error {
	outcomes := map[string]recordreader.TransactionState{
		"commit": recordreader.Committed, "abort": recordreader.Aborted,
	}
	span := recordreader.Range{Topic: r.topic.Topic, Partition: rows[0].Partition, Start: rows[0].Offset, End: end}
	for chunk, err := range r.readRanges(ctx, r.topic, []recordreader.Range{span}, entireLog) {
		if chunk == nil {
			return err
		}
		for _, record := range chunk.Records {
			if *remainingBytes -= minRecordBytes + int(recordwriter.Size(record)); *remainingBytes <= 0 {
				return nil
			}
			if !record.Attrs.IsControl() {
				continue
			}
			outcome, isOutcome := outcomes[controlRecordType(record.Key)]
			rows = slices.DeleteFunc(rows, func(row *recordCells) bool {
				isEnded := isOutcome && row.producerID == record.ProducerID && row.Offset < record.Offset
				if isEnded {
					row.Transaction = outcome
				}
				return isEnded
			})
		}
		if len(rows) == 0 {
			break
		}
	}
	return nil
}
