package layout

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"minikafka/internal/lib/vfs"
)

// ParseFile reads and parses a small file. It adds the path to an error of parse.
func ParseFile[T any](fsys vfs.FS, path string, parse func([]byte) (T, error)) (value T, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return value, err
	}
	parsed, err := parse(data)
	if err != nil {
		return value, fmt.Errorf("%s: %w", path, err)
	}
	return parsed, nil
}

// WriteAtomic replaces a file atomically: it writes and syncs <path>.tmp, renames it, and syncs the
// directory. The new content is durable on success.
func WriteAtomic(fsys vfs.FS, path string, data []byte) error {
	if err := ReplaceFile(fsys, path, data); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// ReplaceFile is like WriteAtomic, but leaves the sync of the directory to the caller. Until then, a
// power failure leaves either the old file or the new one.
func ReplaceFile(fsys vfs.FS, path string, data []byte) error {
	tmp := path + ".tmp"
	if err := WriteInPlace(fsys, tmp, data, true); err != nil {
		return err
	}
	return fsys.Rename(tmp, path)
}

// MakeDirDurably creates a directory unless it exists, and makes its entry in the parent durable.
// It must precede the creation of the directory's first file. A directory with files then needs no
// sync, even if the process that created it was killed.
func MakeDirDurably(fsys vfs.FS, dir string, perm fs.FileMode) error {
	if err := fsys.MkdirAll(dir, perm); err != nil {
		return err
	}
	if entries, err := fsys.ReadDir(dir); err != nil || len(entries) > 0 {
		return err
	}
	return fsys.SyncDir(filepath.Dir(dir))
}

// WriteAt writes data at position in an existing file. It does not sync.
func WriteAt(fsys vfs.FS, path string, data []byte, position int64) error {
	if len(data) == 0 {
		return nil
	}
	f, err := fsys.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, position)
	return errors.Join(err, f.Close())
}

// OverwriteFile replaces a file's content without truncating it first. If the process is killed
// while writing a grown index, the existing entries stay intact.
func OverwriteFile(fsys vfs.FS, path string, data []byte, sync bool) error {
	return replaceContent(fsys, path, data, sync, false)
}

func replaceContent(fsys vfs.FS, path string, data []byte, sync, truncateFirst bool) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	err = writeContent(f, data, sync, truncateFirst)
	return errors.Join(err, f.Close())
}

// writeContent implements replaceContent for the open file.
func writeContent(f vfs.File, data []byte, sync, truncateFirst bool) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size > 0 && truncateFirst {
		if err := f.Truncate(0); err != nil {
			return err
		}
		size = 0
	}
	if len(data) > 0 {
		if _, err := f.WriteAt(data, 0); err != nil {
			return err
		}
	}
	if size > int64(len(data)) {
		if err := f.Truncate(int64(len(data))); err != nil {
			return err
		}
	}
	if sync {
		return f.Sync()
	}
	return nil
}

// WriteInPlace truncates and rewrites a file. It skips truncation for a new or empty file, because
// ext4 flushes truncated files on close, which slows shutdown with thousands of logs.
func WriteInPlace(fsys vfs.FS, path string, data []byte, sync bool) error {
	return replaceContent(fsys, path, data, sync, true)
}

// SyncFile fsyncs a file. A missing file is not an error.
func SyncFile(fsys vfs.FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
