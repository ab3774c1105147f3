// Package membudget keeps the memory that clients can make a node hold within its memory limit.
// Connections and long-lived state borrow from one Pool. The rest of the limit is a reserve for
// the buffers that requests, replication and the controller need to make progress.
package membudget

import (
	"math"
	"runtime/debug"
)

// Buffer is a kind of short-lived memory in the reserve. Its value is its nominal size as a percentage
// of the budget. At its limit, its users wait or do without caching; no state is rejected.
type Buffer int64

// The buffers in the reserve. The first four follow Pool.Scale.
const (
	Frames        Buffer = 12 // Read buffers of 1 MiB or more.
	Requests      Buffer = 12 // Large decoded requests and the responses being built.
	Responses     Buffer = 10 // Large responses that clients have not read yet.
	fetchSessions Buffer = 3
	Decompression Buffer = 7 // Decoders with large windows or blocks.
	Quotas        Buffer = 1 // Usage of quota entities.
	Cleaner       Buffer = 3 // The log cleaner's offset maps.
	HTTP          Buffer = 3 // HTTP connections.
)

// Budget is a memory limit in bytes. Zero means no limit.
type Budget int64

// Current returns the Go runtime's memory limit, which the minikafka command derives from the
// container's limit unless GOMEMLIMIT is set.
func Current() Budget {
	if limit := debug.SetMemoryLimit(-1); limit < 1<<50 {
		return Budget(limit)
	}
	return 0
}

// Share returns the nominal bytes of a buffer, or math.MaxInt if there is no limit.
func (b Budget) Share(buffer Buffer) int {
	if b == 0 {
		return math.MaxInt
	}
	return int(min(int64(b)*int64(buffer)/100, math.MaxInt))
}

// Cap returns the buffer's share, but at most maxBytes.
func (b Budget) Cap(buffer Buffer, maxBytes int) int { return min(b.Share(buffer), maxBytes) }
