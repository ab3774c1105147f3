// Package placement is stage 4: it decides which brokers store each partition. All functions are
// deterministic and leave their arguments unchanged.
//
// 第 4 阶段：决定每个分区放在哪些 Broker 上。所有函数都是确定性的，并且不修改入参。
package placement

import (
	"cmp"
	"slices"

	"minikafka/course/queue"
)

// Assignment lists the brokers of each partition. The first is the preferred leader.
//
// Assignment 是副本分配方案：下标是分区号，值是副本所在的 Broker，第一个是优先副本（preferred leader）。
type Assignment [][]int32

// Place assigns new partitions to distinct brokers.
//   - The replicas of a partition are on different brokers. If that is impossible or replicas is
//     below 1, it returns ErrInvalidReplicationFactor.
//   - The brokers' leader counts differ by at most 1, and their replica counts by at most replicas.
//   - The second replicas of the partitions that one broker leads rotate over the other brokers.
//
// Place 为新分区分配副本，brokers 中没有重复。
//   - 同一分区的副本在不同 Broker 上；做不到或 replicas 小于 1 时返回 queue.ErrInvalidReplicationFactor。
//   - 各 Broker 的 Leader 数相差不超过 1，副本数相差不超过 replicas。
//   - 同一个 Broker 担任 Leader 的那些分区，第二个副本要轮流落在其他 Broker 上。
//
//course:task
func Place(brokers []int32, partitions, replicas int) (Assignment, error) {
	n := len(brokers)
	if replicas < 1 || replicas > n {
		return nil, queue.ErrInvalidReplicationFactor
	}
	assignment := make(Assignment, partitions)
	for p := range assignment {
		assignment[p] = []int32{brokers[p%n]}
		// Each round of n partitions gives every broker the same load, with a different shift.
		// 每 n 个分区为一轮，一轮之内各 Broker 的负载相同；每轮换一个间隔。
		shift := p / n
		for follower := range replicas - 1 {
			distance := 1 + (shift+follower)%(n-1)
			assignment[p] = append(assignment[p], brokers[(p+distance)%n])
		}
	}
	return assignment, nil
}

// Reassign returns an assignment that uses only brokers, in which their replica counts differ by at
// most 1. Each partition keeps its number of replicas, on different brokers; if that is impossible,
// it returns ErrInvalidReplicationFactor. It should move as few replicas as it can.
//
// Reassign 返回只使用 brokers 的新方案，各 Broker 的副本数相差不超过 1。每个分区的副本数不变，且仍在不同 Broker 上；
// 做不到则返回 queue.ErrInvalidReplicationFactor。迁移的副本应尽量少。
//
//course:task
func Reassign(current Assignment, brokers []int32) (Assignment, error) {
	target := make(Assignment, len(current))
	load := map[int32]int{}
	for p, replicas := range current {
		if len(replicas) > len(brokers) {
			return nil, queue.ErrInvalidReplicationFactor
		}
		target[p] = slices.Clone(replicas)
		for _, id := range replicas {
			load[id]++
		}
	}
	byLoad := func(a, b int32) int { return cmp.Compare(load[a], load[b]) }
	move := func(replicas []int32, from, to int32) {
		replicas[slices.Index(replicas, from)] = to
		load[from]--
		load[to]++
	}
	for _, replicas := range target {
		for _, id := range replicas {
			if !slices.Contains(brokers, id) {
				move(replicas, id, slices.MinFunc(without(brokers, replicas), byLoad))
			}
		}
	}
	// The fullest broker has more partitions than the emptiest, so one of them can always move.
	// 最满的 Broker 比最空的分区多，所以总有一个分区可以挪过去。
	for len(brokers) > 0 {
		from := slices.MaxFunc(brokers, byLoad)
		to := slices.MinFunc(brokers, byLoad)
		if load[from]-load[to] <= 1 {
			break
		}
		p := slices.IndexFunc(target, func(replicas []int32) bool {
			return slices.Contains(replicas, from) && !slices.Contains(replicas, to)
		})
		move(target[p], from, to)
	}
	return target, nil
}

// without returns the elements of ids that are not in excluded.
//
// without 返回 ids 中不属于 excluded 的元素。
//
//course:solution
func without(ids, excluded []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(excluded, id) })
}

// Step adds a replica to a partition and waits for it to catch up, or removes a replica.
//
// Step 是迁移计划的一步：给分区增加一个副本并等它追上，或者删除一个副本。
type Step struct {
	Partition int
	Broker    int32
	Add       bool
}

// Plan returns the steps that turn the replica sets of current into those of target, which has the
// same partitions and replica counts. No partition ever has fewer replicas than at the start, and
// replicas that stay are not touched.
//
// Plan 返回把 current 的副本集合变成 target 所需的步骤（两者的分区数、副本数相同）。过程中任何分区的副本数都不能
// 少于开始时；不需要迁移的副本不要动。
//
//course:task
func Plan(current, target Assignment) []Step {
	var steps []Step
	for p := range current {
		for _, id := range without(target[p], current[p]) {
			steps = append(steps, Step{Partition: p, Broker: id, Add: true})
		}
		for _, id := range without(current[p], target[p]) {
			steps = append(steps, Step{Partition: p, Broker: id})
		}
	}
	return steps
}
