package logstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testtier"
	"minikafka/internal/vfs"
	"minikafka/protocol"
)

var movedTP = TopicPartition{"moved", 0}

func movedConfig() Config {
	return Config{SegmentBytes: 600, IndexIntervalBytes: 150, SegmentMs: time.Hour, RetentionMs: -1, RetentionBytes: -1, CleanupDelete: true, FileDeleteDelay: time.Minute}
}

func twoDirs(t testing.TB, fs vfs.FS) (*Store, error) {
	return testStore(t, fs, Options{Dirs: []string{"/a", "/b"}, DefaultConfig: movedConfig()})
}

// copyRest does what the copier does for a log that is not truncated.
func copyRest(t testing.TB, l, next *Log) {
	t.Helper()
	if next.LogEndOffset() < l.LogStartOffset() {
		require.NoError(t, next.TruncateFullyAndStartAt(l.LogStartOffset()))
	}
	require.NoError(t, l.Batches(next.LogEndOffset(), l.LogEndOffset(), func(b protocol.Batch) error {
		_, err := next.Append(b, b.LeaderEpoch(), OriginReplication, -1)
		return err
	}))
	next.SetHighWatermark(l.HighWatermark())
	require.NoError(t, next.IncrementLogStartOffset(l.LogStartOffset()))
}

// mover moves a log between /a and /b, and knows what must be in it.
type mover struct {
	t              *testing.T
	s              *Store
	l              *Log
	written        []string // values, by offset
	acked, flushed int64    // below them nothing may be lost: by a kill, by a power failure
	start          int64
}

func (m *mover) append(n int) {
	for range n {
		value := fmt.Sprintf("value %d", len(m.written))
		m.written = append(m.written, value)
		_, err := m.l.Append(testBatch(m.t, 1, int64(1000+len(m.written)), value), 3, OriginClient, -1)
		require.NoError(m.t, err)
		m.acked = m.l.LogEndOffset()
	}
	m.l.SetHighWatermark(m.acked)
}

func (m *mover) flush() {
	require.NoError(m.t, m.l.Flush())
	m.flushed = m.acked
}

func (m *mover) move(to string) {
	next, err := m.s.CreateFuture(m.l, to)
	require.NoError(m.t, err)
	copyRest(m.t, m.l, next)
	m.append(3)
	require.NoError(m.t, m.s.PrepareMove(movedTP))
	m.append(2)
	copyRest(m.t, m.l, next)
	require.NoError(m.t, m.s.MakeCurrent(movedTP))
	require.Equal(m.t, to, m.l.Dir())
}

// check opens what a crash left.
func (m *mover) check(fs *vfs.Mem, least int64) {
	s, err := twoDirs(m.t, fs)
	require.NoError(m.t, err)
	l := s.Log(movedTP)
	require.NotNil(m.t, l)
	if corrupt := (*CorruptError)(nil); errors.As(l.Usable(), &corrupt) {
		require.Less(m.t, least, m.acked, "a kill tears nothing")
		require.GreaterOrEqual(m.t, corrupt.Offset, least) // what was not synced may be torn in the middle
		require.NoError(m.t, s.Close(1))
		return
	}
	m.holds(l, least)
	require.Len(m.t, partitionDirs(m.t, fs, movedTP.dirName()), 1, "the log is in one directory")
	if next := s.Future(movedTP); next != nil { // the move goes on
		if next.Usable() != nil {
			require.NoError(m.t, s.DeleteFuture(movedTP))
			next, err = s.CreateFuture(l, next.Dir())
			require.NoError(m.t, err)
		}
		if next.LogEndOffset() > l.LogEndOffset() {
			require.NoError(m.t, next.TruncateTo(l.LogEndOffset()))
		}
		end, from := l.LogEndOffset(), l.Dir()
		copyRest(m.t, l, next)
		require.NoError(m.t, s.MakeCurrent(movedTP))
		require.NotEqual(m.t, from, l.Dir())
		require.Equal(m.t, end, l.LogEndOffset())
	}
	m.holds(l, least)
	_, err = l.Append(testBatch(m.t, 1, 5000, "after"), 3, OriginClient, -1)
	require.NoError(m.t, err)
	require.NoError(m.t, s.Close(1))
	verify(m.t, fs, partitionDirs(m.t, fs, movedTP.dirName())[0])
}

func (m *mover) holds(l *Log, least int64) {
	require.NoError(m.t, l.Usable())
	require.GreaterOrEqual(m.t, l.LogEndOffset(), least, "records are lost")
	require.LessOrEqual(m.t, l.LogStartOffset(), m.start)
	next := l.LogStartOffset()
	for _, b := range readAll(m.t, l) {
		require.LessOrEqual(m.t, b.BaseOffset(), next)
		it := b.Iterate()
		for r := (protocol.Record{}); it.Next(&r); {
			require.Equal(m.t, m.written[b.BaseOffset()+int64(r.OffsetDelta)]+" 0", string(r.Value))
		}
		it.Close()
		next = b.NextOffset()
	}
	require.Equal(m.t, l.LogEndOffset(), next)
}

// partitionDirs are the directories of that name, or whose names begin so where it ends with a dot.
func partitionDirs(t testing.TB, fs vfs.FS, name string) (found []string) {
	t.Helper()
	for _, dir := range []string{"/a", "/b"} {
		entries, err := fs.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			if e.Name() == name || strings.HasSuffix(name, ".") && strings.HasPrefix(e.Name(), name) {
				found = append(found, filepath.Join(dir, e.Name()))
			}
		}
	}
	return found
}

// TestNoCrashInTheMiddleOfAMoveLosesRecords takes the disk as it is before each write, sync, rename and removal of two
// moves: after a kill, and after a power failure that leaves nothing or some of what was not synced.
func TestNoCrashInTheMiddleOfAMoveLosesRecords(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	mem := vfs.NewMem()
	var m *mover
	busy, crashes := false, 0
	rule := func(op vfs.Op, name string, _ int) error {
		if busy || m == nil || op == vfs.OpRead {
			return nil
		}
		busy = true
		defer func() { busy = false }()
		crashes++
		for i, kept := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone, vfs.KeepRandom} {
			if (crashes+i)%3 != 0 && testing.Short() {
				continue
			}
			least := m.flushed
			if kept == vfs.KeepAll {
				least = m.acked
			}
			clone := mem.CrashClone(vfs.CrashOptions{Unsynced: kept, Seed: uint64(crashes)})
			if !t.Run(fmt.Sprintf("before %s %s %v", op, filepath.Base(name), kept), func(t *testing.T) {
				after := *m
				after.t = t
				after.check(clone, least)
			}) {
				t.FailNow()
			}
		}
		return nil
	}
	s, err := twoDirs(t, vfs.Faulty(mem, rule))
	require.NoError(t, err)
	s.scheduler.stop() // its writes would come from another goroutine
	l, err := s.Create(movedTP, UUID{1}, movedConfig())
	require.NoError(t, err)
	first := &mover{t: t, s: s, l: l}
	first.append(12)
	first.flush()
	first.start = 7
	require.NoError(t, l.IncrementLogStartOffset(7))
	require.NoError(t, s.checkpointAll(logStartFile))
	require.NoError(t, l.DeleteOldSegments())
	first.append(2)
	from := l.Dir()
	m = first
	m.move(other(from))
	m.append(2)
	m.flush()
	m.append(1)
	m.move(from)
	m.append(1)
	m.flush()
	m = nil
	require.Greater(t, crashes, 100)
	first.holds(l, first.acked)
	require.Len(t, partitionDirs(t, mem, "moved-0."), 2, "what was moved goes later")
}

func other(dir string) string {
	if dir == "/a" {
		return "/b"
	}
	return "/a"
}

// TestReadersDoNotNoticeAMove reads everywhere while a log moves to and fro, with few files open.
func TestReadersDoNotNoticeAMove(t *testing.T) {
	dirs := []string{filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")}
	s, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: dirs, NodeID: 1, OpenFiles: 2})
	require.NoError(t, err)
	config := movedConfig()
	config.SegmentBytes, config.FileDeleteDelay = 4000, time.Millisecond
	l, err := s.Create(movedTP, UUID{1}, config)
	require.NoError(t, err)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i := range 3 {
		r := rand.New(rand.NewPCG(uint64(i), 1))
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					readSomewhere(t, l, r)
				}
			}
		})
	}
	m := &mover{t: t, s: s, l: l}
	for i := range 6 {
		m.append(20)
		m.move(dirs[(slices.Index(dirs, l.Dir())+1)%2])
		if i%2 == 0 {
			require.NoError(t, l.DeleteOldSegments())
		}
	}
	close(stop)
	wg.Wait()
	m.holds(l, m.acked)
	require.NoError(t, s.Close(1))
}

// TestProducersGoOnAfterAMove: the copy has only the records that were left, and the log knows more.
func TestProducersGoOnAfterAMove(t *testing.T) {
	s, err := twoDirs(t, vfs.NewMem())
	require.NoError(t, err)
	l, err := s.Create(movedTP, UUID{1}, movedConfig())
	require.NoError(t, err)
	m := &mover{t: t, s: s, l: l}
	_, err = l.Append(idempotentBatch(t, 5, 0), 0, OriginClient, -1)
	require.NoError(t, err)
	m.written, m.acked = append(m.written, "v"), 1
	m.append(20)
	require.NoError(t, l.IncrementLogStartOffset(15))
	require.NoError(t, l.DeleteOldSegments())
	m.move(other(l.Dir()))
	again, err := l.Append(idempotentBatch(t, 5, 0), 0, OriginClient, -1)
	require.NoError(t, err)
	require.True(t, again.Duplicate)
	require.NoError(t, s.Close(1))
}

// copied is a log of nine records whose copy in the other directory has them all.
func copied(t *testing.T, s *Store) (m *mover, next *Log) {
	t.Helper()
	s.scheduler.stop()
	l, err := s.Create(movedTP, UUID{1}, movedConfig())
	require.NoError(t, err)
	m = &mover{t: t, s: s, l: l}
	m.append(9)
	next, err = s.CreateFuture(l, other(l.Dir()))
	require.NoError(t, err)
	copyRest(t, l, next)
	return m, next
}

// TestRecordsDeletedAtTheEndOfAMoveStayDeleted: a kill follows at once.
func TestRecordsDeletedAtTheEndOfAMoveStayDeleted(t *testing.T) {
	mem := vfs.NewMem()
	s, err := twoDirs(t, mem)
	require.NoError(t, err)
	m, _ := copied(t, s)
	require.NoError(t, m.l.IncrementLogStartOffset(5))
	require.NoError(t, s.checkpointAll(logStartFile))
	require.NoError(t, s.MakeCurrent(movedTP))

	s, err = twoDirs(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll}))
	require.NoError(t, err)
	require.EqualValues(t, 5, s.Log(movedTP).LogStartOffset())
	require.NoError(t, s.Close(1))
}

// TestAFailingDirectoryEndsTheMoveAlone: the log goes on where it is, and the next start finds one log.
func TestAFailingDirectoryEndsTheMoveAlone(t *testing.T) {
	mem := vfs.NewMem()
	broken := ""
	s, err := twoDirs(t, vfs.Faulty(mem, func(op vfs.Op, name string, _ int) error {
		if broken != "" && op != vfs.OpRead && strings.HasPrefix(name, broken) {
			return fmt.Errorf("%s is broken", broken)
		}
		return nil
	}))
	require.NoError(t, err)
	m, next := copied(t, s)
	require.NoError(t, s.PrepareMove(movedTP))
	broken = next.Dir()
	require.ErrorIs(t, s.MakeCurrent(movedTP), ErrStorage)
	require.ErrorIs(t, s.DeleteFuture(movedTP), ErrStorage)
	m.append(3)
	m.flush()
	m.check(mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll}), m.acked)
}

func TestNewLogsAreMadeWhereTheyAreWanted(t *testing.T) {
	s, err := twoDirs(t, vfs.NewMem())
	require.NoError(t, err)
	made := func(partition int32) string {
		l, err := s.Create(TopicPartition{"t", partition}, UUID{1}, Config{})
		require.NoError(t, err)
		return l.Dir()
	}
	require.Len(t, s.Cordon([]string{"/a"}), 1)
	require.Equal(t, []string{"/b", "/b"}, []string{made(0), made(1)})
	s.Want(TopicPartition{"t", 2}, "/a")
	require.Equal(t, "/a", made(2))
	require.Len(t, s.Cordon([]string{"*"}), 2)
	require.Equal(t, "/a", made(3), "there is no other")
	require.Empty(t, s.Cordon(nil))
	require.Equal(t, "/a", made(4))
	require.NoError(t, s.Close(1))
}

// TestTwoCrashesLeaveNoTwoLogs: the first comes while a copy takes the log's name, the second soon after the start that follows.
func TestTwoCrashesLeaveNoTwoLogs(t *testing.T) {
	mem := vfs.NewMem()
	s, err := twoDirs(t, mem)
	require.NoError(t, err)
	l, err := s.Create(movedTP, UUID{1}, movedConfig())
	require.NoError(t, err)
	m := &mover{t: t, s: s, l: l}
	m.append(5)
	m.flush()
	next, err := s.CreateFuture(l, other(l.Dir()))
	require.NoError(t, err)
	copyRest(t, l, next)
	require.NoError(t, s.PrepareMove(movedTP))
	require.NoError(t, next.rename(movedTP.dirName()))
	mem = mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone})

	s, err = twoDirs(t, mem)
	require.NoError(t, err)
	require.NotNil(t, s.Future(movedTP))
	mem = mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone})

	s, err = twoDirs(t, mem)
	require.NoError(t, err)
	require.NotNil(t, s.Future(movedTP))
	require.Equal(t, l.Dir(), s.Log(movedTP).Dir())
	require.NoError(t, s.Close(1))
}
