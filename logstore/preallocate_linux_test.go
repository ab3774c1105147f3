package logstore

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
)

// The test uses the real file system, with a 1 GiB sparse hole after a torn batch.
func TestRecoverySkipsPreallocatedSpace(t *testing.T) {
	dir := t.TempDir()
	open := func() *Store {
		s, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: []string{dir}, NodeID: 1})
		require.NoError(t, err)
		return s
	}
	s := open()
	l, err := s.Create(crashTP, UUID{1}, preallocateConfig(1<<30))
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 2, 1000, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	size := l.SizeBytes()
	torn := testBatch(t, 2, 1000, "v")
	require.NoError(t, l.segments().active().write(torn[:len(torn)-5], true))
	path := filepath.Join(dir, "crash-0", filepath.Base(firstSegmentPath))
	require.EqualValues(t, 1<<30, fileSize(t, vfs.OS(), path))
	s.cleaner.stop() // Simulate a process kill.
	s.scheduler.stop()
	s.dirs.unlock()

	before := bytesRead(t)
	s = open()
	require.Less(t, bytesRead(t)-before, 64<<20)
	require.EqualValues(t, 2, s.Log(crashTP).LogEndOffset())
	require.Equal(t, size, fileSize(t, vfs.OS(), path))
	require.NoError(t, s.Close(1))
}

// bytesRead returns the total bytes read by this process, including page cache hits.
func bytesRead(t *testing.T) (n int) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	require.NoError(t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d", &n)
	require.NoError(t, err)
	return n
}
