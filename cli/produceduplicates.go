package cli

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/lib/humanize"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

// This file finds the records that a retry has stored twice. Apache Kafka measures the idle time of a producer by the
// timestamps of its records, so it can forget one that writes old records at any moment. It then takes a repeated batch
// for a new one.

const (
	// defaultProducerExpiration is Kafka's default of producer.id.expiration.ms.
	defaultProducerExpiration = 24 * time.Hour
	// maxGapOffsets limits the search in one gap. That before the first batch is the entire partition.
	maxGapOffsets = 1 << 20
)

// duplicates is what a command knows about the records that it has stored more than once.
type duplicates struct {
	Duplicated int `json:"duplicated"` // The number of surplus records.
	// MayHaveDuplicates is true if there can be more, at offsets that could not be read.
	MayHaveDuplicates bool `json:"mayHaveDuplicates"`
}

// findDuplicates reads the gaps of a finished delivery. Usually it has none, or they hold other producers' records.
func (d *delivery) findDuplicates() (found duplicates) {
	mayHaveExpired := d.HasRecordBefore(time.Now().Add(-defaultProducerExpiration))
	ctx, cancel := context.WithTimeout(d.interrupt, requestTimeout)
	defer cancel()
	for _, gap := range d.Gaps() {
		count, isComplete := d.countOwnRecords(ctx, gap)
		found.Duplicated += count
		found.MayHaveDuplicates = found.MayHaveDuplicates || !isComplete && mayHaveExpired
	}
	return found
}

// countOwnRecords returns the number of the delivery's records in a gap, and whether it has read all of the gap.
func (d *delivery) countOwnRecords(ctx context.Context, gap recordwriter.Gap) (count int, isComplete bool) {
	s := d.session
	topic, err := s.FindTopic(ctx, d.topic)
	if err != nil || gap.Start < 0 {
		return 0, false
	}
	reader := &recordreader.Reader{
		Client: s.client, Topics: kadm.TopicDetails{d.topic: topic}, FindTopic: s.FindTopic,
		OnDeleted: func(recordreader.Range) {},
	}
	start := max(gap.Start, gap.End-maxGapOffsets)
	ranges := []recordreader.Range{{Topic: d.topic, Partition: gap.Partition, Start: start, End: gap.End}}
	for chunk, err := range reader.Read(ctx, ranges) {
		if err != nil {
			return count, false
		}
		for _, r := range chunk.Records {
			if r.ProducerID == gap.ProducerID {
				count++
			}
		}
	}
	return count, start == gap.Start
}

// check returns an error unless the topic is known to have each record once.
func (d duplicates) check(topic string) error {
	const remedy = "To prevent that, raise the broker's producer.id.expiration.ms above the age of the records"
	switch {
	case d.Duplicated > 0:
		count := humanize.Count(d.Duplicated, "duplicate record")
		if d.MayHaveDuplicates {
			count = "at least " + count
		}
		return exitErrorf(exitFailure, "topic %s has %s, because the broker had forgotten the producer when a batch "+
			"was sent again\n%s", humanize.Name(topic), count, remedy)
	case d.MayHaveDuplicates:
		return exitErrorf(exitFailure, "topic %s may have duplicate records: a batch was sent again, Apache Kafka can "+
			"forget the producer of records that are older than a day, and the topic could not be read to check\n%s",
			humanize.Name(topic), remedy)
	}
	return nil
}
