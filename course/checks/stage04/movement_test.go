package stage04

import (
	"fmt"
	"slices"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/placement"
)

// movedReplicas returns the number of replicas in target that must be copied to a new broker.
//
// movedReplicas 返回 target 中需要复制到新 Broker 的副本数。
func movedReplicas(current, target placement.Assignment) (moved int) {
	for p, replicas := range target {
		for _, id := range replicas {
			if !slices.Contains(current[p], id) {
				moved++
			}
		}
	}
	return moved
}

// With -v, this prints how much each method moves when a fifth broker joins, and how even the result is.
//
// 加上 -v 运行，可以看到第五台 Broker 加入时，各方案要迁移多少数据，结果是否均匀。
func TestMovement(t *testing.T) {
	const partitions = 1000
	four := []int32{1, 2, 3, 4}
	five := []int32{1, 2, 3, 4, 5}
	assign := func(owner func(key string) int32) (a placement.Assignment) {
		for p := range partitions {
			a = append(a, []int32{owner(fmt.Sprint("orders-", p))})
		}
		return a
	}
	report := func(method string, before, after placement.Assignment, low, high int) {
		load := map[int32]int{}
		for _, replicas := range after {
			load[replicas[0]]++
		}
		percent := 100 * movedReplicas(before, after) / partitions
		t.Logf("%-10s moved %2d%%, partitions by broker: %v", method, percent, load)
		check.True(t, percent >= low && percent <= high,
			fmt.Sprintf("%s must move %d%% to %d%% to a fifth broker, or it is another method.", method, low, high),
			fmt.Sprintf("加入第五台 Broker 时，%s 应迁移 %d%% 到 %d%%，否则实现的就不是这种方案。", method, low, high), percent)
	}
	report("Modulo",
		assign(func(key string) int32 { return placement.Modulo(key, four) }),
		assign(func(key string) int32 { return placement.Modulo(key, five) }), 70, 84)
	for _, ring := range []struct{ points, low, high int }{{1, 0, 100}, {10, 1, 60}, {200, 14, 28}} {
		report(fmt.Sprint("Ring x", ring.points), assign(placement.NewRing(four, ring.points).Owner),
			assign(placement.NewRing(five, ring.points).Owner), ring.low, ring.high)
	}
	before, err := placement.Place(four, partitions, 1)
	check.OK(t, err)
	after, err := placement.Reassign(before, five)
	check.OK(t, err)
	report("Reassign", before, after, 20, 25)
}
