package groupcoord

import (
	"fmt"
	"slices"
	"testing"
)

// Readers of the guide write rules anew (devtools/exercise). What they see of a wrong answer is the first thing that
// fails here: what their rule did, and what that would have cost.

func TestRangeLessons(t *testing.T) {
	for _, c := range []struct{ partitions, members int32 }{{4, 2}, {5, 2}, {11, 4}, {2, 3}} {
		topic := rangeTopic{share: c.partitions / c.members, extra: c.partitions % c.members}
		runs := make([][]int32, c.members)
		for member := range runs {
			runs[member] = topic.take()
		}
		if lesson := rangeLesson(c.partitions, runs); lesson != "" {
			t.Fatalf("%d partitions, %d members, who got %v: %s", c.partitions, c.members, runs, lesson)
		}
	}
}

// rangeLesson is "" when all is well with what the members got.
func rangeLesson(partitions int32, runs [][]int32) string {
	owned := make([]bool, partitions)
	for _, run := range runs {
		for _, p := range run {
			switch {
			case p < 0 || p >= partitions:
				return fmt.Sprintf("there is no partition %d.\nWhoever got it would ask for its records for ever, and get errors.", p)
			case owned[p]:
				return fmt.Sprintf("two of them have partition %d.\nEach of its records would be worked on twice: an order is sent twice.", p)
			}
			owned[p] = true
		}
	}
	if p := slices.Index(owned, false); p >= 0 {
		return fmt.Sprintf("nobody has partition %d.\nIts records would never be read, and no error would say so.", p)
	}
	next, share, extra := int32(0), int(partitions)/len(runs), int(partitions)%len(runs)
	for member, run := range runs {
		want := share
		if member < extra {
			want++
		}
		if len(run) != want {
			return fmt.Sprintf("the %d. member should have %d.\nThe slowest member decides how late the topic's last record is read.", member+1, want)
		}
		for _, p := range run {
			if p != next {
				return "their partitions do not follow each other.\nA customer's orders and his payments, in two topics with the same keys, would go to different members."
			}
			next++
		}
	}
	return ""
}

func TestUniformLessons(t *testing.T) {
	for _, c := range []struct {
		had        []int
		partitions int
		want       []int
	}{
		{[]int{0, 0}, 4, []int{2, 2}},
		{[]int{0, 0}, 5, []int{3, 2}},
		{[]int{4, 0}, 4, []int{2, 2}},              // a member joins
		{[]int{2, 3}, 5, []int{2, 3}},              // nothing has changed
		{[]int{3, 3, 4, 0}, 10, []int{3, 3, 2, 2}}, // the first two keep what is left over
		{[]int{0, 1, 1}, 2, []int{0, 1, 1}},
	} {
		if got := uniformShares(slices.Clone(c.had), c.partitions); !slices.Equal(got, c.want) {
			t.Fatalf("%d partitions; the members had %v, and would now have %v, not %v: %s",
				c.partitions, c.had, got, c.want, uniformLesson(c.had, got, c.partitions))
		}
	}
}

func uniformLesson(had, shares []int, partitions int) string {
	total, moved := 0, 0
	for _, n := range shares {
		total += n
	}
	switch {
	case len(shares) != len(had):
		return fmt.Sprintf("that are not %d numbers.\nA member without a share would wait for ever for something to do.", len(had))
	case total < partitions:
		return fmt.Sprintf("that are only %d partitions.\nThe records of the others would never be read, and no error would say so.", total)
	case total > partitions:
		return fmt.Sprintf("that would be %d partitions.\nThe last members would wait for some that are not there, while others have too many.", total)
	case slices.Max(shares) > slices.Min(shares)+1:
		return "one has much more than another.\nIt would fall behind, while the other has nothing to do: more members would not help."
	}
	for i := range had {
		moved += max(0, had[i]-shares[i])
	}
	return fmt.Sprintf("they give away %d partitions, and it could be fewer.\n"+
		"With each one that moves, reading stops until the old owner is done with it and the new one has begun.", moved)
}
