// Package membudget divides a node's memory limit among everything that clients can make it hold
// (ADR 0019). Each use has a fixed share, so exhausting one cannot starve another.
package membudget

import (
	"math"
	"runtime/debug"
)

// Use is a kind of memory that clients control.
type Use int

// The uses of the budget.
const (
	Handshakes    Use = iota // Connections that have not authenticated or sent a request.
	Connections              // Other connections, with their buffers and delayed requests.
	Frames                   // Read buffers of 1 MiB or more.
	Requests                 // Large decoded requests and the responses being built.
	Responses                // Large responses that clients have not read yet.
	Decompression            // Decoders with large windows or blocks.
	FetchSessions
	Groups       // Groups, their members and committed offsets.
	Transactions // Transactional IDs.
	Producers    // Producer state of all partitions.
	Partitions   // Metadata and logs of topics.
	Quotas       // Usage of quota entities.
	Cleaner      // The log cleaner's offset maps.
	HTTP         // HTTP connections.
	useCount
)

// percent holds each use's share of the budget. The shares add up to 100.
//
//nolint:gochecknoglobals // read-only table
var percent = [useCount]int64{
	Handshakes: 6, Connections: 14, Frames: 12, Requests: 12, Responses: 5, Decompression: 7, FetchSessions: 2,
	Groups: 8, Transactions: 2, Producers: 5, Partitions: 20, Quotas: 1, Cleaner: 3, HTTP: 3,
}

// String returns the use's name in logs and metrics.
func (u Use) String() string {
	return [useCount]string{
		"handshakes", "connections", "frames", "requests", "responses", "decompression", "fetch_sessions",
		"groups", "transactions", "producers", "partitions", "quotas", "cleaner", "http",
	}[u]
}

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

// Share returns the bytes available to a use, or math.MaxInt if there is no limit.
func (b Budget) Share(u Use) int {
	if b == 0 {
		return math.MaxInt
	}
	return int(min(int64(b)*percent[u]/100, math.MaxInt))
}

// Cap returns the use's share, but at most maxBytes.
func (b Budget) Cap(u Use, maxBytes int) int { return min(b.Share(u), maxBytes) }
