package environment

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/hanwen/go-fuse/v2/fuse/nodefs"
	"github.com/hanwen/go-fuse/v2/fuse/pathfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// sharedFS is a FUSE file system with the restrictions of directories shared from macOS or Windows.
type sharedFS struct {
	pathfs.FileSystem
	root string

	ignoresCase bool
	// reservedPrefix, if set, starts the directory names that cannot be created.
	reservedPrefix string
	// locksOpenDirs rejects the rename of a directory while a file in it is open.
	locksOpenDirs bool
	// reportsNoSize makes statfs return zeros.
	reportsNoSize bool
}

// mountDataDir puts the data directory on fs.
func (h *host) mountDataDir(fs *sharedFS) {
	fs.root = h.t.TempDir()
	fs.FileSystem = pathfs.NewLoopbackFileSystem(fs.root)
	mountPoint := h.t.TempDir()
	// Zero timeouts disable the kernel's caches, which know nothing of names that are aliases.
	connector := nodefs.NewFileSystemConnector(pathfs.NewPathNodeFs(fs, nil).Root(), &nodefs.Options{})
	server, err := fuse.NewServer(connector.RawFS(), mountPoint, &fuse.MountOptions{DirectMountStrict: true})
	require.NoError(h.t, err)
	go server.Serve()
	require.NoError(h.t, server.WaitMount())
	h.useMount(mountPoint)
}

// useMount puts the data directory on a mounted file system, and unmounts it during cleanup.
func (h *host) useMount(mountPoint string) {
	h.t.Cleanup(func() {
		_ = h.broker.Kill()
		require.NoError(h.t, unix.Unmount(mountPoint, unix.MNT_DETACH))
	})
	h.setDataDir(filepath.Join(mountPoint, "data"))
}

// resolve returns the name under which a path is stored.
func (fs *sharedFS) resolve(name string) string {
	if _, err := os.Lstat(filepath.Join(fs.root, name)); err == nil || !fs.ignoresCase {
		return name
	}
	parent, base := fs.resolve(filepath.Dir(name)), filepath.Base(name)
	entries, _ := os.ReadDir(filepath.Join(fs.root, parent))
	for _, e := range entries {
		if strings.EqualFold(e.Name(), base) {
			base = e.Name()
		}
	}
	return filepath.Join(parent, base)
}

func (fs *sharedFS) GetAttr(name string, c *fuse.Context) (*fuse.Attr, fuse.Status) {
	return fs.FileSystem.GetAttr(fs.resolve(name), c)
}

func (fs *sharedFS) OpenDir(name string, c *fuse.Context) ([]fuse.DirEntry, fuse.Status) {
	return fs.FileSystem.OpenDir(fs.resolve(name), c)
}

func (fs *sharedFS) Open(name string, flags uint32, c *fuse.Context) (nodefs.File, fuse.Status) {
	return fs.FileSystem.Open(fs.resolve(name), flags, c)
}

func (fs *sharedFS) Create(name string, flags, mode uint32, c *fuse.Context) (nodefs.File, fuse.Status) {
	return fs.FileSystem.Create(fs.resolve(name), flags, mode, c)
}

func (fs *sharedFS) Unlink(name string, c *fuse.Context) fuse.Status {
	return fs.FileSystem.Unlink(fs.resolve(name), c)
}

func (fs *sharedFS) Rmdir(name string, c *fuse.Context) fuse.Status {
	return fs.FileSystem.Rmdir(fs.resolve(name), c)
}

func (fs *sharedFS) Mkdir(name string, mode uint32, c *fuse.Context) fuse.Status {
	if fs.reservedPrefix != "" && strings.HasPrefix(filepath.Base(name), fs.reservedPrefix) {
		return fuse.EINVAL
	}
	return fs.FileSystem.Mkdir(fs.resolve(name), mode, c)
}

func (fs *sharedFS) Rename(from, to string, c *fuse.Context) fuse.Status {
	if fs.locksOpenDirs && fs.hasOpenFile(from) {
		time.Sleep(100 * time.Millisecond) // FUSE reports a close asynchronously.
		if fs.hasOpenFile(from) {
			return fuse.EACCES
		}
	}
	return fs.FileSystem.Rename(fs.resolve(from), fs.resolve(to), c)
}

// hasOpenFile reports whether this process, which serves the file system, has a file in dir open.
func (fs *sharedFS) hasOpenFile(dir string) bool {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, filepath.Join(fs.root, dir)+"/") {
			return true
		}
	}
	return false
}

func (fs *sharedFS) StatFs(name string) *fuse.StatfsOut {
	if fs.reportsNoSize {
		return &fuse.StatfsOut{}
	}
	return fs.FileSystem.StatFs(name)
}
