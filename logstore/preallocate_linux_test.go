package logstore

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// TestRecoveryDoesNotReadWhatWasPreallocated is on the real file system: a gigabyte of nothing behind a torn batch.
func TestRecoveryDoesNotReadWhatWasPreallocated(t *testing.T) {
	dir := t.TempDir()
	open := func() *Store {
		s, err := Open(t.Context(), Options{FS: vfs.OS(), Dirs: []string{dir}, NodeID: 1})
		require.NoError(t, err)
		return s
	}
	s := open()
	l, err := s.Create(crashTP, UUID{1}, preallocated(1<<30))
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 2, 1000, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	size := l.SizeBytes()
	torn := testBatch(t, 2, 1000, "v")
	require.NoError(t, l.segments().active().write(torn[:len(torn)-5], true))
	path := filepath.Join(dir, "crash-0", filepath.Base(firstLog))
	require.EqualValues(t, 1<<30, fileSize(t, vfs.OS(), path))
	s.cleaner.stop() // a kill
	s.scheduler.stop()
	s.unlockDirs()

	before := bytesRead(t)
	s = open()
	require.Less(t, bytesRead(t)-before, 64<<20)
	require.EqualValues(t, 2, s.Log(crashTP).LogEndOffset())
	require.Equal(t, size, fileSize(t, vfs.OS(), path))
	require.NoError(t, s.Close(1))
}

// bytesRead is how many bytes this process has read since it began, from files in the page cache, too.
func bytesRead(t *testing.T) (n int) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	require.NoError(t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d", &n)
	require.NoError(t, err)
	return n
}
