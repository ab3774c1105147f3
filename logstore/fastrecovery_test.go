package logstore

import (
	"io/fs"
	"math"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
)

// logState holds the state that a log derives from its batches.
type logState struct {
	end, unstable int64
	epochs        epochs.Entries
	producers     []ActiveProducer
	aborted       []AbortedTxn
	newest        TimestampedOffset
	batches       int
}

func captureLogState(t *testing.T, l *Log) (s logState) {
	t.Helper()
	var err error
	s.end, s.unstable, s.epochs, s.producers = l.LogEndOffset(),
		l.unstable.Load().FirstUnstableOffset(l.HighWatermark()), l.epochs.Entries(), l.ActiveProducers()
	s.aborted, err = l.abortedTxns(0, fixedUpperBound(math.MaxInt64))
	require.NoError(t, err)
	s.newest, err = l.MaxTimestamp(nil)
	require.NoError(t, err)
	s.batches = len(readAll(t, l))
	return s
}

// The test opens the same random logs with fast recovery and with full recovery.
func TestFastRecoveryMatchesFullRecovery(t *testing.T) {
	seeds := testtier.Sized[uint64]{Quick: 4, CI: 15}.Get(t)
	for seed := range seeds {
		w := newCompactionHarness(t, seed)
		w.s.scheduler.stop()
		for range 60 {
			w.step()
			switch w.r.IntN(12) {
			case 0:
				require.NoError(t, w.l.saveRecoveryState(1))
			case 1:
				require.NoError(t, w.l.AssignEpoch(w.l.LatestEpoch()+1, w.l.LogEndOffset()))
			case 2:
				require.NoError(t, w.l.Flush())
			}
		}
		want := captureLogState(t, w.l)
		for _, full := range []bool{false, true} {
			clone := w.fs.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
			if full {
				require.NoError(t, clone.Remove("/d/"+runningMarkerFile))
			}
			x := *w
			x.openStore(clone)
			require.Equal(t, !full, x.s.dirs[0].writesIntact)
			x.l.SetHighWatermark(w.l.HighWatermark())
			got := captureLogState(t, x.l)
			require.Equal(t, want.epochs.TruncateFromEnd(want.end), got.epochs, "seed %d, full %t", seed, full)
			got.epochs = want.epochs
			require.Equal(t, want, got, "seed %d, full %t", seed, full)
			require.NoError(t, x.s.Close(1))
			verifyPartitionDir(t, clone, "/d/compacted-0")
		}
	}
}

// readCountingFS counts the bytes read from its files.
type readCountingFS struct {
	vfs.FS
	bytes atomic.Int64
}

type readCountingFile struct {
	vfs.File
	fs *readCountingFS
}

func (r *readCountingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := r.FS.OpenFile(name, flag, perm)
	return readCountingFile{f, r}, err
}

func (r *readCountingFS) ReadFile(name string) ([]byte, error) {
	b, err := r.FS.ReadFile(name)
	r.bytes.Add(int64(len(b)))
	return b, err
}

func (f readCountingFile) ReadAt(b []byte, off int64) (int, error) {
	f.fs.bytes.Add(int64(len(b)))
	return f.File.ReadAt(b, off)
}

// After a power failure, or in a copied directory, recovery must still read the entire log.
func TestFastRecoveryReadsOnlyLogTail(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	c := Config{SegmentBytes: 3 << 20}
	l, err := s.Create(crashTP, UUID{1}, c)
	require.NoError(t, err)
	s.scheduler.stop()
	batch := testBatch(t, 1, 1000, strings.Repeat("v", 100_000))
	for i := range 80 {
		_, err := l.Append(batch, int32(i/30), OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, l.saveRecoveryState(1<<20))
	}
	size := l.SizeBytes()
	read := func(disk *vfstest.Mem) int64 {
		t.Helper()
		counter := &readCountingFS{FS: disk}
		s, err := testStore(t, counter, Options{DefaultConfig: c})
		require.NoError(t, err)
		l := s.Log(crashTP)
		require.NoError(t, l.checkOnline())
		require.EqualValues(t, 80, l.LogEndOffset())
		require.EqualValues(t, 2, l.LatestEpoch())
		require.EqualValues(t, 1, l.EpochAt(35))
		bytes := counter.bytes.Load()
		require.NoError(t, s.Close(1))
		return bytes
	}
	killed := vfstest.CrashOptions{Unsynced: vfstest.KeepAll}
	require.Less(t, read(mem.CrashClone(killed)), int64(3<<20),
		"only the tail and the headers near epoch changes should be read")

	restored := mem.CrashClone(killed)
	marker, err := restored.ReadFile("/d/" + runningMarkerFile)
	require.NoError(t, err)
	require.NoError(t, restored.Remove("/d/"+runningMarkerFile))
	writeTestFile(t, restored, "/d/"+runningMarkerFile, marker) // Simulate a restore from backup.
	require.GreaterOrEqual(t, read(restored), size)

	require.NoError(t, l.Flush())
	require.GreaterOrEqual(t, read(mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone})), size)
}

// Leader epochs are checkpointed only on flush, so the file can be stale or missing.
func TestFastRecoveryFindsLeaderEpochsWithoutFullScan(t *testing.T) {
	for _, flushAt := range []int{-1, 200} {
		mem := vfstest.NewMem()
		s, err := testStore(t, mem, Options{})
		require.NoError(t, err)
		s.scheduler.stop()
		l, err := s.Create(crashTP, UUID{1}, Config{})
		require.NoError(t, err)
		batch := testBatch(t, 1, 1000, strings.Repeat("v", 4000))
		for i := range 1000 {
			epoch := int32(3 + i/300)
			if i >= 950 {
				epoch = 9
			}
			_, err := l.Append(batch, epoch, OriginClient, -1)
			require.NoError(t, err)
			if i == flushAt {
				require.NoError(t, l.Flush())
				require.NoError(t, s.checkpointAll(layout.RecoveryPointFile))
			}
		}
		require.NoError(t, l.saveRecoveryState(1))
		counter := &readCountingFS{FS: mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})}
		s, err = testStore(t, counter, Options{})
		require.NoError(t, err)
		require.Less(t, counter.bytes.Load(), int64(100_000), "recovery should read a small part of the 4 MB segment")
		require.Equal(t, epochs.Entries{
			{Epoch: 3, StartOffset: 0}, {Epoch: 4, StartOffset: 300}, {Epoch: 5, StartOffset: 600},
			{Epoch: 6, StartOffset: 900}, {Epoch: 9, StartOffset: 950},
		}, s.Log(crashTP).epochs.Entries())
		require.NoError(t, s.Close(1))
	}
}

// The epochs found during recovery belong to records that the log reset discards.
func TestLogResetDuringRecoveryClearsLeaderEpochs(t *testing.T) {
	mem, _, ends := crashWithFourBatches(t, 0)
	clone := mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	data, err := clone.ReadFile(firstSegmentPath)
	require.NoError(t, err)
	writeTestFile(t, clone, firstSegmentPath, data[:ends[0]])
	logStarts := layout.FormatOffsets(map[TopicPartition]int64{crashTP: 5})
	require.NoError(t, layout.WriteAtomic(clone, "/d/"+layout.LogStartFile, logStarts))
	s, err := testStore(t, clone, Options{})
	require.NoError(t, err)
	require.EqualValues(t, 5, s.Log(crashTP).LogEndOffset())
	require.Empty(t, s.Log(crashTP).epochs.Entries())
	require.NoError(t, s.Close(1))
}

// Full recovery must run again even if the broker was only killed in between.
func TestCorruptLogForcesFullRecoveryOnRestart(t *testing.T) {
	mem, data, ends := crashWithFourBatches(t, 4)
	data[ends[1]+70] ^= 1
	writeTestFile(t, mem, firstSegmentPath, data)
	for range 2 {
		s, err := testStore(t, mem, Options{})
		require.NoError(t, err)
		var corrupt *CorruptError
		require.ErrorAs(t, s.Log(crashTP).checkOnline(), &corrupt)
		_, err = mem.Stat("/d/" + runningMarkerFile)
		require.ErrorIs(t, err, fs.ErrNotExist)
		s.scheduler.stop()
		mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	}
}

// A synced segment is still lost if its directory entry is not synced.
func TestFlushAfterKillSyncsDirectoryEntries(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	s.scheduler.stop()
	_, err = l.Append(testBatch(t, 2, 1, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	require.NoError(t, l.Flush())
	require.NoError(t, s.checkpointAll(layout.RecoveryPointFile))
	l.SetConfig(Config{SegmentBytes: 150})
	_, err = l.Append(testBatch(t, 2, 1, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	require.Len(t, l.segments(), 2)

	mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	s, err = testStore(t, mem, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Log(crashTP).Flush())
	s, err = testStore(t, mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone}), Options{})
	require.NoError(t, err)
	require.EqualValues(t, 4, s.Log(crashTP).LogEndOffset())
	require.NoError(t, s.Close(1))
}
