package logstore

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
)

// syncs returns the number of flushes of the disk's cache that the recorded operations cost.
func (r *opRecorder) syncs() int {
	return r.count("", vfstest.OpSync, vfstest.OpSyncDir, vfstest.OpSyncFS)
}

// kill releases the directories and leaves all unsynced writes unsynced, unlike a CrashClone.
func (f *journalFixture) kill() {
	f.mu.Lock()
	f.fault = func(vfstest.Op, string, int) error { return syscall.EIO }
	f.mu.Unlock()
	f.store.dirs.unlock()
}

// restartOn returns a fixture for the logs of f, loaded from disk. rule may be nil.
func (f *journalFixture) restartOn(disk *vfstest.Mem, rule vfstest.FaultRule) *journalFixture {
	o := Options{DefaultConfig: Config{FlushMessages: 1, RetentionMs: -1, RetentionBytes: -1}}
	next := openJournalFixture(f.t, disk, rule, o)
	for _, l := range f.logs {
		next.logs = append(next.logs, next.store.Log(l.tp))
	}
	return next
}

func newDisk(isSyncFSSelective bool) *vfstest.Mem {
	disk := vfstest.NewMem()
	disk.IsSyncFSSelective = isSyncFSSelective
	return disk
}

// syncCases covers each way to sync many logs.
var syncCases = []struct {
	name         string
	isSelective  bool
	logs         int32
	replay, stop int
}{
	// A start also syncs the log directory once. A stop includes one rolled segment, and writes two
	// checkpoints and the marker with five syncs.
	{name: "each file", logs: 3, replay: 3*3 + 1 + 1, stop: 3*5 + 4 + 1 + 5},
	{name: "syncfs", logs: syncFSThreshold + 1, replay: 1 + syncFSThreshold + 1 + 1, stop: 1 + 5},
	{name: "selective", isSelective: true, logs: 3, replay: 1 + 1, stop: 1 + 5},
}

func TestStartAfterCrashSyncsEachLogOnlyInReplay(t *testing.T) {
	for _, c := range syncCases {
		for _, crash := range []string{"kill", "power failure"} {
			t.Run(c.name+"/"+crash, func(t *testing.T) {
				f := openJournalFixture(t, newDisk(c.isSelective), nil, Options{})
				f.createLogs(c.logs)
				f.produce("a")
				disk := f.cutPower()
				if crash == "kill" {
					f.kill()
					disk = f.disk
				}

				f = f.restartOn(disk, nil)
				require.Equal(t, crash == "kill", f.store.dirs[0].writesIntact)
				require.Len(t, f.synced, c.replay)
				for _, l := range f.logs {
					require.EqualValues(t, 1, l.AcknowledgeableEnd())
					require.False(t, l.NeedsFlush(1))
				}
				f.requireRecovered(f.cutPower())
				require.Equal(t, []string{"/d/.journal-0"}, f.produce("b"))
				f.requireRecovered(f.cutPower())
			})
		}
	}
}

func TestCheckpointAdvancesRecoveryPointOfIdleReplayedLog(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	f = f.restartOn(f.cutPower(), nil)
	require.Zero(t, f.logs[0].recoveryPoint.Load())
	f.store.checkpointJournals(time.Time{})
	require.EqualValues(t, 1, f.logs[0].recoveryPoint.Load())
	f.synced = nil
	f.store.checkpointJournals(time.Time{})
	require.Empty(t, f.synced)
}

func TestLogThatReplayHasNotMadeDurableSyncsItsOwnFiles(t *testing.T) {
	appendUnacknowledged := func(f *journalFixture) {
		_, err := f.logs[0].Append(testBatch(t, 1, 1, "unacknowledged"), 0, OriginClient, -1)
		require.NoError(t, err)
	}
	for name, change := range map[string]func(*journalFixture){
		"later segment": func(f *journalFixture) {
			require.NoError(t, f.logs[0].roll(1))
			appendUnacknowledged(f)
		},
		"removed segment": func(f *journalFixture) {
			writeTestFile(t, f.disk, "/d/t-0/"+layout.SegmentFileName(2, layout.LogSuffix), nil)
		},
		"torn tail": func(f *journalFixture) {
			writeAt(t, f.disk, firstSegment, f.logs[0].SizeBytes(), []byte("torn"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newJournalFixture(t, 1, Options{})
			f.produce("a")
			change(f)
			f.kill()
			f = f.restartOn(f.disk, nil)
			require.Zero(t, f.logs[0].AcknowledgeableEnd())
			require.Contains(t, f.produce("b"), "/d/t-0")
			f.produce("c")
			f.requireRecovered(f.cutPower())
		})
	}
}

// The snapshot would make the retry of the lost batch look like a duplicate.
func TestSnapshotOfLostRecordsDoesNotReturnAfterSecondPowerFailure(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produceBatch(idempotentBatch(t, 7, 0))
	l := f.logs[0]
	lost := idempotentBatch(t, 7, int32(l.LogEndOffset()))
	_, err := l.Append(slices.Clone(lost), 0, OriginClient, -1)
	require.NoError(t, err)
	require.NoError(t, l.saveRecoveryState(0))
	// The kernel writes the snapshot before the segment.
	end := l.LogEndOffset()
	require.NoError(t, layout.SyncFile(f.disk, l.snapshots().path(end)))
	require.NoError(t, f.disk.SyncDir("/d/t-0"))
	require.NoError(t, f.disk.SyncDir("/d"))

	f = f.restartOn(f.cutPower(), nil)
	for f.logs[0].LogEndOffset() < end {
		f.produce("reuses an offset")
	}
	f = f.restartOn(f.cutPower(), nil)
	f.kill() // Fast recovery trusts the newest snapshot.
	f = f.restartOn(f.disk, nil)
	f.produceBatch(lost)
	require.Greater(t, f.logs[0].LogEndOffset(), end)
}

// The range would mark the records that reuse its offsets as damaged.
func TestCorruptRangeOfLostRecordsDoesNotReturnAfterSecondPowerFailure(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	l := f.logs[0]
	_, err := l.Append(testBatch(t, 1, 1, "lost"), 0, OriginClient, -1)
	require.NoError(t, err)
	l.recordCorruption(0, newCorruption(staleState, l.segments().active(), 1, 2, errEpoch))
	require.NoError(t, f.disk.SyncDir("/d"))

	f = f.restartOn(f.cutPower(), nil)
	require.EqualValues(t, 1, f.logs[0].LogEndOffset())
	f.produce("reuses an offset")
	f = f.restartOn(f.cutPower(), nil)
	require.EqualValues(t, 2, f.logs[0].LogEndOffset())
	require.Empty(t, f.logs[0].corruption.list())
}

// The in-memory disk keeps no data beyond the end of a file, so this test checks the order of the operations.
func TestReplayDurablyErasesStaleDataBeyondEndOfSegment(t *testing.T) {
	f := newJournalFixture(t, 1, Options{})
	f.produce("a")
	var ops []vfstest.Op
	f.restartOn(f.cutPower(), func(op vfstest.Op, name string, _ int) error {
		if name == firstSegment && (op == vfstest.OpTruncate || op == vfstest.OpSync) {
			ops = append(ops, op)
		}
		return nil
	})
	require.Equal(t, []vfstest.Op{vfstest.OpTruncate, vfstest.OpSync}, ops[:2])
}

// syncfs need not report that the kernel has failed to write one file.
func TestReplayKeepsJournalIfOnlySegmentReportsWritebackError(t *testing.T) {
	f := newJournalFixture(t, syncFSThreshold+1, Options{})
	f.produce("a")
	f.kill()
	failing := vfstest.Faulty(f.disk, vfstest.FailNth(vfstest.OpSync, firstSegment, 1, false, syscall.EIO))
	_, err := testStore(t, failing, Options{ManualScheduling: true})
	require.ErrorIs(t, err, syscall.EIO)
	require.Positive(t, journalSize(t, f.disk))
}

// The second process is killed too, so that a power failure meets the unsynced writes of both.
func TestPowerFailureAtEveryStepAfterKillKeepsAcknowledgedRecords(t *testing.T) {
	for _, isSelective := range []bool{false, true} {
		f := openJournalFixture(t, newDisk(isSelective), nil, Options{})
		f.createLogs(2)
		f.produce("a")
		require.NoError(t, f.logs[0].Flush())
		type crash struct {
			step         string
			disk         *vfstest.Mem
			acknowledged int
		}
		var crashes []crash
		disk, acknowledged := f.disk, 1
		record := func(op vfstest.Op, name string, _ int) error {
			if op == vfstest.OpRead || op == vfstest.OpOpen {
				return nil
			}
			for _, unsynced := range []vfstest.Unsynced{vfstest.KeepNone, vfstest.KeepRandom} {
				clone := disk.CrashClone(vfstest.CrashOptions{Unsynced: unsynced, Seed: uint64(len(crashes))})
				crashes = append(crashes, crash{fmt.Sprint(op, " ", name), clone, acknowledged})
			}
			return nil
		}
		for range 2 {
			f.kill()
			f = f.restartOn(disk, record)
			f.produce("b")
			acknowledged++
		}
		want := readAll(t, f.logs[0])
		require.NoError(t, f.store.Close(1))
		for _, c := range append(crashes, crash{"the end", f.cutPower(), acknowledged}) {
			s := reopenStore(t, c.disk)
			for _, l := range f.logs {
				got := readAll(t, s.Log(l.tp))
				require.GreaterOrEqual(t, len(got), c.acknowledged, "before %s", c.step)
				require.Equal(t, want[:len(got)], got, "before %s", c.step)
				require.Equal(t, l.topicID, s.Log(l.tp).TopicID(), "before %s", c.step)
			}
		}
	}
}

func TestShutdownSharesSyncsAndLeavesAllFilesDurable(t *testing.T) {
	for _, c := range syncCases {
		t.Run(c.name, func(t *testing.T) {
			f := openJournalFixture(t, newDisk(c.isSelective), nil, Options{})
			f.createLogs(c.logs)
			f.produce("a")
			require.NoError(t, f.logs[0].roll(1))
			appendToEach(t, f.logs[:1], "b")
			want := readAll(t, f.logs[0])
			f.synced = nil
			require.NoError(t, f.store.Close(1))
			require.Len(t, f.synced, c.stop, "%v", f.synced)
			disk := f.cutPower()
			for _, l := range f.logs {
				verifyPartitionDir(t, disk, l.path().get())
			}
			s := reopenStore(t, disk)
			require.True(t, s.dirs[0].hadCleanShutdown)
			require.Equal(t, want, readAll(t, s.Log(f.logs[0].tp)))
		})
	}
}

func TestSharedSyncOfShutdownDoesNotCoverFailedSync(t *testing.T) {
	f := openJournalFixture(t, newDisk(true), nil, Options{})
	f.createLogs(1)
	f.produce("a")
	f.fault = vfstest.FailNth(vfstest.OpSync, firstSegment, 1, false, syscall.ENOSPC)
	require.ErrorIs(t, f.logs[0].Flush(), ErrDiskFull)
	f.synced = nil
	require.NoError(t, f.store.Close(1))
	require.Contains(t, f.synced, firstSegment)
}

func TestNewLogsShareSyncOfLogDirectory(t *testing.T) {
	f := newJournalFixture(t, 3, Options{})
	large := strings.Repeat("v", maxJournalEntryBytes)
	countLogDir := func(synced []string) int {
		return len(slices.DeleteFunc(synced, func(path string) bool { return path != "/d" }))
	}
	require.Equal(t, 1, countLogDir(f.produce(large)))
	f.createLogs(1)
	require.Equal(t, 1, countLogDir(f.produce(large)))
	f.requireRecovered(f.cutPower())
}

// blockedRenameFS blocks the first rename after isArmed is set, until resume is closed.
type blockedRenameFS struct {
	vfs.FS
	isArmed         atomic.Bool
	blocked, resume chan struct{}
}

func (b *blockedRenameFS) Rename(from, to string) error {
	if b.isArmed.Swap(false) {
		close(b.blocked)
		<-b.resume
	}
	return b.FS.Rename(from, to)
}

func TestCreationWaitsOnlyForCheckpointThatListsItsPartition(t *testing.T) {
	disk := &blockedRenameFS{FS: vfstest.NewMem(), blocked: make(chan struct{}), resume: make(chan struct{})}
	s, logs := openCountedLogs(t, disk)
	appendToEach(t, logs, "v")
	logs[0].SetHighWatermark(2)
	disk.isArmed.Store(true)
	var wg sync.WaitGroup
	wg.Go(func() { s.checkpointPeriodically(layout.HighWatermarkFile) })
	<-disk.blocked
	_, err := s.Create(TopicPartition{Topic: "new"}, UUID{2}, Config{})
	require.NoError(t, err)

	require.NoError(t, s.Delete(logs[0].tp))
	require.True(t, s.dirs[0].mayHaveCheckpointEntry(layout.HighWatermarkFile, logs[0].tp))
	close(disk.resume)
	_, err = s.Create(logs[0].tp, UUID{3}, Config{})
	require.NoError(t, err)
	wg.Wait()
	offsets, err := layout.ReadOffsets(disk, filepath.Join("/d", layout.HighWatermarkFile))
	require.NoError(t, err)
	require.NotContains(t, offsets, logs[0].tp)
}

func TestStandaloneLogSyncsOnlyWhatRecoveryCannotRebuild(t *testing.T) {
	r := newOpRecorder(vfstest.NewMem())
	o := LogOptions{FS: r, Dir: "/m-0", TopicPartition: TopicPartition{Topic: "m"}, TopicID: UUID{1}}
	// The first run also syncs the parent and partition.metadata.
	for epoch, wantSyncs := range []int{5, 3, 3} {
		r.reset()
		l, err := OpenLog(t.Context(), o)
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 20, 1, "r"), int32(epoch), OriginRaft, -1)
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.Equal(t, wantSyncs, r.syncs(), "%v", r.paths)
	}

	want := epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 20}, {Epoch: 2, StartOffset: 40}}
	// Apache Kafka may open the directory next, and does not start with a torn file.
	saved, err := epochs.LoadCache(r.mem.CrashClone(vfstest.CrashOptions{}), "/m-0/"+layout.EpochsFile)
	require.NoError(t, err)
	require.Equal(t, want, saved.Entries())

	torn := epochs.Entries{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 20}, {Epoch: 2, StartOffset: 24}}
	for _, content := range [][]byte{nil, want[:1].Format(), torn.Format(), []byte("0\n3\n0 0\n")} {
		crashed := r.mem.CrashClone(vfstest.CrashOptions{})
		require.NoError(t, layout.WriteInPlace(crashed, "/m-0/"+layout.EpochsFile, content, false))
		id, err := layout.ReadPartitionMetadata(crashed, o.Dir)
		require.NoError(t, err)
		require.Equal(t, o.TopicID, id)
		o.FS = crashed
		l, err := OpenLog(t.Context(), o)
		require.NoError(t, err)
		require.EqualValues(t, 60, l.LogEndOffset())
		require.Equal(t, want, l.epochs.Entries())
	}
}
