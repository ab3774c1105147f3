package logstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

const firstSegmentPath = "/d/crash-0/00000000000000000000.log"

// crashWithFourBatches returns the file system of a killed broker whose log has four batches. The
// first flushed batches are synced and checkpointed.
func crashWithFourBatches(t testing.TB, flushed int) (fs *vfstest.Mem, data []byte, ends []int) {
	t.Helper()
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{IndexIntervalBytes: 100})
	require.NoError(t, err)
	for i := range 4 {
		_, err := l.Append(testBatch(t, 2, int64(1000+i), "v"), 3, OriginClient, -1)
		require.NoError(t, err)
		ends = append(ends, int(l.SizeBytes()))
		if i+1 == flushed {
			require.NoError(t, l.Flush())
			require.NoError(t, s.checkpointAll(layout.RecoveryPointFile))
		}
	}
	s.scheduler.stop()
	mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	data, err = mem.ReadFile(firstSegmentPath)
	require.NoError(t, err)
	return mem, data, ends
}

func writeTestFile(t testing.TB, fs vfs.FS, path string, data []byte) {
	t.Helper()
	f, err := fs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	require.NoError(t, err)
	_, err = f.WriteAt(data, 0)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// recoveryOutcome reopens the log and returns "identical", "truncated" (online but different from
// the original) or "offline". An offline log's file must be unchanged.
func recoveryOutcome(t testing.TB, fs vfs.FS, original, corrupted []byte) (result string, end int64) {
	t.Helper()
	s, err := testStore(t, fs, Options{DefaultConfig: Config{IndexIntervalBytes: 100}})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(1)) }()
	l := s.Log(crashTP)
	require.NotNil(t, l)
	now, err := fs.ReadFile(firstSegmentPath)
	require.NoError(t, err)
	if err := l.checkOnline(); err != nil {
		require.ErrorIs(t, err, ErrStorage)
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.Equal(t, filepath.FromSlash(firstSegmentPath), corrupt.File)
		require.True(t, bytes.Equal(corrupted, now), "an offline log was changed")
		return "offline", 0
	}
	require.NotPanics(t, func() { readAll(t, l) })
	if bytes.Equal(now, original) {
		return "identical", l.LogEndOffset()
	}
	return "truncated", l.LogEndOffset()
}

// The test corrupts each byte of a log in turn. Recovery may truncate only the unflushed last
// batch.
func TestRecoveryNeverSilentlyTruncatesCorruption(t *testing.T) {
	flushedCounts := testtier.Sized[[]int]{Quick: []int{2}, CI: []int{0, 2, 4}}.Get(t)
	for _, flushed := range flushedCounts {
		mem, data, ends := crashWithFourBatches(t, flushed)
		for pos := range data {
			fs := mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
			corrupt := bytes.Clone(data)
			corrupt[pos] ^= 0x41
			writeTestFile(t, fs, firstSegmentPath, corrupt)
			result, end := recoveryOutcome(t, fs, data, corrupt)
			inLast := pos >= ends[2]
			switch field := pos - batchStartPosition(ends, pos); {
			case field >= 12 && field < 16:
				// The leader epoch is outside the checksum: the batch is valid with another epoch.
				require.Equal(t, "truncated", result)
				require.EqualValues(t, 8, end)
			case field < 8 && inLast && result == "truncated":
				require.Greater(t, end, int64(8),
					"byte %d: a higher base offset is valid because the CRC does not cover it", pos)
			case field < 8:
				require.Equal(t, "offline", result, "byte %d: decreasing offsets are corruption", pos)
			case inLast && flushed < 4:
				require.Equal(t, "truncated", result, "byte %d of the unsynced tail", pos)
				require.EqualValues(t, 6, end)
			default:
				require.Equal(t, "offline", result, "byte %d, %d batches flushed", pos, flushed)
			}
		}
	}
}

func batchStartPosition(ends []int, pos int) int {
	start := 0
	for _, end := range ends {
		if end <= pos {
			start = end
		}
	}
	return start
}

func TestTruncatedFileLosesOnlyItsUnsyncedTail(t *testing.T) {
	flushedCounts := testtier.Sized[[]int]{Quick: []int{2}, CI: []int{0, 2, 4}}.Get(t)
	for _, flushed := range flushedCounts {
		mem, data, ends := crashWithFourBatches(t, flushed)
		for size := range data {
			fs := mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
			writeTestFile(t, fs, firstSegmentPath, data[:size])
			result, end := recoveryOutcome(t, fs, data, data[:size])
			completeBatches := 0
			for _, e := range ends {
				if e <= size {
					completeBatches++
				}
			}
			if completeBatches < flushed {
				require.Equal(t, "offline", result, "truncated at %d", size)
				continue
			}
			require.Equal(t, "truncated", result, "truncated at %d", size)
			require.EqualValues(t, 2*completeBatches, end)
		}
	}
}

func TestIndexesSnapshotsAndEpochFileAreRebuilt(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	c := Config{IndexIntervalBytes: 100, SegmentBytes: 1500}
	l, err := s.Create(crashTP, UUID{1}, c)
	require.NoError(t, err)
	for i := range 40 {
		_, err := l.Append(testBatch(t, 2, int64(1000+i), "v"), int32(i/10), OriginClient, -1)
		require.NoError(t, err)
	}
	require.NoError(t, s.Close(1))
	original := verifyPartitionDir(t, mem, "/d/crash-0")
	entries, err := mem.ReadDir("/d/crash-0")
	require.NoError(t, err)
	for _, clean := range []bool{true, false} {
		for _, e := range entries {
			_, suffix, ok := layout.ParseSegmentFileName(e.Name())
			if suffix == layout.LogSuffix || !ok && e.Name() != layout.EpochsFile {
				continue
			}
			for _, garbage := range [][]byte{nil, []byte("garbage that is no index at all!!"), {}} {
				if clean && len(garbage) == 0 && garbage != nil && suffix != layout.SnapshotSuffix {
					continue // An empty index is a valid sparse index.
				}
				fs := mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
				path := "/d/crash-0/" + e.Name()
				if garbage == nil {
					require.NoError(t, fs.Remove(path))
				} else {
					writeTestFile(t, fs, path, garbage)
				}
				if !clean {
					require.NoError(t, layout.RemoveCleanShutdown(fs, "/d"))
					require.NoError(t, fs.Remove("/d/"+layout.RecoveryPointFile))
				}
				s, err := testStore(t, fs, Options{DefaultConfig: c})
				require.NoError(t, err)
				l := s.Log(crashTP)
				require.NoError(t, l.checkOnline(), path)
				require.EqualValues(t, 80, l.LogEndOffset(), path)
				require.Len(t, readAll(t, l), 40)
				require.EqualValues(t, 3, l.LatestEpoch(), path)
				require.EqualValues(t, 1, l.EpochAt(25), path)
				found, err := l.OffsetForTimestamp(1015, 80, nil)
				require.NoError(t, err)
				require.EqualValues(t, 29, found.Offset, path)
				require.NoError(t, s.Close(1))
				if !clean {
					require.Len(t, verifyPartitionDir(t, fs, "/d/crash-0"), len(original))
				}
			}
		}
	}
}

func FuzzRecoverSegment(f *testing.F) {
	_, data, ends := crashWithFourBatches(f, 0)
	f.Add(data)
	f.Add(data[:ends[2]+30])
	f.Add(append(bytes.Clone(data[:ends[1]]), data...))
	f.Add([]byte{})
	f.Add(make([]byte, 300))
	f.Fuzz(func(t *testing.T, b []byte) {
		fs := vfstest.NewMem()
		require.NoError(t, fs.MkdirAll("/d/t-0", 0o755))
		writeTestFile(t, fs, "/d/t-0/00000000000000000000.log", b)
		l, err := OpenLog(t.Context(), LogOptions{
			FS:             fs,
			Dir:            "/d/t-0",
			TopicPartition: TopicPartition{Topic: "t", Partition: 0},
		})
		now, rerr := fs.ReadFile("/d/t-0/00000000000000000000.log")
		require.NoError(t, rerr)
		if err != nil {
			var corrupt *CorruptError
			require.True(t, errors.As(err, &corrupt), "%v", err)
			require.True(t, bytes.Equal(b, now))
			return
		}
		require.True(t, bytes.HasPrefix(b, now))
		next := int64(0)
		require.NoError(t, l.Batches(0, l.LogEndOffset(), func(batch protocol.Batch) error {
			require.GreaterOrEqual(t, batch.BaseOffset(), next)
			next = batch.NextOffset()
			return nil
		}))
		require.Equal(t, l.LogEndOffset(), next)
		require.NoError(t, l.Close())
	})
}

// The test follows the repair steps in CorruptError.Remedy.
func TestManualRepairOfCorruptLogPreservesValidPrefix(t *testing.T) {
	mem, data, ends := crashWithFourBatches(t, 4)
	data[ends[1]+70] ^= 1
	writeTestFile(t, mem, firstSegmentPath, data)
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	var corrupt *CorruptError
	require.ErrorAs(t, s.Log(crashTP).checkOnline(), &corrupt)
	require.NoError(t, s.Close(1))
	require.EqualValues(t, ends[1], corrupt.Position)

	writeTestFile(t, mem, corrupt.File, data[:corrupt.Position])
	require.NoError(t, mem.Remove("/d/"+layout.RecoveryPointFile))
	s, err = testStore(t, mem, Options{})
	require.NoError(t, err)
	l := s.Log(crashTP)
	require.NoError(t, l.checkOnline())
	require.Equal(t, corrupt.Offset, l.LogEndOffset())
	require.NoError(t, s.Close(2))
}

// Periodic tasks must tolerate a corrupt log, which has no segments.
func TestPeriodicTasksTolerateCorruptLog(t *testing.T) {
	fs, data, ends := crashWithFourBatches(t, 0)
	data[ends[1]+70]++
	writeTestFile(t, fs, firstSegmentPath, data)
	s, err := testStore(t, fs, Options{DefaultConfig: Config{IndexIntervalBytes: 100}})
	require.NoError(t, err)
	require.Error(t, s.Log(crashTP).CheckOnline())
	s.scheduler.stop()
	for i := range s.scheduler.tasks {
		s.scheduler.tasks[i].fn(s.opts.Clock.Now())
	}
}

func TestValidPrefixEndsBeforeBatchWhoseRaisedOffsetCausesOverlap(t *testing.T) {
	mem, data, ends := crashWithFourBatches(t, 4)
	data[ends[0]+6] ^= 1 // Raises the base offset of the second batch by 256.
	writeTestFile(t, mem, firstSegmentPath, data)
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	var corrupt *CorruptError
	require.ErrorAs(t, s.Log(crashTP).checkOnline(), &corrupt)
	require.NoError(t, s.Close(1))
	require.EqualValues(t, ends[0], corrupt.Position)
}
