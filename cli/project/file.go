package project

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"minikafka/internal/lib/vfs"
)

const (
	fileName     = "dev.json"
	maxFileBytes = 1 << 20
)

// The offsets of the locked bytes. They are far beyond the content, because on Windows a lock also
// blocks reads. Different releases share them.
const (
	runningLock   = 1<<30 + iota // The broker holds it from before it starts until it has stopped.
	readyLock                    // The broker holds it while the content describes it.
	stopLock                     // A command holds it to ask the broker to stop.
	launchLock                   // A command holds it while it starts a detached broker.
	firstPortLock                // The broker holds the one of each Kafka port while that node runs.
)

func portLock(port int) int64 { return firstPortLock + int64(port) }

// File is the open file of a project. Closing it releases its locks.
type File struct {
	dir  string
	file *os.File
	// ownLocks holds the offsets that f has locked. They must not be tested or locked again: on Windows,
	// a test would turn the lock into a shared one, which other tests do not see.
	ownLocks sync.Map
}

// Create opens the file of the project dir, and creates it if needed. DataDir must exist. It returns
// ErrUntrusted if either is another user's.
func Create(dir string) (*File, error) {
	f, err := open(dir, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	makePrivate(f.file) // An archive or a copy may have changed the permissions.
	return f, nil
}

func open(dir string, flag int) (*File, error) {
	file, err := openOwn(filepath.Join(dir, DataDir, fileName), flag)
	if err != nil {
		return nil, err
	}
	return &File{dir: dir, file: file}, nil
}

// openOwn opens a regular file of this user in a directory of this user. Otherwise, whoever can write to a
// parent, such as /tmp, could direct the commands to their broker, or make them overwrite a file.
func openOwn(path string, flag int) (*os.File, error) {
	dir := filepath.Dir(path)
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: fs.ErrNotExist}
	}
	info, err := os.Lstat(path)
	switch isMissing := errors.Is(err, fs.ErrNotExist); {
	case isMissing && flag&os.O_CREATE == 0:
		return nil, err
	case !isOwn(dir):
		return nil, fmt.Errorf("cannot use %s: %w", dir, ErrUntrusted)
	case err != nil: // Opening the file creates it, or reports the error.
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("cannot use %s: it is not a regular file; remove it", path)
	case !isOwn(path):
		return nil, fmt.Errorf("cannot use %s: %w", path, ErrUntrusted)
	}
	return os.OpenFile(path, flag, 0o600)
}

// Close releases all locks of f.
func (f *File) Close() { _ = f.file.Close() } // Publish has reported a failed write.

// Read returns the broker that another process runs, or has run last.
func (f *File) Read() *Broker {
	b := &Broker{Dir: f.dir}
	isReady := f.isHeld(readyLock) // The content is written before this lock is taken.
	text, err := io.ReadAll(io.NewSectionReader(f.file, 0, maxFileBytes))
	if err != nil || json.Unmarshal(text, &b.Info) != nil { // It is new, being rewritten or damaged.
		b.Info, isReady = Info{}, false
	}
	if ca := &b.Security.CAFile; *ca != "" && !filepath.IsAbs(*ca) {
		*ca = filepath.Join(f.dir, *ca)
	}
	if isReady {
		b.State = Ready
	} else if f.isHeld(runningLock) {
		b.State = Changing
	}
	return b
}

// Claim makes this process the project's broker. It returns vfs.ErrLocked if another one is.
func (f *File) Claim() error { return f.lock(runningLock) }

// Publish stores info, and makes the broker Ready. The caller must have called Claim.
func (f *File) Publish(info Info) error {
	// A relative path stays right if the project is moved.
	dir, _ := filepath.Abs(f.dir) // On error, Rel fails too.
	if path, err := filepath.Rel(dir, info.Security.CAFile); err == nil && filepath.IsLocal(path) {
		info.Security.CAFile = path
	}
	text, err := json.MarshalIndent(info, "", "  ")
	if err != nil {
		return err
	}
	text = append(text, '\n')
	if _, err := f.file.WriteAt(text, 0); err != nil {
		return err
	}
	if err := f.file.Truncate(int64(len(text))); err != nil {
		return err
	}
	return f.lock(readyLock)
}

// Retract makes the broker Changing, because it is about to stop.
func (f *File) Retract() { f.unlock(readyLock) }

// Resign undoes Claim, so that commands do not wait for a broker that has failed to call Publish.
func (f *File) Resign() { f.unlock(runningLock) }

// SetServing records whether a node listens on port. See Broker.Serves.
func (f *File) SetServing(port int, isServing bool) {
	if isServing {
		_ = f.lock(portLock(port)) // Without the lock, commands refuse the port, which is safe.
	} else {
		f.unlock(portLock(port))
	}
}

// IsStopRequested reports whether another process waits in Broker.Stop.
func (f *File) IsStopRequested() bool { return f.isHeld(stopLock) }

// IsRemoved reports whether the file is known to have been deleted or replaced, so that no command can
// find or stop the broker.
func (f *File) IsRemoved() bool {
	current, err := os.Stat(f.file.Name())
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	opened, err := f.file.Stat()
	return err == nil && !os.SameFile(opened, current)
}

// isHeld reports whether another process holds a lock.
func (f *File) isHeld(offset int64) bool {
	if _, isLocked := f.ownLocks.Load(offset); isLocked {
		return false
	}
	_, isHeld := lockHolder(f.file, offset)
	return isHeld
}

// lock is like tryLock, but returns vfs.ErrLocked if another process holds the lock.
func (f *File) lock(offset int64) error {
	isLocked, err := f.tryLock(offset)
	if err == nil && !isLocked {
		return &fs.PathError{Op: "lock", Path: f.file.Name(), Err: vfs.ErrLocked}
	}
	return err
}

// tryLock reports whether it has taken a lock. It does not wait for a holder.
func (f *File) tryLock(offset int64) (bool, error) {
	if _, isLocked := f.ownLocks.Load(offset); isLocked {
		return true, nil
	}
	for {
		err := lockByte(f.file, offset)
		switch {
		case err == nil:
			f.ownLocks.Store(offset, true)
			return true, nil
		case !isConflict(err):
			return false, &fs.PathError{Op: "lock", Path: f.file.Name(), Err: err}
		case f.isHeld(offset):
			return false, nil
		}
		// The holder has just ended or, on Windows, was only a call of lockHolder.
	}
}

func (f *File) unlock(offset int64) {
	unlockByte(f.file, offset)
	f.ownLocks.Delete(offset)
}
