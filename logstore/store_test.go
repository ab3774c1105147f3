package logstore

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

// One appender, retention and several readers run concurrently with a small file cache.
func TestReadersSeeOnlyCompleteBatchesDuringAppends(t *testing.T) {
	s, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}, NodeID: 1, OpenFiles: 2})
	require.NoError(t, err)
	l, err := s.Create(TopicPartition{Topic: "t", Partition: 0}, UUID{1}, Config{
		SegmentBytes:       4000,
		IndexIntervalBytes: 100,
		CleanupDelete:      true,
		RetentionBytes:     20000,
		RetentionMs:        -1,
		FileDeleteDelay:    time.Millisecond,
	})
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
				}
				checkRandomRead(t, l, r)
			}
		})
	}
	count := testtier.Size{Quick: 400, CI: 1500}.Get(t)
	for i := range count {
		info, err := l.Append(testBatch(t, 1+i%4, int64(i), "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		l.SetHighWatermark(info.LastOffset + 1)
		if i%50 == 0 {
			require.NoError(t, l.DeleteOldSegments())
			require.NoError(t, l.Flush())
		}
	}
	close(stop)
	wg.Wait()
	require.NoError(t, s.Close(1))
	require.LessOrEqual(t, s.files.open, 2)
}

func checkRandomRead(t *testing.T, l *Log, r *rand.Rand) {
	start, end := l.LogStartOffset(), l.HighWatermark()
	if end <= start {
		return
	}
	offset := start + r.Int64N(end-start)
	upTo := offset + 1 + r.Int64N(end-offset)
	res, err := l.Read(ReadOptions{Offset: offset, UpTo: upTo, MaxBytes: int32(r.IntN(3000)), MinOneBatch: true})
	if errors.Is(err, ErrOffsetOutOfRange) && offset < l.LogStartOffset() {
		return // Retention deleted the offset concurrently.
	}
	if err != nil {
		t.Errorf("reading %d: %v", offset, err)
		return
	}
	if res.Records == nil {
		if offset >= l.LogStartOffset() {
			t.Errorf("no records at offset %d, below the high watermark %d", offset, end)
		}
		return
	}
	defer res.Records.Release()
	b, err := res.Records.AppendTo(nil)
	if err != nil {
		t.Errorf("reading %d: %v", offset, err)
		return
	}
	for first := true; ; first = false {
		batch, rest, err := protocol.NextBatch(b)
		if errors.Is(err, protocol.ErrShortBatch) && !first {
			return
		}
		switch {
		case err != nil:
			t.Errorf("at %d: %v", offset, err)
			return
		case !batch.CheckCRC(), batch.BaseOffset() >= upTo,
			first && (offset < batch.BaseOffset() || offset > batch.LastOffset()):
			t.Errorf("reading %d up to %d: batch %d to %d", offset, upTo, batch.BaseOffset(), batch.LastOffset())
			return
		}
		b = rest
	}
}

func TestFailedWriteTakesDirOfflineAndIsNotVisible(t *testing.T) {
	for _, op := range []vfstest.Op{vfstest.OpWrite, vfstest.OpSync} {
		mem := vfstest.NewMem()
		var errInjected error
		var mu sync.Mutex
		fs := vfstest.Faulty(mem, func(o vfstest.Op, name string, _ int) error {
			mu.Lock()
			defer mu.Unlock()
			if o == op {
				return errInjected
			}
			return nil
		})
		failed := make(chan string, 1)
		s, err := testStore(t, fs, Options{OnDirFailure: func(dir string, _ error) { failed <- dir }})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 2, 1, "a"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, l.Flush())
		mu.Lock()
		errInjected = vfstest.ErrTorn
		mu.Unlock()
		if _, err = l.Append(testBatch(t, 2, 1, "b"), 0, OriginClient, -1); op == vfstest.OpSync {
			require.NoError(t, err)
			err = l.Flush()
		}
		require.ErrorIs(t, err, ErrStorage)
		require.Equal(t, "/d", filepath.ToSlash(<-failed))
		mu.Lock()
		errInjected = nil // The directory must stay offline even if the disk recovers.
		mu.Unlock()
		_, err = l.Append(testBatch(t, 2, 1, "c"), 0, OriginClient, -1)
		require.ErrorIs(t, err, ErrStorage)
		require.ErrorIs(t, l.Flush(), ErrStorage)
		_, err = l.Read(ReadOptions{UpTo: 2, MaxBytes: 1000, MinOneBatch: true})
		require.ErrorIs(t, err, ErrStorage)
		if op == vfstest.OpWrite {
			require.EqualValues(t, 2, l.LogEndOffset())
		}
		_, err = s.Create(TopicPartition{Topic: "other", Partition: 0}, UUID{2}, Config{})
		require.ErrorIs(t, err, ErrStorage)
		require.Error(t, s.Close(1))

		s, err = testStore(t, mem, Options{})
		require.NoError(t, err)
		require.EqualValues(t, -1, s.PreviousBrokerEpoch(), "an offline directory must not get a clean shutdown marker")
		l = s.Log(crashTP)
		require.NoError(t, l.checkOnline())
		require.Contains(t, []int64{2, 4}, l.LogEndOffset())
		require.NoError(t, s.Close(1))
		verifyPartitionDir(t, mem, "/d/crash-0")
	}
}

func TestDeletedPartitionCanBeRecreatedImmediately(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{FileDeleteDelay: time.Hour})
	require.NoError(t, err)
	for range 10 {
		_, err = l.Append(testBatch(t, 1, 1, "a"), 0, OriginClient, -1)
		require.NoError(t, err)
	}
	require.NoError(t, l.Flush())
	l.SetHighWatermark(10)
	require.NoError(t, l.IncrementLogStartOffset(7))
	require.NoError(t, s.checkpointAll(layout.RecoveryPointFile, layout.LogStartFile, layout.HighWatermarkFile))
	r, err := l.Read(ReadOptions{Offset: 8, UpTo: 10, MaxBytes: 1000, MinOneBatch: true})
	require.NoError(t, err)
	require.NoError(t, s.Delete(crashTP))
	_, err = r.Records.AppendTo(nil)
	require.NoError(t, err, "a reader keeps the file of a deleted log")
	r.Records.Release()
	_, err = l.Append(testBatch(t, 1, 1, "a"), 0, OriginClient, -1)
	require.ErrorIs(t, err, ErrStorage)

	l, err = s.Create(crashTP, UUID{2}, Config{})
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 1, 1, "b"), 0, OriginClient, -1)
	require.NoError(t, err)
	mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	s, err = testStore(t, mem, Options{})
	require.NoError(t, err)
	l = s.Log(crashTP)
	require.NoError(t, l.checkOnline(), "the new log must not inherit the deleted log's checkpoints")
	require.Equal(t, UUID{2}, l.TopicID())
	require.EqualValues(t, 0, l.LogStartOffset())
	require.EqualValues(t, 1, l.LogEndOffset())
	require.Eventually(t, func() bool {
		entries, err := mem.ReadDir("/d")
		require.NoError(t, err)
		for _, e := range entries {
			if _, suffix, err := layout.ParseDirName(e.Name()); err == nil && suffix == layout.DeleteDirSuffix {
				return false
			}
		}
		return true
	}, time.Minute, time.Millisecond, "startup must remove directories deleted in the previous run")
	require.NoError(t, s.Close(1))
}

func TestOpenRejectsZooKeeperModeDirWithoutModifyingIt(t *testing.T) {
	used, empty := t.TempDir(), t.TempDir()
	require.NoError(t,
		os.WriteFile(filepath.Join(used, layout.MetaPropertiesFile), []byte("version=0\nbroker.id=1\n"), 0o600))
	_, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: []string{empty, used}, NodeID: 1})
	require.ErrorIs(t, err, layout.ErrZooKeeperMode)
	for dir, want := range map[string]int{used: 1, empty: 0} {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, want)
	}
}

func TestOpenRejectsLockedDirAndWrongNodeID(t *testing.T) {
	dir := t.TempDir()
	o := Options{FS: vfs.OS(), Dirs: []string{dir}, NodeID: 1}
	s, err := Open(t.Context(), o)
	require.NoError(t, err)
	_, err = Open(t.Context(), o)
	require.ErrorContains(t, err, "in use")
	require.NoError(t, s.Close(1))
	o.NodeID = 2
	_, err = Open(t.Context(), o)
	require.ErrorContains(t, err, "node 1")
}

func TestIdempotentProducerStateSurvivesRestart(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{SegmentBytes: 600})
	require.NoError(t, err)
	batch := func(seq int32) []byte {
		var b protocol.Builder
		b.Reset(protocol.BuilderOptions{ProducerID: 9, ProducerEpoch: 1, BaseSequence: seq})
		b.Append(time.Now().UnixMilli(), nil, []byte("v"), nil)
		out, err := b.AppendTo(nil)
		require.NoError(t, err)
		return out
	}
	for seq := range int32(20) {
		_, err := l.Append(batch(seq), 0, OriginClient, -1)
		require.NoError(t, err)
	}
	for _, clean := range []bool{false, true} {
		if clean {
			require.NoError(t, s.Close(1))
		} else {
			mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
		}
		s, err = testStore(t, mem, Options{DefaultConfig: Config{SegmentBytes: 600}})
		require.NoError(t, err)
		l = s.Log(crashTP)
		info, err := l.Append(batch(19), 0, OriginClient, -1)
		require.NoError(t, err)
		require.True(t, info.Duplicate)
		require.EqualValues(t, 19, info.FirstOffset)
		_, err = l.Append(batch(25), 0, OriginClient, -1)
		require.ErrorIs(t, err, ErrOutOfOrderSeq)
		require.EqualValues(t, 20, l.LogEndOffset())
	}
	require.NoError(t, s.Close(1))
}

func TestFollowerAppendValidation(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	batchAt := func(offset int64, epoch int32) protocol.Batch {
		b := protocol.Batch(testBatch(t, 2, 1, "v"))
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(epoch)
		return b
	}
	info, err := l.Append(append(append(batchAt(0, 1), batchAt(2, 2)...), batchAt(4, 3)...), 2, OriginReplication, -1)
	require.NoError(t, err)
	require.EqualValues(t, 4, l.LogEndOffset(), "a batch with an epoch newer than the fetch epoch must be skipped")
	require.EqualValues(t, 0, info.FirstOffset)
	require.EqualValues(t, 2, l.EpochAt(3))
	_, err = l.Append(batchAt(2, 2), 2, OriginReplication, -1)
	require.ErrorIs(t, err, protocol.ErrCorrupt, "the batch is below the log end offset")
	bad := batchAt(4, 2)
	bad[70] ^= 1
	_, err = l.Append(bad, 2, OriginReplication, -1)
	require.ErrorIs(t, err, protocol.ErrCorrupt)
	require.NoError(t, l.Truncate(2, Discard))
	_, err = l.Append(batchAt(2, 3), 3, OriginReplication, -1)
	require.NoError(t, err)
	require.EqualValues(t, 3, l.LatestEpoch())
	epoch, end := l.EndOffsetForEpoch(2)
	require.EqualValues(t, 1, epoch)
	require.EqualValues(t, 2, end)
	require.NoError(t, s.Close(1))
	verifyPartitionDir(t, mem, "/d/crash-0")
}

// The test exercises the operations that the controller performs on the metadata log.
func TestStandaloneLogAppendTruncateAndRecover(t *testing.T) {
	mem := vfstest.NewMem()
	o := LogOptions{
		FS: mem, Dir: "/m/__cluster_metadata-0",
		TopicPartition: TopicPartition{Topic: "__cluster_metadata", Partition: 0},
		Config:         Config{SegmentBytes: 500, RetentionBytes: -1, RetentionMs: -1},
	}
	require.NoError(t, mem.MkdirAll("/m", 0o755))
	require.NoError(t, mem.SyncDir("/")) // The caller of OpenLog must sync the parent directories.
	l, err := OpenLog(t.Context(), o)
	require.NoError(t, err)
	for i := range 30 {
		info, err := l.Append(testBatch(t, 2, 1, "r"), int32(1+i/10), OriginRaft, -1)
		require.NoError(t, err)
		require.EqualValues(t, 2*i, info.FirstOffset)
	}
	require.NoError(t, l.Flush())
	l.SetHighWatermark(50)
	require.ErrorIs(t, l.IncrementLogStartOffset(51), ErrOffsetOutOfRange)
	require.NoError(t, l.IncrementLogStartOffset(40))
	require.EqualValues(t, 40, l.LogStartOffset())
	first := l.segments()[0].base
	require.Greater(t, first, int64(30), "segments below the log start offset must be deleted immediately")
	require.LessOrEqual(t, first, int64(40))
	require.NoError(t, l.Truncate(56, Discard))
	require.Len(t, readAll(t, l), 8)

	mem = mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone})
	o.FS = mem
	l, err = OpenLog(t.Context(), o)
	require.NoError(t, err)
	require.EqualValues(t, 56, l.LogEndOffset())
	require.EqualValues(t, 3, l.LatestEpoch())
	require.NoError(t, l.TruncateFullyAndStartAt(100))
	require.EqualValues(t, 100, l.LogEndOffset())
	_, err = l.Append(testBatch(t, 1, 1, "r"), 9, OriginRaft, -1)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	l, err = OpenLog(t.Context(), o)
	require.NoError(t, err)
	require.EqualValues(t, 100, l.LogStartOffset())
	require.EqualValues(t, 101, l.LogEndOffset())
	require.EqualValues(t, 9, l.LatestEpoch())
	require.NoError(t, l.Close())
	verifyPartitionDir(t, mem, o.Dir)
}

func TestManyPartitionsStayWithinOpenFileLimit(t *testing.T) {
	s, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}, NodeID: 1, OpenFiles: 16})
	require.NoError(t, err)
	count := testtier.Size{Quick: 40, CI: 200}.Get(t)
	for i := range count {
		l, err := s.Create(TopicPartition{Topic: "t", Partition: int32(i)}, UUID{1}, Config{})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 1, 1, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.LessOrEqual(t, s.files.open, 16)
	}
	for _, l := range s.Logs() {
		require.Len(t, readAll(t, l), 1)
		require.LessOrEqual(t, s.files.open, 16)
	}
	require.NoError(t, s.Close(1))
	require.Zero(t, s.files.open)
}

func TestRetentionBySizeAndTime(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	now := time.Now().UnixMilli()
	for _, c := range []struct {
		config  Config
		retains bool // Some old records are expected to remain.
	}{
		{Config{RetentionBytes: 1200, RetentionMs: -1, CleanupDelete: true}, true},
		{Config{RetentionBytes: -1, RetentionMs: time.Hour, CleanupDelete: true}, false},
		{Config{RetentionBytes: 0, RetentionMs: 0}, true},
	} {
		c.config.SegmentBytes, c.config.SegmentMs = 500, 1000*time.Hour
		l, err := s.Create(crashTP, UUID{1}, c.config)
		require.NoError(t, err)
		for range 40 {
			_, err := l.Append(testBatch(t, 1, now-2*time.Hour.Milliseconds(), "old"), 0, OriginClient, -1)
			require.NoError(t, err)
		}
		before := l.SizeBytes()
		require.NoError(t, l.DeleteOldSegments())
		require.Equal(t, before, l.SizeBytes(), "retention must not delete above the high watermark")
		l.SetHighWatermark(40)
		require.NoError(t, l.DeleteOldSegments())
		require.EqualValues(t, 40, l.LogEndOffset())
		switch {
		case !c.config.CleanupDelete:
			require.Equal(t, before, l.SizeBytes())
		case c.retains:
			require.GreaterOrEqual(t, l.SizeBytes(), c.config.RetentionBytes)
			require.Less(t, l.SizeBytes(), c.config.RetentionBytes+500)
		default:
			require.Zero(t, l.SizeBytes())
			require.EqualValues(t, 40, l.LogStartOffset())
		}
		require.NoError(t, s.Delete(crashTP))
	}
	require.NoError(t, s.Close(1))
}

func TestStoreCloseIsIdempotent(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Close(7))
	again, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Close(8), "a second Close must succeed after another store opened the directory")
	_, err = mem.Stat("/d/" + layout.CleanShutdownFile)
	require.Error(t, err, "a second Close must not write a clean shutdown marker")
	require.EqualValues(t, 7, again.PreviousBrokerEpoch())
	require.NoError(t, again.Close(9))
}

// The ID must be stable across restarts because it identifies a quorum voter.
func TestSeparateMetadataDirHasStableID(t *testing.T) {
	mem, before := vfstest.NewMem(), UUID{}
	for range 2 {
		s, err := testStore(t, mem, Options{MetadataDir: "/m"})
		require.NoError(t, err)
		require.Len(t, s.Dirs(), 1)
		require.NotContains(t, []UUID{{}, s.Dirs()[0].ID}, s.MetadataDirID())
		_, _, id, err := ReadDirIdentity(mem, "/m")
		require.NoError(t, err)
		require.Equal(t, id, s.MetadataDirID())
		if before != (UUID{}) {
			require.Equal(t, before, id)
		}
		before = id
		require.NoError(t, s.Close(1))
	}
}

// After the segments are deleted, the log start offset checkpoint has no entry for the partition.
func TestDeletedRecordsStayDeletedAfterAPowerFailure(t *testing.T) {
	mem := vfstest.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	s.scheduler.stop()
	l, err := s.Create(crashTP, UUID{1}, crashConfig())
	require.NoError(t, err)
	for i := int64(0); len(l.segments()) < 4; i++ {
		_, err = l.Append(testBatch(t, 1, 1000+i, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
	}
	require.NoError(t, l.Flush())
	l.SetHighWatermark(l.LogEndOffset())
	start := l.segments()[2].base
	require.NoError(t, l.IncrementLogStartOffset(start))
	require.NoError(t, s.checkpointAll(layout.RecoveryPointFile, layout.LogStartFile))
	require.NoError(t, l.DeleteOldSegments())
	require.NoError(t, s.checkpointAll(layout.LogStartFile))

	s, err = testStore(
		t, mem.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepNone}), Options{DefaultConfig: crashConfig()},
	)
	require.NoError(t, err)
	require.Equal(t, start, s.Log(crashTP).LogStartOffset())
	require.NoError(t, s.Close(1))
}
