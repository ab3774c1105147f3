package objstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"minikafka/internal/lib/vfs"
)

const (
	fileMode = 0o640
	dirMode  = 0o750
	// maxDirOperations bounds the threads that a hung file system can block.
	maxDirOperations = 32
	// statsPerOperation is the number of files that a listing examines within one deadline.
	statsPerOperation = 256
	// maxCreateAttempts applies to creating a file in a directory that Delete removes concurrently.
	maxCreateAttempts = 5
)

// dir is a Store whose objects are files. A write goes to a temporary file, which is synced and then renamed.
type dir struct {
	fs    vfs.FS
	root  string
	opts  Options
	slots chan struct{}
	// createLock has a capacity of 1, and is held by createFile if root writes and Options.OwnerKey is set.
	createLock chan struct{}
	// hasWritten is true after the first write. A root that is missing from then on was unmounted or deleted.
	hasWritten atomic.Bool
}

func newDir(fsys vfs.FS, root string, opts Options) *dir {
	return &dir{
		fs: fsys, root: root, opts: opts,
		slots: make(chan struct{}, maxDirOperations), createLock: make(chan struct{}, 1),
	}
}

func (d *dir) URL() string { return d.root }

// runOnPath calls op with the path of key on another goroutine, because a system call on a network file system
// can block indefinitely. size is the number of bytes that op may transfer.
func runOnPath[T any](
	ctx context.Context, d *dir, action, key string, size int64, op func(path string) (T, error),
) (value T, err error) {
	if !isValidKey(key) {
		return value, fmt.Errorf("%w %q", ErrInvalidKey, key)
	}
	if ctx.Err() != nil {
		return value, operationError(d, action, key, context.Cause(ctx))
	}
	timeout := d.opts.timeout(size)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, timeoutError(timeout))
	defer cancel()
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	select {
	case d.slots <- struct{}{}:
		go func() {
			defer func() { <-d.slots }()
			value, err := op(filepath.Join(d.root, filepath.FromSlash(key)))
			done <- result{value, err}
		}()
	case <-ctx.Done():
	}
	select {
	case r := <-done:
		return r.value, operationError(d, action, key, explainFileError(r.err))
	case <-ctx.Done():
		return value, operationError(d, action, key, context.Cause(ctx))
	}
}

func explainFileError(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.IsDiskFull(err):
		return fmt.Errorf("%w: %w; free space or delete old backups", ErrFull, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %w; check the directory's owner and permissions", ErrDenied, err)
	}
	return err
}

func (d *dir) Put(ctx context.Context, key string, data []byte) error {
	_, err := runOnPath(ctx, d, "write", key, int64(len(data)), func(path string) (none struct{}, err error) {
		temporary := path + "." + rand.Text()[:8] + ".tmp"
		err = d.writeFile(temporary, data)
		if err == nil {
			err = d.fs.Rename(temporary, path)
		}
		if err != nil {
			_ = d.fs.Remove(temporary) // A listing shows it if this fails.
			return none, err
		}
		d.hasWritten.Store(true)
		// Another writer may have created a directory without having synced its parent yet.
		for parent := filepath.Dir(path); err == nil && len(parent) >= len(d.root); parent = filepath.Dir(parent) {
			err = d.fs.SyncDir(parent)
			if parent == d.root {
				break
			}
		}
		return none, err
	})
	return err
}

// anyOwner is root's user ID. Root can use the files of all users.
const anyOwner = 0

// requiredOwner returns the ID of the user whom new files must belong to, or anyOwner.
func (d *dir) requiredOwner() int {
	if d.opts.OwnerKey == "" {
		return anyOwner
	}
	for _, path := range []string{filepath.Join(d.root, d.opts.OwnerKey), d.root} {
		if info, err := d.fs.Stat(path); err == nil {
			return vfs.Owner(info)
		}
	}
	return anyOwner
}

// checkOwner removes a new file or directory, and returns an error, if it does not belong to owner. The process's
// user ID cannot tell that in advance, because network file systems map users.
func (d *dir) checkOwner(path string, owner int) error {
	if owner == anyOwner {
		return nil
	}
	info, err := d.fs.Stat(path)
	if err != nil || vfs.Owner(info) == owner {
		return err
	}
	_ = d.fs.Remove(path) // The error below is more useful.
	return fmt.Errorf("%w: the store belongs to user %[2]d, who could not use files of user %[3]d; "+
		"run the command with sudo -u '#%[2]d', or use another directory", ErrDenied, owner, vfs.Owner(info))
}

// checkAncestors returns an error if root would give its files to a user who may have created the store's directory
// in advance, which anyone can do in /tmp. Linux's fs.protected_regular has the same rule for files.
func (d *dir) checkAncestors() error {
	if os.Geteuid() != 0 {
		return nil
	}
	const shared = fs.ModeSticky | 0o002
	for path := d.root; path != filepath.Dir(path); path = filepath.Dir(path) {
		info, err := d.fs.Stat(path)
		parent, parentErr := d.fs.Stat(filepath.Dir(path))
		if err := cmp.Or(err, parentErr); err != nil {
			return err
		}
		if owner := vfs.Owner(info); owner != 0 && parent.Mode()&shared == shared {
			return fmt.Errorf("%w: %s is owned by user %d, and any user could have created it; "+
				"if you trust that user, run the command with sudo -u '#%[3]d'", ErrDenied, path, owner)
		}
	}
	return nil
}

// createFile creates an empty file and its missing directories. It also returns the required owner.
//
// A directory that root creates belongs to root until vfs has given it to the owner of its parent.
// A file that another write created there in between would remain root's, so creations are serial.
func (d *dir) createFile(path string) (vfs.File, int, error) {
	if d.opts.OwnerKey != "" && os.Geteuid() == 0 {
		d.createLock <- struct{}{}
		defer func() { <-d.createLock }()
	}
	owner := d.requiredOwner()
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	file, err := d.fs.OpenFile(path, flags, fileMode)
	for attempt := 0; errors.Is(err, fs.ErrNotExist) && attempt < maxCreateAttempts; attempt++ {
		err = d.createDir(filepath.Dir(path), owner)
		if err == nil {
			file, err = d.fs.OpenFile(path, flags, fileMode)
		}
	}
	return file, owner, err
}

func (d *dir) writeFile(path string, data []byte) error {
	file, owner, err := d.createFile(path)
	if err != nil {
		return err
	}
	err = cmp.Or(d.checkAncestors(), d.checkOwner(path, owner))
	if err == nil {
		_, err = file.WriteAt(data, 0)
	}
	if err == nil {
		err = file.Sync()
	}
	// The data is rarely read again, and would evict the logs of a broker on this host from the page cache.
	file.DropCache(0, int64(len(data)))
	return errors.Join(err, file.Close())
}

// createDir creates a directory and its missing parents durably.
func (d *dir) createDir(path string, owner int) error {
	if path == d.root && d.hasWritten.Load() {
		if _, err := d.fs.Stat(path); err != nil {
			return fmt.Errorf("the directory has disappeared; check that it is mounted: %w", err)
		}
	}
	parent := filepath.Dir(path)
	err := d.fs.Mkdir(path, dirMode)
	if errors.Is(err, fs.ErrNotExist) && parent != path {
		err = d.createDir(parent, owner)
		if err == nil {
			err = d.fs.Mkdir(path, dirMode)
		}
	}
	if err == nil {
		err = d.checkOwner(path, owner)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return d.fs.SyncDir(parent)
}

func (d *dir) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	return runOnPath(ctx, d, "read", key, length, func(path string) ([]byte, error) {
		return d.read(path, offset, length)
	})
}

func (d *dir) read(path string, offset, length int64) ([]byte, error) {
	file, err := d.fs.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotExist
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // The file was only read.
	size, err := file.Size()
	if err != nil || offset >= size {
		return nil, err
	}
	data := make([]byte, min(length, size-offset))
	n, err := file.ReadAt(data, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}

func (d *dir) List(ctx context.Context, prefix string) ([]Object, error) {
	var objects []Object
	for pending := []string{prefix}; len(pending) > 0; pending = pending[1:] {
		parent := pending[0]
		entries, err := d.readDir(ctx, parent)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if key := parent + "/" + e.Name(); e.IsDir() {
				pending = append(pending, key)
			} else {
				objects = append(objects, Object{Key: key, Size: e.Size(), ModTime: e.ModTime()})
			}
		}
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return objects, nil
}

// readDir returns the entries whose names are valid in keys. It follows symbolic links. It consists of many
// operations, so that their deadline does not limit the size of the directory.
func (d *dir) readDir(ctx context.Context, key string) (infos []fs.FileInfo, err error) {
	entries, err := runOnPath(ctx, d, "list", key, 0, func(path string) ([]fs.DirEntry, error) {
		entries, err := d.fs.ReadDir(path)
		return entries, ignoreNotExist(err)
	})
	if err != nil {
		return nil, err
	}
	for chunk := range slices.Chunk(entries, statsPerOperation) {
		found, err := runOnPath(ctx, d, "list", key, 0, func(path string) ([]fs.FileInfo, error) {
			return d.statEntries(path, chunk)
		})
		if err != nil {
			return nil, err
		}
		infos = append(infos, found...)
	}
	return infos, nil
}

func (d *dir) statEntries(path string, entries []fs.DirEntry) ([]fs.FileInfo, error) {
	var infos []fs.FileInfo
	for _, e := range entries {
		if !isValidKey(e.Name()) {
			continue
		}
		if info, err := d.fs.Stat(filepath.Join(path, e.Name())); err == nil {
			infos = append(infos, info)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return infos, nil
}

func (d *dir) Delete(ctx context.Context, key string) error {
	_, err := runOnPath(ctx, d, "delete", key, 0, func(path string) (none struct{}, err error) {
		parent := filepath.Dir(path)
		err = d.fs.Remove(path)
		if err == nil {
			err = d.fs.SyncDir(parent)
		}
		if err == nil && parent != d.root {
			_ = d.fs.Remove(parent) // This fails unless the directory is empty.
		}
		return none, ignoreNotExist(err)
	})
	return err
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
