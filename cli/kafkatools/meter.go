package kafkatools

import (
	"context"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Meter measures records: how many there are in what time, and how long each takes.
type Meter struct {
	Start          time.Time
	Records, Bytes int64

	total time.Duration
	took  *hdrhistogram.Histogram // µs
}

// NewMeter measures from now on.
func NewMeter() *Meter {
	return &Meter{Start: time.Now(), took: hdrhistogram.New(1, longest.Microseconds(), 3)}
}

// longest is what a Meter can tell; what takes longer counts as this.
const longest = time.Hour

// Add counts a record and how long it took; 0: that is not known.
func (m *Meter) Add(bytes int, took time.Duration) {
	m.Records++
	m.Bytes += int64(bytes)
	if took > 0 {
		m.total += took
		_ = m.took.RecordValue(min(took, longest).Microseconds()) // it knows all up to longest
	}
}

// Rates are records and bytes in a second, until a moment.
func (m *Meter) Rates(until time.Time) (records, bytes float64) {
	seconds := max(until.Sub(m.Start).Seconds(), 1e-3)
	return float64(m.Records) / seconds, float64(m.Bytes) / seconds
}

// mean is how many milliseconds a record took.
func (m *Meter) mean() float64 { return m.total.Seconds() * 1000 / float64(m.Records) }

// Took is the time within which so many percent of the records were done. 100 gives that of the slowest.
func (m *Meter) Took(percent float64) time.Duration {
	return time.Duration(m.took.ValueAtPercentile(percent)) * time.Microsecond
}

// KeepPace waits where more records were sent since start than rate, in a second, allows. A rate of 0 or less is none.
func KeepPace(ctx context.Context, start time.Time, sent int64, rate float64) {
	if rate <= 0 {
		return
	}
	ahead := time.Duration(float64(sent)/rate*float64(time.Second)) - time.Since(start)
	if ahead <= time.Millisecond {
		return
	}
	select {
	case <-ctx.Done():
	case <-time.After(ahead):
	}
}
