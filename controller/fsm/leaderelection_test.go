package fsm

import (
	"fmt"
	"slices"
	"testing"

	"minikafka/metadata"
)

// Readers of the guide write rules anew (devtools/exercise). What they see of a wrong answer is the first thing that
// fails here: what their rule did, and what that would have cost.

func TestLeaderLessons(t *testing.T) {
	for _, c := range []struct {
		isr, elr, last []int32 // of the replicas 1, 2 and 3
		alive          []int32
		old            int32
		electing       electing
		want           int32
		unclean        bool
	}{
		{isr: []int32{1, 3}, alive: []int32{2, 3}, old: 1, want: 3},
		{isr: []int32{1, 2, 3}, alive: []int32{1, 2, 3}, old: 2, want: 2},
		{isr: []int32{1, 2, 3}, alive: []int32{1, 2, 3}, old: 2, electing: electPreferred, want: 1},
		{isr: []int32{2, 3}, alive: []int32{1, 2, 3}, old: 3, electing: electPreferred, want: 3},
		{elr: []int32{3}, alive: []int32{2, 3}, old: metadata.NoLeader, want: 3},
		{isr: []int32{1}, alive: []int32{2, 3}, old: 1, want: metadata.NoLeader},
		{isr: []int32{1}, alive: []int32{2, 3}, old: 1, electing: electUnclean, want: 2, unclean: true},
		{last: []int32{3}, alive: []int32{2, 3}, old: metadata.NoLeader, want: 3, unclean: true},
	} {
		replicas := []int32{1, 2, 3}
		old := metadata.Partition{Replicas: replicas, ISR: c.isr, ELR: c.elr, LastKnownELR: c.last, Leader: c.old}
		change := &partitionChange{
			wanted: old, electing: c.electing, elr: true,
			alive: func(id int32) bool { return slices.Contains(c.alive, id) },
		}
		got := change.choose(&old)
		if got == c.want && change.uncleanLeader == c.unclean {
			continue
		}
		t.Fatalf("replicas %v, ISR %v, ELR %v, LastKnownELR %v, electing %s; alive are %v, and %s led.\n"+
			"Now %s should lead, and uncleanLeader be %t. The answer was %s, and %t.\n%s",
			replicas, c.isr, c.elr, c.last, []string{"electAny", "electPreferred", "electUnclean"}[c.electing], c.alive, broker(c.old),
			broker(c.want), c.unclean, broker(got), change.uncleanLeader, leaderLesson(change, c.old, got, c.want))
	}
}

func broker(id int32) string {
	if id == metadata.NoLeader {
		return "nobody"
	}
	return fmt.Sprint("broker ", id)
}

// leaderLesson is what it costs that got leads, and not want.
func leaderLesson(c *partitionChange, old, got, want int32) string {
	complete := append(slices.Clone(c.wanted.ISR), c.wanted.ELR...)
	switch {
	case got == want:
		return "uncleanLeader says that the new leader may lack records. All others have to throw away what it does not have."
	case got == metadata.NoLeader:
		return "Nobody could read or write the partition, although somebody can lead it."
	case !c.alive(got):
		return "A dead leader answers nobody: the partition could not be read or written."
	case want == metadata.NoLeader:
		return "Nobody alive has all confirmed records. They would be lost, although whoever made the topic wants to wait for them."
	case !slices.Contains(complete, got):
		return "It lacks records that were confirmed to their producers, and all other replicas would throw them away to be like it."
	case want == old:
		return "All clients would have to look for the new leader, although the old one can go on."
	}
	return "Leaders would not be spread over the brokers as planned: one has all the work, and others have none."
}
