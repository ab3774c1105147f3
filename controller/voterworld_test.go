package controller

import (
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/cryptotest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"minikafka/config"
	"minikafka/internal/testtier"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// voterWorld is some controllers whose voters change while messages are lost, late and doubled, and nodes lose their power, at any
// write, or their disk. All of it comes from one seed. What must hold is checked
// after every step:
//
//   - a term has one leader;
//   - what one node knows to be committed is the same entry on all that know it, for ever.
type voterWorld struct {
	t       *testing.T
	rand    *rand.Rand
	nodes   []*citizen // from id 1 on
	air     []*raftpb.Message
	leaders map[uint64]uint64 // by term
	truth   map[uint64]uint32 // committed entries: index to checksum
	changes int               // of the voters, committed
	crashes int
}

// citizen is one of them. It is its quorum's owner.
type citizen struct {
	w         *voterWorld
	o         Options
	disk      *vfs.Mem
	directory byte
	q         *quorum
	compared  uint64 // the last entry that compare saw
	// dies is the write at which the power fails; 0: it does not.
	dies int
	dead bool
}

func (*citizen) committed(int64, int)              {}
func (n *citizen) send(messages []*raftpb.Message) { n.w.air = append(n.w.air, messages...) }
func (*citizen) restore(*raftpb.Snapshot) error    { return fmt.Errorf("nobody makes a snapshot here") }
func (*citizen) readUpTo(uint64)                   {}
func (*citizen) renamed()                          {}

// start begins a node's next life. Node 1 begins the quorum, the others follow it.
func (w *voterWorld) start(id int32) {
	n := w.nodes[id-1]
	n.dead, n.dies, n.compared = false, 0, 0
	o := testOptions(w.t, nil)
	o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	o.NodeID, o.DirectoryID, o.Standalone = id, metadata.UUID{byte(id), n.directory}, id == 1 && n.directory == 1
	o.Config = config.New(map[string]string{
		"controller.quorum.fetch.timeout.ms": "500", // frequent elections
		"process.roles":                      "broker,controller", "controller.quorum.bootstrap.servers": "a:1,b:1",
	})
	o.FS = vfs.Faulty(n.disk, func(op vfs.Op, _ string, _ int) error {
		if op == vfs.OpOpen || op == vfs.OpRead || n.dies == 0 {
			return nil
		}
		if n.dies--; n.dies == 0 {
			n.disk = n.disk.CrashClone(vfs.CrashOptions{Unsynced: vfs.Unsynced(w.rand.IntN(3)), Seed: w.rand.Uint64()})
			n.dead = true
		}
		if n.dead {
			return os.ErrClosed
		}
		return nil
	})
	n.o = o
	found, err := Inspect(o)
	require.NoError(w.t, err, "node %d", id)
	require.NoError(w.t, found.Format(o))
	log, err := openMetadataLog(w.t.Context(), o, filepath.Join(o.Dir, metadataLogName))
	require.NoError(w.t, err)
	require.NoError(w.t, startBehind(o, log, found))
	store := &raftStore{
		log: log, snapIndex: found.snapshot.index, snapTerm: uint64(found.snapshot.id.Epoch), entries: found.entries, history: found.history,
		offered: func() snapshotID { return snapshotID{} },
	}
	members := voters{}
	if found.image.Voters == nil {
		found.state.version = 1
	} else {
		members = found.image.Voters
		if members.several() {
			require.NoError(w.t, found.remembers(o), "node %d", id)
		}
	}
	n.q, err = newQuorum(o, filepath.Join(o.Dir, metadataLogName), store, found.state, members, n)
	require.NoError(w.t, err)
	for _, other := range w.nodes {
		other.meet(w)
	}
}

func (n *citizen) self() metadata.KRaftVoter {
	return voterAt(n.o.NodeID, metadata.UUID{byte(n.o.NodeID), n.directory}, nil)
}

// meet has a node know all others.
func (n *citizen) meet(w *voterWorld) {
	if n.q == nil {
		return
	}
	n.q.guests = nil
	for _, other := range w.nodes {
		if other != n && other.q != nil {
			n.q.guests = append(n.q.guests, other.self())
		}
	}
}

// does has a node do something, and looks at what became of it.
func (w *voterWorld) does(n *citizen, what func()) {
	if n.q == nil {
		return
	}
	what()
	err := n.q.advance()
	if n.dead {
		w.crashes++
		w.start(n.o.NodeID)
		return
	}
	require.NoError(w.t, err)
	status := n.q.node.BasicStatus()
	if status.RaftState == raft.StateLeader {
		known, led := w.leaders[status.GetTerm()]
		require.True(w.t, !led || known == n.q.id, "two leaders in term %d", status.GetTerm())
		w.leaders[status.GetTerm()] = n.q.id
	}
	w.compare(n, status.GetCommit())
}

// compare checks what a node knows to be committed since the last time against what others had there.
func (w *voterWorld) compare(n *citizen, commit uint64) {
	if commit <= n.compared {
		return
	}
	entries, err := n.q.store.read(n.compared+1, commit+1, math.MaxUint64)
	require.NoError(w.t, err)
	require.Len(w.t, entries, int(commit-n.compared))
	for _, e := range entries {
		sum := crc32.ChecksumIEEE(e.GetData())
		known, had := w.truth[e.GetIndex()]
		require.True(w.t, !had || known == sum, "entry %d of node %d is another one than was committed", e.GetIndex(), n.o.NodeID)
		if w.truth[e.GetIndex()] = sum; !had && protocol.Batch(e.GetData()).IsControl() {
			w.changes++
		}
	}
	n.compared = commit
}

// host is replica.host.
func (n *citizen) host() {
	if !n.decides() {
		return
	}
	status := n.q.node.Status()
	for _, v := range n.q.guests {
		id := raftID(v.VoterID, v.VoterDirectoryID)
		if _, served := status.Progress[id]; !served {
			n.q.change(raftpb.ConfChangeAddLearnerNode, id)
		}
	}
}

// decides says whether a node is the active controller, and its last batch is committed.
func (n *citizen) decides() bool {
	s := n.q.node.BasicStatus()
	return s.RaftState == raft.StateLeader && n.q.agreed == s.GetTerm() && s.GetCommit() == n.q.lastIndex() && n.q.members.member(n.q.id) != nil
}

// alter has the active controller add or remove a voter, as fsm_voters.go would.
func (w *voterWorld) alter(n *citizen) {
	members := slices.Clone(n.q.members)
	status := n.q.node.Status()
	if w.rand.IntN(2) == 0 && len(members) > 1 {
		i := w.rand.IntN(len(members))
		if members[i].VoterID == n.o.NodeID {
			return // the next one would remove it
		}
		members = slices.Delete(members, i, i+1)
	} else {
		for _, v := range n.q.guests {
			p, served := status.Progress[raftID(v.VoterID, v.VoterDirectoryID)]
			if members.node(v.VoterID) == nil && served && p.Match+2 >= status.GetCommit() {
				members = append(members, v)
				break
			}
		}
	}
	slices.SortFunc(members, func(a, b metadata.KRaftVoter) int { return int(a.VoterID - b.VoterID) })
	_ = n.q.propose(controlBatch(0, &metadata.VotersRecord{Voters: members}))
}

func (w *voterWorld) step(calm bool) {
	n := w.nodes[w.rand.IntN(len(w.nodes))]
	switch chance := w.rand.IntN(1000); {
	case chance < 150:
		w.does(n, func() { n.q.node.Tick(); n.host() })
	case chance < 850 && len(w.air) > 0:
		i := w.rand.IntN(min(len(w.air), 8))
		m := w.air[i]
		if calm || w.rand.IntN(20) > 0 { // else it comes twice
			w.air = slices.Delete(w.air, i, i+1)
		}
		if !calm && w.rand.IntN(12) == 0 {
			return // lost
		}
		for _, to := range w.nodes {
			if to.q != nil && to.q.id == m.GetTo() && to.q.known(m.GetFrom()) != nil && m.GetType() != raftpb.MsgSnap {
				w.does(to, func() { _ = to.q.node.Step(proto.Clone(m).(*raftpb.Message)) })
			}
		}
	case chance < 930:
		if n.q.node.BasicStatus().RaftState == raft.StateLeader && n.decides() {
			data, err := encodeRecords([]metadata.Record{&metadata.NoOpRecord{}}, 33, int64(w.rand.Uint32()))
			require.NoError(w.t, err)
			w.does(n, func() { _ = n.q.propose(data) })
		}
	case chance < 960:
		if n.decides() {
			w.does(n, func() { w.alter(n) })
		}
	case calm:
	case chance < 990:
		n.dies = 1 + w.rand.IntN(6)
	case chance < 993: // a controller that does not vote gets another disk
		if voted := slices.ContainsFunc(w.nodes, func(other *citizen) bool {
			return other.q.members.member(n.q.id) != nil
		}); !voted {
			n.disk, n.directory = newDataDir(w.t), n.directory+1
			w.start(n.o.NodeID)
		}
	}
}

// seedsOf are a few short runs, or the long ones that an environment variable names (from:to).
func seedsOf(t *testing.T, variable string, few int) (from, to, steps int) {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return 1, few, 4000
	}
	_, err := fmt.Sscanf(text, "%d:%d", &from, &to)
	require.NoError(t, err)
	return from, to, 20_000
}

func newVoterWorld(t *testing.T, seed int) *voterWorld {
	cryptotest.SetGlobalRandom(t, uint64(seed)) // raft draws the times of its elections there
	w := &voterWorld{t: t, rand: rand.New(rand.NewPCG(uint64(seed), 0)), leaders: map[uint64]uint64{}, truth: map[uint64]uint32{}}
	for range 5 {
		w.nodes = append(w.nodes, &citizen{w: w, disk: newDataDir(t), directory: 1})
	}
	for id := int32(1); id <= 5; id++ {
		w.start(id)
	}
	return w
}

func (w *voterWorld) requireCommits() {
	before := len(w.truth)
	for i := 0; len(w.truth) < before+5; i++ {
		require.Less(w.t, i, 200_000, "nothing is committed any more, though all is well")
		w.step(true)
	}
}

// Of four voters only the one that is being removed hears the leader's last words. With a longer log it would vote for nobody, and could not
// stand itself: the other two, who still count four, would wait for the dead leader.
func TestLeaderEndsWhileItRemovesAVoter(t *testing.T) {
	w := newVoterWorld(t, 1)
	var leader *citizen
	for steps := 0; leader == nil || len(leader.q.members) != 4 || len(w.air) > 0; steps++ {
		require.Less(t, steps, 200_000, "there never are four voters")
		w.step(true)
		leader = nil
		if i := slices.IndexFunc(w.nodes, (*citizen).decides); i >= 0 {
			leader = w.nodes[i]
		}
	}
	members := leader.q.members
	removed := w.nodes[members.without(leader.o.NodeID)[0].VoterID-1]
	w.does(leader, func() {
		require.NoError(t, leader.q.propose(controlBatch(0, &metadata.VotersRecord{Voters: members.without(removed.o.NodeID)})))
	})
	w.air = slices.DeleteFunc(w.air, func(m *raftpb.Message) bool { return m.GetTo() != removed.q.id })
	w.nodes = slices.DeleteFunc(w.nodes, func(n *citizen) bool { return n == leader })
	for i := 0; !slices.ContainsFunc(w.nodes, (*citizen).decides); i++ {
		require.Less(t, i, 200_000, "nobody leads, though three of four are there")
		w.step(true)
	}
}

func TestSeedsOfVotersReplay(t *testing.T) {
	var truths [2]map[uint64]uint64
	for i := range truths {
		w := newVoterWorld(t, 3)
		for range 4000 {
			w.step(false)
		}
		truths[i] = w.leaders
		truths[i][0] = w.rand.Uint64() // another one after any other step
	}
	require.Greater(t, len(truths[0]), 2, "there were elections")
	require.Equal(t, truths[0], truths[1])
}

// Seeds of the environment variable VOTER_SEEDS (from:to) are run instead of a few.
func TestVotersChangeWhileNodesLoseTheirPower(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	from, to, steps := seedsOf(t, "VOTER_SEEDS", 12)
	changes, crashes := 0, 0
	for seed := from; seed <= to; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			w := newVoterWorld(t, seed)
			for range steps {
				w.step(false)
			}
			w.requireCommits()
			changes, crashes = changes+w.changes, crashes+w.crashes
		})
	}
	t.Logf("%d control batches committed, %d power failures", changes, crashes)
	require.Greater(t, changes, to-from)
	require.Greater(t, crashes, to-from)
}
