package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/journal"
	"minikafka/protocol"
)

const (
	testJournalPath = "/d/" + journalFile
	journaledLogs   = 4
)

// journalStore is a store with manual flushes, whose journaledLogs logs have flush.messages=1.
type journalStore struct {
	*Store
	t          *testing.T
	mem        *vfs.Mem
	clock      *clock.Manual
	ringSize   int64
	redundancy Redundancy
	rule       vfs.FaultRule // May be nil.
	logs       []*Log
	warnings   bytes.Buffer       // The warnings and errors since the last start.
	operations []string           // The file operations, as "op path".
	acked      [][]protocol.Batch // By partition.
}

// newJournalStore returns a store whose logs have one record each. Its journal is due, but not yet created.
func newJournalStore(t *testing.T, ringSize int64) *journalStore {
	s := &journalStore{
		t: t, mem: vfs.NewMem(), clock: clock.NewManual(time.UnixMilli(1000)), ringSize: ringSize,
		redundancy: Redundancy{IsSoleReplica: true}, acked: make([][]protocol.Batch, journaledLogs),
	}
	s.start()
	for i := range int32(journaledLogs) {
		l, err := s.Create(TopicPartition{"t", i}, UUID{1}, journaledConfig())
		require.NoError(t, err)
		s.logs = append(s.logs, l)
	}
	require.NoError(t, s.produce(10))
	return s
}

// newJournaledStore returns a store whose logs have two records in their segments, and a third only in the journal.
func newJournaledStore(t *testing.T, ringSize int64) *journalStore {
	s := newJournalStore(t, ringSize)
	s.RunDueTasks()
	require.NoError(t, errors.Join(s.produce(10), s.produce(10)))
	require.Len(t, s.entries(), journaledLogs)
	return s
}

func journaledConfig() Config { return Config{FlushMessages: 1, RetentionMs: -1, RetentionBytes: -1} }

func (s *journalStore) open(disk vfs.FS) (err error) {
	s.warnings.Reset()
	s.logs = nil
	s.Store, err = testStore(s.t, vfs.Faulty(disk, func(op vfs.Op, name string, n int) error {
		s.operations = append(s.operations, fmt.Sprint(op, " ", filepath.ToSlash(name)))
		if s.rule == nil {
			return nil
		}
		return s.rule(op, name, n)
	}), Options{
		Clock: s.clock, Lazy: true, ManualFlushes: true, ManualScheduling: true,
		Logger:  slog.New(slog.NewTextHandler(&s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Cleaner: CleanerConfig{Disabled: true}, Journal: JournalConfig{Bytes: s.ringSize},
	})
	if err != nil {
		return err
	}
	for i := range int32(journaledLogs) {
		if l := s.LoadReplica(TopicPartition{"t", i}, journaledConfig(), s.redundancy); l != nil {
			s.logs = append(s.logs, l)
		}
	}
	s.createRunningMarkers()
	return nil
}

func (s *journalStore) start() { require.NoError(s.t, s.open(s.mem)) }

func (s *journalStore) crash(unsynced vfs.Unsynced) {
	s.mem, s.rule = s.mem.CrashClone(vfs.CrashOptions{Unsynced: unsynced}), nil
}

// produce appends a record of about size bytes to each log, runs the flushes, and returns their errors.
func (s *journalStore) produce(size int) (err error) {
	results := make(flushResults, 2*len(s.logs))
	for _, l := range s.logs {
		value := fmt.Sprintf("<%s@%d>%s", l.tp, l.LogEndOffset(), strings.Repeat("v", size))
		_, err := l.Append(testBatch(s.t, 1, 1000, value), 0, OriginClient, -1)
		require.NoError(s.t, err)
		l.RequestFlush(results)
	}
	written := make([][]protocol.Batch, len(s.logs))
	for i, l := range s.logs {
		written[i] = readAll(s.t, l)
	}
	for s.RunNextFlush() {
	}
	require.Len(s.t, results, len(s.logs))
	for i, l := range s.logs {
		err = errors.Join(err, <-results)
		s.acked[i] = written[i][:l.AcknowledgeableEnd()]
	}
	return err
}

func (s *journalStore) checkpointJournal() { s.dirs[0].maintainJournal(s.scheduler.isStopping) }

// count returns the number of operations of a kind on paths that end in suffix.
func (s *journalStore) count(op vfs.Op, suffix string) (n int) {
	for _, o := range s.operations {
		if strings.HasPrefix(o, string(op)+" ") && strings.HasSuffix(strings.TrimSuffix(o, ".tmp"), suffix) {
			n++
		}
	}
	return n
}

func (s *journalStore) entries() []journal.Entry {
	c, err := journal.Read(s.mem, testJournalPath)
	require.NoError(s.t, err)
	return c.Entries
}

func (s *journalStore) markers() (paths []string) {
	for i := range int32(journaledLogs) {
		dir := filepath.Join("/d", TopicPartition{"t", i}.dirName())
		for name := range readDirContents(s.t, s.mem, dir) {
			if strings.Contains(name, journalMarkerPrefix) {
				paths = append(paths, filepath.Join(dir, filepath.Base(name)))
			}
		}
	}
	return paths
}

// requireIntact checks that the logs have all acknowledged records, and that no loss is reported.
func (s *journalStore) requireIntact() {
	s.t.Helper()
	require.Len(s.t, s.logs, journaledLogs)
	for i, l := range s.logs {
		found := readAll(s.t, l)
		require.Equal(s.t, s.acked[i], found[:min(len(found), len(s.acked[i]))], l.tp)
		require.False(s.t, l.Condition().LostJournal, l.tp)
	}
	require.Empty(s.t, s.SetAsideFiles())
	require.NotContains(s.t, s.warnings.String(), "level=ERROR")
}

func (s *journalStore) requireIntactAfterPowerFailure() {
	s.t.Helper()
	s.crash(vfs.KeepNone)
	s.start()
	s.requireIntact()
}

func TestJournalFlushesAllLogsWithOneSync(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	s.operations = nil
	require.NoError(t, s.produce(10))
	require.Equal(t, 1, s.count(vfs.OpSync, journalFile))
	require.Equal(t, 1, s.count(vfs.OpSync, "")+s.count(vfs.OpSyncDir, ""))
	require.Len(t, s.acked[0], 4)
	require.Zero(t, s.FlushStats()[0].Pending)
	require.Empty(t, s.warnings.String())
	s.requireIntactAfterPowerFailure()
}

func TestCheckpointReplacesDeletedMarkers(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	for _, path := range s.markers() {
		require.NoError(t, errors.Join(s.mem.Remove(path), s.mem.SyncDir(filepath.Dir(path))))
	}
	s.checkpointJournal()
	require.NoError(t, errors.Join(s.produce(10), s.produce(10)))
	require.Len(t, s.entries(), journaledLogs)
	s.requireIntactAfterPowerFailure()
}

func TestLargeBatchBypassesJournal(t *testing.T) {
	s := newJournaledStore(t, 16*maxJournalEntryBytes)
	require.Greater(t, s.dirs[0].journal.writer.Load().Capacity(), int64(maxJournalEntryBytes*3/2))
	s.operations = nil
	require.NoError(t, s.produce(maxJournalEntryBytes))
	require.Zero(t, s.count(vfs.OpWrite, journalFile))
	require.NoError(t, s.produce(10))
	require.Equal(t, journaledLogs, s.count(vfs.OpSync, logSuffix), "the small batches use the journal again")
	s.requireIntactAfterPowerFailure()
}

func TestLogWithoutFlushMessagesDoesNotUseJournal(t *testing.T) {
	for _, hasJournal := range []bool{false, true} {
		s := newJournalStore(t, journal.MinSize)
		if hasJournal {
			s.RunDueTasks()
		} else {
			s.crash(vfs.KeepAll)
			s.start()
		}
		s.operations = nil
		for _, l := range s.logs {
			l.SetConfig(Config{})
			_, err := l.Append(testBatch(t, 2, 1000, "v"), 0, OriginClient, -1)
			require.NoError(t, err)
			require.False(t, l.NeedsFlush(l.LogEndOffset()))
			require.NoError(t, errors.Join(l.Flush(), l.Truncate(1, Discard)))
		}
		s.clock.Advance(time.Hour)
		if s.RunDueTasks(); !hasJournal {
			require.NoError(t, s.Close(1))
		}
		require.NotContains(t, strings.Join(s.operations, "\n"), "journal")
	}
}

func TestSequentialFlushesCreateNoJournal(t *testing.T) {
	s := newJournalStore(t, journal.MinSize)
	s.crash(vfs.KeepAll)
	s.start()
	s.logs = s.logs[:1]
	for range 2 * journaledLogs {
		require.NoError(t, s.produce(10))
		s.RunDueTasks()
	}
	require.Zero(t, s.count(vfs.OpWrite, journalFile))
}

func TestCleanShutdownEmptiesJournal(t *testing.T) {
	for _, threshold := range []int{0, syncFSThreshold} {
		s := newJournaledStore(t, journal.MinSize)
		s.syncFSThreshold = threshold
		require.NoError(t, s.Close(1))
		s.crash(vfs.KeepNone)
		require.Less(t, fileSize(t, s.mem, testJournalPath), int64(100))
		require.Equal(t, s.acked[0], verifyPartitionDir(t, s.mem, "/d/t-0"))
		s.start()
		require.Empty(t, s.warnings.String())
		require.Empty(t, s.markers())
		s.requireIntact()
	}
}

// A corrupt log is closed without a flush.
func TestJournalKeepsRecordsOfOfflineLog(t *testing.T) {
	for name, next := range map[string]func(*journalStore){
		"checkpoint": (*journalStore).checkpointJournal,
		"shutdown":   func(s *journalStore) { require.NoError(s.t, s.Close(1)) },
		"unloading":  func(s *journalStore) { s.UnloadForRetry(s.logs[0].tp, salvaging()); s.checkpointJournal() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newJournaledStore(t, journal.MinSize)
			s.logs[0].markCorrupt(errChecksum)
			next(s)
			require.NoError(t, s.dirs[0].checkOnline())
			s.requireIntactAfterPowerFailure()
		})
	}
}

func TestFullJournalFallsBackToDirectFlushes(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	for range 15 {
		s.operations = nil
		require.NoError(t, s.produce(800))
	}
	require.Equal(t, journaledLogs, s.count(vfs.OpSync, logSuffix))
	require.Zero(t, s.count(vfs.OpWrite, journalFile))
	s.RunDueTasks()
	require.Empty(t, s.entries())
	require.NoError(t, s.produce(800))
	require.Len(t, s.entries(), journaledLogs)
	s.requireIntactAfterPowerFailure()
}

func TestCheckpointReleasesEntriesAfterSyncingSegments(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	s.clock.Advance(time.Minute)
	s.RunDueTasks()
	require.Empty(t, s.entries())
	s.requireIntactAfterPowerFailure()
}

// The test commits between the checkpoint's flushes of the first and the second log.
func TestCheckpointKeepsEntriesCommittedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newJournaledStore(t, journal.MinSize)
		disk := &syncHookFS{FS: s.mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})}
		s.mem = disk.FS.(*vfs.Mem)
		require.NoError(t, s.open(disk))
		require.NoError(t, s.produce(10))
		s.RunDueTasks()
		require.NoError(t, errors.Join(s.produce(10), s.produce(10)))
		resume := make(chan struct{})
		disk.beforeSync = func() { <-resume }
		go s.checkpointJournal()
		resume <- struct{}{}
		synctest.Wait()
		s.logs = s.logs[:1]
		require.NoError(t, s.produce(10))
		close(resume)
		synctest.Wait()
		require.Len(t, s.entries(), 1)
		s.requireIntactAfterPowerFailure()
	})
}

// Only a direct flush syncs the directory entries of a segment or a marker.
func TestJournalIsNotUsedBeforeDirectoryIsSynced(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	s.checkpointJournal()
	for _, l := range s.logs {
		l.appendMu.Lock()
		require.NoError(t, l.roll(l.LogEndOffset()))
		l.appendMu.Unlock()
	}
	require.NoError(t, s.produce(10))
	s.requireIntactAfterPowerFailure()
}

func TestLargeFlushAfterRollDoesNotWaitForCommit(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	require.NoError(t, errors.Join(s.produce(2*maxJournalEntryBytes), s.produce(10)))
	l := s.logs[0]
	require.True(t, queuedFlush{log: l}.mayUseJournal())
	l.appendMu.Lock()
	require.NoError(t, l.roll(l.LogEndOffset()))
	l.appendMu.Unlock()
	_, err := l.Append(testBatch(t, 1, 1000, strings.Repeat("v", maxJournalEntryBytes)), 0, OriginClient, -1)
	require.NoError(t, err)
	require.False(t, queuedFlush{log: l}.mayUseJournal())
}

func TestReplayDoesNotUndoTruncation(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	for _, l := range s.logs {
		require.NoError(t, l.Truncate(2, Discard))
		require.True(t, l.NeedsFlush(3), "the truncated offset is no longer durable")
	}
	require.NoError(t, errors.Join(s.produce(20), s.produce(20)))
	s.requireIntactAfterPowerFailure()
}

func TestRetainedLogHasItsJournaledRecordsAfterPowerFailure(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	l, err := s.Create(TopicPartition{"deleted", 0}, retainedID("deleted"), journaledConfig())
	require.NoError(t, err)
	s.logs = []*Log{l}
	require.NoError(t, errors.Join(s.produce(10), s.produce(10)))
	require.Len(t, s.entries(), journaledLogs+1)
	l.SetHighWatermark(2)
	(&retainedStore{Store: s.Store, t: t, clock: s.clock}).retain(l)
	require.NoError(t, s.mem.SyncDir("/d"))
	s.crash(vfs.KeepNone)
	s.start()
	data, _, damage := (&retainedStore{Store: s.Store, t: t}).readAll("deleted", 0, 2)
	require.Empty(t, damage)
	require.EqualValues(t, slices.Concat(s.acked[0]...), data)
}

func TestReplayedRecordsSurviveSecondPowerFailure(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	s.requireIntactAfterPowerFailure()
	require.Empty(t, s.entries())
	s.requireIntactAfterPowerFailure()
}

// journalDamage changes the journal of a store with three live commits, for the offsets 3 to 5.
type journalDamage struct {
	apply func(s *journalStore)
	// isSilent is set if the corruption is indistinguishable from a torn write, or affects no live frame.
	isSilent bool
	// end is the offset up to which the logs have their records after a power failure.
	end int64
}

func (s *journalStore) editJournal(change func([]byte) []byte) {
	data, err := s.mem.ReadFile(testJournalPath)
	require.NoError(s.t, err)
	require.NoError(s.t, WriteAtomic(s.mem, testJournalPath, change(data)))
}

func journalDamages() map[string]journalDamage {
	edit := func(change func([]byte) []byte) func(*journalStore) {
		return func(s *journalStore) { s.editJournal(change) }
	}
	position := func(data []byte, offset int) int { return bytes.Index(data, fmt.Appendf(nil, "<t-0@%d>", offset)) }
	flipFrame := func(offset int) func(*journalStore) {
		return edit(func(data []byte) []byte { data[position(data, offset)] ^= 1; return data })
	}
	failRead := func(s *journalStore) { s.rule = vfs.FailNth(vfs.OpRead, journalFile, 1, false, syscall.EIO) }
	remove := func(s *journalStore) {
		require.NoError(s.t, errors.Join(s.mem.Remove(testJournalPath), s.mem.SyncDir("/d")))
	}
	return map[string]journalDamage{
		"torn end":     {edit(func(data []byte) []byte { clear(data[position(data, 5):]); return data }), true, 5},
		"dead frame":   {flipFrame(2), true, 6},
		"first frame":  {flipFrame(3), false, 3},
		"middle frame": {flipFrame(4), false, 4},
		"cut in ring":  {edit(func(data []byte) []byte { return data[:position(data, 5)] }), false, 5},
		"header":       {edit(func(data []byte) []byte { data[3] ^= 1; return data }), false, 3},
		"zeroed":       {edit(func(data []byte) []byte { return make([]byte, len(data)) }), false, 3},
		"cut to zero":  {edit(func([]byte) []byte { return nil }), false, 3},
		"unreadable":   {failRead, false, 3},
		"missing":      {remove, false, 3},
	}
}

// forEachJournalDamage calls f with a store that journalDamage applies to, as a sole replica and with a complete peer.
func forEachJournalDamage(t *testing.T, f func(t *testing.T, s *journalStore, name string, d journalDamage)) {
	for name, d := range journalDamages() {
		for _, r := range []Redundancy{salvaging(), {IsReplicated: true, HasCompletePeer: true}} {
			t.Run(fmt.Sprintf("%s, peer %t", name, r.HasCompletePeer), func(t *testing.T) {
				s := newJournaledStore(t, journal.MinSize)
				s.checkpointJournal()
				require.NoError(t, errors.Join(s.produce(10), s.produce(10), s.produce(10)))
				s.redundancy = r
				f(t, s, name, d)
			})
		}
	}
}

// keptJournals returns the journals that were set aside.
func (s *journalStore) keptJournals() []string {
	return slices.DeleteFunc(slices.Clone(s.SetAsideFiles()), func(path string) bool {
		return !strings.HasPrefix(filepath.Base(path), "journal-")
	})
}

// journalLossReports returns the number of logs with a loss report that blames the journal.
func (s *journalStore) journalLossReports() (n int) {
	for _, path := range s.SetAsideFiles() {
		if f, _ := s.dirs[0].describeLossFile(path); strings.Contains(f.Cause, journalFile) {
			n++
		}
	}
	return n
}

// requireNoFurtherReport deletes the loss files, and checks that they do not return after any kind of restart.
func (s *journalStore) requireNoFurtherReport() {
	for _, path := range s.SetAsideFiles() {
		f, _ := s.dirs[0].describeLossFile(path)
		require.NoError(s.t, s.DeleteLossFile(f.Ref))
	}
	running := s.mem
	check := func(disk *vfs.Mem) {
		after := &journalStore{t: s.t, mem: disk, clock: s.clock, redundancy: s.redundancy}
		after.start()
		require.NotContains(s.t, after.warnings.String(), "journal")
		require.Empty(s.t, after.keptJournals())
		require.Zero(s.t, after.journalLossReports())
	}
	check(running.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll}))
	check(running.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone}))
	require.NoError(s.t, s.Close(1))
	check(running)
}

func TestJournalDamageAfterPowerFailureIsReported(t *testing.T) {
	forEachJournalDamage(t, func(t *testing.T, s *journalStore, name string, d journalDamage) {
		s.crash(vfs.KeepNone)
		d.apply(s)
		damaged, _ := s.mem.ReadFile(testJournalPath)
		s.start()
		hasHole := strings.HasSuffix(name, " frame") && !d.isSilent
		for i, l := range s.logs {
			switch {
			case !hasHole:
				require.Equal(t, s.acked[i][:d.end], readAll(t, l))
			case s.redundancy.HasCompletePeer:
				require.True(t, l.Condition().IsCorrupt)
				require.Equal(t, d.end, l.Condition().ValidEnd)
			default:
				require.Subset(t, readAll(t, l), slices.Delete(s.acked[i], int(d.end), int(d.end)+1))
			}
			require.Equal(t, !d.isSilent, l.Condition().LostJournal)
			require.Equal(t, !d.isSilent && s.redundancy.HasCompletePeer, l.ConfirmEnd() != nil, "unreported loss")
			require.False(t, l.Condition().LostJournal)
		}
		switch {
		case d.isSilent:
			require.Empty(t, s.SetAsideFiles())
			require.NotContains(t, s.warnings.String(), "journal")
		case s.redundancy.HasCompletePeer:
			require.Zero(t, s.journalLossReports())
		default:
			require.Equal(t, journaledLogs, s.journalLossReports())
		}
		if hasHole && s.redundancy.HasCompletePeer { // The peer fails before it has replaced the logs.
			s.redundancy = salvaging()
			for _, l := range s.logs {
				s.UnloadForRetry(l.tp, s.redundancy)
				require.True(t, s.LoadReplica(l.tp, journaledConfig(), s.redundancy).Condition().LostJournal)
			}
			require.Equal(t, journaledLogs, s.journalLossReports())
		}
		if !d.isSilent && name != "missing" {
			s.crash(vfs.KeepNone)
			s.start()
			require.Len(t, s.keptJournals(), 1)
			kept, err := s.mem.ReadFile(s.keptJournals()[0])
			require.NoError(t, err)
			require.True(t, bytes.Equal(damaged, kept))
		}
		s.requireNoFurtherReport()
	})
}

func TestJournalDamageAfterKillLosesNothing(t *testing.T) {
	forEachJournalDamage(t, func(t *testing.T, s *journalStore, name string, d journalDamage) {
		s.dirs.unlock() // A kill that, unlike a clone, leaves the writes unsynced.
		d.apply(s)
		s.start()
		for i, l := range s.logs {
			require.Equal(t, s.acked[i], readAll(t, l))
			require.False(t, l.Condition().LostJournal)
		}
		require.ElementsMatch(t, s.keptJournals(), s.SetAsideFiles())
		require.Equal(t, !d.isSilent && name != "missing", len(s.keptJournals()) == 1)
		// The kill has left the records only in the page cache. A hidden last entry cannot be detected.
		if name != "torn end" {
			crashed := &journalStore{t: t, mem: s.mem, clock: s.clock}
			crashed.crash(vfs.KeepNone)
			crashed.start()
			require.Equal(t, s.acked[0], readAll(t, crashed.logs[0]))
		}
		s.requireNoFurtherReport()
	})
}

func TestJournalDamageAfterCleanShutdownIsNoLoss(t *testing.T) {
	forEachJournalDamage(t, func(t *testing.T, s *journalStore, name string, d journalDamage) {
		require.NoError(t, s.Close(1))
		s.crash(vfs.KeepNone)
		if strings.HasSuffix(name, " frame") || name == "torn end" || name == "cut in ring" {
			s.editJournal(func(data []byte) []byte { return data[:len(data)-1] }) // The journal has no frames.
		} else {
			d.apply(s)
		}
		s.start()
		s.requireIntact()
		s.requireNoFurtherReport()
	})
}

// The evidence of the loss must outlive every step of its report.
func TestCrashWhileReportingLostJournalStillReportsIt(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	s.crash(vfs.KeepNone)
	journalDamages()["header"].apply(s)
	var crashed []*vfs.Mem
	s.rule = func(op vfs.Op, _ string, _ int) error {
		if changesDisk(op) {
			crashed = append(crashed, crashedCopies(s.mem)[:3]...)
		}
		return nil
	}
	s.start()
	s.rule = nil
	for i, disk := range crashed {
		s.mem = disk
		s.start()
		require.Equal(t, journaledLogs, s.journalLossReports(), "copy %d", i)
		require.Len(t, s.keptJournals(), 1, "copy %d", i)
	}
}

func TestJournalIsNotReplayedAfterAnotherBrokerHasWritten(t *testing.T) {
	for _, isClean := range []bool{false, true} {
		s := newJournaledStore(t, journal.MinSize)
		s.crash(vfs.KeepNone)
		stale, err := s.mem.ReadFile(testJournalPath)
		require.NoError(t, err)
		// The other broker deletes the markers, ignores the journal, and reuses the offsets of its entries.
		for _, path := range s.markers() {
			require.True(t, strings.HasSuffix(path, ".deleted"))
			require.NoError(t, s.mem.Remove(path))
		}
		require.NoError(t, s.mem.Remove(testJournalPath))
		s.start()
		require.NoError(t, s.produce(20))
		require.Len(t, s.acked[0], 3)
		if isClean {
			require.NoError(t, s.Close(1))
		}
		s.crash(vfs.KeepNone)
		require.NoError(t, WriteAtomic(s.mem, testJournalPath, stale))
		s.start()
		for i, l := range s.logs {
			require.Equal(t, s.acked[i], readAll(t, l))
		}
		require.Equal(t, isClean, len(s.keptJournals()) == 1)
		require.Zero(t, s.journalLossReports())
		s.requireNoFurtherReport()
	}
}

func TestFullDiskMakesJournalFallBackToDirectFlushes(t *testing.T) {
	torn := errors.Join(vfs.ErrTorn, syscall.ENOSPC)
	for name, c := range map[string]struct {
		steps int // The number of steps before the disk is full.
		op    vfs.Op
		path  string
		err   error
	}{
		"creation":             {0, vfs.OpOpen, journalFile, syscall.ENOSPC},
		"creation, write":      {0, vfs.OpWrite, journalFile, torn},
		"creation, sync":       {0, vfs.OpSync, journalFile, syscall.ENOSPC},
		"creation, descriptor": {0, vfs.OpOpen, journalFile, syscall.EMFILE},
		"marker":               {1, vfs.OpOpen, journalMarkerPrefix, syscall.ENOSPC},
		"commit":               {2, vfs.OpWrite, journalFile, torn},
		"checkpoint":           {3, vfs.OpWrite, journalFile, torn},
	} {
		t.Run(name, func(t *testing.T) {
			s := newJournalStore(t, journal.MinSize)
			s.SetRetries(true)
			produce := func() { require.NoError(t, s.produce(10)) }
			steps := []func(){s.checkpointJournal, produce, produce, s.checkpointJournal, produce}
			failures, rule := 0, vfs.FailNth(c.op, c.path, 1, true, c.err)
			for i, step := range steps {
				if i == c.steps {
					s.rule = func(op vfs.Op, name string, n int) error {
						err := rule(op, name, n)
						if err != nil {
							failures++
						}
						return err
					}
				}
				step()
			}
			require.Positive(t, failures)
			require.Len(t, s.acked[0], 4)
			crashed := &journalStore{t: t, mem: s.mem, clock: s.clock, acked: s.acked}
			crashed.requireIntactAfterPowerFailure()

			s.rule = nil
			if c.steps == 0 && vfs.IsDiskFull(c.err) { // The creation is not tried again until a restart.
				require.NoError(t, s.Close(1))
				s.start()
				produce()
			}
			for _, step := range steps {
				step()
			}
			require.Len(t, s.entries(), journaledLogs, "the journal is used when there is space again")
			s.requireIntactAfterPowerFailure()
		})
	}
}

func TestJournalTakesSmallShareOfFreeSpace(t *testing.T) {
	for free, size := range map[int64]int64{1 << 20: 0, 4 << 20: 4 << 20 / journalSpaceDivisor} {
		s := newJournalStore(t, math.MaxInt32)
		s.crash(vfs.KeepAll)
		require.NoError(t, s.open(&boundedFS{FS: s.mem, free: func(int64) int64 { return free }}))
		require.NoError(t, s.produce(10))
		s.RunDueTasks()
		data, _ := s.mem.ReadFile(testJournalPath)
		require.InDelta(t, size, len(data), 4096)
	}
}

// Like checkpoint files, the empty journal can use a reserve file.
func TestJournalIsEmptiedOnFullDisk(t *testing.T) {
	s := newJournaledStore(t, journal.MinSize)
	checkDirsAndWait(s.Store)
	s.crash(vfs.KeepAll)
	disk := &inodeLimitFS{FS: s.mem}
	disk.leave(0)
	require.NoError(t, s.open(disk))
	require.Empty(t, s.entries())
	s.requireIntact()

	disk.leave(100)
	require.NoError(t, s.produce(10))
	s.RunDueTasks()
	require.NoError(t, errors.Join(s.produce(10), s.produce(10)))
	require.NotEmpty(t, s.entries())
	s.rule = func(op vfs.Op, name string, _ int) error {
		if op == vfs.OpOpen && strings.HasSuffix(name, journalFile+".tmp") && s.count(op, journalFile) == 1 {
			disk.leave(0)
		}
		return nil
	}
	s.operations = nil
	require.NoError(t, s.Close(1))
	require.Equal(t, 2, s.count(vfs.OpOpen, journalFile))
	require.Empty(t, s.entries())
	s.requireIntactAfterPowerFailure()
}

func TestFailedReplayKeepsJournalForNextStart(t *testing.T) {
	for name, rule := range map[string]vfs.FaultRule{
		"no permission": vfs.FailNth(vfs.OpOpen, journalFile, 1, true, fs.ErrPermission),
		"full disk":     vfs.FailNth(vfs.OpWrite, logSuffix, 2, true, errors.Join(vfs.ErrTorn, syscall.ENOSPC)),
		"failed sync":   vfs.FailNth(vfs.OpSync, logSuffix, 2, false, syscall.EIO),
		"not emptied":   vfs.FailNth(vfs.OpWrite, journalFile, 1, true, syscall.EIO),
	} {
		t.Run(name, func(t *testing.T) {
			s := newJournaledStore(t, journal.MinSize)
			s.crash(vfs.KeepNone)
			s.rule = rule
			require.ErrorContains(t, s.open(s.mem), "replaying "+filepath.FromSlash(testJournalPath))
			require.Len(t, s.entries(), journaledLogs)
			s.requireIntactAfterPowerFailure()
		})
	}
}

func TestFailedCommitTakesDirectoryOffline(t *testing.T) {
	for _, c := range []struct {
		op  vfs.Op
		err error
	}{{vfs.OpWrite, syscall.EIO}, {vfs.OpWrite, vfs.ErrTorn}, {vfs.OpSync, syscall.EIO}, {vfs.OpSync, syscall.ENOSPC}} {
		s := newJournaledStore(t, journal.MinSize)
		s.rule, s.operations = vfs.FailNth(c.op, journalFile, 1, false, c.err), nil
		require.ErrorIs(t, s.produce(10), ErrStorage)
		require.Equal(t, DirFailed, s.DirStatuses()[0].State)
		for _, acked := range s.acked {
			require.Len(t, acked, 3)
		}
		require.ErrorIs(t, s.Close(1), ErrStorage)
		require.Equal(t, 1, s.count(c.op, journalFile), "the operation must not be retried")
		s.requireIntactAfterPowerFailure()
	}
}

// A second sync would succeed, as on Linux, although the data may be lost.
func TestFailedSegmentSyncNeverReleasesEntries(t *testing.T) {
	for name, syncSegments := range map[string]func(*journalStore){
		"checkpoint": (*journalStore).checkpointJournal,
		"truncation": func(s *journalStore) { require.ErrorIs(s.t, s.logs[1].Truncate(2, Discard), ErrStorage) },
		"deletion":   func(s *journalStore) { require.ErrorIs(s.t, s.Delete(s.logs[1].tp), ErrStorage) },
		"shutdown":   func(s *journalStore) { require.ErrorIs(s.t, s.Close(1), ErrStorage) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newJournaledStore(t, journal.MinSize)
			s.rule = vfs.FailNth(vfs.OpSync, filepath.Join("t-1", segmentFileName(0, logSuffix)), 1, false, syscall.EIO)
			syncSegments(s)
			require.Equal(t, DirFailed, s.DirStatuses()[0].State)
			s.checkpointJournal()
			s.dirs[0].checkpointJournal(s.scheduler.isStopping)
			require.ErrorIs(t, s.Close(1), ErrStorage)
			require.Len(t, s.entries(), journaledLogs)
			s.requireIntactAfterPowerFailure()
		})
	}
}

func TestFailedJournalMaintenanceTakesDirectoryOffline(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpWrite, vfs.OpSync} {
		for _, newStore := range []func(*testing.T, int64) *journalStore{newJournalStore, newJournaledStore} {
			s := newStore(t, journal.MinSize)
			s.rule = vfs.FailNth(op, journalFile, 1, false, syscall.EIO)
			s.checkpointJournal()
			require.Equal(t, DirFailed, s.DirStatuses()[0].State)
			s.requireIntactAfterPowerFailure()
		}
	}
}

// journalSyncHookFS calls beforeSync with the path of a journal before each of its syncs. Unlike the rule of
// vfs.Faulty, that call blocks no other operation.
type journalSyncHookFS struct {
	vfs.FS
	beforeSync func(path string)
}

func (h journalSyncHookFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag, perm)
	if err != nil || filepath.Base(name) != journalFile {
		return f, err
	}
	return syncHookFile{f, &syncHookFS{beforeSync: func() { h.beforeSync(name) }}}, nil
}

func TestStalledJournalSyncStallsOnlyItsDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var commitsInB atomic.Int32
		resume := make(chan struct{})
		disk := journalSyncHookFS{vfs.NewMem(), func(path string) {
			if filepath.Base(filepath.Dir(path)) == "a" {
				<-resume
			} else {
				commitsInB.Add(1)
			}
		}}
		s, err := testStore(t, disk, Options{
			Dirs: []string{"/a", "/b"}, Journal: JournalConfig{Bytes: journal.MinSize, MinFlushes: 1},
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close(1)) }()
		release := sync.OnceFunc(func() { close(resume) })
		defer release()
		var logs [2]*Log
		for i := range logs {
			logs[i], err = s.Create(TopicPartition{"t", int32(i)}, UUID{1}, journaledConfig())
			require.NoError(t, err)
		}
		slices.SortFunc(logs[:], func(a, b *Log) int { return strings.Compare(a.Dir(), b.Dir()) })
		produce := func(l *Log) (isAcked bool) {
			_, err := l.Append(testBatch(t, 1, 1000, strings.Repeat("v", 2000)), 0, OriginClient, -1)
			require.NoError(t, err)
			l.RequestFlush(ignoredFlushes{})
			synctest.Wait()
			return !l.NeedsFlush(l.LogEndOffset())
		}
		require.True(t, produce(logs[0]), "the first flush creates the journal")
		if produce(logs[0]) { // It has created the marker, unless the first one has.
			require.False(t, produce(logs[0]))
		}
		for range 30 { // The ring needs checkpoints for so many.
			require.True(t, produce(logs[1]))
		}
		require.GreaterOrEqual(t, commitsInB.Load(), int32(28))
		for range 11 {
			s.CheckDirs(time.Second, 10*time.Second)
			synctest.Wait()
		}
		require.Equal(t, DirStalled, logs[0].DirState())
		require.Equal(t, DirOK, logs[1].DirState())
		require.Equal(t, 1, s.FlushStats()[0].Pending)

		release()
		synctest.Wait()
		require.False(t, logs[0].NeedsFlush(logs[0].LogEndOffset()))
	})
}

// concurrentWriter appends to one log, and sometimes truncates it.
type concurrentWriter struct {
	log     *Log
	flushed chan struct{}
	mu      sync.Mutex // Held during truncations.
	acked   []int64    // The timestamps of the acknowledged records, by offset.
}

func (w *concurrentWriter) OnFlush(time.Duration, error) {
	select {
	case w.flushed <- struct{}{}:
	default:
	}
}

// run returns when the log is closed.
func (w *concurrentWriter) run(t *testing.T, progress chan<- struct{}) error {
	var written []int64
	for n := int64(1); ; n++ {
		if _, err := w.log.Append(testBatch(t, 1, n, strings.Repeat("v", 300)), 0, OriginClient, -1); err != nil {
			return err
		}
		written = append(written, n)
		w.log.RequestFlush(w)
		for n%2 == 0 && w.log.NeedsFlush(int64(len(written))) { // Every other append overlaps a flush.
			if err := w.log.CheckOnline(); err != nil {
				return err
			}
			<-w.flushed
		}
		var err error
		w.mu.Lock()
		w.acked = slices.Clone(written[:w.log.AcknowledgeableEnd()])
		if n%15 == 0 {
			written = written[:len(written)-3]
			w.acked = w.acked[:min(len(w.acked), len(written))]
			err = w.log.Truncate(int64(len(written)), Discard)
		}
		if w.mu.Unlock(); err != nil {
			return err
		}
		select {
		case progress <- struct{}{}:
		default:
		}
	}
}

// The store is closed while the writers are running. This test is also meant for the race detector.
func TestConcurrentUseOfJournalKeepsAcknowledgedRecords(t *testing.T) {
	var syncs atomic.Int64
	mem, config := vfs.NewMem(), Config{FlushMessages: 1, SegmentBytes: 8000, RetentionMs: -1, RetentionBytes: -1}
	s, err := testStore(t, journalSyncHookFS{mem, func(string) { syncs.Add(1) }}, Options{
		Journal: JournalConfig{Bytes: journal.MinSize, MinFlushes: 1}, RecoveryPointInterval: 2 * time.Millisecond,
	})
	require.NoError(t, err)
	var running sync.WaitGroup
	defer running.Wait()
	defer func() { _ = s.Close(1) }()
	writers, progress := make([]*concurrentWriter, 6), make(chan struct{}, 1)
	for i := range writers {
		l, err := s.Create(TopicPartition{"t", int32(i)}, UUID{1}, config)
		require.NoError(t, err)
		writers[i] = &concurrentWriter{log: l, flushed: make(chan struct{}, 1)}
		running.Go(func() {
			assert.ErrorIs(t, writers[i].run(t, progress), errClosed)
		})
	}
	checkPowerFailure := func() {
		var acked [][]int64
		for _, w := range writers {
			w.mu.Lock()
			acked = append(acked, slices.Clone(w.acked))
		}
		disk := mem.CrashClone(vfs.CrashOptions{})
		for _, w := range writers {
			w.mu.Unlock()
		}
		after, err := testStore(t, disk, Options{DefaultConfig: config, ManualScheduling: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, after.Close(1)) }()
		for i, w := range writers {
			var found []int64
			if l := after.Log(w.log.tp); l != nil {
				require.NoError(t, l.CheckOnline())
				for _, b := range readAll(t, l) {
					found = append(found, b.MaxTimestamp())
				}
			}
			require.True(t, slices.Equal(acked[i], found[:min(len(found), len(acked[i]))]), "%v\n%v", acked[i], found)
		}
		require.Empty(t, after.SetAsideFiles())
	}
	for range 4 {
		for target := syncs.Load() + 30; syncs.Load() < target; {
			select {
			case <-progress:
			case <-time.After(time.Minute):
				require.FailNow(t, "the writers have stopped")
			}
		}
		checkPowerFailure()
	}
	require.NoError(t, s.Close(1))
	running.Wait()
	checkPowerFailure()
}
