package coord

import (
	"maps"
	"slices"
)

// AssignSticky divides partitions 0 to partitions-1 among the members, which are the keys of owned.
// Each partition gets one owner, the members' counts differ by at most 1, and as many partitions as
// possible stay with their previous owner. A member that missed a rebalance can claim a partition
// that does not exist, which is ignored, or one that another claims too, which either may keep.
// It does not modify owned.
//
// AssignSticky 把分区 0 到 partitions-1 分给各成员，owned 的 key 是成员，值是它原有的分区。每个分区恰好属于一个成员，
// 各成员的分区数相差不超过 1，并且尽量多的分区留在原主人手里。错过了 Rebalance 的成员，可能声称拥有不存在的分区
// （忽略即可）或别人的分区（留给谁都行）。不要修改 owned。
//
//course:task
func AssignSticky(owned map[string][]int32, partitions int32) map[string][]int32 {
	members := slices.Sorted(maps.Keys(owned))
	assignment := map[string][]int32{}
	taken := map[int32]bool{}
	// If the division is uneven, the larger shares go to the first members that can fill them.
	// 除不尽时，多出来的名额先到先得。
	larger := 0
	give := func(id string, p int32) {
		share := (int(partitions) + len(members) - 1 - larger) / len(members)
		if p >= 0 && p < partitions && !taken[p] && len(assignment[id]) < share {
			assignment[id] = append(assignment[id], p)
			taken[p] = true
			if len(assignment[id]) > int(partitions)/len(members) {
				larger++
			}
		}
	}
	for _, id := range members {
		for _, p := range owned[id] {
			give(id, p)
		}
	}
	for _, id := range members {
		for p := range partitions {
			give(id, p)
		}
	}
	return assignment
}
