package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
)

// A legal topic name is not a usable directory name everywhere. macOS and Windows ignore case,
// Windows reserves device names, and eCryptfs limits names to 143 bytes. Two invariants hold on every
// file system:
//
//   - A log uses only a directory that has exactly its name and no other topic's ID.
//   - An unusable name fails only its partition. It would otherwise take the log directory offline
//     again after every restart, and on every replica.
//
// Both are decided from the file system's responses, not from the name, so that every topic that can
// be stored stays legal.

// ErrUnusableName means that the file system cannot store a partition's directory under its name.
// It wraps no I/O error, and the log directory stays online. It is returned together with ErrStorage.
var ErrUnusableName = errors.New("cannot create directory")

func unusableNameError(path, reason string) error {
	return fmt.Errorf("%w %s: %s", ErrUnusableName, filepath.Base(path), reason)
}

// makeDir creates a log's directory and reports whether it is new. An existing directory is
// accepted if it can belong to this log, for example because an operator has just restored it.
func makeDir(fsys vfs.FS, path string, topicID UUID) (created bool, err error) {
	err = fsys.Mkdir(path, dirMode)
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, fs.ErrExist):
		return false, checkOwnsDir(fsys, topicID, path)
	case vfs.IsDiskFailure(err), isExhaustion(err), !canCreateOtherDir(fsys, filepath.Dir(path)):
		return false, err
	}
	return false, rejectedNameError(path, err)
}

func rejectedNameError(path string, cause error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = pathErr.Err
	}
	return unusableNameError(path, "the file system rejects this name: "+cause.Error())
}

// canCreateOtherDir reports whether parent accepts a directory with an ordinary name. File systems
// reject names with many different errors, so this tells a rejected name from a failed disk.
func canCreateOtherDir(fsys vfs.FS, parent string) bool {
	path := temporaryDirPath(parent)
	return fsys.Mkdir(path, dirMode) == nil && fsys.Remove(path) == nil
}

// temporaryDirPath returns an unused path in a log directory. After a crash, both Mini Kafka and
// Apache Kafka remove a directory with its suffix.
func temporaryDirPath(parent string) string {
	return filepath.Join(parent, TopicPartition{Topic: "_"}.SuffixedDirName(layout.DeleteDirSuffix))
}

// checkOwnsDir returns ErrUnusableName if the existing entry at path belongs to something else.
func checkOwnsDir(fsys vfs.FS, topicID UUID, path string) error {
	if err := checkExactName(fsys, path); err != nil {
		return err
	}
	info, err := fsys.Stat(path)
	isFile := err == nil && !info.IsDir()
	if isFile || errors.Is(err, fs.ErrNotExist) {
		return unusableNameError(path, "a file or broken symbolic link has this name")
	}
	id, err := layout.ReadPartitionMetadata(fsys, path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, layout.ErrMalformedFile):
		return nil
	case err == nil && id != topicID && topicID != UUID{}:
		return unusableNameError(path, "it exists and belongs to the topic with ID "+layout.FormatUUID(id))
	}
	return err
}

// checkExactName returns ErrUnusableName unless the existing entry at path is stored under exactly
// that name.
func checkExactName(fsys vfs.FS, path string) error {
	entries, err := fsys.ReadDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	name := filepath.Base(path)
	other := "another directory"
	for _, e := range entries {
		if e.Name() == name {
			return nil
		}
		if strings.EqualFold(e.Name(), name) {
			other = e.Name()
		}
	}
	return unusableNameError(path, "the file system does not distinguish it from "+other)
}

// checkNameIsFree returns an ErrStorage and ErrUnusableName if a log cannot be renamed to the
// partition's name in d, because that name refers to another entry. It leaves I/O errors to the
// rename.
func (d *logDir) checkNameIsFree(tp TopicPartition) error {
	path := filepath.Join(d.path, tp.DirName())
	if _, err := d.fs.Stat(path); err == nil {
		if err := checkExactName(d.fs, path); errors.Is(err, ErrUnusableName) {
			return fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	return nil
}

const (
	busyRenameBackoff = 50 * time.Millisecond
	// busyRenameAttempts limits the failures while the broker has no file open in the directory. The
	// file system may see a close late.
	busyRenameAttempts = 4
)

// renameWhenIdle is renameAside for a directory whose files may be open. Windows, and directories
// shared from it, reject such a rename. The files are then closed as their readers finish, which the
// network's write timeout bounds. Otherwise a fetch from a deleted topic would fail the disk.
func (l *Log) renameWhenIdle(location *logLocation, to string) (string, error) {
	for failures := 0; ; time.Sleep(busyRenameBackoff) {
		path, err := renameAside(l.fs, location.get(), to)
		if !vfs.IsBusy(err) {
			return path, err
		}
		if l.files.closeIdleIn(&location.dirPath) {
			location.logDir.busyRenameLogged.Do(func() {
				l.logger.Warn("file system cannot rename a directory with open files; waiting for its readers",
					"dir", location.logDir.path, "error", err)
			})
			continue
		}
		failures++
		if failures == busyRenameAttempts {
			return path, err
		}
	}
}

// classifyRenameError returns ErrUnusableName if the directory at path could not be renamed because
// another process, such as a virus scanner, has one of its files open. The log directory then stays
// online, and the next startup marks the partition directory as stray. Other errors are unchanged.
func classifyRenameError(fsys vfs.FS, path string, err error) error {
	if vfs.IsBusy(err) && canCreateOtherDir(fsys, filepath.Dir(path)) {
		return unusableNameError(path, "an old directory with this name is in use by another process: "+err.Error())
	}
	return err
}

// renameAside renames a partition directory to the path to and returns the new path. If to has a name
// from SuffixedDirName that exceeds the file system's limit, it shortens the topic part to fit in the
// length of the old name.
func renameAside(fsys vfs.FS, from, to string) (string, error) {
	err := fsys.Rename(from, to)
	if !errors.Is(err, syscall.ENAMETOOLONG) {
		return to, err
	}
	name := filepath.Base(to)
	tp, suffix, parseErr := layout.ParseDirName(name)
	if parseErr != nil || suffix == "" {
		return to, err
	}
	excess := max(0, len(name)-len(filepath.Base(from)))
	to = filepath.Join(filepath.Dir(to), tp.Topic[:max(1, len(tp.Topic)-excess)]+name[len(tp.Topic):])
	return to, fsys.Rename(from, to)
}
