package logstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

// journalFixture is a store with manual flushes and logs with flush.messages=1.
type journalFixture struct {
	t     *testing.T
	disk  *vfstest.Mem
	store *Store
	logs  []*Log

	mu     sync.Mutex
	synced []string          // The files and directories that were synced.
	fault  vfstest.FaultRule // May be nil.
}

func newJournalFixture(t *testing.T, partitions int32, o Options) *journalFixture {
	f := openJournalFixture(t, vfstest.NewMem(), nil, o)
	f.createLogs(partitions)
	return f
}

func openJournalFixture(t *testing.T, disk *vfstest.Mem, fault vfstest.FaultRule, o Options) *journalFixture {
	f := &journalFixture{t: t, disk: disk, fault: fault}
	o.ManualScheduling, o.ManualFlushes = true, true
	var err error
	f.store, err = testStore(t, vfstest.Faulty(f.disk, func(op vfstest.Op, name string, n int) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if op == vfstest.OpSync || op == vfstest.OpSyncDir || op == vfstest.OpSyncFS {
			f.synced = append(f.synced, name)
		}
		if f.fault != nil {
			return f.fault(op, name, n)
		}
		return nil
	}), o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.store.Close(1) }) // Some tests take the directory offline.
	return f
}

func (f *journalFixture) createLogs(count int32) {
	for range count {
		tp := TopicPartition{Topic: "t", Partition: int32(len(f.logs))}
		l, err := f.store.Create(tp, UUID{1}, Config{FlushMessages: 1})
		require.NoError(f.t, err)
		f.logs = append(f.logs, l)
	}
}

// produce appends one record to every log, runs the flushes, and returns what they have synced.
func (f *journalFixture) produce(value string) (synced []string) {
	return f.produceBatch(testBatch(f.t, 1, 1, value))
}

func (f *journalFixture) produceBatch(batch []byte) (synced []string) {
	f.synced = nil
	results := make(flushResults, len(f.logs))
	for _, l := range f.logs {
		_, err := l.Append(slices.Clone(batch), 0, OriginClient, -1)
		require.NoError(f.t, err)
		l.RequestFlush(results)
	}
	for f.store.RunNextFlush() {
	}
	for _, l := range f.logs {
		require.NoError(f.t, <-results)
		require.Equal(f.t, l.LogEndOffset(), l.AcknowledgeableEnd())
	}
	return f.synced
}

func (f *journalFixture) cutPower() *vfstest.Mem { return f.disk.CrashClone(vfstest.CrashOptions{}) }

// requireRecovered opens disk and compares its logs with those of f.
func (f *journalFixture) requireRecovered(disk vfs.FS) {
	s := reopenStore(f.t, disk, f.store.opts.Dirs...)
	for _, l := range f.logs {
		require.Equal(f.t, readAll(f.t, l), readAll(f.t, s.Log(l.tp)))
		require.Equal(f.t, l.topicID, s.Log(l.tp).TopicID())
	}
}

func reopenStore(t *testing.T, disk vfs.FS, dirs ...string) *Store {
	s, err := testStore(t, disk, Options{ManualScheduling: true, Dirs: dirs})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(1)) })
	return s
}

const firstSegment = "/d/t-0/00000000000000000000.log"

func journalSize(t *testing.T, disk vfs.FS) (size int64) {
	for _, path := range journalPaths("/d") {
		info, err := disk.Stat(path)
		require.NoError(t, err)
		size += info.Size()
	}
	return size
}

func TestOneSyncMakesAllWaitingLogsDurable(t *testing.T) {
	for _, partitions := range []int32{1, 100} {
		f := newJournalFixture(t, partitions, Options{})
		for range 2 { // The first round has new logs.
			require.Equal(t, []string{"/d/.journal-0"}, f.produce("a"))
			f.requireRecovered(f.cutPower())
		}
	}
}

func TestLargeWriteIsNotWrittenTwice(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	large := strings.Repeat("v", maxJournalEntryBytes)
	f.produce(large)
	require.Equal(t, []string{firstSegment}, f.produce(large))
	require.Zero(t, journalSize(t, f.disk))
	require.Equal(t, []string{"/d/.journal-0"}, f.produce("small"))
	f.requireRecovered(f.cutPower())
}

func TestFullJournalIsReusedAfterCheckpoint(t *testing.T) {
	f := newJournalFixture(t, 3, Options{JournalBytes: 2000})
	for range 30 {
		f.produce("a")
		f.requireRecovered(f.cutPower())
	}
	size := journalSize(t, f.disk)
	for range 30 {
		f.produce("b")
	}
	require.Equal(t, size, journalSize(t, f.disk))
	require.Positive(t, f.logs[0].recoveryPoint.Load())
}

func TestIdleJournalReleasesItsSpaceAndRecords(t *testing.T) {
	f := newJournalFixture(t, 2, Options{JournalBytes: 2000})
	for range 20 {
		f.produce("a")
	}
	for range 3 { // The first call only ends the period in which a file was filled.
		f.store.checkpointJournals(time.Time{})
	}
	require.Zero(t, journalSize(t, f.disk))
	f.requireRecovered(f.cutPower())
	f.synced = nil
	f.store.checkpointJournals(time.Time{})
	require.Empty(t, f.synced)
}

func TestCleanShutdownRemovesJournal(t *testing.T) {
	f := newJournalFixture(t, 2, Options{})
	f.produce("a")
	want := readAll(t, f.logs[0])
	require.NoError(t, f.store.Close(1))
	disk := f.cutPower()
	for _, path := range journalPaths("/d") {
		_, err := disk.Stat(path)
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
	require.Equal(t, want, readAll(t, reopenStore(t, disk).Log(f.logs[0].tp)))
}

func TestShutdownSyncsCorruptLog(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	want := readAll(t, f.logs[0])
	f.logs[0].markCorrupt(errors.New("injected"))
	require.NoError(t, f.store.Close(1))
	require.NoError(t, f.disk.SyncDir("/d"))
	_, err := f.disk.Stat("/d/.journal-0")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Equal(t, want, readAll(t, reopenStore(t, f.cutPower()).Log(f.logs[0].tp)))
}

func TestCheckpointSyncsCorruptLog(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	want := readAll(t, f.logs[0])
	f.logs[0].markCorrupt(errors.New("injected"))
	f.store.checkpointJournals(time.Time{})
	require.Zero(t, journalSize(t, f.disk))
	require.Equal(t, want, readAll(t, reopenStore(t, f.cutPower()).Log(f.logs[0].tp)))
}

func TestBusyLogDoesNotDelayRound(t *testing.T) {
	f := newJournalFixture(t, 2, Options{})
	results := make(flushResults, 2)
	for _, l := range f.logs {
		_, err := l.Append(testBatch(t, 1, 1, "a"), 0, OriginClient, -1)
		require.NoError(t, err)
		l.RequestFlush(results)
	}
	unlock := f.logs[0].lockWrites()
	require.True(t, f.store.RunNextFlush())
	require.Zero(t, f.logs[0].AcknowledgeableEnd())
	require.EqualValues(t, 1, f.logs[1].AcknowledgeableEnd())
	unlock()
	require.True(t, f.store.RunNextFlush())
	f.requireRecovered(f.cutPower())
}

func writeAt(t *testing.T, disk vfs.FS, path string, position int64, data []byte) {
	file, err := disk.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	_, err = file.WriteAt(data, position)
	require.NoError(t, errors.Join(err, file.Close()))
}

// A power failure can keep any of the unsynced pages.
func TestReplayFillsHolesBeforeRecoveryJudgesThem(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	require.NoError(t, f.logs[0].Flush())
	for range 3 {
		f.produce("b")
	}
	f.logs[0].SetHighWatermark(4)
	require.NoError(t, f.store.checkpointAll(layout.HighWatermarkFile))
	content, err := f.disk.ReadFile(firstSegment)
	require.NoError(t, err)
	batchSize := len(content) / 4
	for hole := batchSize; hole < len(content); hole += 7 {
		disk := f.cutPower()
		writeAt(t, disk, firstSegment, int64(hole), content[hole:])
		f.requireRecovered(disk)
	}
}

func TestReplayLeavesLogsThatOthersHaveChanged(t *testing.T) {
	batchAt := func(offset int64, value string) []byte {
		b := protocol.Batch(testBatch(t, 1, 1, value))
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(0)
		return b
	}
	size := int64(len(batchAt(0, "a")))
	for name, change := range map[string]func(*vfstest.Mem){
		"another broker appended": func(disk *vfstest.Mem) { writeAt(t, disk, firstSegment, size, batchAt(1, "x")) },
		"another broker rolled": func(disk *vfstest.Mem) {
			writeAt(t, disk, "/d/t-0/00000000000000000001.log", 0, nil)
		},
		"another broker stopped": func(disk *vfstest.Mem) {
			require.NoError(t, layout.WriteCleanShutdown(disk, "/d", 1))
		},
		"the segment was replaced": func(disk *vfstest.Mem) {
			writeAt(t, disk, firstSegment, 0, batchAt(0, "y"))
		},
		"the topic was recreated": func(disk *vfstest.Mem) {
			require.NoError(t, layout.WritePartitionMetadata(disk, "/d/t-0", UUID{2}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newJournalFixture(t, 2, Options{})
			f.produce("a")
			f.store.checkpointJournals(time.Time{})
			f.produce("b")
			f.produce("c")
			disk := f.cutPower()
			change(disk)
			want, err := disk.ReadFile(firstSegment)
			require.NoError(t, err)
			s := reopenStore(t, disk)
			got, err := disk.ReadFile(firstSegment)
			require.NoError(t, err)
			require.Equal(t, want, got)
			if name != "another broker stopped" {
				require.EqualValues(t, 3, s.Log(f.logs[1].tp).LogEndOffset(), "the other log must be restored")
			}
		})
	}
}

// A replay cannot tell a stale entry by itself if the file ends where the entry starts, as in each of these cases.
func TestRemovedRecordsAreNotReplayed(t *testing.T) {
	recreate := func(f *journalFixture) (err error) {
		tp := f.logs[0].tp
		require.NoError(f.t, f.store.Delete(tp))
		f.store.CheckDirs(time.Second, time.Minute)
		f.logs[0], err = f.store.Create(tp, UUID{1}, Config{FlushMessages: 1})
		return err
	}
	for name, remove := range map[string]func(f *journalFixture) error{
		"truncation": func(f *journalFixture) error { return f.logs[0].Truncate(1, Discard) },
		"reset":      func(f *journalFixture) error { return f.logs[0].TruncateFullyAndStartAt(0) },
		"recreation": recreate,
		"recreation after a full disk": func(f *journalFixture) error {
			// The cancellation stays queued.
			f.fault = vfstest.FailNth(vfstest.OpWrite, journalFilePrefix, 1, false, syscall.ENOSPC)
			return recreate(f)
		},
	} {
		large := strings.Repeat("v", maxJournalEntryBytes)
		for next, value := range map[string]string{"journaled": "new", "large": large} {
			t.Run(name+"/"+next, func(t *testing.T) {
				f := newJournalFixture(t, 1, Options{})
				f.produce("a")
				f.produce("b")
				require.NoError(t, remove(f))
				if l := reopenStore(t, f.cutPower()).Log(f.logs[0].tp); l != nil {
					require.Equal(t, readAll(t, f.logs[0]), readAll(t, l))
				}
				f.produce(value)
				f.requireRecovered(f.cutPower())
			})
		}
	}
}

func TestInterruptedTruncationKeepsEarlierRecords(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	want := readAll(t, f.logs[0])[0]
	f.produce("b")
	var crashes []*vfstest.Mem
	f.fault = func(vfstest.Op, string, int) error {
		crashes = append(crashes, f.cutPower())
		return nil
	}
	require.NoError(t, f.logs[0].Truncate(1, Discard))
	for _, disk := range crashes {
		require.Contains(t, readAll(t, reopenStore(t, disk).Log(f.logs[0].tp)), want)
	}
}

func TestCompactedRecordsAreNotReplayed(t *testing.T) {
	f := newJournalFixture(t, 1, journalOptions())
	l := f.logs[0]
	l.SetConfig(journalConfig())
	large := strings.Repeat("v", 1000) // Keeps the segments apart, so that the first ends where its last entry starts.
	for _, segment := range [][][2]string{{{"kept", large}, {"key", "old"}}, {{"key", large}}} {
		for _, record := range segment {
			var builder protocol.Builder
			builder.Reset(protocol.NoProducer())
			builder.Append(1000, []byte(record[0]), []byte(record[1]), nil)
			batch, err := builder.AppendTo(nil)
			require.NoError(t, err)
			f.produceBatch(batch)
		}
		_, err := l.Roll()
		require.NoError(t, err)
	}
	l.SetHighWatermark(l.LogEndOffset())
	require.NoError(t, f.store.Compact(l))
	require.Len(t, readAll(t, l), 2)
	f.requireRecovered(f.cutPower())
}

func TestMovedLogIsNotReplayedInItsFormerDirectory(t *testing.T) {
	f := newJournalFixture(t, 1, journalOptions())
	f.produce("a")
	l := f.logs[0]
	source := l.path().get()
	moveToOtherDir(t, f.store, l)
	disk := f.cutPower()
	f.requireRecovered(disk)
	_, err := disk.Stat(source)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestFirstWriteAfterRollIsDurable(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	_, err := f.logs[0].Roll()
	require.NoError(t, err)
	f.produce("b")
	f.requireRecovered(f.cutPower())
}

func TestBothFilesAreReplayedInOrder(t *testing.T) {
	f := newJournalFixture(t, 1, Options{JournalBytes: 1000})
	checkpoints := 0
	for checkpoints < 2 { // Each file is the older one once.
		var beforeCheckpoint *vfstest.Mem
		f.fault = func(op vfstest.Op, name string, _ int) error {
			if op == vfstest.OpSync && !strings.Contains(name, journalFilePrefix) && beforeCheckpoint == nil {
				beforeCheckpoint = f.cutPower()
			}
			return nil
		}
		f.produce("a")
		if beforeCheckpoint != nil {
			checkpoints++
			f.requireRecovered(beforeCheckpoint)
		}
	}
}

func TestFailedCheckpointKeepsItsEntries(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	f.fault = vfstest.FailNth(vfstest.OpSync, layout.LogSuffix, 1, false, syscall.ENOSPC)
	f.store.checkpointJournals(time.Time{})
	require.NoError(t, f.logs[0].CheckOnline())
	f.requireRecovered(f.cutPower())
}

func TestKillNeedsNoJournal(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.store.createRunningMarkers()
	f.produce("a")
	killed := vfstest.CrashOptions{Unsynced: vfstest.KeepAll}
	forbidWrites := vfstest.FailNth(vfstest.OpWrite, firstSegment, 1, true, syscall.EIO)
	f.requireRecovered(vfstest.Faulty(f.disk.CrashClone(killed), forbidWrites))
	disk := f.disk.CrashClone(killed)
	writeAt(t, disk, "/d/.journal-0", 0, []byte("damaged"))
	f.requireRecovered(disk)
}

func TestDamagedJournalIsReportedAsLostEnd(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	firstFrame := f.store.dirs[0].journal.active.Used()
	f.produce("b")
	f.produce("c")
	f.logs[0].SetHighWatermark(3)
	require.NoError(t, f.store.checkpointAll(layout.HighWatermarkFile))
	disk := f.cutPower()
	writeAt(t, disk, "/d/.journal-0", firstFrame+20, []byte{0xff})
	l := reopenStore(t, disk).Log(f.logs[0].tp)
	require.EqualValues(t, 1, l.LogEndOffset())
	require.Equal(t, EndsBelowCheckpoint, l.Condition().EndLoss)
}

func TestInterruptedReplayIsRepeated(t *testing.T) {
	f := newJournalFixture(t, 2, Options{})
	f.produce("a")
	disk := f.cutPower()
	var crashes []*vfstest.Mem
	s := reopenStore(t, vfstest.Faulty(disk, func(op vfstest.Op, _ string, n int) error {
		if op != vfstest.OpRead && op != vfstest.OpOpen {
			crashes = append(crashes,
				disk.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepRandom, Seed: uint64(n)}),
				disk.CrashClone(vfstest.CrashOptions{}))
		}
		return nil
	}))
	require.NoError(t, s.Close(1))
	for _, crashed := range crashes {
		f.requireRecovered(crashed)
	}
}

func TestFailedJournalSyncFailsDirectory(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.fault = vfstest.FailNth(vfstest.OpSync, journalFilePrefix, 1, false, syscall.EIO)
	l := f.logs[0]
	_, err := l.Append(testBatch(t, 1, 1, "a"), 0, OriginClient, -1)
	require.NoError(t, err)
	result := make(flushResults, 1)
	l.RequestFlush(result)
	for f.store.RunNextFlush() {
	}
	require.ErrorIs(t, <-result, ErrStorage)
	require.Zero(t, l.AcknowledgeableEnd())
	require.Equal(t, DirFailed, l.DirState())
}

func TestLogsSyncTheirOwnFilesIfJournalCannotGrow(t *testing.T) {
	f := newJournalFixture(t, 2, Options{})
	f.fault = vfstest.FailNth(vfstest.OpWrite, journalFilePrefix, 1, true, syscall.ENOSPC)
	require.Contains(t, f.produce("a"), firstSegment)
	f.requireRecovered(f.cutPower())
}

func TestDeletedLogStaysDeleted(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	require.NoError(t, f.store.Delete(f.logs[0].tp))
	require.Empty(t, reopenStore(t, f.cutPower()).Partitions())
}

// A new log's entries are the only durable record of its topic ID, without which a later topic would adopt it.
func TestDeletedLogReturnsWholeOrNotAtAll(t *testing.T) {
	deleteLog := func(f *journalFixture) { require.NoError(t, f.store.Delete(f.logs[0].tp)) }
	for name, remove := range map[string]func(*journalFixture){
		"deletion": deleteLog,
		"stray":    func(f *journalFixture) { require.NoError(t, f.store.MarkStray(f.logs[0].tp)) },
		"checkpoint before the cancellation": func(f *journalFixture) {
			j := f.store.dirs[0].journal
			j.renameSyncMu.Lock() // This stalls the cancellation.
			defer j.renameSyncMu.Unlock()
			j.isManual = false
			deleteLog(f)
			j.isManual = true
			f.store.checkpointJournals(time.Time{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newJournalFixture(t, 1, Options{})
			f.produce("a")
			want := readAll(t, f.logs[0])
			require.NoError(t, f.disk.SyncDir("/d")) // As any checkpoint does.
			var disks []*vfstest.Mem
			f.fault = func(vfstest.Op, string, int) error {
				disks = append(disks, f.cutPower())
				return nil
			}
			remove(f)
			f.mu.Lock()
			f.fault = nil
			f.mu.Unlock()
			for _, disk := range append(disks, f.cutPower()) {
				if l := reopenStore(t, disk).Log(f.logs[0].tp); l != nil {
					require.Equal(t, UUID{1}, l.TopicID())
					require.Equal(t, want, readAll(t, l))
				}
			}
		})
	}
}

func TestChangeWithoutLeavingJournalViolatesInvariant(t *testing.T) {
	for name, change := range map[string]func(*Log){
		"truncation": func(l *Log) { _ = l.lowerCheckpoints(0, 0, 0) },
		"compaction": func(l *Log) { l.swapIn(l.segments()[0], l.segments()) },
		"load":       func(l *Log) { _ = newLogLoader(l, checkpointState{writesIntact: true}, Redundancy{}).open() },
	} {
		panics := func(l *Log) (panicked bool) {
			defer func() { panicked = recover() != nil }()
			defer func() { invariant.Propagate(recover()) }()
			change(l)
			return false
		}
		f := newJournalFixture(t, 2, Options{})
		f.produce("a")
		require.NoError(t, f.logs[0].leaveJournal())
		require.False(t, panics(f.logs[0]), name)
		require.Equal(t, invariant.Enabled, panics(f.logs[1]), name)
	}
}

// lateAllocationFS lacks space only in a sync. Like Linux, it then never writes the failed pages, and
// reports success for the next sync. They stay readable.
type lateAllocationFS struct {
	vfs.FS
	isFull   atomic.Bool
	failures atomic.Int32
	mu       sync.Mutex
	dirty    map[string][]rememberedWrite
	stored   map[string][]byte // The durable content of the files that were written.
}

type lateAllocationFile struct {
	vfs.File
	fs *lateAllocationFS
}

func (d *lateAllocationFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return lateAllocationFile{f, d}, nil
}

func (f lateAllocationFile) WriteAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.dirty[f.Name()] = append(f.fs.dirty[f.Name()], rememberedWrite{off, append([]byte(nil), p...)})
	return f.File.WriteAt(p, off)
}

func (f lateAllocationFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	writes := f.fs.dirty[f.Name()]
	delete(f.fs.dirty, f.Name())
	if f.fs.isFull.Load() {
		f.fs.failures.Add(1)
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: syscall.ENOSPC}
	}
	for _, w := range writes {
		stored := f.fs.stored[f.Name()]
		stored = append(stored, make([]byte, max(int(w.position)+len(w.data)-len(stored), 0))...)
		copy(stored[w.position:], w.data)
		f.fs.stored[f.Name()] = stored
	}
	return f.File.Sync()
}

func newLateAllocationStore(t *testing.T) (*Store, *lateAllocationFS) {
	disk := &lateAllocationFS{FS: vfstest.NewMem(), dirty: map[string][]rememberedWrite{}, stored: map[string][]byte{}}
	s := reopenStore(t, disk)
	s.SetRetries(true)
	return s, disk
}

func TestDiskThatIsFullOnlyAtSyncIsReportedAsFull(t *testing.T) {
	for name, batch := range map[string][]byte{"journal": testBatch(t, 1, 1, "a"), "segment": largeBatch(t)} {
		t.Run(name, func(t *testing.T) {
			s, disk := newLateAllocationStore(t)
			l, err := s.Create(TopicPartition{Topic: "t"}, UUID{1}, Config{FlushMessages: 1})
			require.NoError(t, err)
			_, err = l.Append(testBatch(t, 1, 1, "first"), 0, OriginClient, -1)
			require.NoError(t, errors.Join(err, l.Flush()))

			disk.isFull.Store(true)
			_, err = l.Append(batch, 0, OriginClient, -1)
			require.NoError(t, err)
			result := make(flushResults, 1)
			l.RequestFlush(result)
			require.Eventually(t, func() bool { return disk.failures.Load() > 3 }, time.Minute, time.Millisecond)
			require.Equal(t, DirFull, l.DirState())
			require.EqualValues(t, 1, l.AcknowledgeableEnd())
			_, err = l.Append(testBatch(t, 1, 1, "rejected"), 0, OriginClient, -1)
			require.ErrorIs(t, err, ErrDiskFull)

			disk.isFull.Store(false)
			require.NoError(t, <-result)
			require.EqualValues(t, 2, l.AcknowledgeableEnd())
			path := filepath.FromSlash(firstSegment)
			cached, err := disk.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, cached, disk.stored[path])
			s.CheckDirs(time.Second, time.Minute)
			require.Equal(t, DirOK, l.DirState())
		})
	}
}

func TestSyncOfSmallFileWaitsForSpaceAndRepeatsItsWrites(t *testing.T) {
	s, disk := newLateAllocationStore(t)
	disk.isFull.Store(true)
	path := filepath.Join(s.dirs[0].path, "file")
	done := make(chan error)
	go func() { done <- layout.WriteInPlace(s.FS(), path, []byte("content"), true) }()
	require.Eventually(t, func() bool { return disk.failures.Load() > 1 }, time.Minute, time.Millisecond)
	require.Equal(t, DirFull, s.DirStatuses()[0].State)
	disk.isFull.Store(false)
	require.NoError(t, <-done)
	require.Equal(t, "content", string(disk.stored[path]))
}

func TestConcurrentAppendsSurvivePowerFailureOnceAcknowledged(t *testing.T) {
	disk := vfstest.NewMem()
	s, err := testStore(t, disk, Options{JournalBytes: 4000})
	require.NoError(t, err)
	var producers sync.WaitGroup
	for partition := range int32(8) {
		tp := TopicPartition{Topic: "t", Partition: partition}
		l, err := s.Create(tp, UUID{1}, Config{FlushMessages: 1, SegmentBytes: 2000})
		require.NoError(t, err)
		producers.Go(func() {
			results := make(flushResults, 1000)
			for i := range 100 {
				_, err := l.Append(testBatch(t, 1, 1, "a"), 0, OriginClient, -1)
				require.NoError(t, err)
				l.RequestFlush(results)
				for l.NeedsFlush(l.LogEndOffset()) {
					require.NoError(t, <-results)
				}
				if i%25 == int(partition) {
					after := reopenStore(t, disk.CrashClone(vfstest.CrashOptions{}))
					require.Equal(t, readAll(t, l), readAll(t, after.Log(tp)))
				}
			}
		})
	}
	producers.Wait()
	require.NoError(t, s.Close(1))
}
