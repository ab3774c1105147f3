package vfstest

import (
	"errors"
	"io/fs"
	"iter"
	"path/filepath"
	"strings"
	"sync"

	"minikafka/internal/lib/vfs"
)

// Op is a kind of file system operation that can fail.
type Op string

// Operations into which Faulty can inject errors.
const (
	OpOpen     Op = "open" // OpOpen covers OpenFile and ReadFile.
	OpRead     Op = vfs.ReadOp
	OpWrite    Op = "write"
	OpTruncate Op = "truncate"
	OpSync     Op = "sync"
	OpRename   Op = "rename"
	OpRemove   Op = "remove" // OpRemove covers Remove and RemoveAll.
	OpMkdir    Op = "mkdir"  // OpMkdir covers Mkdir and MkdirAll.
	OpSyncDir  Op = "syncdir"
	OpLock     Op = "lock"
	OpSyncFS   Op = "syncfs"
)

// ErrTorn makes a write fail after storing half of its bytes, when a FaultRule returns it.
var ErrTorn = errors.New("torn write")

// FaultRule is called before each operation, never concurrently. n counts operations of this kind,
// starting at 1. If it returns an error, the operation fails without running. Crash tests clone the
// file system in the rule to capture the state just before the operation. name has forward
// slashes on every operating system.
type FaultRule func(op Op, name string, n int) error

// Faulty wraps a file system to inject the errors that rule returns.
func Faulty(inner vfs.FS, rule FaultRule) vfs.FS {
	return &faultyFS{FS: inner, rule: rule, counts: map[Op]int{}}
}

// FailNth returns a rule that fails the nth op whose path contains part. If sticky is set, all
// later matching operations fail too.
func FailNth(op Op, part string, nth int, sticky bool, err error) FaultRule {
	seen := 0
	return func(o Op, name string, _ int) error {
		if o != op || !strings.Contains(name, part) {
			return nil
		}
		seen++
		keepsFailing := sticky && seen > nth
		if seen == nth || keepsFailing {
			return err
		}
		return nil
	}
}

type faultyFS struct {
	vfs.FS
	rule   FaultRule
	mu     sync.Mutex
	counts map[Op]int
}

func (f *faultyFS) injectFault(op Op, name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[op]++
	if err := f.rule(op, filepath.ToSlash(name), f.counts[op]); err != nil {
		return &fs.PathError{Op: string(op), Path: name, Err: err}
	}
	return nil
}

func (f *faultyFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if err := f.injectFault(OpOpen, name); err != nil {
		return nil, err
	}
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &faultyFile{file, f}, nil
}

func (f *faultyFS) ReadFile(name string) ([]byte, error) {
	if err := errors.Join(f.injectFault(OpOpen, name), f.injectFault(OpRead, name)); err != nil {
		return nil, err
	}
	return f.FS.ReadFile(name)
}

func (f *faultyFS) Rename(from, to string) error {
	if err := f.injectFault(OpRename, to); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

func (f *faultyFS) Remove(name string) error {
	if err := f.injectFault(OpRemove, name); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f *faultyFS) RemoveAll(name string) error {
	if err := f.injectFault(OpRemove, name); err != nil {
		return err
	}
	return f.FS.RemoveAll(name)
}

func (f *faultyFS) Mkdir(name string, perm fs.FileMode) error {
	if err := f.injectFault(OpMkdir, name); err != nil {
		return err
	}
	return f.FS.Mkdir(name, perm)
}

func (f *faultyFS) MkdirAll(name string, perm fs.FileMode) error {
	if err := f.injectFault(OpMkdir, name); err != nil {
		return err
	}
	return f.FS.MkdirAll(name, perm)
}

func (f *faultyFS) SyncDir(name string) error {
	if err := f.injectFault(OpSyncDir, name); err != nil {
		return err
	}
	return f.FS.SyncDir(name)
}

func (f *faultyFS) Lock(name string) (vfs.Lock, error) {
	if err := f.injectFault(OpLock, name); err != nil {
		return nil, err
	}
	lock, err := f.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return &faultyLock{lock, f, name}, nil
}

type faultyLock struct {
	vfs.Lock
	fs   *faultyFS
	name string
}

func (l *faultyLock) SyncFS(paths iter.Seq[string]) error {
	if err := l.fs.injectFault(OpSyncFS, l.name); err != nil {
		return err
	}
	return l.Lock.SyncFS(paths)
}

type faultyFile struct {
	vfs.File
	fs *faultyFS
}

func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.injectFault(OpRead, f.Name()); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.fs.injectFault(OpWrite, f.Name()); err != nil {
		if !errors.Is(err, ErrTorn) {
			return 0, err
		}
		n, werr := f.File.WriteAt(p[:len(p)/2], off)
		return n, errors.Join(err, werr)
	}
	return f.File.WriteAt(p, off)
}

func (f *faultyFile) Truncate(size int64) error {
	if err := f.fs.injectFault(OpTruncate, f.Name()); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *faultyFile) Sync() error {
	if err := f.fs.injectFault(OpSync, f.Name()); err != nil {
		return err
	}
	return f.File.Sync()
}
