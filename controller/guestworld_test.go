package controller

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/cryptotest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/testtier"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// guestWorld is voterWorld with whole controllers: they take snapshots all the time, fetch them from each other, and lose their power at any write,
// also while they start, or all at once, or their disk. What must hold:
//
//   - what one node knows to be committed is the same batch on all that know it;
//   - a change that was answered is known to each later active controller.
type guestWorld struct {
	t        *testing.T
	rand     *rand.Rand
	nodes    []*guestNode
	air      []Saying
	truth    map[int64]uint32 // committed batches: base offset to checksum
	answered []string         // names of topics
	made     int
	changes  int // of the voters
	crashes  int
	fetched  int // snapshots' parts
	calm     bool
}

type guestNode struct {
	w         *guestWorld
	id        int32
	o         Options
	disk      *vfs.Mem
	directory byte
	steps     *Steps
	compared  int64
	reign     *active
	open      map[string]chan error
	dies      int // at that write; 0: it does not
	dead      bool
}

func guestAddress(id int32) string { return fmt.Sprintf("n%d:1", id) }

func (n *guestNode) mayWrite(op vfs.Op, _ string, _ int) error {
	if op == vfs.OpOpen || op == vfs.OpRead || n.dies == 0 {
		return nil
	}
	if n.dies--; n.dies == 0 {
		n.disk = n.disk.CrashClone(vfs.CrashOptions{Unsynced: vfs.Unsynced(n.w.rand.IntN(3)), Seed: n.w.rand.Uint64()})
		n.dead = true
	}
	if n.dead {
		n.dies = 1 << 30
		return os.ErrClosed
	}
	return nil
}

// start begins a node's next life. Its power may fail again meanwhile.
func (n *guestNode) start() {
	for {
		n.dead, n.steps, n.reign, n.compared, n.open = false, nil, nil, 0, map[string]chan error{}
		if n.dies = 0; !n.w.calm && n.w.rand.IntN(4) == 0 {
			n.dies = 1 + n.w.rand.IntN(12)
		}
		err := n.begin()
		if !n.dead {
			require.NoError(n.w.t, err, "node %d", n.id)
			return
		}
		n.w.crashes++
	}
}

func (n *guestNode) begin() error {
	o := testOptions(n.w.t, nil)
	o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	o.NodeID, o.DirectoryID, o.NoBroker, o.Standalone = n.id, metadata.UUID{byte(n.id), n.directory}, true, n.id == 1 && n.directory == 1
	o.Endpoints = []metadata.Endpoint{{Name: "CONTROLLER", Host: fmt.Sprintf("n%d", n.id), Port: 1}}
	o.Config = config.New(map[string]string{
		"process.roles": "controller", "controller.quorum.bootstrap.servers": "n1:1,n2:1", "metadata.log.max.record.bytes.between.snapshots": "600",
		"controller.quorum.fetch.timeout.ms": "500", "controller.quorum.election.timeout.ms": "500", // frequent elections
	})
	o.FS, o.ask = vfs.Faulty(n.disk, n.mayWrite), n.w.ask
	n.o = o
	c, found, err := prepare(n.w.t.Context(), o)
	if err != nil {
		return err
	}
	c.joins, c.applier.still = true, true
	members := voters(found.image.Voters)
	switch {
	case members == nil:
		found.state.version, found.state.voters = 1, nil
	case found.alone(o):
		members = ownVoter(o, members)
	default:
		if err := found.remembers(o); err != nil {
			return err
		}
	}
	c.forming.set(introduction{ClusterID: o.ClusterID, Node: n.self(), Voters: members})
	if _, err := c.enroll(found, members); err != nil {
		return err
	}
	c.replica.guests.seeking = true
	s := &Steps{Controller: c}
	s.draw(n.w.rand)
	n.steps = s
	return s.Advance()
}

func (n *guestNode) self() metadata.KRaftVoter { return voterAt(n.id, n.o.DirectoryID, n.o.Endpoints) }

func (w *guestWorld) ask(address string, req kmsg.Request) (kmsg.Response, error) {
	for _, n := range w.nodes {
		if guestAddress(n.id) == address && n.steps != nil && !n.dead && (w.calm || w.rand.IntN(10) > 0) {
			w.fetched++
			return n.steps.FetchSnapshot(req.(*kmsg.FetchSnapshotRequest), "CONTROLLER"), nil
		}
	}
	return nil, io.EOF
}

// does has a node do something, and looks at what became of it.
func (w *guestWorld) does(n *guestNode, what func() error) {
	err := what()
	if n.dead {
		w.crashes++
		n.start()
		return
	}
	require.NoError(w.t, err, "node %d", n.id)
	w.air = append(w.air, n.steps.Said()...)
	for name, done := range n.open {
		select {
		case err := <-done:
			if delete(n.open, name); err == nil && name != aboutVoters {
				w.answered = append(w.answered, name)
			}
		default:
		}
	}
	end, _ := n.steps.applier.committed.get()
	if end > n.compared {
		_, err := n.steps.Batches(n.compared, end, func(b protocol.Batch) error {
			sum := crc32.ChecksumIEEE(b)
			if known, had := w.truth[b.BaseOffset()]; had && known != sum {
				return fmt.Errorf("the batch at offset %d of node %d is another one than was committed", b.BaseOffset(), n.id)
			}
			w.truth[b.BaseOffset()] = sum
			return nil
		})
		require.NoError(w.t, err)
		n.compared = end
	}
	if n.steps.active != n.reign {
		if n.reign = n.steps.active; n.reign != nil {
			for _, name := range w.answered {
				require.NotNil(w.t, n.steps.Image().TopicByName(name), "node %d is active in epoch %d, and does not know %s", n.id, n.reign.epoch, name)
			}
		}
	}
}

// aboutVoters is the name of a change that makes no topic.
const aboutVoters = "voters"

// decide has the active controller decide something when it may write.
func (n *guestNode) decide(name string, t *change) error {
	a := n.steps.active
	switch {
	case a == nil || len(a.idle) == 0:
		return nil
	case a.group.changes > 0: // what it began with
		return n.steps.Store()
	}
	a.take(t)
	n.open[name] = t.done
	if a.group.changes > 0 {
		return n.steps.Store()
	}
	select {
	case p := <-n.steps.replica.batches:
		n.w.changes++
		return errors.Join(n.steps.replica.agree(p), n.steps.Advance())
	default:
		return nil
	}
}

func (n *guestNode) makeTopic() error {
	n.w.made++
	name := fmt.Sprint("t", n.w.made)
	return n.decide(name, &change{done: make(chan error, 1), decide: func(fsm.View) ([]metadata.Record, error) {
		return []metadata.Record{&metadata.TopicRecord{Name: name, TopicID: metadata.UUID{1, byte(n.w.made >> 8), byte(n.w.made)}}}, nil
	}})
}

// alter adds or removes a voter.
func (n *guestNode) alter() error {
	a := n.steps.active
	if a == nil {
		return nil
	}
	members := voters(a.proposed.Image().Voters)
	other := n.w.nodes[n.w.rand.IntN(len(n.w.nodes))]
	if i := slices.IndexFunc(members, n.w.lost); i >= 0 { // the others are needed until that one is removed
		other = n.w.nodes[members[i].VoterID-1]
	}
	var req kmsg.Request
	if v := members.node(other.id); v != nil {
		remove := kmsg.NewPtrRemoveRaftVoterRequest()
		remove.VoterID, remove.VoterDirectoryID = v.VoterID, v.VoterDirectoryID
		req = remove
	} else {
		add := kmsg.NewPtrAddRaftVoterRequest()
		add.VoterID, add.VoterDirectoryID = other.id, other.o.DirectoryID
		add.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: fmt.Sprintf("n%d", other.id), Port: 1}}
		if !n.steps.feed.observers.has(other.id, other.o.DirectoryID, n.steps.applier.reached.now(), n.o.Clock.Now().Add(-candidateSpoke)) {
			return nil
		}
		req = add
	}
	var resp kmsg.Response
	return n.decide(aboutVoters, n.steps.change(fsm.RuleFor(kmsg.Key(req.Key())), req, Asker{}, &resp))
}

func (n *guestNode) tick() error {
	for _, other := range n.w.nodes {
		if other != n {
			if err := n.steps.replica.meet(other.self()); err != nil {
				return err
			}
		}
	}
	return n.steps.Tick()
}

func (w *guestWorld) step() {
	n := w.nodes[w.rand.IntN(len(w.nodes))]
	switch chance := w.rand.IntN(1000); {
	case chance < 120:
		w.does(n, n.tick)
	case chance < 860 && len(w.air) > 0:
		i := w.rand.IntN(min(len(w.air), 6))
		m := w.air[i]
		if w.calm || w.rand.IntN(20) > 0 { // else it comes twice
			w.air = slices.Delete(w.air, i, i+1)
		}
		if !w.calm && w.rand.IntN(15) == 0 {
			return
		}
		for _, to := range w.nodes {
			if guestAddress(to.id) == m.To {
				w.does(to, func() error { return to.steps.Hear(m.Content) })
			}
		}
	case chance < 925:
		w.does(n, n.makeTopic)
	case chance < 970:
		w.does(n, n.alter)
	case w.calm:
	case chance < 975:
		w.does(n, n.steps.HandOver)
	case chance < 980: // the process is killed
		n.start()
	case chance < 996:
		n.dies = 1 + w.rand.IntN(12)
	case chance < 998:
		if w.spares(n) {
			n.disk, n.directory = newDataDir(w.t), n.directory+1
			n.start()
		}
	case w.rand.IntN(4) == 0: // a power failure of all
		for _, n := range w.nodes {
			n.disk = n.disk.CrashClone(vfs.CrashOptions{Unsynced: vfs.Unsynced(w.rand.IntN(3)), Seed: w.rand.Uint64()})
			w.crashes++
		}
		for _, n := range w.nodes {
			n.start()
		}
	}
}

// lost says whether a voter's disk is gone.
func (w *guestWorld) lost(v metadata.KRaftVoter) bool {
	return !slices.ContainsFunc(w.nodes, func(one *guestNode) bool { return one.o.DirectoryID == v.VoterDirectoryID })
}

// spares says whether a node may lose its disk: it does not vote, or two others do, and none of the voters has lost his.
func (w *guestWorld) spares(n *guestNode) bool {
	return !slices.ContainsFunc(w.nodes, func(other *guestNode) bool {
		members := other.steps.replica.quorum.members
		return members.member(n.steps.replica.quorum.id) != nil && (len(members) < 3 || slices.ContainsFunc(members, w.lost))
	})
}

// Seeds of the environment variable GUEST_SEEDS (from:to) are run instead of a few.
func TestGuestsAndVotersTakeSnapshotsWhileNodesLoseTheirPower(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	from, to, steps := seedsOf(t, "GUEST_SEEDS", 4)
	for seed := from; seed <= to; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, uint64(seed))
			w := &guestWorld{t: t, rand: rand.New(rand.NewPCG(uint64(seed), 0)), truth: map[int64]uint32{}}
			for id := int32(1); id <= 4; id++ {
				w.nodes = append(w.nodes, &guestNode{w: w, id: id, disk: newDataDir(t), directory: 1})
			}
			for _, n := range w.nodes {
				n.start()
			}
			for range steps {
				w.step()
			}
			w.calm = true
			for _, n := range w.nodes {
				n.dies = 0
			}
			before := len(w.answered)
			for i := 0; len(w.answered) < before+5; i++ {
				require.Less(t, i, 200_000, "nothing is answered any more, though all is well")
				w.step()
			}
			t.Logf("%d topics, %d changes of the voters, %d power failures, %d parts of snapshots", len(w.answered), w.changes, w.crashes, w.fetched)
		})
	}
}
