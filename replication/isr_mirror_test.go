package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTruncationSettlesOnlyAfterFollowersHaveTruncated(t *testing.T) {
	now := time.Unix(1000, 0)
	s := newISRTracker(isrTrackerOptions{
		self: 1, replicas: []int32{1, 2, 3}, isr: []int32{1, 2}, logEnd: 100, minInsync: 2, maxLag: time.Minute,
		eligible: func(int32) bool { return true }, now: now,
	})
	// The follower fetches in the new epoch before the leader truncates to 50.
	s.onFetch(followerProgress{replica: 2, offset: 100, eligible: true, now: now})
	s.forgetProgressAbove(50)
	s.startEpoch(50, 50, 50, now)
	require.False(t, s.isSettled(50))

	s.onFetch(followerProgress{replica: 2, offset: 50, eligible: true, now: now})
	require.True(t, s.isSettled(50), "replicas outside the ISR do not count")
	s.setMinISR(3, now)
	require.False(t, s.isSettled(50), "an ELR member could be elected with the truncated records")
}
