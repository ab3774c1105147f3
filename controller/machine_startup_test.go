package controller

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testtier"
)

// modelVoterSet holds the directory IDs of three voters. The zero value means no voter set.
type modelVoterSet [3]byte

// modelHandshake is a compact peerHandshake. The zero value means no handshake.
type modelHandshake struct {
	disk   byte
	voters modelVoterSet
}

// bootstrapModel is one state of three nodes bootstrapping a quorum. Nodes may restart at any time,
// responses may be delayed, and one disk may be lost.
type bootstrapModel struct {
	nodes    [3]modelNode
	diskLost bool
}

type modelNode struct {
	modelHandshake
	received [3]modelHandshake // last handshake from each node
	inflight [3]modelHandshake // undelivered response from each node
	failed   bool
}

func (s modelHandshake) toHandshake(id int) peerHandshake {
	i := peerHandshake{
		ClusterID: "c",
		Node:      metadata.KRaftVoter{VoterID: int32(id), VoterDirectoryID: metadata.UUID{s.disk}},
	}
	for other, disk := range s.voters {
		if disk != 0 {
			i.Voters = append(i.Voters, metadata.KRaftVoter{
				VoterID:          int32(other),
				VoterDirectoryID: metadata.UUID{disk},
			})
		}
	}
	return i
}

// transitionCache memoizes each node's transitions, because most model states differ only in the
// other nodes.
type transitionCache [3]map[modelNode]modelNode

// deliver delivers a handshake response to a node, as quorumStartup does.
func (d transitionCache) deliver(w bootstrapModel, to, from int) bootstrapModel {
	n := &w.nodes[to]
	n.received[from], n.inflight[from] = n.inflight[from], modelHandshake{}
	input := *n
	input.inflight = [3]modelHandshake{}
	decided, known := d[to][input]
	if !known {
		decided = input.resolveVoters(to)
		d[to][input] = decided
	}
	n.voters, n.failed = decided.voters, decided.failed
	return w
}

func (n modelNode) resolveVoters(id int) modelNode {
	f := newQuorumBootstrap(startupState{self: n.toHandshake(id), staticVoters: []int32{0, 1, 2}})
	var responses []peerHandshake
	for other, s := range n.received {
		if s.disk != 0 {
			responses = append(responses, s.toHandshake(other))
		}
	}
	action := decideWithResponses(f, responses)
	n.failed = action.kind == startupRefuse
	for _, v := range action.voters {
		n.voters[v.VoterID] = v.VoterDirectoryID[0]
	}
	return n
}

// decideWithResponses gives every probe the same responses, and returns the first action that waits
// or ends startup.
func decideWithResponses(f *quorumBootstrap, responses []peerHandshake) startupAction {
	action := f.decide(nil)
	for action.kind == startupProbe || action.kind == startupServe {
		if action.kind == startupProbe {
			action = f.decide(responses)
		} else {
			action = f.decide(nil)
		}
	}
	return action
}

// successors returns all states reachable from w in one step.
func (d transitionCache) successors(w bootstrapModel) (out []bootstrapModel) {
	for i := range w.nodes {
		restarted := w
		restarted.nodes[i] = modelNode{modelHandshake: w.nodes[i].modelHandshake}
		out = append(out, restarted)
		if !w.diskLost {
			restarted.diskLost, restarted.nodes[i].modelHandshake = true, modelHandshake{disk: 'x'}
			out = append(out, restarted)
		}
		if w.nodes[i].voters != (modelVoterSet{}) || w.nodes[i].failed {
			continue
		}
		for j := range w.nodes {
			if i == j {
				continue
			}
			requested := w
			requested.nodes[i].inflight[j] = w.nodes[j].modelHandshake
			out = append(out, requested)
			if w.nodes[i].inflight[j].disk != 0 {
				out = append(out, d.deliver(w, i, j))
			}
		}
	}
	return out
}

// quorum returns the voter set that a majority has persisted and that may therefore have committed
// records. Majorities overlap, so there is at most one.
func (w bootstrapModel) quorum() modelVoterSet {
	for _, n := range w.nodes {
		members := 0
		for _, other := range w.nodes {
			if other.voters == n.voters {
				members++
			}
		}
		if n.voters != (modelVoterSet{}) && members >= 2 {
			return n.voters
		}
	}
	return modelVoterSet{}
}

func TestBootstrapFormsSingleQuorumInEveryInterleaving(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	// previous is the quorum formed on the path to a state. No different quorum may form later.
	type searchState struct {
		bootstrapModel
		previous modelVoterSet
	}
	first := searchState{bootstrapModel: bootstrapModel{nodes: [3]modelNode{
		{modelHandshake: modelHandshake{disk: 'a'}},
		{modelHandshake: modelHandshake{disk: 'b'}},
		{modelHandshake: modelHandshake{disk: 'c'}},
	}}}
	d := transitionCache{{}, {}, {}}
	seen, todo, formed := map[searchState]bool{}, []searchState{first}, map[modelVoterSet]bool{}
	for len(todo) > 0 {
		r := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, w := range d.successors(r.bootstrapModel) {
			n := searchState{w, r.previous}
			if q := w.quorum(); q != (modelVoterSet{}) {
				if r.previous != (modelVoterSet{}) && r.previous != q {
					t.Fatalf("quorum %s formed after quorum %s: %+v", q, r.previous, w)
				}
				n.previous, formed[q] = q, true
			}
			for id, node := range w.nodes {
				if node.voters != (modelVoterSet{}) && node.voters[id] != node.disk {
					t.Fatalf("node %d adopted a voter set that lists it with another directory ID: %+v", id, w)
				}
			}
			if !seen[n] {
				seen[n] = true
				todo = append(todo, n)
			}
		}
	}
	t.Log(len(seen), "states")
	for _, q := range []string{"abc", "xbc", "axc", "abx"} {
		require.True(t, formed[modelVoterSet([]byte(q))], "no interleaving forms quorum %s", q)
	}
}

func TestHandshakeDetectsReformattedVoter(t *testing.T) {
	node := func(id int32, disk byte) metadata.KRaftVoter {
		return metadata.KRaftVoter{VoterID: id, VoterDirectoryID: metadata.UUID{disk}}
	}
	original, current, second := node(1, 1), node(1, 9), node(2, 2)
	standalone := peerHandshake{Node: current, Voters: voterSet{current}}
	require.True(t, standalone.wasReformatted(peerHandshake{Node: second, Voters: voterSet{original, second}}),
		"peer is a voter")
	require.True(t, standalone.wasReformatted(peerHandshake{Node: second, Voters: voterSet{original}}),
		"peer is a learner with the last copy of the metadata")
	require.False(t, standalone.wasReformatted(peerHandshake{Node: second}), "peer has no voter set")
	require.False(t, standalone.wasReformatted(peerHandshake{Node: second, Voters: voterSet{current, second}}),
		"peer is a removed voter")
	require.False(t,
		peerHandshake{Node: current}.wasReformatted(peerHandshake{Node: second, Voters: voterSet{original, second}}),
		"node restarted without a voter set")
	require.True(t, standalone.isSeparateQuorum(peerHandshake{Node: second, Voters: voterSet{second}}),
		"peer has removed the old directory from its voter set")
	require.False(t, standalone.isSeparateQuorum(peerHandshake{Node: second, Voters: voterSet{current, second}}),
		"peer is a removed voter")
	require.False(t,
		standalone.isSeparateQuorum(peerHandshake{Node: second, Voters: voterSet{newVoter(9, metadata.UUID{9}, nil)}}),
		"peer is a learner that is catching up")
}

// An initial voter remembers the peers that have reported an empty log, so they need not all be
// running at the same time.
func TestNewClusterCheckSpansSeveralRounds(t *testing.T) {
	const all = "1a 2b 3c"
	for lastEpoch, want := range []startupActionKind{startupBootstrap, startupRecover} {
		f := newQuorumBootstrap(startupState{self: startupPeer{node: "1a", voters: all}.handshake("c")})
		action := decideWithResponses(f, []peerHandshake{startupPeer{node: "2b", voters: all}.handshake("c")})
		require.Equal(t, startupWait, action.kind)
		require.Equal(t, []int32{3}, action.missing)
		require.Equal(t, startupWait, f.decide(nil).kind)
		last := startupPeer{node: "3c", voters: all, epoch: int32(lastEpoch)}
		require.Equal(t, want, f.decide([]peerHandshake{last.handshake("c")}).kind)
	}
}

func TestReformattedSoleVoterStoresQuorumBeforeServing(t *testing.T) {
	f := newQuorumBootstrap(startupState{self: startupPeer{node: "1x", voters: "1x"}.handshake("c"), soleVoter: true})
	require.Equal(t, probeConfigured, f.decide(nil).probe)
	action := f.decide([]peerHandshake{startupPeer{node: "2b", voters: "1a 2b 3c", epoch: 3}.handshake("c")})
	require.Equal(t, startupAction{
		kind: startupServe, voters: parseVoters("1a 2b 3c"), startupWrites: startupWrites{storeVoters: true},
	}, action)
	require.Equal(t, startupAction{kind: startupJoin, voters: parseVoters("1a 2b 3c")}, f.decide(nil))
}
