package groupcoord

import (
	"fmt"
	"slices"
	"testing"
)

// Readers of the learning guide reimplement parts of the assignors (see devtools/exercise) and are
// shown the first failure of these tests. Its message explains the wrong result and the
// consequence.

func TestRangeLessons(t *testing.T) {
	for _, c := range []struct{ partitions, members int32 }{{4, 2}, {5, 2}, {11, 4}, {2, 3}} {
		topic := rangeTopic{quota: c.partitions / c.members, extra: c.partitions % c.members}
		ranges := make([][]int32, c.members)
		for member := range ranges {
			ranges[member] = topic.nextRange()
		}
		if lesson := explainRangeMistake(c.partitions, ranges); lesson != "" {
			t.Fatalf("%d partitions and %d members, assigned as %v: %s", c.partitions, c.members, ranges, lesson)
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
				return fmt.Sprintf("partition %d does not exist.\nEvery fetch for it would fail.", p)
			case owned[p]:
				return fmt.Sprintf(
					"partition %d is assigned to two members.\nEach of its records would be processed twice.",
					p)
			}
			owned[p] = true
		}
	}
	if p := slices.Index(owned, false); p >= 0 {
		return fmt.Sprintf(
			"partition %d is unassigned.\nIts records would never be consumed, and no error would be reported.",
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
				"member %d should have %d partitions.\nThe most loaded member determines the group's lag.",
				member+1, want)
		}
		for _, p := range run {
			if p != next {
				return "the ranges are not contiguous.\nRecords with the same key in co-partitioned topics, such as orders and payments, could go to different members."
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
			t.Fatalf("%d partitions, previous counts %v: got quotas %v, want %v: %s",
				c.partitions, c.previous, got, c.want, explainUniformMistake(c.previous, got, c.partitions))
		}
	}
}

func explainUniformMistake(previous, quotas []int, partitions int) string {
	total, moved := 0, 0
	for _, n := range quotas {
		total += n
	}
	switch {
	case len(quotas) != len(previous):
		return fmt.Sprintf(
			"the result must have %d entries.\nA member without a quota would never be assigned partitions.",
			len(previous))
	case total < partitions:
		return fmt.Sprintf("the quotas cover only %d partitions.\nThe other partitions would never be consumed, and no error would be reported.", total)
	case total > partitions:
		return fmt.Sprintf("the quotas add up to %d partitions.\nSome members would stay below their quota while others are overloaded.", total)
	case slices.Max(quotas) > slices.Min(quotas)+1:
		return "the quotas differ by more than one.\nOne member would lag while another is idle, and adding members would not help."
	}
	for i := range previous {
		moved += max(0, previous[i]-quotas[i])
	}
	return fmt.Sprintf("%d partitions move, which is more than necessary.\n"+
		"Consumption of a moved partition pauses until the old owner revokes it and the new owner starts fetching.", moved)
}
