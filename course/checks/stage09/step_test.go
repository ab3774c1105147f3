package stage09

import (
	"fmt"
	"slices"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/cluster"
	"minikafka/course/placement"
	"minikafka/course/replica"
)

func TestExecuteStep(t *testing.T) {
	type ids = []int32
	add := placement.Step{Broker: 4, Add: true}
	remove := placement.Step{Broker: 1}
	for _, c := range []struct {
		step          placement.Step
		replicas, isr ids
		leader        int32
		want, en, zh  string
	}{
		{add, ids{1, 2}, ids{1, 2}, 1, "[1 2 4] [1 2] 6 8 false", "an empty replica can be elected", "空的副本可能当选"},
		{add, ids{1, 2, 4}, ids{1, 2}, 1, "[1 2 4] [1 2] 5 7 false", "a copy is deleted too early", "旧副本会被过早删除"},
		{add, ids{1, 2, 4}, ids{1, 2, 4}, 1, "[1 2 4] [1 2 4] 5 7 true", "the move never ends", "迁移永远不会结束"},
		{remove, ids{1, 2, 4}, ids{1, 2}, 1, "[1 2 4] [1 2] 5 7 false", "writes stop below MinISR", "ISR 不足，写入会停止"},
		{remove, ids{1, 2, 4}, ids{1, 2, 4}, -1, "[1 2 4] [1 2 4] 5 7 false", "an offline partition loses a copy",
			"分区离线期间又少了一份数据"},
		{remove, ids{1, 2, 4}, ids{1, 2, 4}, 4, "[2 4] [2 4] 6 8 false", "the leader waits for a deleted replica",
			"Leader 会等一个已删除的副本"},
		{remove, ids{3, 1, 2, 4}, ids{1, 2, 4}, 1, "[3 2 4] [2 4] 6 8 false", "the partition has no valid leader",
			"分区会没有合格的 Leader"},
		{remove, ids{1, 2, 4}, ids{2, 4}, 2, "[2 4] [2 4] 6 8 false", "a dead broker can never be retired",
			"已宕机的 Broker 永远无法下线"},
		{remove, ids{2, 4}, ids{2, 4}, 2, "[2 4] [2 4] 5 7 true", "the move never ends", "迁移永远不会结束"},
	} {
		p := cluster.Partition{Replicas: c.replicas, ISR: c.isr, Leader: c.leader, LeaderEpoch: 5, Version: 7}
		before := fmt.Sprint("Replicas ", p.Replicas, " ISR ", p.ISR)
		call := fmt.Sprintf("ExecuteStep(%s Leader %d, %+v)", before, p.Leader, c.step)
		p.Replicas = slices.Grow(p.Replicas, 1)
		next, done := replica.ExecuteStep(p, c.step)
		check.Equal(t, p.Replicas[:len(p.Replicas)+1][len(p.Replicas)], 0,
			call+" must not append to p.Replicas in place, because older images share that array.",
			call+" 不能就地向 p.Replicas 追加，旧的 Image 也在用这个数组。")
		check.Equal(t, fmt.Sprint(next.Replicas, next.ISR, next.LeaderEpoch, next.Version, done), c.want,
			call+" must return this Replicas, ISR, LeaderEpoch, Version and done, or "+c.en+".",
			call+" 返回的 Replicas、ISR、LeaderEpoch、Version 或 done 不对，"+c.zh+"。")
		deposed := p.Leader == 1 && !slices.Contains(next.Replicas, 1)
		check.True(t, deposed && slices.Contains(next.ISR, next.Leader) || !deposed && next.Leader == p.Leader,
			call+" must replace only a removed leader, and from the ISR, or acknowledged messages are lost.",
			call+" 只应换掉被删除的 Leader，且接任者必须来自 ISR，否则已确认的消息会丢失。",
			check.Want("the same leader, or one from the ISR if it was removed / Leader 不变，被删除时由 ISR 成员接任"),
			next.Leader)
		check.Equal(t, fmt.Sprint("Replicas ", p.Replicas, " ISR ", p.ISR), before,
			call+" must not modify p, which other goroutines read in the image.",
			call+" 不能修改 p，别的 goroutine 正在读这份 Image。")
	}
}
