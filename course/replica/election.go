// Package replica is stage 9: replication with in-sync replicas (the ISR), leader elections, and a
// controller whose log is replicated with Raft.
//
// 第 9 阶段：基于 ISR 的副本复制、Leader 选举，以及用 Raft 复制的 Controller。
package replica

import (
	"slices"

	"minikafka/course/api"
	"minikafka/course/cluster"
	"minikafka/course/queue"
)

// Elect is a cluster.Elector. It removes the brokers that are not alive from the ISR, keeping its
// order. The leader stays if it is still in the ISR; otherwise any member of the ISR takes over. If
// no member is alive, the ISR stays as it is and the leader is api.NoLeader.
//
// Elect 是一个 cluster.Elector。它把不存活的 Broker 移出 ISR（其余顺序不变）。原 Leader 仍在 ISR 中就留任，
// 否则由 ISR 中任一成员接任。如果 ISR 中没有存活的成员，则 ISR 保持原样，Leader 为 api.NoLeader。
//
//course:task
func Elect(p cluster.Partition, alive func(int32) bool) (leader int32, isr []int32) {
	isr = slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return !alive(id) })
	switch {
	case len(isr) == 0:
		return api.NoLeader, p.ISR // Only these are known to have all committed messages; 只有它们一定有全部已提交的消息
	case slices.Contains(isr, p.Leader):
		return p.Leader, isr
	default:
		return isr[0], isr
	}
}

// AlterISR is the controller's decision on a leader's proposal, which is the leader's copy of the
// partition with another ISR. If the partition's Version is no longer the proposal's, it returns
// ErrInvalidUpdateVersion. Otherwise it returns one record, with the next Version and the proposed
// members that are alive, even if that leaves the ISR unchanged.
//
// AlterISR 是 Controller 对 Leader 提案的裁决。提案就是 Leader 手里的分区状态，只是换了 ISR。分区当前的 Version
// 与提案不同时，返回 queue.ErrInvalidUpdateVersion；否则返回一条记录：Version 加 1，ISR 为提案中存活的成员，
// 即使 ISR 最终没变也一样。
//
//course:task
func AlterISR(im *cluster.Image, proposal cluster.Partition) ([]cluster.Record, error) {
	p, exists := im.Partitions[proposal.TopicPartition]
	if !exists || p.Version != proposal.Version {
		return nil, queue.ErrInvalidUpdateVersion
	}
	p.ISR = slices.DeleteFunc(slices.Clone(proposal.ISR), func(id int32) bool { return !im.Alive(id) })
	p.Version++
	return []cluster.Record{{Partition: &p}}, nil
}
