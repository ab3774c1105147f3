package vfs

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOSNextDataSkipsHoles(t *testing.T) { checkNextData(t, OS(), t.TempDir()) }

func TestReserveKeepsFileSizeAndTruncateReleasesSpace(t *testing.T) {
	name := filepath.Join(t.TempDir(), "a")
	f := createFile(t, OS(), name, "hello")
	onDisk := func() int64 {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.EqualValues(t, 5, info.Size())
		return info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	const size = 1 << 20
	got := f.Reserve(5, size)
	require.LessOrEqual(t, got, int64(size))
	require.GreaterOrEqual(t, onDisk(), got) // got is 0 on file systems other than ext4.
	require.NoError(t, f.Truncate(5))
	require.Less(t, onDisk(), int64(minPreallocateBytes))
	require.NoError(t, f.Close())
	require.Zero(t, f.Reserve(5, size), "a closed file must not reserve space")
}

func TestSyncEachFileFollowsSymbolicLinks(t *testing.T) {
	target, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Symlink(target, link))
	require.NoError(t, os.Symlink(t.TempDir(), filepath.Join(target, "orders-0")))
	require.NoError(t, os.Symlink(target, filepath.Join(target, "orders-0", "loop")))
	lock, err := OS().Lock(filepath.Join(link, ".lock"))
	require.NoError(t, err)
	require.NoError(t, lock.(osLock).syncEachFile())
	require.NoError(t, lock.Close())
}

// A full disk has a size, so a file system without one must not count as full.
func TestSpaceOfFileSystemWithoutSizeIsUnknown(t *testing.T) {
	_, _, err := OS().Space("/proc")
	require.True(t, IsUnsupported(err), "%v", err)
}
