package objstore

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/prereq"
)

// writeAs writes an object with the file permissions of a user.
func writeAs(t *testing.T, user int, d *dir, key string) error {
	runtime.LockOSThread() // The file system user ID belongs to the thread.
	defer runtime.UnlockOSThread()
	require.NoError(t, syscall.Setfsuid(user))
	defer func() { require.NoError(t, syscall.Setfsuid(0)) }()
	return d.writeFile(d.root+"/"+key, []byte("data"))
}

func TestWriteNeverLocksOwnerOut(t *testing.T) {
	prereq.Need(t, prereq.Root)
	const root, broker, operator = 0, 54321, 54322
	for name, c := range map[string]struct {
		dirOwner, writer int
		key              string
		isEmpty, denied  bool
	}{
		"root first":             {dirOwner: broker, writer: root, key: "first/b/x", isEmpty: true},
		"root later":             {dirOwner: broker, writer: root, key: "second/x"},
		"root, shared directory": {dirOwner: root, writer: root, key: "first/b/x"},
		"root, new shared key":   {dirOwner: root, writer: root, key: "second/x", denied: true},
		"operator first":         {dirOwner: broker, writer: operator, key: "first/b/x", isEmpty: true, denied: true},
		"operator later":         {dirOwner: broker, writer: operator, key: "second/x", denied: true},
		"broker not the owner":   {dirOwner: operator, writer: broker, key: "second/x"},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			require.NoError(t, os.Chmod(path+"/..", 0o755))
			require.NoError(t, os.Chmod(path, 0o777))
			require.NoError(t, os.Chown(path, c.dirOwner, c.dirOwner))
			open := func(opts Options) *dir {
				store, err := Open(path, opts)
				require.NoError(t, err)
				return store.(*dir)
			}
			schedule := open(Options{})
			if !c.isEmpty {
				require.NoError(t, writeAs(t, broker, schedule, "first/a/x"))
			}

			err := writeAs(t, c.writer, open(Options{OwnerKey: "first"}), c.key)
			if c.denied {
				require.ErrorIs(t, err, ErrDenied)
				require.ErrorContains(t, err, "sudo -u '#54321'")
			} else {
				require.NoError(t, err)
			}
			require.NoError(t, writeAs(t, broker, schedule, c.key+"-next"))
		})
	}
}

// pausedMkdirFS waits for resume between the two steps in which root creates a directory for owner.
type pausedMkdirFS struct {
	vfs.FS
	owner  int
	resume chan struct{}
}

func (f pausedMkdirFS) Mkdir(name string, perm fs.FileMode) error {
	if err := os.Mkdir(name, perm); err != nil {
		return err
	}
	<-f.resume
	return os.Chown(name, f.owner, f.owner)
}

func TestRootWritesConcurrentlyToNewDirectory(t *testing.T) {
	prereq.Need(t, prereq.Root)
	const broker = 54321
	for name, keys := range map[string][]string{
		"file in the new directory":      {"data/a", "data/b"},
		"new directory is the owner key": {"first/a", "first/b"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			require.NoError(t, os.Chown(root, broker, broker))
			synctest.Test(t, func(t *testing.T) {
				fsys := pausedMkdirFS{vfs.OS(), broker, make(chan struct{})}
				store := newDir(fsys, root, Options{OwnerKey: "first"})
				results := make(chan error, len(keys))
				for _, key := range keys {
					go func() { results <- store.Put(t.Context(), key, []byte("data")) }()
					synctest.Wait()
				}
				close(fsys.resume)
				require.NoError(t, errors.Join(<-results, <-results))
			})
			for _, key := range keys {
				info, err := os.Stat(root + "/" + key)
				require.NoError(t, err)
				require.Equal(t, broker, vfs.Owner(info), key)
			}
		})
	}
}

func TestRootWritesNothingToDirectoryThatAnyUserCouldHaveCreated(t *testing.T) {
	prereq.Need(t, prereq.Root)
	shared := t.TempDir()
	require.NoError(t, os.Chmod(shared, os.ModeSticky|0o777))
	require.NoError(t, os.MkdirAll(shared+"/backups/daily", 0o750))
	for _, path := range []string{"/backups", "/backups/daily"} {
		require.NoError(t, os.Chown(shared+path, 54321, 54321))
	}
	store, err := Open(shared+"/backups/daily", Options{})
	require.NoError(t, err)
	require.ErrorIs(t, store.Put(t.Context(), "x", []byte("secret")), ErrDenied)
	entries, err := os.ReadDir(shared + "/backups/daily")
	require.NoError(t, err)
	require.Empty(t, entries)
}
