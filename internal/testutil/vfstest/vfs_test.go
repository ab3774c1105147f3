package vfstest

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
)

// forEachFS runs a test against both the OS and the in-memory file system.
func forEachFS(t *testing.T, f func(t *testing.T, fsys vfs.FS, dir string)) {
	t.Run("os", func(t *testing.T) { f(t, vfs.OS(), t.TempDir()) })
	t.Run("mem", func(t *testing.T) {
		m := NewMem()
		require.NoError(t, m.MkdirAll("/data", 0o755))
		f(t, m, "/data")
	})
}

func createFile(t *testing.T, fsys vfs.FS, name, content string) vfs.File {
	t.Helper()
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte(content), 0)
	require.NoError(t, err)
	return f
}

func TestMemNextDataSkipsHoles(t *testing.T) { checkNextData(t, NewMem(), "/") }

// checkNextData tests NextData on a file system that supports hole detection.
func checkNextData(t *testing.T, fsys vfs.FS, dir string) {
	t.Helper()
	f := createFile(t, fsys, filepath.Join(dir, "sparse"), "begin")
	require.NoError(t, f.Truncate(1<<20))
	_, err := f.WriteAt([]byte("later"), 512<<10)
	require.NoError(t, err)
	for off, want := range map[int64]int64{0: 0, 64 << 10: 512 << 10, 600 << 10: 1 << 20} {
		pos, err := f.NextData(off)
		require.NoError(t, err)
		require.Equal(t, want, pos, "from %d", off)
	}
	require.NoError(t, f.Close())
	_, err = f.NextData(0)
	require.Error(t, err)
}

func TestMemAndOSFileOperationsMatch(t *testing.T) {
	forEachFS(t, func(t *testing.T, fsys vfs.FS, dir string) {
		name := filepath.Join(dir, "a")
		_, err := fsys.OpenFile(name, os.O_RDWR, 0)
		require.ErrorIs(t, err, fs.ErrNotExist)
		f := createFile(t, fsys, name, "hello")
		require.Equal(t, name, f.Name())
		_, err = f.WriteAt([]byte("!"), 7)
		require.NoError(t, err)
		data, err := fsys.ReadFile(name)
		require.NoError(t, err)
		require.Equal(t, "hello\x00\x00!", string(data))
		buf := make([]byte, 4)
		n, err := f.ReadAt(buf, 6)
		require.Equal(t, 2, n)
		require.ErrorIs(t, err, io.EOF)
		_, err = f.ReadAt(buf, 100)
		require.ErrorIs(t, err, io.EOF)
		require.NoError(t, f.Truncate(2))
		require.NoError(t, f.Truncate(4))
		size, err := f.Size()
		require.NoError(t, err)
		require.Equal(t, int64(4), size)
		n, err = f.ReadAt(buf, 0)
		require.NoError(t, err)
		require.Equal(t, "he\x00\x00", string(buf[:n]))
		require.NoError(t, f.Sync())
		require.NoError(t, f.Close())
		_, err = f.WriteAt([]byte("x"), 0)
		require.ErrorIs(t, err, fs.ErrClosed)
		_, err = fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
		require.ErrorIs(t, err, fs.ErrExist)
		when := time.Unix(12345, 0)
		require.NoError(t, fsys.SetModTime(name, when))
		info, err := fsys.Stat(name)
		require.NoError(t, err)
		require.True(t, when.Equal(info.ModTime()))
		readOnly, err := fsys.OpenFile(name, os.O_RDONLY, 0)
		require.NoError(t, err)
		_, err = readOnly.WriteAt([]byte("x"), 0)
		require.Error(t, err)
		require.NoError(t, readOnly.Close())
		_, usable, err := fsys.Space(dir)
		require.NoError(t, err)
		require.Positive(t, usable)
	})
}

func TestMemAndOSDirectoryOperationsMatch(t *testing.T) {
	forEachFS(t, func(t *testing.T, fsys vfs.FS, dir string) {
		sub := filepath.Join(dir, "x", "y")
		require.NoError(t, fsys.MkdirAll(sub, 0o755))
		require.NoError(t, fsys.MkdirAll(sub, 0o755))
		require.NoError(t, createFile(t, fsys, filepath.Join(sub, "b"), "1").Close())
		require.NoError(t, createFile(t, fsys, filepath.Join(sub, "a"), "2").Close())
		list, err := fsys.ReadDir(sub)
		require.NoError(t, err)
		require.Equal(t, []string{"a", "b"}, []string{list[0].Name(), list[1].Name()})
		require.NoError(t, fsys.Rename(filepath.Join(sub, "a"), filepath.Join(sub, "b")))
		data, err := fsys.ReadFile(filepath.Join(sub, "b"))
		require.NoError(t, err)
		require.Equal(t, "2", string(data))
		f := createFile(t, fsys, filepath.Join(sub, "c"), "3")
		require.NoError(t, fsys.Rename(filepath.Join(sub, "c"), filepath.Join(sub, "d")))
		require.NoError(t, fsys.Remove(filepath.Join(sub, "d")))
		buf := make([]byte, 1)
		_, err = f.ReadAt(buf, 0)
		require.NoError(t, err, "an open file must stay readable after removal")
		require.Equal(t, "3", string(buf))
		require.NoError(t, f.Close())
		require.Error(t, fsys.Remove(filepath.Join(dir, "x")), "removing a non-empty directory must fail")
		require.NoError(t, fsys.Rename(filepath.Join(dir, "x"), filepath.Join(dir, "z")))
		require.NoError(t, fsys.SyncDir(dir))
		require.ErrorIs(t, fsys.Rename(filepath.Join(dir, "x"), filepath.Join(dir, "q")), fs.ErrNotExist)
		require.NoError(t, fsys.RemoveAll(filepath.Join(dir, "z")))
		require.NoError(t, fsys.RemoveAll(filepath.Join(dir, "z")))
		_, err = fsys.Stat(filepath.Join(dir, "z"))
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.ErrorIs(t, fsys.Remove(filepath.Join(dir, "z")), fs.ErrNotExist)
		_, err = fsys.ReadDir(filepath.Join(dir, "z"))
		require.ErrorIs(t, err, fs.ErrNotExist)
	})
}

func TestLockIsExclusive(t *testing.T) {
	forEachFS(t, func(t *testing.T, fsys vfs.FS, dir string) {
		name := filepath.Join(dir, ".lock")
		first, err := fsys.Lock(name)
		require.NoError(t, err)
		_, err = fsys.Lock(name)
		require.ErrorContains(t, err, "held by another process")
		require.NoError(t, first.Close())
		again, err := fsys.Lock(name)
		require.NoError(t, err)
		require.NoError(t, again.Close())
	})
}

func TestSyncFSPersistsClosedFiles(t *testing.T) {
	forEachFS(t, func(t *testing.T, fsys vfs.FS, dir string) {
		lock, err := fsys.Lock(filepath.Join(dir, ".lock"))
		require.NoError(t, err)
		require.NoError(t, fsys.MkdirAll(filepath.Join(dir, "a", "b"), 0o755))
		require.NoError(t, createFile(t, fsys, filepath.Join(dir, "a", "b", "c"), "data").Close())
		paths := slices.Values([]string{
			dir, filepath.Join(dir, "missing"), filepath.Join(dir, "a"), filepath.Join(dir, "a", "b"),
			filepath.Join(dir, "a", "b", "c"),
		})
		if err := lock.SyncFS(paths); lock.HasSyncFS() {
			require.NoError(t, err)
		} else {
			require.Error(t, err)
		}
		if m, ok := fsys.(*Mem); ok {
			data, err := m.CrashClone(CrashOptions{}).ReadFile("/data/a/b/c")
			require.NoError(t, err)
			require.Equal(t, "data", string(data))
		}
		broken := Faulty(fsys, FailNth(OpSyncFS, "", 1, false, errors.New("injected I/O error")))
		other, err := broken.Lock(filepath.Join(dir, "other"))
		require.NoError(t, err)
		require.Error(t, other.SyncFS(paths))
		require.NoError(t, errors.Join(other.Close(), lock.Close()))
	})
}

func TestSelectiveSyncFSPersistsOnlyGivenPaths(t *testing.T) {
	m := NewMem()
	m.IsSyncFSSelective = true
	lock, err := m.Lock("/.lock")
	require.NoError(t, err)
	require.NoError(t, createFile(t, m, "/given", "data").Close())
	require.NoError(t, createFile(t, m, "/other", "data").Close())
	require.NoError(t, lock.SyncFS(slices.Values([]string{"/", "/missing", "/given"})))
	for name, want := range map[string]string{"/given": "data", "/other": ""} {
		data, err := m.CrashClone(CrashOptions{}).ReadFile(name)
		require.NoError(t, err)
		require.Equal(t, want, string(data), name)
	}
}

func TestCrashCloneDropsUnsyncedData(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	m := NewMem()
	require.NoError(t, m.MkdirAll("/d", 0o755))
	require.NoError(t, m.SyncDir("/"))
	f := createFile(t, m, "/d/kept", "synced")
	require.NoError(t, f.Sync())
	require.NoError(t, m.SyncDir("/d"))
	_, err := f.WriteAt([]byte("SYNCED and more"), 0)
	require.NoError(t, err)
	lost := createFile(t, m, "/d/lost", "data is synced, the name is not")
	require.NoError(t, lost.Sync())

	c := m.CrashClone(CrashOptions{})
	data, err := c.ReadFile("/d/kept")
	require.NoError(t, err)
	require.Equal(t, "synced", string(data))
	_, err = c.Stat("/d/lost")
	require.ErrorIs(t, err, fs.ErrNotExist)

	killed := m.CrashClone(CrashOptions{Unsynced: KeepAll})
	data, err = killed.ReadFile("/d/kept")
	require.NoError(t, err)
	require.Equal(t, "SYNCED and more", string(data))
	_, err = killed.Stat("/d/lost")
	require.NoError(t, err)

	_, err = killed.OpenFile("/d/new", os.O_CREATE|os.O_RDWR, 0o644)
	require.NoError(t, err)
	_, err = m.Stat("/d/new")
	require.ErrorIs(t, err, fs.ErrNotExist, "a clone is independent")
}

func TestCrashBeforeSyncDirUndoesARename(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	m := NewMem()
	require.NoError(t, createFile(t, m, "/a", "old").Sync())
	require.NoError(t, m.SyncDir("/"))
	require.NoError(t, createFile(t, m, "/a.tmp", "new").Sync())
	require.NoError(t, m.Rename("/a.tmp", "/a"))
	seen := map[string]bool{}
	for seed := range uint64(64) {
		data, err := m.CrashClone(CrashOptions{Unsynced: KeepRandom, Seed: seed}).ReadFile("/a")
		require.NoError(t, err)
		seen[string(data)] = true
	}
	require.Equal(t, map[string]bool{"old": true, "new": true}, seen,
		"the file must have either its old or its new content")
	require.NoError(t, m.SyncDir("/"))
	data, err := m.CrashClone(CrashOptions{}).ReadFile("/a")
	require.NoError(t, err)
	require.Equal(t, "new", string(data))
}

func TestRandomCrashTearsTheLastWriteAndIsReproducible(t *testing.T) {
	m := NewMem()
	f := createFile(t, m, "/a", "0123456789")
	require.NoError(t, m.SyncDir("/"))
	_, err := f.WriteAt([]byte("abcdefghij"), 10)
	require.NoError(t, err)
	lengths := map[int]bool{}
	for seed := range uint64(200) {
		o := CrashOptions{Unsynced: KeepRandom, Seed: seed}
		data, err := m.CrashClone(o).ReadFile("/a")
		require.NoError(t, err)
		again, err := m.CrashClone(o).ReadFile("/a")
		require.NoError(t, err)
		require.Equal(t, data, again)
		require.Equal(t, "0123456789abcdefghij"[:len(data)], string(data),
			"the surviving data must be a prefix of the writes")
		lengths[len(data)] = true
	}
	require.Greater(t, len(lengths), 10)
}

func TestExtendAfterTruncateFillsWithZeros(t *testing.T) {
	m := NewMem()
	f := createFile(t, m, "/a", "secret")
	require.NoError(t, f.Sync())
	require.NoError(t, m.SyncDir("/"))
	require.NoError(t, f.Truncate(0))
	require.NoError(t, f.Truncate(6))
	require.NoError(t, f.Sync())
	data, err := m.CrashClone(CrashOptions{}).ReadFile("/a")
	require.NoError(t, err)
	require.Equal(t, make([]byte, 6), data)
}

func TestFaultyFailsTheNthOperation(t *testing.T) {
	broken := errors.New("injected I/O error")
	m := NewMem()
	fsys := Faulty(m, FailNth(OpWrite, "a", 2, false, broken))
	f := createFile(t, fsys, "/a", "one")
	require.NoError(t, createFile(t, fsys, "/b", "other file").Close())
	_, err := f.WriteAt([]byte("two"), 0)
	require.ErrorIs(t, err, broken)
	_, err = f.WriteAt([]byte("six"), 0)
	require.NoError(t, err)

	sticky := Faulty(m, FailNth(OpSync, "", 1, true, broken))
	f, err = sticky.OpenFile("/a", os.O_RDWR, 0)
	require.NoError(t, err)
	require.ErrorIs(t, f.Sync(), broken)
	require.ErrorIs(t, f.Sync(), broken)

	torn := Faulty(m, FailNth(OpWrite, "", 1, false, ErrTorn))
	f, err = torn.OpenFile("/a", os.O_RDWR|os.O_TRUNC, 0)
	require.NoError(t, err)
	n, err := f.WriteAt([]byte("abcdef"), 0)
	require.ErrorIs(t, err, ErrTorn)
	require.Equal(t, 3, n)
	data, err := m.ReadFile("/a")
	require.NoError(t, err)
	require.Equal(t, "abc", string(data))
}

func TestFaultRuleCalledForEachOperationType(t *testing.T) {
	m := NewMem()
	var seen []Op
	var clones []*Mem
	fsys := Faulty(m, func(op Op, _ string, n int) error {
		require.Equal(t, 1, n)
		seen = append(seen, op)
		clones = append(clones, m.CrashClone(CrashOptions{Unsynced: KeepAll}))
		return nil
	})
	require.NoError(t, fsys.MkdirAll("/d", 0o755))
	f := createFile(t, fsys, "/d/a", "x")
	require.NoError(t, f.Truncate(0))
	require.NoError(t, f.Sync())
	require.NoError(t, fsys.Rename("/d/a", "/d/b"))
	require.NoError(t, fsys.SyncDir("/d"))
	_, err := f.ReadAt(make([]byte, 1), 0)
	require.ErrorIs(t, err, io.EOF)
	require.NoError(t, fsys.Remove("/d/b"))
	_, err = fsys.Lock("/d/.lock")
	require.NoError(t, err)
	require.Equal(t, []Op{
		OpMkdir, OpOpen, OpWrite, OpTruncate, OpSync, OpRename, OpSyncDir, OpRead, OpRemove, OpLock,
	}, seen)
	_, err = clones[5].Stat("/d/a")
	require.NoError(t, err, "the clone must capture the state before the rename")
}
