package replication

import (
	"testing"
	"time"
)

// A failure message explains the wrong high watermark and its consequence.
func TestWatermarkLessons(t *testing.T) {
	const never = -1000 // A last caught-up time, in seconds, far beyond the maximum lag.
	with := func(id int32, end int64, eligible bool, caughtUp int) followerState {
		return followerState{id: id, logEndOffset: end, eligible: eligible, lastCaughtUp: testTime(caughtUp)}
	}
	const unread = "Consumers would wait for records that are already fully replicated.\n" +
		"消息已经复制完毕，消费者却还读不到。"
	for _, c := range []struct {
		setup        string
		s            isrTracker
		want         int64
		higher       string // Consequence of a high watermark above want.
		lower        string
		first, other followerState
	}{
		{
			setup: "All three replicas are in the ISR. Broker 2 has log end offset 7 and broker 3 has 9.\n" +
				"三个副本都在 ISR 中。Broker 2 的 LEO 是 7，Broker 3 的是 9。",
			s:     isrTracker{committed: []int32{1, 2, 3}, highWatermark: 4},
			first: with(2, 7, true, 0),
			other: with(3, 9, true, 0),
			want:  7,
			higher: "A consumer could read offset 7, which is lost if the leader fails and broker 2 is elected.\n" +
				"消费者能读到 offset 7，而一旦 Leader 宕机、Broker 2 当选，这条消息就丢了。",
			lower: unread,
		},
		{
			setup: "The ISR is {1, 2} and broker 2 has log end offset 9. Broker 3 failed at log end offset 2.\n" +
				"ISR 是 {1, 2}，Broker 2 的 LEO 是 9。Broker 3 已宕机，LEO 停在 2。",
			s:     isrTracker{committed: []int32{1, 2}, highWatermark: 4},
			first: with(2, 9, true, 0),
			other: with(3, 2, false, never),
			want:  9,
			higher: "A consumer could read offset 9, which is lost if the leader fails and broker 2 is elected.\n" +
				"消费者能读到 offset 9，而一旦 Leader 宕机、Broker 2 当选，这条消息就丢了。",
			lower: "Producers would wait for a failed broker that is no longer in the ISR.\n" +
				"生产者会一直等一个已经宕机、不在 ISR 中的 Broker。",
		},
		{
			setup: "All replicas are in the ISR. Broker 2 has not fetched yet, so its log end offset is -1.\n" +
				"所有副本都在 ISR 中。Broker 2 还没向这个 Leader 拉取过，所以它的 LEO 记为 -1。",
			s:     isrTracker{committed: []int32{1, 2, 3}, highWatermark: 8},
			first: with(2, -1, true, 0),
			other: with(3, 9, true, 0),
			want:  8,
			higher: "Broker 2 may have no more records. Electing it would lose records that were already consumed.\n" +
				"Broker 2 可能并没有更多的消息。它一旦当选，已被消费的消息就丢了。",
			lower: "Consumers have read offset 7, which would become invisible again.\n" +
				"消费者已经读过 offset 7，它却又变得不可见了。",
		},
		{
			setup: "Only the leader is in sync, and min.insync.replicas is 2.\n" +
				"ISR 里只剩 Leader，而 min.insync.replicas 是 2。",
			s:     isrTracker{committed: []int32{1}, highWatermark: 4, minInsync: 2},
			first: with(2, 5, false, never),
			other: with(3, 5, false, never),
			want:  4,
			higher: "Records stored on only one replica would be acknowledged as committed.\n" +
				"只有一份的消息会被当作已提交，向生产者确认。",
			lower: "Consumers have read offset 3, which would become invisible again.\n" +
				"消费者已经读过 offset 3，它却又变得不可见了。",
		},
		{
			setup: "The ISR is {1, 2}. An ISR expansion is pending for broker 3, which has log end offset 8.\n" +
				"ISR 是 {1, 2}。把 Broker 3 加入 ISR 的提案尚无结论，它的 LEO 是 8。",
			s: isrTracker{
				committed: []int32{1, 2}, state: isrPendingExpand, proposed: []int32{1, 2, 3}, highWatermark: 4,
			},
			first: with(2, 9, true, 0),
			other: with(3, 8, true, never),
			want:  8,
			higher: "The controller may already have added broker 3 to the ISR and could elect it without offset 8.\n" +
				"Controller 可能已经把 Broker 3 加入 ISR，它缺着 offset 8 也可能当选。",
			lower: unread,
		},
		{
			setup: "The ISR is {1, 2}. Broker 3 has log end offset 8 and was caught up one second ago.\n" +
				"ISR 是 {1, 2}。Broker 3 的 LEO 是 8，一秒前刚追上过。",
			s:     isrTracker{committed: []int32{1, 2}, highWatermark: 4},
			first: with(2, 9, true, 0),
			other: with(3, 8, true, -1),
			want:  8,
			higher: "A follower must reach the high watermark to join the ISR. " +
				"If it keeps running ahead, broker 3 never joins.\n" +
				"Follower 要追到高水位才能加入 ISR。高水位一直往前跑，Broker 3 就永远加入不了。",
			lower: unread,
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
			t.Fatalf("Broker 1 is the leader, with log end offset 10. / Broker 1 是 Leader，LEO 为 10。\n%s\n"+
				"The high watermark was %d; want %d, got %d. / 高水位原为 %[2]d，应为 %[3]d，实际是 %[4]d。\n%[5]s",
				c.setup, before, c.want, s.highWatermark, cost)
		}
		if moved != (c.want > before) {
			t.Fatalf("%s\nThe high watermark correctly went from %d to %d, but the function returned %t.\n"+
				"Delayed requests would be woken needlessly or not at all.\n"+
				"高水位正确地从 %[2]d 变为 %[3]d，函数却返回了 %[4]t。挂起的请求会被白白唤醒，或者永远不被唤醒。", c.setup, before, s.highWatermark, moved)
		}
	}
	s := isrTracker{self: 1, committed: []int32{1}, epochStart: epochNotStarted, logEnd: 10, highWatermark: 4}
	if s.advanceHighWatermark(testTime(0)); s.highWatermark != 4 {
		t.Fatalf("epochStart is epochNotStarted: the new leader's log end offset is not final yet.\n" +
			"The high watermark must not advance, or it would commit records that may still be truncated.\n" +
			"epochStart 为 epochNotStarted 时，新 Leader 的 LEO 尚未确定。这时推进高水位，会提交仍可能被截断的消息。")
	}
}
