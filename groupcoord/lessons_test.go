package groupcoord

import (
	"fmt"
	"slices"
	"testing"
)

// The failure messages of these tests explain an assignor's wrong result and its consequence.

func TestRangeLessons(t *testing.T) {
	for _, c := range []struct{ partitions, members int32 }{{4, 2}, {5, 2}, {11, 4}, {2, 3}} {
		topic := rangeTopic{quota: c.partitions / c.members, extra: c.partitions % c.members}
		ranges := make([][]int32, c.members)
		for member := range ranges {
			ranges[member] = topic.nextRange()
		}
		if lesson := explainRangeMistake(c.partitions, ranges); lesson != "" {
			t.Fatalf("%d partitions and %d members, assigned as %v. / %[1]d 个分区，%[2]d 个成员，分配结果是 %[3]v。\n%[4]s",
				c.partitions, c.members, ranges, lesson)
		}
	}
}

// explainRangeMistake describes the defect in a range assignment, or returns "" if it is correct.
func explainRangeMistake(partitions int32, ranges [][]int32) string {
	owned := make([]bool, partitions)
	for _, run := range ranges {
		for _, p := range run {
			switch {
			case p < 0 || p >= partitions:
				return fmt.Sprintf("partition %d does not exist.\nEvery fetch for it would fail.\n"+
					"分区 %[1]d 不存在，对它的每次拉取都会失败。", p)
			case owned[p]:
				return fmt.Sprintf(
					"partition %d is assigned to two members.\nEach of its records would be processed twice.\n"+
						"分区 %[1]d 分给了两个成员，其中的每条消息都会被处理两遍。",
					p)
			}
			owned[p] = true
		}
	}
	if p := slices.Index(owned, false); p >= 0 {
		return fmt.Sprintf(
			"partition %d is unassigned.\nIts records would never be consumed, and no error would be reported.\n"+
				"分区 %[1]d 没有分出去，其中的消息永远没人消费，也不会有任何报错。",
			p)
	}
	next, share, extra := int32(0), int(partitions)/len(ranges), int(partitions)%len(ranges)
	for member, run := range ranges {
		want := share
		if member < extra {
			want++
		}
		if len(run) != want {
			return fmt.Sprintf(
				"member %d should have %d partitions.\nThe most loaded member determines the group's lag.\n"+
					"第 %[1]d 个成员应分到 %[2]d 个分区。整个组的积压取决于负载最重的成员。",
				member+1, want)
		}
		for _, p := range run {
			if p != next {
				return "the ranges are not contiguous.\nRecords with the same key in co-partitioned topics, " +
					"such as orders and payments, could go to different members.\n" +
					"分到的分区不连续。订单和支付这类分区方式相同的 Topic 里，key 相同的消息可能落到不同成员手上。"
			}
			next++
		}
	}
	return ""
}

func TestUniformLessons(t *testing.T) {
	for _, c := range []struct {
		previous   []int
		partitions int
		want       []int
	}{
		{[]int{0, 0}, 4, []int{2, 2}},
		{[]int{0, 0}, 5, []int{3, 2}},
		{[]int{4, 0}, 4, []int{2, 2}},              // a member joins
		{[]int{2, 3}, 5, []int{2, 3}},              // already balanced
		{[]int{3, 3, 4, 0}, 10, []int{3, 3, 2, 2}}, // the first two members keep the remainder
		{[]int{0, 1, 1}, 2, []int{0, 1, 1}},
	} {
		if got := uniformQuotas(slices.Clone(c.previous), c.partitions); !slices.Equal(got, c.want) {
			t.Fatalf("%d partitions, previous counts %v: got quotas %v, want %v.\n"+
				"%[1]d 个分区，各成员原有 %[2]v 个：期望 %[4]v，实际是 %[3]v。\n%[5]s",
				c.partitions, c.previous, got, c.want, explainUniformMistake(c.previous, got, c.want, c.partitions))
		}
	}
}

func explainUniformMistake(previous, quotas, want []int, partitions int) string {
	total := 0
	for _, n := range quotas {
		total += n
	}
	switch {
	case len(quotas) != len(previous):
		return fmt.Sprintf(
			"the result must have %d entries.\nA member without a quota would never be assigned partitions.\n"+
				"结果应有 %[1]d 项，否则会有成员永远分不到分区。",
			len(previous))
	case total < partitions:
		return fmt.Sprintf("the quotas cover only %d partitions.\n"+
			"The other partitions would never be consumed, and no error would be reported.\n"+
			"总共只分出 %[1]d 个分区，其余的永远没人消费，也不会有任何报错。", total)
	case total > partitions:
		return fmt.Sprintf("the quotas add up to %d partitions.\n"+
			"Some members would stay below their quota while others are overloaded.\n"+
			"总和是 %[1]d，超过了分区数。有的成员会分不满，有的却过载。", total)
	case slices.Max(quotas) > slices.Min(quotas)+1:
		return "the quotas differ by more than one.\n" +
			"One member would lag while another is idle, and adding members would not help.\n" +
			"各成员的分区数相差超过 1。有的积压，有的空闲，再加成员也没用。"
	}
	var moved, necessary int
	for i := range previous {
		moved += max(0, previous[i]-quotas[i])
		necessary += max(0, previous[i]-want[i])
	}
	if moved == necessary {
		return "the moves are minimal, but a tie must favor the earlier member, as the task specifies.\n" +
			"迁移量已经最少，但按题目要求，条件相同时应优先给靠前的成员。"
	}
	return fmt.Sprintf("%d partitions move, which is more than necessary.\n"+
		"Consumption of a moved partition pauses until the old owner revokes it and the new owner starts fetching.\n"+
		"迁移了 %[1]d 个分区，多于必要的数量。从旧主人交出分区到新主人开始拉取，这个分区的消费都是暂停的。", moved)
}
