package recordwriter

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/lib/humanize"
	"minikafka/records/recordreader"
)

// This file finds the records that a retry has stored twice. Apache Kafka measures the idle time of a producer by the
// timestamps of its records, so it can forget one that writes old records at any moment. It then takes a repeated batch
// for a new one.

const (
	// defaultProducerExpiration is Kafka's default of producer.id.expiration.ms.
	defaultProducerExpiration = 24 * time.Hour
	// maxGapOffsets limits the search in one gap. That before the first batch is the entire partition.
	maxGapOffsets = 1 << 20
	// duplicateSearchTimeout limits the search in all gaps.
	duplicateSearchTimeout = 10 * time.Second
)

// offsetTracker follows the offsets of the stored records.
type offsetTracker struct {
	// ends has the offset after the latest record of each partition. It is 0 before the first, and -1 if it is unknown.
	ends []int64
	gaps []gap
}

// gap holds the offsets [start, end) between a record that may have been sent twice and its predecessor. Each record
// of producerID among them is a duplicate.
type gap struct {
	partition  int32
	producerID int64
	start, end int64 // start is -1 if it is unknown.
}

func (t *offsetTracker) end(partition int32) int64 {
	if partition < 0 || int(partition) >= len(t.ends) {
		return 0
	}
	return t.ends[partition]
}

func (t *offsetTracker) add(r *kgo.Record, mayBeRepeated bool) {
	for int(r.Partition) >= len(t.ends) {
		t.ends = append(t.ends, 0)
	}
	end := &t.ends[r.Partition]
	if mayBeRepeated && r.ProducerID >= 0 && r.Offset > max(*end, 0) {
		t.gaps = append(t.gaps, gap{r.Partition, r.ProducerID, *end, r.Offset})
	}
	if *end = r.Offset + 1; r.Offset < 0 {
		*end = -1
	}
}

// Duplicates is what a Writer knows about the records that it has stored more than once.
type Duplicates struct {
	Duplicated int `json:"duplicated"` // The number of surplus records.
	// MayHaveDuplicates is true if there can be more, at offsets that could not be read.
	MayHaveDuplicates bool `json:"mayHaveDuplicates"`
}

// FindDuplicates reads the only offsets at which a closed Writer can have stored records twice. Usually there are
// none, or they hold the records of other producers.
func (w *Writer) FindDuplicates(ctx context.Context) (found Duplicates) {
	mayHaveExpired := time.Since(w.oldest) > defaultProducerExpiration
	ctx, cancel := context.WithTimeout(ctx, duplicateSearchTimeout)
	defer cancel()
	for _, g := range w.offsets.gaps {
		count, isComplete := w.countOwnRecords(ctx, g)
		found.Duplicated += count
		found.MayHaveDuplicates = found.MayHaveDuplicates || !isComplete && mayHaveExpired
	}
	return found
}

// countOwnRecords returns the number of the Writer's records in a gap, and whether it has read all of the gap.
func (w *Writer) countOwnRecords(ctx context.Context, g gap) (count int, isComplete bool) {
	findTopic := func(ctx context.Context, name string) (kadm.TopicDetail, error) {
		topics, err := kadm.NewClient(w.client).ListTopicsWithInternal(ctx, name)
		if err != nil {
			return kadm.TopicDetail{}, err
		}
		return topics[name], topics[name].Err
	}
	topic, err := findTopic(ctx, w.topic)
	if err != nil || g.start < 0 {
		return 0, false
	}
	reader := &recordreader.Reader{
		Client: w.client, Topics: kadm.TopicDetails{w.topic: topic}, FindTopic: findTopic,
		OnDeleted: func(recordreader.Range) {},
	}
	start := max(g.start, g.end-maxGapOffsets)
	ranges := []recordreader.Range{{Topic: w.topic, Partition: g.partition, Start: start, End: g.end}}
	for chunk, err := range reader.Read(ctx, ranges) {
		if err != nil {
			return count, false
		}
		for _, r := range chunk.Records {
			if r.ProducerID == g.producerID {
				count++
			}
		}
	}
	return count, start == g.start
}

// Check returns an error unless the topic is known to have each record once.
func (d Duplicates) Check(topic string) error {
	const remedy = "To prevent that, raise the broker's producer.id.expiration.ms above the age of the records"
	switch {
	case d.Duplicated > 0:
		count := humanize.Count(d.Duplicated, "duplicate record")
		if d.MayHaveDuplicates {
			count = "at least " + count
		}
		return fmt.Errorf("topic %s has %s, because the broker had forgotten the producer when a batch "+
			"was sent again\n%s", humanize.Name(topic), count, remedy)
	case d.MayHaveDuplicates:
		return fmt.Errorf("topic %s may have duplicate records: a batch was sent again, Apache Kafka can "+
			"forget the producer of records that are older than a day, and the topic could not be read to check\n%s",
			humanize.Name(topic), remedy)
	}
	return nil
}
