package replica

import "time"

// The methods in this file let the checks of SetState and HandleFetch see a leader's state before you
// have written the tasks that use it.
//
// 有了这个文件里的方法，还没写后面的任务，也能检查 SetState 和 HandleFetch 记下的 Leader 状态。

// EpochStart returns the log end offset at which this leader's epoch started.
//
// EpochStart 返回这个 Leader 当选时的 LEO。
func (r *Replica) EpochStart() int64 { return r.epochStart }

// Progress returns what this leader knows about a follower, or false if it has no entry for it.
//
// Progress 返回 Leader 为某个 Follower 记下的进度；没有它的记录则返回 false。
func (r *Replica) Progress(id int32) (logEnd int64, caughtUp time.Time, ok bool) {
	f := r.followers[id]
	if f == nil {
		return 0, time.Time{}, false
	}
	return f.logEnd, f.caughtUp, true
}

// SetProgress notes the log end offset of a follower that has an entry. Unlike a fetch, it does not
// update the high watermark.
//
// SetProgress 为已有记录的 Follower 记下它的 LEO。与真正的拉取不同，它不更新高水位。
func (r *Replica) SetProgress(id int32, logEnd int64) {
	if f := r.followers[id]; f != nil {
		f.logEnd = logEnd
	}
}

// SetProposal makes a proposal of this ISR the pending one, as ProposeISR does.
//
// SetProposal 把这个 ISR 记为未决的提案，效果与 ProposeISR 发起提案相同。
func (r *Replica) SetProposal(isr ...int32) { r.proposed = isr }
