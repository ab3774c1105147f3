package ops

import (
	"time"

	"minikafka/course/queue"
)

// GroupPartition identifies a group's position in a partition.
//
// GroupPartition 标识某个组在某个分区上的进度。
type GroupPartition struct {
	Group string
	queue.TopicPartition
}

// Sample is a group's committed offset and the readable range of the partition.
//
// Sample 是一次采样：组已提交的 offset，以及分区当前可读的范围 [Start, End)。
type Sample struct {
	GroupPartition
	Committed int64
	Start     int64
	End       int64
}

// Progress is the evaluation of a Sample.
//
// Progress 是对一次采样的判断结果。
type Progress struct {
	GroupPartition
	Lag   int64
	Stuck bool
}

// LagTracker evaluates successive samples. It is used by one goroutine.
//
// LagTracker 根据连续的采样判断消费进度，只在一个 goroutine 中使用。
type LagTracker struct {
	StuckAfter time.Duration
	waiting    map[GroupPartition]stall // nil at first; 初始为 nil
}

type stall struct {
	committed int64
	since     time.Time
}

// Update returns the progress of each sample, in order. Lag is the number of readable messages that
// the group has not committed. A group is stuck in a partition once it has had lag, with an
// unchanged committed offset, in all samples for at least StuckAfter.
//
// Update 按顺序返回每个采样的结果。Lag（积压）是仍然可读、但该组还没提交的消息数。如果连续至少 StuckAfter 的时间里，
// 每次采样都有积压且已提交的 offset 没变，就认为该组在这个分区上卡住了。
//
//course:task
func (t *LagTracker) Update(now time.Time, samples []Sample) []Progress {
	var all []Progress
	waiting := map[GroupPartition]stall{}
	for _, s := range samples {
		p := Progress{GroupPartition: s.GroupPartition, Lag: max(0, s.End-max(s.Committed, s.Start))}
		if p.Lag > 0 {
			current, known := t.waiting[s.GroupPartition]
			if !known || current.committed != s.Committed {
				current = stall{committed: s.Committed, since: now}
			}
			waiting[s.GroupPartition] = current
			p.Stuck = now.Sub(current.since) >= t.StuckAfter
		}
		all = append(all, p)
	}
	t.waiting = waiting
	return all
}
