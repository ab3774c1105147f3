package network

import (
	"sync/atomic"
	"time"
)

// networkTimer measures the time that a connection spends encoding and sending responses, excluding
// waits for the client. As in Apache Kafka, that time is charged to the request quota (KIP-124) with a
// later request. The timer is safe for concurrent use, and reads the clock only while it is enabled.
type networkTimer struct {
	enabled atomic.Bool
	nanos   atomic.Int64
}

// start returns the start of a measurement, or the zero time if the timer is disabled.
func (t *networkTimer) start() time.Time {
	if !t.enabled.Load() {
		return time.Time{}
	}
	return time.Now()
}

// stop ends a measurement of work that does not block on the client.
func (t *networkTimer) stop(start time.Time) {
	if !start.IsZero() {
		t.nanos.Add(int64(time.Since(start)))
	}
}

// stopStreamWrite ends the measurement of a write that may have blocked on the client. It charges at
// most the time that a slow CPU needs to encrypt and send the bytes.
func (t *networkTimer) stopStreamWrite(start time.Time, bytes int) {
	const maxCallTime, maxTimePerByte = 50 * time.Microsecond, 3 * time.Nanosecond
	if !start.IsZero() {
		t.nanos.Add(int64(min(time.Since(start), maxCallTime+time.Duration(bytes)*maxTimePerByte)))
	}
}

// collect returns the time measured since the last call.
func (t *networkTimer) collect() time.Duration {
	if t.nanos.Load() == 0 {
		return 0
	}
	return time.Duration(t.nanos.Swap(0))
}

// setEnabled starts or stops measuring. It keeps the given time, which was collected for a request,
// if that request is exempt from the quota: otherwise interleaving such requests would evade it.
func (t *networkTimer) setEnabled(enabled bool, collected time.Duration) {
	if t.enabled.Load() != enabled {
		t.enabled.Store(enabled)
	}
	if !enabled && collected > 0 {
		t.nanos.Add(int64(collected))
	}
}
