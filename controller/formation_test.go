package controller

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testtier"
	"minikafka/metadata"
)

// disks are three nodes' disks, and so a set of voters; zero: none.
type disks [3]byte

// said is what a node said of itself: its disk, and the voters on it; zero: nothing yet.
type said struct {
	disk   byte
	voters disks
}

// world is three nodes that have to become one quorum, in some state. A node may lose its disk once, may start again at any
// time, and hears answers late.
type world struct {
	nodes [3]founder
	lost  bool
}

type founder struct {
	said
	heard   [3]said // by node
	coming  [3]said // answers on their way
	refused bool
}

func (s said) introduction(id int) introduction {
	i := introduction{ClusterID: "c", Node: metadata.KRaftVoter{VoterID: int32(id), VoterDirectoryID: metadata.UUID{s.disk}}}
	for other, disk := range s.voters {
		if disk != 0 {
			i.Voters = append(i.Voters, metadata.KRaftVoter{VoterID: int32(other), VoterDirectoryID: metadata.UUID{disk}})
		}
	}
	return i
}

// decisions remembers what a node decides, by its number and all that it knows: most worlds differ in other nodes.
type decisions [3]map[founder]founder

// deliver has a node take an answer, as its loop does.
func (d decisions) deliver(w world, to, from int) world {
	n := &w.nodes[to]
	n.heard[from], n.coming[from] = n.coming[from], said{}
	asked := *n
	asked.coming = [3]said{}
	decided, known := d[to][asked]
	if !known {
		decided = asked.decide(to)
		d[to][asked] = decided
	}
	n.voters, n.refused = decided.voters, decided.refused
	return w
}

func (n founder) decide(id int) founder {
	f := newFormation(n.introduction(id), []int32{0, 1, 2})
	for other, s := range n.heard {
		if s.disk != 0 && f.hear(s.introduction(other)) != nil {
			n.refused = true
			return n
		}
	}
	for _, v := range f.decide() {
		n.voters[v.VoterID] = v.VoterDirectoryID[0]
	}
	return n
}

// next are all worlds that may follow.
func (d decisions) next(w world) (out []world) {
	for i := range w.nodes {
		again := w
		again.nodes[i] = founder{said: w.nodes[i].said}
		out = append(out, again)
		if !w.lost {
			again.lost, again.nodes[i].said = true, said{disk: 'x'}
			out = append(out, again)
		}
		if w.nodes[i].voters != (disks{}) || w.nodes[i].refused {
			continue
		}
		for j := range w.nodes {
			if i == j {
				continue
			}
			asked := w
			asked.nodes[i].coming[j] = w.nodes[j].said
			out = append(out, asked)
			if w.nodes[i].coming[j].disk != 0 {
				out = append(out, d.deliver(w, i, j))
			}
		}
	}
	return out
}

// quorum is the set of voters that more than half of its members have written down: it may have stored something. There is
// one at most, as two halves have a node in common.
func (w world) quorum() disks {
	for _, n := range w.nodes {
		members := 0
		for _, other := range w.nodes {
			if other.voters == n.voters {
				members++
			}
		}
		if n.voters != (disks{}) && members >= 2 {
			return n.voters
		}
	}
	return disks{}
}

func TestFormationMakesOneQuorumInEveryOrder(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	// was is the quorum that there has been on the way to a world: no other may come into being.
	type reached struct {
		world
		was disks
	}
	first := reached{world: world{nodes: [3]founder{{said: said{disk: 'a'}}, {said: said{disk: 'b'}}, {said: said{disk: 'c'}}}}}
	d := decisions{{}, {}, {}}
	seen, todo, formed := map[reached]bool{}, []reached{first}, map[disks]bool{}
	for len(todo) > 0 {
		r := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, w := range d.next(r.world) {
			n := reached{w, r.was}
			if q := w.quorum(); q != (disks{}) {
				if r.was != (disks{}) && r.was != q {
					t.Fatalf("the quorum %s after %s: %+v", q, r.was, w)
				}
				n.was, formed[q] = q, true
			}
			for id, node := range w.nodes {
				if node.voters != (disks{}) && node.voters[id] != node.disk {
					t.Fatalf("node %d is in a quorum that knows another disk of it: %+v", id, w)
				}
			}
			if !seen[n] {
				seen[n] = true
				todo = append(todo, n)
			}
		}
	}
	t.Log(len(seen), "worlds")
	for _, q := range []string{"abc", "xbc", "axc", "abx"} {
		require.True(t, formed[disks([]byte(q))], "no order makes the quorum %s", q)
	}
}

func TestWhoBeganAnew(t *testing.T) {
	node := func(id int32, disk byte) metadata.KRaftVoter {
		return metadata.KRaftVoter{VoterID: id, VoterDirectoryID: metadata.UUID{disk}}
	}
	was, is, second := node(1, 1), node(1, 9), node(2, 2)
	alone := introduction{Node: is, Voters: voters{is}}
	require.True(t, alone.beganAnew(introduction{Node: second, Voters: voters{was, second}}), "for a voter")
	require.True(t, alone.beganAnew(introduction{Node: second, Voters: voters{was}}), "for a guest, which has the last copy of the metadata")
	require.False(t, alone.beganAnew(introduction{Node: second}), "for an empty node")
	require.False(t, alone.beganAnew(introduction{Node: second, Voters: voters{is, second}}), "for a voter that was removed")
	require.False(t, introduction{Node: is}.beganAnew(introduction{Node: second, Voters: voters{was, second}}), "it came back empty")
	require.True(t, alone.apart(introduction{Node: second, Voters: voters{second}}), "for a voter that has removed the old disk")
	require.False(t, alone.apart(introduction{Node: second, Voters: voters{is, second}}), "for a voter that was removed")
	require.False(t, alone.apart(introduction{Node: second, Voters: voters{voterAt(9, metadata.UUID{9}, nil)}}), "for a guest that is catching up")
}
