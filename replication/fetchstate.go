package replication

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// partitionFetchState is the follower's pure state machine for one partition. It decides when to
// fetch and how to act on a response; fetcher.go performs the I/O.
//
// Invariant: a response in the same leader epoch never truncates below the high watermark.
type partitionFetchState struct {
	leaderEpoch int32
	// retryAt is the earliest time of the next fetch. Zero means immediately.
	retryAt time.Time
	backoff time.Duration
	// maxBackoff is replica.fetch.backoff.ms. Zero means maxFetchBackoff.
	maxBackoff time.Duration
	// outOfRange is set after OFFSET_OUT_OF_RANGE, until the leader's offset range is known.
	outOfRange bool
}

// Bounds of the exponential fetch backoff. It starts short because the leader and follower learn of
// an election at slightly different times.
const (
	minFetchBackoff = 5 * time.Millisecond
	maxFetchBackoff = time.Second // Default of replica.fetch.backoff.ms.
)

// fetchAction is the follower's next step after a fetch response.
type fetchAction int8

const (
	actionAppend        fetchAction = iota // Append the fetched records, if any.
	actionTruncate                         // Truncate to the offset and fetch again.
	actionTruncateFully                    // Empty the log and restart at the offset.
	actionListOffsets                      // Query the leader's start and end offsets.
	actionBackOff                          // Retry the fetch after a backoff.
	actionStopFetching                     // Stop fetching until a metadata update.
)

// onFetchResponse returns the action for a partition response and, for a truncation, the offset. A
// divergingEpoch of -1 means that the logs match up to the fetch offset.
func (f *partitionFetchState) onFetchResponse(
	now time.Time, log logView, code int16, divergingEpoch int32, divergingEnd int64,
) (fetchAction, int64) {
	f.outOfRange = false
	switch err := kerr.ErrorForCode(code); {
	case err == nil && divergingEpoch >= 0:
		return actionTruncate, f.truncationOffset(log, divergingEpoch, divergingEnd)
	case err == nil:
		return actionAppend, 0
	case code == kerr.OffsetOutOfRange.Code:
		f.outOfRange = true
		return actionListOffsets, 0
	case code == kerr.FencedLeaderEpoch.Code:
		return actionStopFetching, 0
	}
	f.scheduleRetry(now)
	return actionBackOff, 0
}

// scheduleRetry delays the next fetch with exponential backoff.
func (f *partitionFetchState) scheduleRetry(now time.Time) {
	f.backoff = min(max(2*f.backoff, minFetchBackoff), cmp.Or(f.maxBackoff, maxFetchBackoff))
	f.retryAt = now.Add(f.backoff)
}

// resetBackoff clears the backoff. Call it only after a response was applied successfully.
func (f *partitionFetchState) resetBackoff() {
	f.backoff = 0
	f.retryAt = time.Time{}
}

// readyToFetch reports whether the backoff has elapsed.
func (f *partitionFetchState) readyToFetch(now time.Time) bool { return !f.retryAt.After(now) }
