package replication

import (
	"testing"
	"time"
)

// Readers of the guide write rules anew (devtools/exercise). What they see of a wrong answer is the first thing that
// fails here: what their rule did, and what that would have cost.

func TestWatermarkLessons(t *testing.T) {
	const never = -1000 // long ago, in seconds
	with := func(id int32, end int64, eligible bool, caughtUp int) follower {
		return follower{id: id, logEndOffset: end, eligible: eligible, lastCaughtUp: at(caughtUp)}
	}
	const unread = "Consumers would have to wait for records that are safe."
	for _, c := range []struct {
		what         string
		s            isr
		want         int64
		higher       string // what it costs to be higher than that
		lower        string
		first, other follower
	}{
		{
			what: "All three replicas are in sync. Broker 2 has the records below 7, and broker 3 those below 9.",
			s:    isr{committed: []int32{1, 2, 3}, highWatermark: 4}, first: with(2, 7, true, 0), other: with(3, 9, true, 0), want: 7,
			higher: "A consumer reads record 7. Then the leader dies, and broker 2 leads: that record has never been.", lower: unread,
		},
		{
			what: "Brokers 1 and 2 are in sync, and broker 2 has the records below 9. Broker 3 is dead; it had those below 2.",
			s:    isr{committed: []int32{1, 2}, highWatermark: 4}, first: with(2, 9, true, 0), other: with(3, 2, false, never), want: 9,
			higher: "A consumer reads record 9. Then the leader dies, and broker 2 leads: that record has never been.",
			lower:  "Producers would wait for a dead broker, which was taken out of the ISR just so that they need not.",
		},
		{
			what: "All are in sync, and the high watermark is 8. Broker 2 has not yet told this leader what it has: that is -1.",
			s:    isr{committed: []int32{1, 2, 3}, highWatermark: 8}, first: with(2, -1, true, 0), other: with(3, 9, true, 0), want: 8,
			higher: "Perhaps broker 2 has no more. If it led next, records would be gone that somebody has read.",
			lower:  "Consumers have read record 7. Now they would be told that it does not exist.",
		},
		{
			what: "Only the leader is in sync, and min.insync.replicas is 2.",
			s:    isr{committed: []int32{1}, highWatermark: 4, minInsync: 2}, first: with(2, 5, false, never), other: with(3, 5, false, never), want: 4,
			higher: "Only one disk has the records, and producers would be told that they are safe.",
			lower:  "Consumers have read record 3. Now they would be told that it does not exist.",
		},
		{
			what: "Brokers 1 and 2 are in sync. The controller is just being asked to let in broker 3, which has the records below 8.",
			s: isr{
				committed: []int32{1, 2}, state: isrPendingExpand, proposed: []int32{1, 2, 3}, highWatermark: 4,
			}, first: with(2, 9, true, 0), other: with(3, 8, true, never), want: 8,
			higher: "Perhaps broker 3 is in the ISR already, and we do not know yet. It might lead next, without record 8.", lower: unread,
		},
		{
			what: "Brokers 1 and 2 are in sync. Broker 3 has the records below 8, and had all there were a second ago.",
			s:    isr{committed: []int32{1, 2}, highWatermark: 4}, first: with(2, 9, true, 0), other: with(3, 8, true, -1), want: 8,
			higher: "Only who has reached the high watermark gets into the ISR. If it always runs ahead, broker 3 never gets in.", lower: unread,
		},
	} {
		s, before := c.s, c.s.highWatermark
		s.self, s.lagMax, s.logEnd, s.followers = 1, 30*time.Second, 10, []follower{c.first, c.other}
		moved := s.advance(at(0))
		cost := c.higher
		if s.highWatermark < c.want {
			cost = c.lower
		}
		if s.highWatermark != c.want {
			t.Fatalf("Broker 1 leads, with the records below 10. %s\nThe high watermark was %d. It should be %d now, and is %d. %s",
				c.what, before, c.want, s.highWatermark, cost)
		}
		if moved != (c.want > before) {
			t.Fatalf("%s\nThe high watermark was %d, and is %d now: right. But the answer to whether it moved was %t.\n"+
				"Who waits for it would be woken for nothing, or not at all.", c.what, before, s.highWatermark, moved)
		}
	}
	s := isr{self: 1, committed: []int32{1}, epochStart: notBegun, logEnd: 10, highWatermark: 4}
	if s.advance(at(0)); s.highWatermark != 4 {
		t.Fatalf("epochStart is notBegun: the new leader does not know yet where its log ends.\n" +
			"The high watermark has to stand still, or records are confirmed that may still be cut off.")
	}
}
