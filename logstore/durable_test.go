package logstore

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// syncingFS calls before ahead of every sync of a segment's records.
type syncingFS struct {
	vfs.FS
	before func()
}

func (s *syncingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, logSuffix) {
		return f, err
	}
	return syncingFile{f, s}, nil
}

type syncingFile struct {
	vfs.File
	fs *syncingFS
}

func (f syncingFile) Sync() error {
	if f.fs.before != nil {
		f.fs.before()
	}
	return f.File.Sync()
}

// TestRetryIsNotAcknowledgedBeforeTheRecordsAreOnDisk: the first write may still wait for its sync, or have lost its
// connection before there was one.
func TestRetryIsNotAcknowledgedBeforeTheRecordsAreOnDisk(t *testing.T) {
	mem := vfs.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	_, err = l.Append(idempotentBatch(t, 7, 0), 0, OriginClient, -1)
	require.NoError(t, err)
	l.SetConfig(Config{FlushMessages: 1})
	info, err := l.Append(idempotentBatch(t, 7, 0), 0, OriginClient, -1)
	require.NoError(t, err)
	require.True(t, info.Duplicate)

	s, err = testStore(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone}), Options{})
	require.NoError(t, err)
	l = s.Log(crashTP)
	require.NotNil(t, l, "acknowledged, and all of it is lost")
	require.Greater(t, l.LogEndOffset(), info.LastOffset)
	require.NoError(t, s.Close(1))
}

// TestRecoveryPointDoesNotPassASegmentThatIsRolledDuringAFlush: its records are synced, but not what is derived from
// them, which recovery trusts below the recovery point. After a power failure aborted records would be read.
func TestRecoveryPointDoesNotPassASegmentThatIsRolledDuringAFlush(t *testing.T) {
	mem := vfs.NewMem()
	disk := &syncingFS{FS: mem}
	s, err := testStore(t, disk, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	s.scheduler.stop()
	appendIt := func(b []byte) {
		t.Helper()
		_, err := l.Append(b, 0, OriginCoordinator, -1)
		require.NoError(t, err)
	}
	appendIt(txnBatch(t, 7, 0))
	appendIt(protocol.AppendMarker(nil, 7, 0, protocol.Marker{Commit: false}, 1000))
	disk.before = func() {
		disk.before = nil
		l.SetConfig(Config{SegmentBytes: 150})
		appendIt(txnBatch(t, 8, 0))
	}
	require.NoError(t, l.Flush())
	require.Len(t, l.segments(), 2)
	require.NoError(t, s.checkpointAll(recoveryPointFile))

	s, err = testStore(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone}), Options{})
	require.NoError(t, err)
	l = s.Log(crashTP)
	require.NoError(t, l.checkOnline())
	list, err := l.abortedTxns(0, upTo(2))
	require.NoError(t, err)
	require.Equal(t, []AbortedTxn{{7, 0}}, list)
	require.NoError(t, s.Close(1))
}

// TestNoByteWithinAVisibleSizeIsBeyondTheLogEnd: else a consumer reads above the high watermark. Two stores lie a few
// nanoseconds apart, so it takes many tries to look between them.
func TestNoByteWithinAVisibleSizeIsBeyondTheLogEnd(t *testing.T) {
	s, err := testStore(t, vfs.NewMem(), Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	active := l.segments().active()
	const appends = 3_000_000
	done := make(chan struct{})
	go func() {
		defer close(done)
		for end := range int64(appends) { // batches of one record and one byte
			l.publish(active, end+1, 1)
		}
	}()
	for size := int64(0); size < appends; {
		var end int64
		size, end = l.visibleBounds(active)
		if size > end {
			t.Fatalf("%d bytes are visible while the log ends at %d", size, end)
		}
	}
	<-done
}

func TestAClockThatIsPutBackDoesNotHoldUpFlushes(t *testing.T) {
	s, err := testStore(t, vfs.NewMem(), Options{})
	require.NoError(t, err)
	s.scheduler.stop()
	l, err := s.Create(crashTP, UUID{1}, Config{FlushMs: time.Minute})
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 1, 1000, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	now := s.opts.Clock.Now()
	s.flushByTime(now.Add(30 * time.Second))
	require.Zero(t, l.recoveryPoint.Load())
	l.SetConfig(Config{})
	s.flushByTime(now.Add(-time.Hour))
	require.Zero(t, l.recoveryPoint.Load(), "without flush.ms nobody waits for a flush")
	l.SetConfig(Config{FlushMs: time.Minute})
	s.flushByTime(now.Add(-time.Hour))
	require.EqualValues(t, 1, l.recoveryPoint.Load())
}
