package history

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// values returns a series with -1 in place of unknown values.
func values(series []*float32) (list []float32) {
	for _, v := range series {
		if v == nil {
			v = new(float32(-1))
		}
		list = append(list, *v)
	}
	return list
}

func TestStoreReportsUnknownValuesAsGaps(t *testing.T) {
	s := NewStore(time.Second)
	s.Add(&Sample{Time: time.Unix(1, 0), Topics: map[string]TopicValues{"t": {BytesIn: 5, Lag: Unknown()}}})
	s.Add(&Sample{Time: time.Unix(2, 0), Groups: map[string]GroupValues{"t": {Lag: 7, Members: 2}}})
	require.Equal(t, []float32{5, -1}, values(s.Series(Query{Topic: "t"}).Series["bytesIn"]))
	require.Equal(t, []float32{-1, -1}, values(s.Series(Query{Topic: "t"}).Series["lag"]))
	require.Equal(t, []float32{-1, 7}, values(s.Series(Query{Group: "t"}).Series["lag"]))
	s.Add(&Sample{Time: time.Unix(2, 0)})
	require.Equal(t, []int64{1000, 2000}, s.Series(Query{}).Times, "times ascend after the clock was set back")
}

func TestStoreMemoryIsBounded(t *testing.T) {
	heapBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	sample := &Sample{Topics: map[string]TopicValues{}, Groups: map[string]GroupValues{}}
	for i := range 2 * MaxEntries {
		sample.Topics[fmt.Sprint(i)], sample.Groups[fmt.Sprint(i)] = TopicValues{DiskBytes: float32(i)}, GroupValues{}
	}
	s, before := NewStore(time.Second), heapBytes()
	for i := range MaxSamples + 40 {
		sample.Time = time.Unix(int64(i), 0)
		sample.Topics["0"], sample.Groups["0"] = TopicValues{BytesIn: float32(i + 1)}, GroupValues{Lag: float32(i + 1)}
		s.Add(sample)
	}
	require.Less(t, heapBytes()-before, int64(9<<20))
	last := func(q Query, f Field) float32 { return values(s.Series(q).Series[f.String()])[MaxSamples-1] }
	require.Len(t, s.Series(Query{}).Times, MaxSamples)
	require.EqualValues(t, MaxSamples+40, last(Query{Topic: "0"}, BytesIn),
		"an active topic is kept although it is small")
	require.EqualValues(t, MaxSamples+40, last(Query{Group: "0"}, Lag))
	require.EqualValues(t, 999, last(Query{Topic: "999"}, DiskBytes))
	require.EqualValues(t, -1, last(Query{Topic: "1"}, DiskBytes))
}

func TestMergeAlignsBrokers(t *testing.T) {
	broker := func(intervalMs int64, value float32, times ...int64) *Result {
		s := NewStore(time.Duration(intervalMs) * time.Millisecond)
		for _, ms := range times {
			s.Add(&Sample{
				Time:   time.UnixMilli(ms),
				Broker: [Members]float32{BytesIn: value, ProduceP99Ms: value, Lag: Unknown()},
			})
		}
		return s.Series(Query{})
	}
	merged := Merge([]*Result{broker(10, 1, 10, 20, 40, 50, 60), broker(5, 2, 20, 25, 40, 45, 50), {}})
	require.Equal(t, []int64{10, 20, 30, 40, 50}, merged.Times, "the newest slot lacks a broker")
	require.Equal(t, []float32{1, 3, -1, 3, 3}, values(merged.Series["bytesIn"]))
	require.Equal(t, []float32{1, 2, -1, 2, 2}, values(merged.Series["produceP99Ms"]))
	require.Equal(t, []float32{-1, -1, -1, -1, -1}, values(merged.Series["lag"]))
	require.Len(t, Merge([]*Result{broker(10, 1, 10), broker(10, 1, 1e12)}).Times, MaxSamples, "a wrong clock")
	require.Empty(t, Merge([]*Result{broker(10, 1)}).Times)
}

func TestTimelineCoalescesWithoutReordering(t *testing.T) {
	timeline := NewTimeline(time.Unix(0, 0))
	add := func(second int64, level, message, subject string) {
		timeline.Add(Event{
			Time:     time.Unix(second, 0),
			Level:    level,
			Message:  message,
			Subjects: []string{subject},
			Count:    1,
		})
	}
	add(1, "warning", "broker fenced", "broker 1")
	add(2, "info", "broker unfenced", "broker 1")
	add(3, "warning", "broker fenced", "broker 1")
	for i := range 1000 {
		add(4, "info", "topic created", fmt.Sprint(i))
	}
	_, events := timeline.Events()
	require.Len(t, events, 4)
	require.Equal(t, Event{
		Time:     time.Unix(4, 0),
		Level:    "info",
		Message:  "topic created",
		Subjects: []string{"0", "1", "2", "3", "4"},
		Count:    1000,
	}, events[0])
	require.Equal(t, "broker fenced", events[1].Message)

	for i := range int64(1000) {
		add(20*(i+1), "info", "topic created", "t")
	}
	_, events = timeline.Events()
	require.Len(t, events, MaxEvents)
	require.Equal(t, "broker fenced", events[MaxEvents-1].Message)
}

func TestMergedLagIsUnknownIfAnyBrokerFailedToMeasureIt(t *testing.T) {
	a, b := NewStore(time.Second), NewStore(time.Second)
	for i, sample := range []Sample{
		{},
		{Broker: [Members]float32{Lag: Unknown()}, Topics: map[string]TopicValues{"t": {Lag: Unknown()}}},
		{OmitsGroups: true},
	} {
		sample.Time = time.Unix(int64(i), 0)
		a.Add(&sample)
		b.Add(&Sample{
			Time:   sample.Time,
			Broker: [Members]float32{Lag: 5},
			Topics: map[string]TopicValues{"t": {Lag: 5}},
		})
	}
	for _, q := range []Query{{}, {Topic: "t"}} {
		require.Equal(t, []float32{5, -1, -1}, values(Merge([]*Result{a.Series(q), b.Series(q)}).Series["lag"]))
	}
}

func TestMergedLagIsUnknownIfAnyBrokerMissedTheSample(t *testing.T) {
	broker := func(lag float32, seconds ...int64) *Result {
		s := NewStore(time.Second)
		for _, second := range seconds {
			s.Add(&Sample{Time: time.Unix(second, 0), Broker: [Members]float32{Lag: lag}})
		}
		return s.Series(Query{})
	}
	merged := Merge([]*Result{broker(99, 2, 4), broker(1, 1, 2, 3, 4, 5, 6)})
	require.Equal(t, []float32{1, 100, -1, 100, -1, -1}, values(merged.Series["lag"]))
}
