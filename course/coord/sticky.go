package coord

import (
	"cmp"
	"maps"
	"slices"
)

// AssignSticky divides partitions 0 to partitions-1 among the members, which are the keys of owned.
// Each partition gets one owner, the members' counts differ by at most 1, and as many partitions as
// possible stay with their previous owner. A member that missed a rebalance can claim a partition
// that another claims too, or one that does not exist. It does not modify owned.
//
// AssignSticky 把分区 0 到 partitions-1 分给各成员，owned 的 key 是成员，值是它原有的分区。每个分区恰好属于一个成员，
// 各成员的分区数相差不超过 1，并且尽量多的分区留在原主人手里。错过了 Rebalance 的成员，可能声称拥有别人的分区或
// 不存在的分区。不要修改 owned。
//
//course:task
func AssignSticky(owned map[string][]int32, partitions int32) map[string][]int32 {
	members := slices.Sorted(maps.Keys(owned))
	// If the division is uneven, those who own the most get the larger shares.
	// 除不尽时，让原有分区最多的成员多分一个。
	slices.SortStableFunc(members, func(a, b string) int { return cmp.Compare(len(owned[b]), len(owned[a])) })
	assignment := map[string][]int32{}
	taken := map[int32]bool{}
	give := func(i int, p int32) {
		share := (int(partitions) + len(members) - 1 - i) / len(members)
		if id := members[i]; p >= 0 && p < partitions && !taken[p] && len(assignment[id]) < share {
			assignment[id] = append(assignment[id], p)
			taken[p] = true
		}
	}
	for i, id := range members {
		for _, p := range owned[id] {
			give(i, p)
		}
	}
	for i := range members {
		for p := range partitions {
			give(i, p)
		}
	}
	return assignment
}
