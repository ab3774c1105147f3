package soak

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	compactedTopic = "table"
	// keyCount is the number of permanent keys, and of repeated keys, in a compacted partition.
	keyCount     = 50
	paddingBytes = 200
)

// newRecord returns the record that belongs at an offset.
//
// A compacted partition starts with keys that are written once, and tombstones for half of them.
// These must stay present or absent for the whole run. The later keys repeat.
func newRecord(topic string, partition int32, offset int64) *kgo.Record {
	id := fmt.Sprintf("%s-%d@%d", topic, partition, offset)
	r := &kgo.Record{
		Topic:     topic,
		Partition: partition,
		Key:       strconv.AppendInt(nil, offset, 10),
		Value:     []byte(id),
		Headers:   []kgo.RecordHeader{{Key: "id", Value: []byte(id)}},
	}
	padding := rand.NewPCG(uint64(partition), uint64(offset))
	for len(r.Value) < paddingBytes {
		r.Value = strconv.AppendUint(r.Value, padding.Uint64(), 36)
	}
	switch {
	case topic != compactedTopic || offset < keyCount:
	case offset < keyCount+keyCount/2:
		r.Key = strconv.AppendInt(nil, offset-keyCount, 10)
		r.Value = nil
	default:
		r.Key = fmt.Append(nil, "repeated-", offset%keyCount)
		if offset%7 == 0 {
			r.Value = nil
		}
	}
	return r
}

func haveSameContent(a, b *kgo.Record) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) &&
		slices.EqualFunc(a.Headers, b.Headers, func(a, b kgo.RecordHeader) bool {
			return a.Key == b.Key && bytes.Equal(a.Value, b.Value)
		})
}

// checkRecord returns an error unless r is the record that belongs at its offset.
func checkRecord(r *kgo.Record) error {
	if !haveSameContent(r, newRecord(r.Topic, r.Partition, r.Offset)) {
		return fmt.Errorf("wrong record at offset %d: key %q, value %.40q", r.Offset, r.Key, r.Value)
	}
	return nil
}

// deliveries tracks the offsets of one partition that a group has received at least once.
type deliveries struct {
	next  int64          // The lowest offset that was not delivered.
	ahead map[int64]bool // The delivered offsets above next.
}

// addInOrder notes a delivery to a consumer that may repeat records, but must not skip any.
func (d *deliveries) addInOrder(offset int64) (err error) {
	if offset > d.next {
		err = fmt.Errorf("skipped offsets %d to %d", d.next, offset-1)
	}
	d.next = max(d.next, offset+1)
	return err
}

// addInAnyOrder notes a delivery to a share group. A lost record stops next from advancing.
func (d *deliveries) addInAnyOrder(offset int64) {
	if d.ahead == nil {
		d.ahead = map[int64]bool{}
	}
	if offset >= d.next {
		d.ahead[offset] = true
	}
	for d.ahead[d.next] {
		delete(d.ahead, d.next)
		d.next++
	}
}

// partitionLog is a partition as a read_committed consumer sees it.
type partitionLog struct {
	topic      string
	partition  int32
	start, end int64
	records    []*kgo.Record
}

// checkLog returns an error unless l holds exactly the first acked records, apart from those below its
// start and those that compaction may remove.
func checkLog(l partitionLog, acked int64) error {
	if l.end != acked {
		return fmt.Errorf("the log ends at offset %d, but %d records were acknowledged", l.end, acked)
	}
	want := l
	want.records = nil
	if l.topic == compactedTopic {
		want.start = 0
	}
	for offset := want.start; offset < acked; offset++ {
		r := newRecord(l.topic, l.partition, offset)
		r.Offset = offset
		want.records = append(want.records, r)
	}
	for _, r := range l.records {
		if err := checkRecord(r); err != nil {
			return err
		}
	}
	return checkCopy(want, l, l.topic == compactedTopic)
}

// checkCopy returns an error unless replica has the records of source at the same offsets. It may start
// earlier. Of compacted logs, only the latest record of each key that is not deleted must be equal.
func checkCopy(source, replica partitionLog, isCompacted bool) error {
	if replica.start > source.start || replica.end != source.end {
		return fmt.Errorf("the offset range is [%d, %d) instead of [%d, %d)",
			replica.start, replica.end, source.start, source.end)
	}
	want := source.records
	got := slices.DeleteFunc(slices.Clone(replica.records), func(r *kgo.Record) bool { return r.Offset < source.start })
	if isCompacted {
		want, got = liveRecords(want), liveRecords(got)
	}
	for i := range min(len(want), len(got)) {
		if want[i].Offset != got[i].Offset {
			return fmt.Errorf("found offset %d instead of offset %d", got[i].Offset, want[i].Offset)
		}
		// The records that checkLog generates have no timestamp.
		if !haveSameContent(want[i], got[i]) ||
			!want[i].Timestamp.IsZero() && !want[i].Timestamp.Equal(got[i].Timestamp) {
			return fmt.Errorf("the record at offset %d differs", want[i].Offset)
		}
	}
	if len(want) != len(got) {
		return fmt.Errorf("found %d records instead of %d", len(got), len(want))
	}
	return nil
}

// liveRecords returns the records that a complete compaction keeps.
func liveRecords(records []*kgo.Record) []*kgo.Record {
	latest := map[string]*kgo.Record{}
	for _, r := range records {
		latest[string(r.Key)] = r
	}
	maps.DeleteFunc(latest, func(_ string, r *kgo.Record) bool { return r.Value == nil })
	return slices.SortedFunc(maps.Values(latest), func(a, b *kgo.Record) int { return int(a.Offset - b.Offset) })
}

// checkRetention returns an error if a record below the log start offset was sent after cutoff. sentAt
// holds the timestamp of each offset in Unix ms.
func checkRetention(start int64, sentAt []int64, cutoff time.Time) error {
	if start > int64(len(sentAt)) {
		return errors.New("the log starts after its last record")
	}
	if start > 0 && sentAt[start-1] > cutoff.UnixMilli() {
		return fmt.Errorf("offset %d was deleted %d ms early", start-1, sentAt[start-1]-cutoff.UnixMilli())
	}
	return nil
}
