package storagefaults

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/hanwen/go-fuse/v2/fuse/nodefs"
	"github.com/hanwen/go-fuse/v2/fuse/pathfs"
	"github.com/stretchr/testify/require"
)

// unreadableFS is a FUSE file system whose files fail reads with EIO until they are written or
// truncated, as a disk does that remaps a bad sector on a write.
type unreadableFS struct {
	pathfs.FileSystem
	root, mountPoint string
	rewritten        sync.Map // Keyed by file name.
}

// mountUnreadableFS needs root. The file system is unmounted during cleanup.
func mountUnreadableFS(t *testing.T) *unreadableFS {
	t.Helper()
	fs := &unreadableFS{root: t.TempDir(), mountPoint: t.TempDir()}
	fs.FileSystem = pathfs.NewLoopbackFileSystem(fs.root)
	connector := nodefs.NewFileSystemConnector(pathfs.NewPathNodeFs(fs, nil).Root(), &nodefs.Options{})
	server, err := fuse.NewServer(connector.RawFS(), fs.mountPoint, &fuse.MountOptions{DirectMountStrict: true})
	require.NoError(t, err)
	go server.Serve()
	require.NoError(t, server.WaitMount())
	// The unmount is lazy, because the nodes may still have files open.
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(fs.mountPoint, syscall.MNT_DETACH)) })
	return fs
}

// addCopy returns the path of an unreadable copy of a file.
func (fs *unreadableFS) addCopy(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	f, err := os.CreateTemp(fs.root, "")
	require.NoError(t, err)
	_, err = f.Write(data)
	require.NoError(t, errors.Join(err, f.Close()))
	copied := filepath.Join(fs.mountPoint, filepath.Base(f.Name()))
	_, err = os.ReadFile(copied)
	require.ErrorIs(t, err, syscall.EIO)
	return copied
}

func (fs *unreadableFS) Open(name string, flags uint32, c *fuse.Context) (nodefs.File, fuse.Status) {
	f, status := fs.FileSystem.Open(name, flags, c)
	if !status.Ok() {
		return nil, status
	}
	// Direct I/O sends every read to the file system, even that of an empty file.
	return &nodefs.WithFlags{File: &unreadableFile{f, fs, name}, FuseFlags: fuse.FOPEN_DIRECT_IO}, fuse.OK
}

func (fs *unreadableFS) Truncate(name string, size uint64, c *fuse.Context) fuse.Status {
	fs.rewritten.Store(name, true)
	return fs.FileSystem.Truncate(name, size, c)
}

type unreadableFile struct {
	nodefs.File
	fs   *unreadableFS
	name string
}

func (f *unreadableFile) Read(dest []byte, offset int64) (fuse.ReadResult, fuse.Status) {
	if _, ok := f.fs.rewritten.Load(f.name); !ok {
		return nil, fuse.EIO
	}
	return f.File.Read(dest, offset)
}

func (f *unreadableFile) Write(data []byte, offset int64) (uint32, fuse.Status) {
	f.fs.rewritten.Store(f.name, true)
	return f.File.Write(data, offset)
}

func (f *unreadableFile) Truncate(size uint64) fuse.Status {
	f.fs.rewritten.Store(f.name, true)
	return f.File.Truncate(size)
}
