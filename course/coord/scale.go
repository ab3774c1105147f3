package coord

import "time"

// Scaler decides how many members a consumer group needs. It is used by one goroutine.
//
// Scaler 决定一个 Consumer Group 需要多少成员，只在一个 goroutine 中使用。
type Scaler struct {
	LagPerMember int64 // positive; 正数
	Cooldown     time.Duration

	members    int
	lastNeeded time.Time
}

// Members returns the number of members to run. The need is lag divided by LagPerMember, rounded
// up, at least 1 and at most partitions. The result rises to the need at once. Every change causes a
// rebalance, so it falls to the need only when Cooldown has passed since the last call that
// returned its own need.
//
// Members 返回应运行的成员数。需求量是 lag 除以 LagPerMember 后向上取整，最少为 1，最多为 partitions。需求变大时立即扩容。
// 每次变动都会引起 Rebalance，所以只有距上一次“返回值等于需求量”的调用已满 Cooldown，才缩容到需求量。
//
//course:task
func (s *Scaler) Members(now time.Time, lag int64, partitions int32) int {
	need := int(max(1, min((lag+s.LagPerMember-1)/s.LagPerMember, int64(partitions))))
	if need >= s.members || now.Sub(s.lastNeeded) >= s.Cooldown {
		s.members = need
		s.lastNeeded = now
	}
	return s.members
}
