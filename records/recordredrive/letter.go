package recordredrive

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

const (
	// maxGapOffsets is the largest distance between two originals that one read covers.
	maxGapOffsets = 1000
	// maxClockSkew is how far the timestamp of an original may follow that of its letter.
	maxClockSkew = time.Second
	// The upper bounds of what a batch of one record needs besides recordwriter.Size.
	batchOverhead, headerOverhead = 100, 10
)

// letter is a record of the dead-letter topic. Its key, value and headers change to those that are sent.
type letter struct {
	*kgo.Record
	to *Destination
	// partition and offset are those of the original. The offset is negative if it is unknown.
	partition int32
	offset    int64
	isPointer bool // Only the original is complete.
}

func (l *letter) position() position { return position{l.Partition, l.Offset, l.Timestamp.UnixMilli()} }

// address returns the letter of a record, with its destination.
func (r *Redriver) address(ctx context.Context, record *kgo.Record) (l letter, err error) {
	origin := findOrigin(record)
	l = letter{Record: record, offset: origin.offset}
	if l.to, err = r.findDestination(ctx, cmp.Or(origin.topic, r.Topic)); err != nil {
		return l, err
	}
	count := len(l.to.source.Topics[l.to.Topic].Partitions)
	switch {
	case origin.partition >= int64(count):
		return l, unsendablef("topic %s has no partition %d", l.to.Topic, origin.partition)
	case origin.partition >= 0:
		l.partition = int32(origin.partition)
		l.isPointer = l.offset >= 0 && (origin.omitsHeaders || record.Key == nil && record.Value == nil)
	case origin.topic != "" && record.Key == nil && record.Value == nil:
		return l, unsendable("it has no key or value, and its headers do not locate the original")
	case record.Key != nil && count != len(r.Source.Topics[record.Topic].Partitions):
		l.partition, l.offset = int32(recordwriter.Murmur2Partition(record.Key, count)), -1
	default:
		l.partition, l.offset = record.Partition%int32(count), -1
	}
	return l, nil
}

// followPointers reads the originals of letters, and delivers each letter with the content of its original.
func (r *Redriver) followPointers(ctx context.Context, letters []letter, deliver func(*letter, error) error) error {
	comparePartitions := func(a, b letter) int {
		return cmp.Or(strings.Compare(a.to.Topic, b.to.Topic), cmp.Compare(a.partition, b.partition))
	}
	slices.SortStableFunc(letters, func(a, b letter) int {
		return cmp.Or(comparePartitions(a, b), cmp.Compare(a.offset, b.offset))
	})
	for start, end := 0, 1; start < len(letters); end++ {
		last := letters[end-1]
		if end < len(letters) && comparePartitions(last, letters[end]) == 0 &&
			letters[end].offset-last.offset <= maxGapOffsets {
			continue
		}
		if err := r.readOriginals(ctx, letters[start:end], deliver); err != nil {
			return err
		}
		start = end
	}
	return nil
}

// readOriginals is followPointers for sorted letters of one partition.
func (r *Redriver) readOriginals(ctx context.Context, letters []letter, deliver func(*letter, error) error) error {
	to := letters[0].to
	bounds, err := to.listBounds(ctx)
	if err != nil {
		return err
	}
	log := bounds[letters[0].partition]
	span := log
	span.Start, span.End = max(log.Start, letters[0].offset), min(log.End-1, letters[len(letters)-1].offset)+1
	deliverThrough := func(next *kgo.Record) (err error) {
		for err == nil && len(letters) > 0 && (next == nil || letters[0].offset <= next.Offset) {
			err, letters = deliver(&letters[0], r.adoptOriginal(&letters[0], next, log)), letters[1:]
		}
		return err
	}
	for chunk, err := range to.source.NewReader().Read(ctx, []recordreader.Range{span}) {
		if admin.IsAuthorizationError(err) {
			denial := unsendablef("reading its original requires the Read ACL on topic %s", to.Topic)
			for i := range letters {
				_ = deliver(&letters[i], denial) // It only counts the letter.
			}
			return nil
		}
		for i := 0; err == nil && i < len(chunk.Records); i++ {
			err = deliverThrough(chunk.Records[i])
		}
		if err != nil {
			return err
		}
	}
	return deliverThrough(nil)
}

// adoptOriginal gives l the content of its original. next is the first committed record of log from the offset of
// that original on, or nil. If the topic was created again, another record can have that offset.
func (r *Redriver) adoptOriginal(l *letter, next *kgo.Record, log recordreader.Range) error {
	isFound, hasCopy := next != nil && next.Offset == l.offset, l.Key != nil || l.Value != nil
	switch {
	case isFound && hasCopy && bytes.Equal(l.Key, next.Key) && bytes.Equal(l.Value, next.Value),
		isFound && !hasCopy && next.Timestamp.Sub(l.Timestamp) <= maxClockSkew:
		l.Key, l.Value, l.Headers = next.Key, next.Value, slices.Clone(next.Headers)
	case !isFound && log.Start <= l.offset && l.offset < log.End:
		return unsendablef("its original in topic %s is not committed, or compaction has removed it", l.to.Topic)
	case hasCopy:
		r.warn("some letters are sent without the headers of their originals, because those have been deleted")
	case isFound:
		return unsendablef("topic %s has a newer record at the offset of its original; "+
			"the topic may have been created again", l.to.Topic)
	default:
		return unsendablef("its original has been deleted from topic %s", l.to.Topic)
	}
	return nil
}

// prepare turns l into the record that is sent. It finds some of what a broker would reject, for the preview.
func (r *Redriver) prepare(ctx context.Context, l *letter) error {
	l.Headers = slices.DeleteFunc(l.Headers, func(h kgo.RecordHeader) bool { return isErrorHeader(h.Key) })
	if len(r.Repairs) > 0 {
		if err := r.repair(ctx, l); err != nil {
			return unsendablef("failed to set a field: %v", err)
		}
	}
	switch size := recordwriter.Size(l.Record) + int64(batchOverhead+headerOverhead*len(l.Headers)); {
	case size > int64(l.to.maxBytes):
		return unsendablef("it exceeds %s; raise max.message.bytes of topic %s",
			humanize.Bytes(int64(l.to.maxBytes)), l.to.Topic)
	case l.Key == nil && l.to.isCompacted:
		return unsendablef("it has no key, which compacted topic %s requires", l.to.Topic)
	}
	return nil
}

// describe returns the position and the start of the content of a prepared letter.
func (r *Redriver) describe(ctx context.Context, l *letter) string {
	record := r.decode(ctx, l)
	show := func(decoded, raw []byte) string {
		if raw == nil {
			return "null"
		} else if decoded != nil {
			raw = decoded
		}
		return humanize.Line(fmt.Sprintf("%.300s", raw))
	}
	return fmt.Sprintf("the first letter, %s, goes to %s-%d with the key %s and the value %s",
		r.locate(l.position()), l.to.Topic, l.partition,
		show(record.DecodedKey.JSON, l.Key), show(record.DecodedValue.JSON, l.Value))
}
