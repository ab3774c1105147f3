package logstore

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
)

// Readers of the guide write rules anew (devtools/exercise). What they see of a wrong answer is the first thing that
// fails here: what their rule did, and what that would have cost.

func TestRetentionLessons(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	size := int64(len(testBatch(t, 1, 0, "x")))
	const never = -1
	const fills = "The disk would fill with what nobody wants any more."
	for _, c := range []struct {
		what          string
		bytes         int64
		age           time.Duration // retention.ms
		compact       bool
		hours         []int // how old each segment's record is
		highWatermark int64
		start         int64 // the log start
		want          int
		more, fewer   string // what it costs to delete more, or fewer
	}{
		{
			what: "retention.ms is an hour", bytes: never, age: time.Hour, hours: []int{3, 2, 0, 0}, highWatermark: 4, want: 2,
			more: "Records would be gone that a consumer may still want to read.", fewer: fills,
		},
		{
			what: "retention.ms is an hour", bytes: never, age: time.Hour, hours: []int{3, 0, 3, 0}, highWatermark: 4, want: 1,
			more: "The log would have a hole: a log ends or begins somewhere, but between its ends nothing is missing.", fewer: fills,
		},
		{
			what: "retention.ms is an hour", bytes: never, age: time.Hour, hours: []int{3, 3, 3, 3}, highWatermark: 1, want: 1,
			more: "What is not below the high watermark, no consumer could read yet. It would be lost unread.", fewer: fills,
		},
		{
			what: "retention.ms is an hour", bytes: never, age: time.Hour, hours: []int{3, 3, 3, 3}, highWatermark: 4, want: 4,
			fewer: "The last records of a topic to which nobody writes any more would never go.",
		},
		{
			what: fmt.Sprintf("retention.bytes is %d, each segment has %d", 2*size+1, size), bytes: 2*size + 1, age: never,
			hours: []int{0, 0, 0, 0}, highWatermark: 4, want: 1,
			more: "Less than retention.bytes would be left: somebody has counted on having so much.", fewer: fills,
		},
		{
			what: "the policy is compact, not delete, retention.ms is an hour", bytes: never, age: time.Hour, compact: true,
			hours: []int{3, 3, 3, 3}, highWatermark: 4,
			more: "Such a topic keeps the last value of each key, however old: a customer who never moves would lose his address.",
		},
		{
			what: "somebody has deleted the records below offset 2", bytes: never, age: never, hours: []int{0, 0, 0, 0}, highWatermark: 4, start: 2, want: 2,
			more:  "Records would be gone that nobody has deleted.",
			fewer: "They would stay on the disk, although somebody has been told that they are gone.",
		},
	} {
		s, err := testStore(t, vfs.NewMem(), Options{Clock: clock.NewManual(now), Cleaner: CleanerConfig{Disabled: true}})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{
			SegmentBytes: int32(size), SegmentMs: 1000 * time.Hour, RetentionBytes: c.bytes, RetentionMs: c.age,
			CleanupDelete: !c.compact, CleanupCompact: c.compact,
		})
		require.NoError(t, err)
		for _, hours := range c.hours {
			_, err := l.Append(testBatch(t, 1, now.Add(-time.Duration(hours)*time.Hour).UnixMilli(), "x"), 0, OriginClient, -1)
			require.NoError(t, err)
		}
		require.Len(t, l.segments(), len(c.hours))
		l.SetHighWatermark(c.highWatermark)
		require.NoError(t, l.advanceLogStart(c.start))
		got, err := l.countDeletableSegments()
		require.NoError(t, err)
		if got != c.want {
			cost := c.fewer
			if got > c.want {
				cost = c.more
			}
			t.Fatalf("%s. There are %d segments with a record each, %v hours old, and the high watermark is %d.\n"+
				"%d of them may go, and not %d. %s", c.what, len(c.hours), c.hours, c.highWatermark, c.want, got, cost)
		}
		require.NoError(t, s.Close(1))
	}
}

func TestSequenceLessons(t *testing.T) {
	after := func(last int32) *producerEntry {
		p := &producerEntry{ProducerID: 1, Epoch: 7}
		p.addBatch(batchMetadata{LastSequence: last})
		return p
	}
	const stopped = "A producer that has done nothing wrong could not go on."
	for _, c := range []struct {
		known    *producerEntry
		epoch    int16
		sequence int32
		v2       bool
		good     bool
		what     string
		cost     string
	}{
		{after(4), 7, 5, false, true, "The last record had sequence 4, this batch begins with 5", stopped},
		{after(4), 7, 6, false, false, "The last record had sequence 4, this batch begins with 6", "The record with 5 is still on its way, or lost. It would be missing, and nobody would know."},
		{after(4), 7, 3, false, false, "The last record had sequence 4, this batch begins with 3", "That record is in the log already. It would be there twice: an order is sent twice."},
		{after(math.MaxInt32), 7, 0, false, true, "The last record had the largest sequence that there is, this batch begins with 0", "After 2,147,483,648 records, the producer could never write again."},
		{after(4), 8, 0, false, true, "The producer has a new epoch, and begins with 0", stopped},
		{after(4), 8, 5, false, false, "The producer has a new epoch, and this batch begins with 5", "With the epoch it began anew with 0. Its first five records would be missing, and nobody would know."},
		{nil, 7, 5, false, true, "Nothing is known of the producer, and this batch begins with 5", "Retention has deleted its older records, and with them what was known of it. " + stopped},
		{nil, 7, 5, true, false, "Nothing is known of the producer, this batch begins with 5, and r.TransactionV2 is set", "Its first five records are still on their way. They would be missing, and nobody would know."},
	} {
		err := checkSequence(batchOf(t, 1, c.epoch, c.sequence, false), c.known, AppendRules{TransactionV2: c.v2})
		switch {
		case c.good && err != nil:
			t.Fatalf("%s. That is right, but the answer was: %v.\n%s", c.what, err, c.cost)
		case !c.good && err == nil:
			t.Fatalf("%s. That is wrong, but it was accepted.\n%s", c.what, c.cost)
		case !c.good && !errors.Is(err, ErrOutOfOrderSeq):
			t.Fatalf("%s. The error has to be, or wrap, ErrOutOfOrderSeq, not: %v.\nBy it, the producer knows what to do.", c.what, err)
		}
	}
}
