package controller

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"minikafka/controller/fsm"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// tail is a log with topics, closed, and a store that goes on with it.
func tail(t *testing.T, fsys vfs.FS) (*raftStore, *Inspection) {
	o := testOptions(t, fsys)
	c := open(t, o)
	boot(t, c)
	_, err := createTopic(c, "a", 1)
	require.NoError(t, err)
	require.NoError(t, c.Close())
	found, err := Inspect(o)
	require.NoError(t, err)
	log, err := openMetadataLog(t.Context(), o, filepath.Join(o.Dir, metadataLogName))
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	return &raftStore{log: log, snapIndex: found.snapshot.index, snapTerm: uint64(found.snapshot.id.Epoch), entries: found.entries, history: found.history, unapplied: map[uint64][]byte{}}, found
}

// entriesOf are n entries of a leader that follow what the store has.
func entriesOf(t *testing.T, s *raftStore, n int, epoch int32) (out []*raftpb.Entry) {
	next, index := s.log.LogEndOffset(), s.snapIndex+uint64(len(s.entries))
	for range n {
		index++
		data, err := encodeRecords([]metadata.Record{&metadata.NoOpRecord{}, &metadata.NoOpRecord{}, &metadata.NoOpRecord{}}, 33, 0)
		require.NoError(t, err)
		b := protocol.Batch(data)
		b.SetBaseOffset(next)
		b.SetLeaderEpoch(epoch)
		next = b.NextOffset()
		out = append(out, &raftpb.Entry{Term: new(uint64(epoch)), Index: new(index), Data: data})
	}
	return out
}

// A follower writes several entries. The power fails before they are acknowledged, and the disk may have written later pages, but not
// earlier ones. The voter has to start.
func TestVoterStartsAfterAPowerFailureWithinSeveralEntries(t *testing.T) {
	mem := newDataDir(t)
	var crashed *vfs.Mem
	watching := false
	fsys := vfs.Faulty(mem, func(op vfs.Op, name string, _ int) error {
		if watching && op == vfs.OpSync && filepath.Ext(name) == ".log" && crashed == nil {
			crashed = mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})
		}
		return nil
	})
	store, found := tail(t, fsys)
	path := filepath.Join(logDir, "00000000000000000000.log")
	before, err := mem.ReadFile(path)
	require.NoError(t, err)
	watching = true
	require.NoError(t, store.append(entriesOf(t, store, 3, 2), 2))
	require.NotNil(t, crashed)
	after, err := crashed.ReadFile(path)
	require.NoError(t, err)
	clear(after[len(before) : len(before)+40]) // a page that the disk has not written
	put(t, crashed, path, after)
	again, err := Inspect(testOptions(t, crashed))
	require.NoError(t, err)
	require.Equal(t, found.end, again.end)
}

// A voter is killed between the write and the flush of an entry. In its next life it tells the leader that it has the entry: now a power failure
// must not take that.
func TestVoterHasOnDiskWhatAKilledProcessWrote(t *testing.T) {
	mem, killed := newDataDir(t), false
	store, found := tail(t, vfs.Faulty(mem, func(op vfs.Op, _ string, _ int) error {
		if killed && op == vfs.OpSync {
			return os.ErrClosed
		}
		return nil
	}))
	killed = true
	require.Error(t, store.append(entriesOf(t, store, 1, 1), 1))
	o := testOptions(t, mem)
	again, err := Inspect(o)
	require.NoError(t, err)
	require.Greater(t, again.end, found.end)
	log, err := openMetadataLog(t.Context(), o, logDir)
	require.NoError(t, err)
	next := &raftStore{log: log, snapIndex: again.snapshot.index, snapTerm: uint64(again.snapshot.id.Epoch), entries: again.entries, history: again.history}
	_, err = newQuorum(o, logDir, next, again.state, voters{voterAt(1, metadata.UUID{7}, nil), voterAt(2, metadata.UUID{8}, nil)}, &heir{})
	require.NoError(t, err)
	after, err := Inspect(testOptions(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone})))
	require.NoError(t, err)
	require.Equal(t, again.end, after.end)
	require.NoError(t, log.Close())
}

// A deposed leader has a batch that nobody else has. Its peers went on, and offer a snapshot that ends at an offset within or below that batch.
// The process ends between the snapshot's file and the log's new beginning.
func TestVoterStartsWithASnapshotBesideAnOldTail(t *testing.T) {
	fsys := newDataDir(t)
	store, found := tail(t, fsys)
	require.NoError(t, store.append(entriesOf(t, store, 1, 2), 2)) // the deposed leader's, of epoch 2: three records
	require.NoError(t, store.log.Close())
	s := &snapshot{id: snapshotID{EndOffset: found.end + 2, Epoch: 3}, index: 1000, level: 33} // epoch 3: LeaderChange and one record
	require.NoError(t, s.write(fsys, logDir, 0))
	_, err := Inspect(testOptions(t, fsys))
	require.NoError(t, err)
}

// The process ends, or the power fails, while a log begins anew behind a leader's snapshot: the voter has to start, behind the snapshot.
func TestVoterStartsWhereverItWasWhenItTookOverASnapshot(t *testing.T) {
	mem := newDataDir(t)
	var crashed []*vfs.Mem
	var before []string
	watching := false
	store, found := tail(t, vfs.Faulty(mem, func(op vfs.Op, name string, _ int) error {
		if watching && op != vfs.OpOpen && op != vfs.OpRead {
			crashed = append(crashed, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.Unsynced(len(crashed) % 3)}))
			before = append(before, fmt.Sprint(op, " ", name))
		}
		return nil
	}))
	id := snapshotID{EndOffset: found.end + 1000, Epoch: 3}
	content, err := (&snapshot{id: id, level: 33}).encode(0)
	require.NoError(t, err)
	require.NoError(t, writeSnapshot(mem, logDir, id, raftIndexFile{Index: 1000, TakesOver: true}, content))
	watching = true
	require.NoError(t, store.log.TruncateFullyAndStartAt(id.EndOffset))
	require.Greater(t, len(crashed), 5)
	for i, disk := range crashed {
		o := testOptions(t, disk)
		again, err := Inspect(o)
		require.NoError(t, err, "before %s", before[i])
		log, err := openMetadataLog(t.Context(), o, filepath.Join(o.Dir, metadataLogName))
		require.NoError(t, err, "before %s", before[i])
		require.NoError(t, startBehind(o, log, again), "before %s", before[i])
		require.Equal(t, id.EndOffset, log.LogEndOffset(), "before %s", before[i])
		require.NoError(t, log.Close())
	}
}

// requireKeeps makes a topic, which has to be there in the controller's next life.
func requireKeeps(t *testing.T, fsys vfs.FS, c *Controller, topic string) {
	t.Helper()
	boot(t, c)
	code, err := createTopic(c, topic, 1)
	require.NoError(t, err)
	require.Zero(t, code)
	require.NoError(t, c.Close())
	c = open(t, testOptions(t, fsys))
	require.NotNil(t, c.Image().TopicByName(topic))
	require.NoError(t, c.Close())
}

// The process ended while it took over a leader's snapshot. What the voter promises in its next life has to be there in the one after.
func TestVoterKeepsWhatCameAfterASnapshotThatItTookOverLate(t *testing.T) {
	fsys := newDataDir(t)
	store, found := tail(t, fsys)
	require.NoError(t, store.log.Close())
	id := snapshotID{EndOffset: found.end + 1000, Epoch: 3}
	content, err := (&snapshot{id: id, level: 33, records: fsm.DefaultFeatures()}).encode(0)
	require.NoError(t, err)
	require.NoError(t, writeSnapshot(fsys, logDir, id, raftIndexFile{Index: 1000, TakesOver: true}, content))
	c := open(t, testOptions(t, fsys))
	requireKeeps(t, fsys, c, "promised")
}

// The log would begin behind the snapshot, or so the replica would think.
func TestSnapshotIsNotInPlaceWhereNothingIsAppliedAnyMore(t *testing.T) {
	a := newApplier(nil, metadata.Empty(""), 0)
	close(a.ended)
	require.Error(t, a.jump(metadata.Empty(""), snapshotID{EndOffset: 1}, func() error { return nil }))
}

// The log has the change: its leader was deposed, but its successor had the batch. This node jumped over it with a snapshot.
func TestCommittedChangeIsNotDeniedAfterASnapshot(t *testing.T) {
	var w awaiting
	done := make(chan error, 1)
	w.add(10, 3, done)
	w.jump(20, 4)
	require.NotErrorIs(t, <-done, errSuperseded)
}

// The active part may be at a change when another leader's first batch is here already. Nothing may come behind that for hours.
func TestChangeThatComesAfterTheNextLeaderIsRefusedAtOnce(t *testing.T) {
	var w awaiting
	done := make(chan error, 1)
	w.advance(10, 4)
	w.add(12, 3, done)
	require.Len(t, done, 1)
	require.ErrorIs(t, <-done, errSuperseded)
	w.add(12, 4, done)
	require.Empty(t, done)
}

// heir is one of two controllers that are left when the active one's process has ended. Its messages take a while.
type heir struct {
	*replica
	out []*raftpb.Message
}

func (*heir) committed(int64, int)           {}
func (h *heir) send(m []*raftpb.Message)     { h.out = append(h.out, m...) }
func (*heir) restore(*raftpb.Snapshot) error { return nil }
func (*heir) readUpTo(uint64)                {}
func (*heir) renamed()                       {}

// Raft's Campaign drops an election that runs, so nobody may stand again and again. delay is one way, with what the receiver's fsync takes.
func TestHeirsElectOneOfThemOverASlowNetwork(t *testing.T) {
	for _, delay := range []int{1, 5, 10, 20} { // of 10 ms
		t.Run(fmt.Sprint(delay*10, " ms"), func(t *testing.T) {
			members := voters{voterAt(1, metadata.UUID{7}, nil), voterAt(2, metadata.UUID{8}, nil), voterAt(3, metadata.UUID{9}, nil)}
			ids := members.raftIDs()
			heirs := map[uint64]*heir{}
			for i := 1; i < 3; i++ {
				store, found := tail(t, newDataDir(t))
				o := testOptions(t, nil)
				o.FS, o.NodeID, o.DirectoryID = newDataDir(t), members[i].VoterID, members[i].VoterDirectoryID
				require.NoError(t, o.FS.MkdirAll(logDir, 0o755))
				h := &heir{}
				q, err := newQuorum(o, logDir, store, found.state, members, h)
				require.NoError(t, err)
				h.replica = &replica{quorum: q, member: &member{}}
				require.NoError(t, q.node.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(5)), From: new(ids[0]), To: new(ids[i]), Commit: new(uint64(0))}))
				require.NoError(t, q.advance())
				require.NoError(t, q.node.ForgetLeader()) // bereaved
				h.lost, h.lostEpoch = ids[0], q.epoch()
				h.succeed()
				require.NoError(t, q.advance())
				heirs[ids[i]] = h
			}
			type flight struct {
				m  *raftpb.Message
				at int
			}
			var air []flight
			for now := range 6000 { // a minute
				for i := 1; i < 3; i++ {
					h := heirs[ids[i]]
					if (now+i*3)%10 == 0 { // member.tick
						h.quorum.node.Tick()
						h.orphaned++
						h.succeed()
					}
					for _, f := range air {
						if f.at == now && f.m.GetTo() == h.quorum.id {
							_ = h.quorum.node.Step(proto.Clone(f.m).(*raftpb.Message))
						}
					}
					require.NoError(t, h.quorum.advance())
					if h.quorum.node.BasicStatus().RaftState == raft.StateLeader {
						t.Logf("a leader after %d ms, in epoch %d", now*10, h.quorum.epoch())
						return
					}
					for _, m := range h.out {
						air = append(air, flight{m, now + delay})
					}
					h.out = nil
				}
			}
			t.Fatalf("nobody leads after a minute, epochs %d and %d", heirs[ids[1]].quorum.epoch(), heirs[ids[2]].quorum.epoch())
		})
	}
}

// A voter that has forgotten its vote would vote twice in an epoch.
func TestVoterWithoutItsQuorumStateDoesNotStart(t *testing.T) {
	fsys := newDataDir(t)
	tail(t, fsys)
	o := testOptions(t, fsys)
	inspected := func() *Inspection {
		found, err := Inspect(o)
		require.NoError(t, err)
		found.image = found.image.WithQuorum(voters{voterAt(o.NodeID, o.DirectoryID, nil), voterAt(2, metadata.UUID{8}, nil), voterAt(3, metadata.UUID{9}, nil)}.controls())
		return found
	}
	require.NoError(t, inspected().remembers(o))
	require.NoError(t, fsys.Remove(filepath.Join(logDir, quorumStateName)))
	require.ErrorContains(t, inspected().remembers(o), "quorum-state is missing, or older than the log")
}

// Raft panics, or goes to the end of all epochs, at what no voter sends.
func TestWordsOfStrangersAreDropped(t *testing.T) {
	store, found := tail(t, newDataDir(t))
	o := testOptions(t, newDataDir(t))
	require.NoError(t, o.FS.MkdirAll(logDir, 0o755))
	h := &heir{}
	members := voters{voterAt(o.NodeID, o.DirectoryID, nil), voterAt(2, metadata.UUID{8}, nil), voterAt(3, metadata.UUID{9}, nil)}
	q, err := newQuorum(o, logDir, store, found.state, members, h)
	require.NoError(t, err)
	r := &replica{quorum: q, member: &member{}}
	for _, m := range []*raftpb.Message{
		{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(math.MaxInt32))},
		{Type: raftpb.MsgHeartbeat.Enum(), Commit: new(uint64(1 << 40))},
		{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(1 << 40))},
		{Type: raftpb.MsgHeartbeatResp.Enum(), Context: []byte{1}},
		{Type: raftpb.MsgSnap.Enum(), Term: new(uint64(math.MaxInt32))},
		{Type: raftpb.MsgProp.Enum()},
		{Type: raftpb.MsgTransferLeader.Enum()},
		{Type: raftpb.MsgReadIndex.Enum()},
		{Type: raftpb.MessageType(-5).Enum()},
		{Type: raftpb.MessageType(1000).Enum()},
	} {
		require.False(t, r.plausible(m), "%v", m)
	}
	require.True(t, r.plausible(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(2))}))

	ahead := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: new(q.lastIndex() + 1)}
	require.NoError(t, r.forgotten(ahead))
	r.first = make(chan int64, 1)
	require.ErrorContains(t, r.forgotten(ahead), "its disk was lost", "while a node starts")
}

func TestRaftsMessagesAreCountedBeforeTheyAreDecoded(t *testing.T) {
	other := voterAt(2, metadata.UUID{8}, nil)
	from := raftID(other.VoterID, other.VoterDirectoryID)
	hear := func(one *raftpb.Message, times int) error {
		one.Type, one.From, one.To = raftpb.MsgApp.Enum(), &from, new(uint64(1))
		content, err := proto.Marshal(&raftpb.Message{From: &from, To: one.To, Responses: slices.Repeat([]*raftpb.Message{one}, times)})
		require.NoError(t, err)
		_, err = openRaft(content, 1, voters{other})
		return err
	}
	entries := func(n int) []*raftpb.Entry { return slices.Repeat([]*raftpb.Entry{{}}, n) }
	require.NoError(t, hear(&raftpb.Message{Entries: entries(maxWaitingBytes / 61)}, 1), "batches without records")
	require.ErrorIs(t, hear(&raftpb.Message{}, mostParts+1), kerr.InvalidRequest)
	require.ErrorIs(t, hear(&raftpb.Message{Entries: entries(mostParts / 2)}, 2), kerr.InvalidRequest)
	require.ErrorIs(t, hear(&raftpb.Message{Responses: []*raftpb.Message{{}}}, 1), kerr.InvalidRequest)
	many := &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: make([]uint64, mostParts)}}
	require.ErrorIs(t, hear(&raftpb.Message{Snapshot: &raftpb.Snapshot{Metadata: many}}, 1), kerr.InvalidRequest)
	_, err := new(Controller).introduced(make([]byte, mostIntroductionBytes+1))
	require.ErrorIs(t, err, kerr.InvalidRequest)
}

// What was committed on this node and on one that is away would be lost if this one, with a new disk, elected the third.
func TestEmptyVoterOfInitialControllersVotesOnlyInANewCluster(t *testing.T) {
	for name, c := range map[string]struct {
		index, epoch uint64
		votes        bool
	}{"empty": {0, 0, true}, "leaders that committed nothing": {2, 2, true}, "metadata": {3, 2, false}} {
		o := testOptions(t, newDataDir(t))
		o.Initial = voters{voterAt(o.NodeID, o.DirectoryID, nil), voterAt(2, metadata.UUID{8}, nil), voterAt(3, metadata.UUID{9}, nil)}
		found, err := Inspect(o)
		require.NoError(t, err)
		require.NoError(t, found.Format(o))
		o.Initial = nil // `storage format` knew them, the server does not
		s, err := JoinSteps(o, rand.New(rand.NewPCG(1, 1)), nil, nil)
		require.NoError(t, err)
		candidate := raftID(2, metadata.UUID{8})
		require.NoError(t, s.replica.receive([]*raftpb.Message{{
			Type: raftpb.MsgVote.Enum(), From: &candidate, To: &s.replica.quorum.id, Term: new(uint64(5)), Index: &c.index, LogTerm: &c.epoch,
		}}))
		require.Equal(t, c.votes, s.replica.quorum.state.votedID == 2, name)
		require.NoError(t, s.replica.log.Close())
	}
}
