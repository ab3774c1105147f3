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

// These tests check the learning guide's exercises (devtools/exercise). Each failure message
// explains what the learner's implementation did and its consequence.

func TestRetentionLessons(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	size := int64(len(testBatch(t, 1, 0, "x")))
	const never = -1
	const fills = "Expired segments would fill the disk."
	for _, c := range []struct {
		scenario      string
		bytes         int64
		age           time.Duration // retention.ms
		compact       bool
		hours         []int // Age in hours of each segment's record.
		highWatermark int64
		start         int64 // Log start offset.
		want          int
		more, fewer   string // Consequence of deleting too many or too few segments.
	}{
		{
			scenario:      "retention.ms is an hour",
			bytes:         never,
			age:           time.Hour,
			hours:         []int{3, 2, 0, 0},
			highWatermark: 4,
			want:          2,
			more:          "Records within the retention period would be deleted.",
			fewer:         fills,
		},
		{
			scenario:      "retention.ms is an hour",
			bytes:         never,
			age:           time.Hour,
			hours:         []int{3, 0, 3, 0},
			highWatermark: 4,
			want:          1,
			more:          "The log would have a gap. Retention may only delete a prefix of the log.",
			fewer:         fills,
		},
		{
			scenario:      "retention.ms is an hour",
			bytes:         never,
			age:           time.Hour,
			hours:         []int{3, 3, 3, 3},
			highWatermark: 1,
			want:          1,
			more:          "Records at or above the high watermark would be deleted before any consumer could read them.",
			fewer:         fills,
		},
		{
			scenario:      "retention.ms is an hour",
			bytes:         never,
			age:           time.Hour,
			hours:         []int{3, 3, 3, 3},
			highWatermark: 4,
			want:          4,
			fewer:         "The last records of an idle topic would never be deleted.",
		},
		{
			scenario:      fmt.Sprintf("retention.bytes is %d, each segment has %d", 2*size+1, size),
			bytes:         2*size + 1,
			age:           never,
			hours:         []int{0, 0, 0, 0},
			highWatermark: 4,
			want:          1,
			more:          "The log would retain less than retention.bytes.",
			fewer:         fills,
		},
		{
			scenario:      "the policy is compact, not delete, retention.ms is an hour",
			bytes:         never,
			age:           time.Hour,
			compact:       true,
			hours:         []int{3, 3, 3, 3},
			highWatermark: 4,
			more:          "A compacted topic must keep the latest value of each key, regardless of age.",
		},
		{
			scenario:      "DeleteRecords advanced the log start offset to 2",
			bytes:         never,
			age:           never,
			hours:         []int{0, 0, 0, 0},
			highWatermark: 4,
			start:         2,
			want:          2,
			more:          "Records at or above the log start offset would be deleted.",
			fewer:         "Records would stay on disk after their deletion was acknowledged.",
		},
	} {
		s, err := testStore(t, vfs.NewMem(), Options{
			Clock:   clock.NewManual(now),
			Cleaner: CleanerConfig{Disabled: true},
		})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{
			SegmentBytes: int32(size), SegmentMs: 1000 * time.Hour, RetentionBytes: c.bytes, RetentionMs: c.age,
			CleanupDelete: !c.compact, CleanupCompact: c.compact,
		})
		require.NoError(t, err)
		for _, hours := range c.hours {
			_, err := l.Append(
				testBatch(t, 1, now.Add(-time.Duration(hours)*time.Hour).UnixMilli(), "x"), 0, OriginClient, -1,
			)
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
				"Expected %d deletable segments, got %d. %s", c.scenario, len(c.hours), c.hours, c.highWatermark,
				c.want, got, cost)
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
	const stopped = "A correct producer would be unable to continue."
	for _, c := range []struct {
		known    *producerEntry
		epoch    int16
		sequence int32
		v2       bool
		good     bool
		scenario string
		cost     string
	}{
		{after(4), 7, 5, false, true, "The last record had sequence 4, this batch begins with 5", stopped},
		{
			after(4), 7, 6, false, false, "The last record had sequence 4, this batch begins with 6",
			"Sequence 5 is in flight or lost, and the gap would go undetected.",
		},
		{
			after(4), 7, 3, false, false, "The last record had sequence 4, this batch begins with 3",
			"That record is already in the log and would be duplicated.",
		},
		{
			after(math.MaxInt32), 7, 0, false, true,
			"The last record had the maximum sequence number, this batch begins with 0",
			"After 2,147,483,648 records, the producer could never write again.",
		},
		{after(4), 8, 0, false, true, "The producer has a new epoch, and begins with 0", stopped},
		{
			after(4), 8, 5, false, false, "The producer has a new epoch, and this batch begins with 5",
			"A new epoch starts at sequence 0, so the loss of five records would go undetected.",
		},
		{
			nil, 7, 5, false, true, "The producer has no state, and this batch begins with 5",
			"Retention may have deleted the producer's earlier records and state. " + stopped,
		},
		{
			nil, 7, 5, true, false, "The producer has no state, this batch begins with 5, and r.TransactionV2 is set",
			"The first five records are still in flight, and the gap would go undetected.",
		},
	} {
		err := checkSequence(
			producerBatch(t, 1, c.epoch, c.sequence, false), c.known, AppendOptions{TransactionV2: c.v2},
		)
		switch {
		case c.good && err != nil:
			t.Fatalf("%s. The batch is valid but was rejected: %v.\n%s", c.scenario, err, c.cost)
		case !c.good && err == nil:
			t.Fatalf("%s. The batch is invalid but was accepted.\n%s", c.scenario, c.cost)
		case !c.good && !errors.Is(err, ErrOutOfOrderSeq):
			t.Fatalf(
				"%s. The error must wrap ErrOutOfOrderSeq, got: %v.\nThe producer relies on that error code to recover.",
				c.scenario, err)
		}
	}
}
