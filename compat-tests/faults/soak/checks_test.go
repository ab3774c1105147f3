package soak

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const logLength = 200

func intactLog(topic string) partitionLog {
	l := partitionLog{topic: topic, end: logLength}
	for offset := range int64(logLength) {
		r := newRecord(topic, 0, offset)
		r.Offset = offset
		l.records = append(l.records, r)
	}
	return l
}

func (l *partitionLog) remove(offset int64) {
	l.records = slices.DeleteFunc(l.records, func(r *kgo.Record) bool { return r.Offset == offset })
}

func (l *partitionLog) renumber() {
	for i, r := range l.records {
		r.Offset = int64(i)
	}
}

func TestLogChecksDetectEachViolation(t *testing.T) {
	for name, test := range map[string]struct {
		topic   string
		change  func(*partitionLog)
		isValid bool
	}{
		"intact":         {"events", func(*partitionLog) {}, true},
		"lost end":       {"events", func(l *partitionLog) { l.remove(logLength - 1); l.end-- }, false},
		"unreadable end": {"events", func(l *partitionLog) { l.remove(logLength - 1) }, false},
		"gap":            {"events", func(l *partitionLog) { l.remove(9) }, false},
		"lost record":    {"events", func(l *partitionLog) { l.remove(9); l.renumber() }, false},
		"corrupt value":  {"events", func(l *partitionLog) { l.records[9].Value[99]++ }, false},
		"duplicate": {"events", func(l *partitionLog) {
			l.records[9] = newRecord("events", 0, 8)
			l.renumber()
		}, false},
		"reordered": {"events", func(l *partitionLog) { slices.Reverse(l.records[8:10]); l.renumber() }, false},

		"compacted":           {compactedTopic, func(l *partitionLog) { l.records = liveRecords(l.records) }, true},
		"lost permanent key":  {compactedTopic, func(l *partitionLog) { l.remove(keyCount - 1) }, false},
		"lost latest value":   {compactedTopic, func(l *partitionLog) { l.remove(logLength - 1) }, false},
		"deleted key returns": {compactedTopic, func(l *partitionLog) { l.remove(keyCount) }, false},
		"truncated start":     {compactedTopic, func(l *partitionLog) { l.start = 1; l.remove(0) }, false},
	} {
		l := intactLog(test.topic)
		test.change(&l)
		require.Equal(t, test.isValid, checkLog(l, logLength) == nil, name)
		require.Equal(t, test.isValid, checkCopy(intactLog(test.topic), l, test.topic == compactedTopic) == nil, name)
	}
}

func TestCopyCheckDetectsChangedTimestamp(t *testing.T) {
	source, replica := intactLog("events"), intactLog("events")
	source.records[9].Timestamp, replica.records[9].Timestamp = time.UnixMilli(1), time.UnixMilli(2)
	require.ErrorContains(t, checkCopy(source, replica, false), "offset 9 differs")
}

func TestRetentionCheckDetectsEarlyDeletion(t *testing.T) {
	sentAt := []int64{10, 20, 30}
	require.NoError(t, checkRetention(0, sentAt, time.UnixMilli(0)))
	require.NoError(t, checkRetention(2, sentAt, time.UnixMilli(20)))
	require.ErrorContains(t, checkRetention(2, sentAt, time.UnixMilli(19)), "offset 1 was deleted")
	require.Error(t, checkRetention(4, sentAt, time.UnixMilli(99)))
}

func TestDeliveriesDetectSkippedRecord(t *testing.T) {
	var ordered, shared deliveries
	for _, offset := range []int64{0, 1, 0, 1, 2} {
		require.NoError(t, ordered.addInOrder(offset))
	}
	require.ErrorContains(t, ordered.addInOrder(4), "skipped offsets 3 to 3")
	for _, offset := range []int64{1, 0, 0, 3, 4} {
		shared.addInAnyOrder(offset)
	}
	require.EqualValues(t, 2, shared.next)
	shared.addInAnyOrder(2)
	require.EqualValues(t, 5, shared.next)
}

func TestLevelCheckDetectsLeak(t *testing.T) {
	check := func(minutes int, usage func(minute int) int) error {
		var samples []sample
		for minute := range minutes {
			samples = append(samples, sample{time.Duration(minute) * time.Minute, float64(usage(minute))})
		}
		_, _, err := checkLevel(resource{"goroutines", 10}, samples)
		return err
	}
	require.NoError(t, check(120, func(minute int) int { return 10 * min(minute, 20) }), "growth in the warm-up")
	require.NoError(t, check(120, func(minute int) int { return 200 + 500*(minute/115) }), "a short peak")
	require.ErrorContains(t, check(120, func(minute int) int { return 200 + minute }), "grew")
	require.ErrorContains(t, check(25, func(int) int { return 200 }), "only 5 samples")
}

func TestProgressDetectsStalledFeature(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var p progress
	p.expect("locks", time.Minute, at(0))
	require.Error(t, p.checkSince(at(-1), at(1)))
	p.record("locks", nil, at(50))
	require.NoError(t, p.checkSince(at(49), at(100)))
	require.NoError(t, p.checkGaps(at(100)))
	p.record("locks", errors.New("timeout"), at(100))
	require.Error(t, p.checkSince(at(50), at(100)))
	require.ErrorContains(t, p.checkGaps(at(120)), "locks made no progress for 1m10s; last error: timeout")
	p.record("locks", nil, at(120))
	require.Error(t, p.checkGaps(at(121)), "a later success must not hide the gap")
}

func TestLogScanFindsPanicsAndUnexpectedErrors(t *testing.T) {
	require.Equal(t, []string{
		`level=ERROR msg="found corrupt records" topic=table partition=0 offset=1`,
		`level=ERROR msg="failed to apply"`,
		"panic: nil map",
	}, unexpectedLogLines(
		`level=WARN msg="fencing broker"
level=ERROR msg="found corrupt records; see the docs" topic=copies partition=0 offset=1
level=ERROR msg="found corrupt records" topic=table partition=0 offset=1
level=ERROR msg="failed to apply"
panic: nil map
`))
}
