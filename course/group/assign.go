package group

import "slices"

// AssignRange divides the partitions of one topic among members. In order of member ID, each gets
// a consecutive range, and the first members get one more if the division is uneven.
//
// AssignRange 用 Range 策略分配一个 Topic 的分区：成员按 ID 排序，每人分到连续的一段；除不尽时，靠前的成员各多分一个。
//
//course:task
func AssignRange(members []string, partitions int32) map[string][]int32 {
	assignment := map[string][]int32{}
	var next int32
	for i, id := range slices.Sorted(slices.Values(members)) {
		count := partitions / int32(len(members))
		if int32(i) < partitions%int32(len(members)) {
			count++
		}
		for range count {
			assignment[id] = append(assignment[id], next)
			next++
		}
	}
	return assignment
}
