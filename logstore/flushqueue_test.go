package logstore

import (
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// flushResults is a FlushListener that sends each result to the channel.
type flushResults chan error

func (c flushResults) OnFlush(_ time.Duration, err error) { c <- err }

func TestStalledDirectoryHoldsOnlyItsOwnFlushThreads(t *testing.T) {
	var blocked atomic.Int32
	var stalling atomic.Bool
	resume := make(chan struct{})
	disk := &syncHookFS{FS: vfs.NewMem(), beforeSync: func() {
		if stalling.Load() {
			blocked.Add(1)
			<-resume
		}
	}}
	s, err := Open(t.Context(), Options{FS: disk, Dirs: []string{"/a", "/b"}, NodeID: 1, ManualScheduling: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(1)) }()
	release := sync.OnceFunc(func() { close(resume) })
	defer release()
	const perDir = MaxConcurrentFlushes + 10
	logs := map[string][]*Log{}
	for i := range int32(2 * perDir) {
		l, err := s.Create(TopicPartition{"t", i}, UUID{1}, Config{FlushMessages: 1})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 2, 1, "a"), 0, OriginClient, -1)
		require.NoError(t, err)
		logs[l.Dir()] = append(logs[l.Dir()], l)
	}
	flushDir := func(dir string) flushResults {
		require.Len(t, logs[dir], perDir)
		results := make(flushResults, perDir)
		for _, l := range logs[dir] {
			l.RequestFlush(results)
		}
		return results
	}
	awaitAll := func(results flushResults) {
		for range perDir {
			require.NoError(t, <-results)
		}
	}
	stalling.Store(true)
	stalled := flushDir("/a")
	require.Eventually(t, func() bool { return blocked.Load() == MaxConcurrentFlushes }, time.Minute, time.Millisecond)
	stalling.Store(false)
	awaitAll(flushDir("/b"))
	require.Empty(t, stalled, "the remaining logs must wait for a thread")
	require.Equal(t, perDir, s.FlushStats()[0].Pending)
	release()
	awaitAll(stalled)
}

// Retention can roll a segment, and then no append requests another flush.
func TestRequestedFlushIsRepeatedAfterConcurrentRoll(t *testing.T) {
	disk := &syncHookFS{FS: vfs.NewMem()}
	s, err := testStore(t, disk, Options{ManualScheduling: true, ManualFlushes: true})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{FlushMessages: 1})
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 2, 1, "a"), 0, OriginClient, -1)
	require.NoError(t, err)
	disk.beforeSync = func() {
		disk.beforeSync = nil
		l.appendMu.Lock()
		defer l.appendMu.Unlock()
		require.NoError(t, l.roll(l.LogEndOffset()))
	}
	l.RequestFlush(make(flushResults, 2))
	require.True(t, s.RunNextFlush())
	require.Zero(t, l.AcknowledgeableEnd())
	require.True(t, s.RunNextFlush())
	require.Equal(t, l.LogEndOffset(), l.AcknowledgeableEnd())
	require.False(t, s.RunNextFlush())
	require.NoError(t, s.Close(1))
}

// dropCountingFS counts the calls of DropCache.
type dropCountingFS struct {
	vfs.FS
	drops int
}

type dropCountingFile struct {
	vfs.File
	fs *dropCountingFS
}

func (d *dropCountingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return dropCountingFile{f, d}, nil
}

func (f dropCountingFile) DropCache(int64, int64) { f.fs.drops++ }

func TestFailedSyncEvictsOnlyDurableLogsFromPageCache(t *testing.T) {
	for flushMessages, wantDrops := range map[int64]int{1: 1, 100: 0} {
		disk := &dropCountingFS{FS: vfs.Faulty(vfs.NewMem(), vfs.FailNth(vfs.OpSync, logSuffix, 1, true, syscall.EIO))}
		s, err := testStore(t, disk, Options{ManualScheduling: true})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{FlushMessages: flushMessages})
		require.NoError(t, err)
		_, err = l.Append(testBatch(t, 2, 1, "a"), 0, OriginClient, -1)
		require.NoError(t, err)
		require.ErrorIs(t, l.Flush(), ErrStorage)
		require.Equal(t, wantDrops, disk.drops)
		_ = s.Close(1) // The directory is offline.
	}
}
