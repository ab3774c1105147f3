package replication

import (
	"testing"
	"time"
)

// TestWatermarkLessons grades the high watermark exercise (devtools/exercise). Each failure message
// explains what the learner's implementation did and its consequence.

func TestWatermarkLessons(t *testing.T) {
	const never = -1000 // A last caught-up time, in seconds, far beyond the maximum lag.
	with := func(id int32, end int64, eligible bool, caughtUp int) followerState {
		return followerState{id: id, logEndOffset: end, eligible: eligible, lastCaughtUp: testTime(caughtUp)}
	}
	const unread = "Consumers would wait for records that are already fully replicated."
	for _, c := range []struct {
		setup        string
		s            isrTracker
		want         int64
		higher       string // Consequence of a high watermark above want.
		lower        string
		first, other followerState
	}{
		{
			setup:  "All three replicas are in the ISR. Broker 2 has log end offset 7 and broker 3 has 9.",
			s:      isrTracker{committed: []int32{1, 2, 3}, highWatermark: 4},
			first:  with(2, 7, true, 0),
			other:  with(3, 9, true, 0),
			want:   7,
			higher: "A consumer could read offset 7, which is lost if the leader fails and broker 2 is elected.",
			lower:  unread,
		},
		{
			setup:  "The ISR is {1, 2} and broker 2 has log end offset 9. Broker 3 failed at log end offset 2.",
			s:      isrTracker{committed: []int32{1, 2}, highWatermark: 4},
			first:  with(2, 9, true, 0),
			other:  with(3, 2, false, never),
			want:   9,
			higher: "A consumer could read offset 9, which is lost if the leader fails and broker 2 is elected.",
			lower:  "Producers would wait for a failed broker that is no longer in the ISR.",
		},
		{
			setup:  "All replicas are in the ISR. Broker 2 has not fetched from this leader yet, so its log end offset is -1.",
			s:      isrTracker{committed: []int32{1, 2, 3}, highWatermark: 8},
			first:  with(2, -1, true, 0),
			other:  with(3, 9, true, 0),
			want:   8,
			higher: "Broker 2 may have no more records. Electing it would lose records that were already consumed.",
			lower:  "Consumers have read offset 7, which would become invisible again.",
		},
		{
			setup:  "Only the leader is in sync, and min.insync.replicas is 2.",
			s:      isrTracker{committed: []int32{1}, highWatermark: 4, minInsync: 2},
			first:  with(2, 5, false, never),
			other:  with(3, 5, false, never),
			want:   4,
			higher: "Records stored on only one replica would be acknowledged as committed.",
			lower:  "Consumers have read offset 3, which would become invisible again.",
		},
		{
			setup: "The ISR is {1, 2}. An ISR expansion is pending for broker 3, which has log end offset 8.",
			s: isrTracker{
				committed: []int32{1, 2}, state: isrPendingExpand, proposed: []int32{1, 2, 3}, highWatermark: 4,
			},
			first:  with(2, 9, true, 0),
			other:  with(3, 8, true, never),
			want:   8,
			higher: "The controller may already have added broker 3 to the ISR and could elect it without offset 8.",
			lower:  unread,
		},
		{
			setup:  "The ISR is {1, 2}. Broker 3 has log end offset 8 and was caught up one second ago.",
			s:      isrTracker{committed: []int32{1, 2}, highWatermark: 4},
			first:  with(2, 9, true, 0),
			other:  with(3, 8, true, -1),
			want:   8,
			higher: "A follower must reach the high watermark to join the ISR. If it keeps running ahead, broker 3 never joins.",
			lower:  unread,
		},
	} {
		s, before := c.s, c.s.highWatermark
		s.self, s.maxLag, s.logEnd, s.followers = 1, 30*time.Second, 10, []followerState{c.first, c.other}
		moved := s.advanceHighWatermark(testTime(0))
		cost := c.higher
		if s.highWatermark < c.want {
			cost = c.lower
		}
		if s.highWatermark != c.want {
			t.Fatalf(
				"Broker 1 is the leader, with log end offset 10. %s\nThe high watermark was %d; want %d, got %d. %s",
				c.setup, before, c.want, s.highWatermark, cost)
		}
		if moved != (c.want > before) {
			t.Fatalf("%s\nThe high watermark correctly went from %d to %d, but the function returned %t.\n"+
				"Delayed requests would be woken needlessly or not at all.", c.setup, before, s.highWatermark, moved)
		}
	}
	s := isrTracker{self: 1, committed: []int32{1}, epochStart: epochNotStarted, logEnd: 10, highWatermark: 4}
	if s.advanceHighWatermark(testTime(0)); s.highWatermark != 4 {
		t.Fatalf("epochStart is epochNotStarted: the new leader's log end offset is not final yet.\n" +
			"The high watermark must not advance, or it would commit records that may still be truncated.")
	}
}
