package logstore

import (
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

const opReadDir vfstest.Op = "readdir"

// opRecorder is a file system that records the paths of its operations.
type opRecorder struct {
	vfs.FS
	mem   *vfstest.Mem
	mu    sync.Mutex
	paths map[vfstest.Op][]string
}

func newOpRecorder(mem *vfstest.Mem) *opRecorder {
	r := &opRecorder{mem: mem, paths: map[vfstest.Op][]string{}}
	r.FS = vfstest.Faulty(mem, func(op vfstest.Op, name string, _ int) error {
		r.record(op, name)
		return nil
	})
	return r
}

func (r *opRecorder) record(op vfstest.Op, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.paths[op] = append(r.paths[op], name)
}

func (r *opRecorder) ReadDir(name string) ([]fs.DirEntry, error) {
	r.record(opReadDir, filepath.ToSlash(name))
	return r.FS.ReadDir(name)
}

func (r *opRecorder) reset() { clear(r.paths) }

// count returns the number of the given operations on paths that contain part.
func (r *opRecorder) count(part string, ops ...vfstest.Op) (n int) {
	for _, op := range ops {
		for _, path := range r.paths[op] {
			if strings.Contains(path, part) {
				n++
			}
		}
	}
	return n
}

// openCountedLogs opens a store without background tasks, and loads or creates the logs t-0 to t-3.
func openCountedLogs(t *testing.T, fsys vfs.FS) (s *Store, logs []*Log) {
	t.Helper()
	config := Config{RetentionMs: -1, RetentionBytes: -1, IndexIntervalBytes: 4096}
	s, err := testStore(t, fsys, Options{DefaultConfig: config, ManualScheduling: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(1)) })
	for partition := range int32(4) {
		tp := TopicPartition{Topic: "t", Partition: partition}
		l := s.Log(tp)
		if l == nil {
			l, err = s.Create(tp, UUID{1}, config)
			require.NoError(t, err)
		}
		require.NoError(t, l.CheckOnline())
		logs = append(logs, l)
	}
	return s, logs
}

// appendToEach appends a batch of two records to each log.
func appendToEach(t *testing.T, logs []*Log, value string) {
	t.Helper()
	for _, l := range logs {
		_, err := l.Append(testBatch(t, 2, 1000+l.LogEndOffset(), value), 0, OriginClient, -1)
		require.NoError(t, err)
	}
}

func TestRestartWritesNothingForUnchangedLogs(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	s, logs := openCountedLogs(t, r)
	appendToEach(t, logs[1:], "v")
	require.NoError(t, s.Close(1))
	r.reset()
	s, logs = openCountedLogs(t, r)
	for _, l := range logs {
		require.NoError(t, l.AssignEpoch(1, l.LogEndOffset()))
	}
	s.saveManifests(s.opts.Clock.Now())
	require.NoError(t, s.Close(1))
	require.Zero(t, r.count("/t-", vfstest.OpWrite, vfstest.OpTruncate, vfstest.OpRename, vfstest.OpRemove,
		vfstest.OpSync, vfstest.OpSyncDir))
}

func TestShutdownWritesOnlyChangedIndexes(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	for range 2 { // The logs are new, and then loaded.
		s, logs := openCountedLogs(t, r)
		s.syncFSThreshold = 0
		appendToEach(t, logs[:1], strings.Repeat("v", 4096))
		appendToEach(t, logs, "v")
		r.reset()
		require.NoError(t, s.Close(1))
		require.Equal(t, 1, r.count(layout.IndexSuffix, vfstest.OpOpen))
		require.Equal(t, len(logs), r.count(layout.TimeIndexSuffix, vfstest.OpOpen))
		for _, l := range logs {
			verifyPartitionDir(t, r.mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone}), l.path().get())
		}
	}
}

func TestIndexIsWrittenUnlessItsFileHasExactlyItsEntries(t *testing.T) {
	const path = "/0.index"
	r := newOpRecorder(vfstest.NewMem())
	entry := []byte{3: 5, 7: 100} // Offset 5 at position 100.
	preallocated := append(entry, make([]byte, segmentfile.OffsetEntrySize)...)
	require.NoError(t, layout.OverwriteFile(r, path, preallocated, false))
	x, err := segmentfile.LoadOffsetIndex(r, path, 0, 1024)
	require.NoError(t, err)
	requireWritten := func(want []byte) {
		t.Helper()
		require.NoError(t, x.Write(r, path, false))
		got, err := r.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got))
	}
	requireWritten(entry)

	x.TruncateTo(5)
	require.NoError(t, x.Append(6, 200))
	failing := vfstest.Faulty(r, vfstest.FailNth(vfstest.OpWrite, "", 1, false, fs.ErrInvalid))
	require.ErrorIs(t, x.Write(failing, path, false), fs.ErrInvalid)
	requireWritten([]byte{3: 6, 7: 200})

	r.reset()
	require.NoError(t, x.Write(r, path, true))
	require.Equal(t, 1, r.count(path, vfstest.OpSync), "a saved index may still need a sync")
	x.TruncateTo(0)
	requireWritten(nil)
}

func TestShutdownWithManyFlushedLogsUsesSingleSyncFS(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	s, logs := openCountedLogs(t, r)
	s.syncFSThreshold = len(logs) - 1
	appendToEach(t, logs, "v")
	for _, l := range logs {
		require.NoError(t, l.Flush())
	}
	r.reset()
	require.NoError(t, s.Close(1))
	require.Len(t, r.paths[vfstest.OpSyncFS], 1)
	require.Zero(t, r.count("/t-", vfstest.OpSync, vfstest.OpSyncDir))
	for _, l := range logs {
		verifyPartitionDir(t, r.mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone}), l.path().get())
	}
}

func TestPeriodicTaskSkipsRemainingLogsAtShutdown(t *testing.T) {
	s, _ := openCountedLogs(t, vfstest.NewMem())
	visited := 0
	s.forEachLog("test", func(*Log) {
		visited++
		require.NoError(t, s.Close(1))
	})
	require.Equal(t, 1, visited)
}

func TestRecoveryListsPartitionDirectoryOnce(t *testing.T) {
	mem := vfstest.NewMem()
	_, logs := openCountedLogs(t, mem)
	appendToEach(t, logs, "v")
	require.NoError(t, logs[0].saveRecoveryState(1))
	r := newOpRecorder(mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll}))
	openCountedLogs(t, r)
	require.Equal(t, len(logs), r.count("/t-", opReadDir))
}

// Each checkpoint write lists all logs, and a broker that rejoins may truncate thousands of them.
func TestTruncationRewritesRecoveryPointCheckpointOnlyIfItRemovesCheckpointedRecords(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	s, logs := openCountedLogs(t, r)
	appendToEach(t, logs, "v")
	appendToEach(t, logs, "v")
	require.NoError(t, s.Close(1)) // The checkpointed recovery points are 4.
	_, logs = openCountedLogs(t, r)
	appendToEach(t, logs, "v")
	for i, c := range []struct {
		isFlushed       bool
		offset, wantEnd int64
		wantWrites      int
	}{
		{offset: 4, wantEnd: 4},
		{offset: 5, wantEnd: 4, isFlushed: true},
		{offset: 3, wantEnd: 2, wantWrites: 1},
		{offset: 2, wantEnd: 2, wantWrites: 1, isFlushed: true},
	} {
		if c.isFlushed {
			require.NoError(t, logs[i].Flush())
		}
		r.reset()
		require.NoError(t, logs[i].Truncate(c.offset, Discard))
		require.Equal(t, c.wantWrites, r.count(layout.RecoveryPointFile, vfstest.OpRename), "%+v", c)
		crashed := r.mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone})
		points, err := layout.ReadOffsets(crashed, filepath.Join("/d", layout.RecoveryPointFile))
		require.NoError(t, err)
		require.LessOrEqual(t, points[logs[i].tp], c.wantEnd, "%+v", c)
		_, recovered := openCountedLogs(t, crashed)
		require.Equal(t, c.wantEnd, recovered[i].LogEndOffset(), "%+v", c)
	}
}

// The first truncation also lowers the entries of logs that a crash then leaves untruncated.
func TestAnnouncedLogsKeepTheirRecordsAfterCrash(t *testing.T) {
	mem := vfstest.NewMem()
	s, logs := openCountedLogs(t, mem)
	appendToEach(t, logs, "v")
	for _, l := range logs {
		require.NoError(t, l.roll(l.LogEndOffset()))
	}
	appendToEach(t, logs, "v")
	for _, l := range logs {
		l.SetHighWatermark(4)
	}
	require.NoError(t, s.Close(1))

	_, logs = openCountedLogs(t, mem)
	logs[0].AnnounceReset()
	logs[1].AnnounceReset()
	logs[2].AnnounceTruncation(1)
	logs[3].cleanedTo.Store(0) // A compaction has begun.
	logs[3].AnnounceTruncation(1)
	require.NoError(t, logs[0].TruncateFullyAndStartAt(10))
	for _, unsynced := range []vfstest.CrashOptions{{Unsynced: vfstest.KeepNone}, {Unsynced: vfstest.KeepAll}} {
		crashed := mem.CrashClone(unsynced)
		points, err := layout.ReadOffsets(crashed, filepath.Join("/d", layout.RecoveryPointFile))
		require.NoError(t, err)
		_, recovered := openCountedLogs(t, crashed)
		for i, want := range map[int]int64{1: 0, 2: 0, 3: 2} {
			require.Equal(t, want, points[logs[i].tp], "log %d", i)
			require.EqualValues(t, 4, recovered[i].LogEndOffset(), "log %d", i)
			require.Nil(t, recovered[i].Condition().Corruption, "log %d", i)
		}
	}
}

type lockWithoutSyncFS struct{ vfs.Lock }

func (lockWithoutSyncFS) HasSyncFS() bool { return false }

func TestShutdownWithoutSyncFSSyncsOnlyChangedLogs(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	s, logs := openCountedLogs(t, r)
	appendToEach(t, logs, "v")
	require.NoError(t, s.Close(1))

	s, logs = openCountedLogs(t, r)
	s.syncFSThreshold, s.dirs[0].lock = 0, lockWithoutSyncFS{s.dirs[0].lock}
	appendToEach(t, logs[:1], "v")
	r.reset()
	require.NoError(t, s.Close(1))
	require.Empty(t, r.paths[vfstest.OpSyncFS])
	require.Equal(t, r.count("/t-0", vfstest.OpSync, vfstest.OpSyncDir),
		r.count("/t-", vfstest.OpSync, vfstest.OpSyncDir))

	_, logs = openCountedLogs(t, r.mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone}))
	require.EqualValues(t, 4, logs[0].LogEndOffset())
}

func TestShutdownDoesNotLockOfflineLogsToCountThem(t *testing.T) {
	_, logs := openCountedLogs(t, vfstest.NewMem())
	appendToEach(t, logs, "v")
	require.NoError(t, logs[0].Close())
	logs[0].appendMu.Lock()
	defer logs[0].appendMu.Unlock()
	unsynced, _ := splitBySharedSync(logs)
	require.Equal(t, logs[1:], unsynced)
}

func TestPlacementUsesLogCounts(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := openTwoDirStore(t, mem)
	require.NoError(t, err)
	requireCounts := func(want ...int64) {
		t.Helper()
		require.Equal(t, want, []int64{s.dirs[0].logCount.Load(), s.dirs[1].logCount.Load()})
	}
	l, err := s.Create(movedTP, UUID{1}, movedConfig())
	require.NoError(t, err)
	requireCounts(1, 0)
	m := &moveHarness{t: t, s: s, l: l}
	m.append(1)
	m.move(otherDir(l.Dir()))
	requireCounts(0, 1)
	require.NoError(t, s.MarkStray(movedTP))
	requireCounts(0, 0)
	require.NoError(t, s.Close(1))

	s, err = openTwoDirStore(t, mem)
	require.NoError(t, err)
	require.NoError(t, s.RestoreStray(movedTP, UUID{1}))
	requireCounts(0, 1)
	for partition := range int32(4) {
		_, err := s.Create(TopicPartition{Topic: "placed", Partition: partition}, UUID{2}, movedConfig())
		require.NoError(t, err)
	}
	requireCounts(3, 2)
	require.NoError(t, s.Delete(movedTP))
	requireCounts(3, 1)
	require.NoError(t, s.Close(1))

	s, err = openTwoDirStore(t, mem)
	require.NoError(t, err)
	requireCounts(3, 1)
	s.dirs[1].logCount.Add(3) // A scan of the logs would still select the second directory.
	l, err = s.Create(movedTP, UUID{3}, movedConfig())
	require.NoError(t, err)
	require.Same(t, s.dirs[0], l.logDir())
	require.NoError(t, s.Close(1))
}

// appendInEpoch appends a batch of two records to each log, in the given leader epoch.
func appendInEpoch(t *testing.T, logs []*Log, epoch int32) {
	t.Helper()
	for _, l := range logs {
		require.NoError(t, l.AssignEpoch(epoch, l.LogEndOffset()))
		_, err := l.Append(testBatch(t, 2, 1000+l.LogEndOffset(), "v"), epoch, OriginClient, -1)
		require.NoError(t, err)
	}
}

func epochsPath(l *Log) string { return l.path().get() + "/" + layout.EpochsFile }

// requireSavedEpochs checks the leader epoch checkpoints as they would be after a power failure.
func requireSavedEpochs(t *testing.T, mem *vfstest.Mem, logs []*Log, want epochs.Entries) {
	t.Helper()
	crashed := mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone})
	for _, l := range logs {
		saved, err := epochs.LoadCache(crashed, epochsPath(l))
		require.NoError(t, err)
		require.Equal(t, want, saved.Entries(), l.tp)
	}
}

func TestShutdownReplacesEpochCheckpointOnlyIfItLosesEntries(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	s, logs := openCountedLogs(t, r)
	appendInEpoch(t, logs, 0)
	require.NoError(t, s.Close(1))

	s, logs = openCountedLogs(t, r)
	s.syncFSThreshold = 0
	appendInEpoch(t, logs, 1)
	logs[0].epochs.TruncateFromStartInMemory(2)
	r.reset()
	require.NoError(t, s.Close(1))
	require.Equal(t, 1, r.count("/t-0/", vfstest.OpRename))
	require.Equal(t, 1, r.count("/t-", vfstest.OpRename))
	requireSavedEpochs(t, r.mem, logs[:1], epochs.Entries{{Epoch: 1, StartOffset: 2}})
	requireSavedEpochs(t, r.mem, logs[1:], epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}})
}

func TestRecoveryLeavesUnflushedEpochsToNextFlush(t *testing.T) {
	mem := vfstest.NewMem()
	s, logs := openCountedLogs(t, mem)
	appendInEpoch(t, logs[1:], 0) // The first log gets no checkpoint file.
	require.NoError(t, s.Close(1))
	_, logs = openCountedLogs(t, mem)
	appendInEpoch(t, logs, 1)

	for range 2 { // The second recovery must find the epochs again.
		mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
		r := newOpRecorder(mem)
		s, logs = openCountedLogs(t, r)
		require.Zero(t, r.count("/t-", vfstest.OpSync, vfstest.OpSyncDir, vfstest.OpRename))
		require.Zero(t, r.count(layout.EpochsFile, vfstest.OpWrite))
		require.Equal(t, epochs.Entries{{Epoch: 1, StartOffset: 0}}, logs[0].epochs.Entries())
		require.Equal(t, epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}},
			logs[1].epochs.Entries())
	}
	require.NoError(t, logs[1].Flush())
	requireSavedEpochs(t, mem, logs[1:2], epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}})
	s.syncFSThreshold = 0
	require.NoError(t, s.Close(1))
	requireSavedEpochs(t, mem, logs[:1], epochs.Entries{{Epoch: 1, StartOffset: 0}})
	requireSavedEpochs(t, mem, logs[1:], epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}})
}

func TestRecoveryPersistsEpochsBelowRecoveryPoint(t *testing.T) {
	mem := vfstest.NewMem()
	s, logs := openCountedLogs(t, mem)
	appendInEpoch(t, logs, 0)
	appendInEpoch(t, logs, 1)
	require.NoError(t, s.Close(1))
	_, logs = openCountedLogs(t, mem)
	appendInEpoch(t, logs, 2)
	require.NoError(t,
		layout.WriteAtomic(mem, epochsPath(logs[0]), epochs.Entries{{Epoch: 0, StartOffset: 0}}.Format()))

	mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	_, logs = openCountedLogs(t, mem)
	requireSavedEpochs(t, mem, logs[:1], epochs.Entries{
		{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}, {Epoch: 2, StartOffset: 4},
	})
}
