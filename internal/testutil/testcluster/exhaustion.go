package testcluster

import (
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"minikafka/internal/lib/vfs"
)

// Resource is an operating system resource that a node can run out of.
type Resource int

// The resources that Exhaust accepts.
const (
	Inodes      Resource = iota // Creating a file or directory fails with ENOSPC.
	Descriptors                 // Opening a file or a connection fails with EMFILE, and no connection is accepted.
	Connections                 // The broker listener accepts no connection, as at max.connections.
	resourceCount
)

// exhaustedResources is indexed by Resource.
type exhaustedResources [resourceCount]atomic.Bool

// Exhaust makes a running node lack a resource. Its open files and connections keep working.
func (c *Cluster) Exhaust(id int, r Resource) (release func()) {
	exhausted := &c.nodes[id].exhausted[r]
	exhausted.Store(true)
	return func() { exhausted.Store(false) }
}

// FailDisk makes every write to the files whose path contains part fail with EIO, until the node restarts.
func (c *Cluster) FailDisk(id int, part string) { c.nodes[id].failedPath.Store(&part) }

// hasFailed reports whether FailDisk applies to a file.
func (p *process) hasFailed(name string) bool {
	part := p.failedPath.Load()
	return part != nil && strings.Contains(name, *part)
}

// awaitConnectionSlot blocks while the node cannot accept a connection.
func (p *process) awaitConnectionSlot(isBrokerListener bool) {
	for p.connected() && (p.exhausted[Descriptors].Load() || isBrokerListener && p.exhausted[Connections].Load()) {
		time.Sleep(50 * time.Millisecond)
	}
}

// exhaustibleFS fails the operations that need an exhausted resource.
type exhaustibleFS struct {
	vfs.FS
	exhausted *exhaustedResources
}

// check returns the error of an operation on name that may open it or create it.
func (e exhaustibleFS) check(name string, opens, creates bool) error {
	if opens && e.exhausted[Descriptors].Load() {
		return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	if creates && e.exhausted[Inodes].Load() {
		if _, err := os.Lstat(name); err != nil {
			return &fs.PathError{Op: "create", Path: name, Err: syscall.ENOSPC}
		}
	}
	return nil
}

func (e exhaustibleFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if err := e.check(name, true, flag&os.O_CREATE != 0); err != nil {
		return nil, err
	}
	return e.FS.OpenFile(name, flag, perm)
}

func (e exhaustibleFS) ReadFile(name string) ([]byte, error) {
	if err := e.check(name, true, false); err != nil {
		return nil, err
	}
	return e.FS.ReadFile(name)
}

func (e exhaustibleFS) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := e.check(name, true, false); err != nil {
		return nil, err
	}
	return e.FS.ReadDir(name)
}

func (e exhaustibleFS) SyncDir(name string) error {
	if err := e.check(name, true, false); err != nil {
		return err
	}
	return e.FS.SyncDir(name)
}

func (e exhaustibleFS) Mkdir(name string, perm fs.FileMode) error {
	if err := e.check(name, false, true); err != nil {
		return err
	}
	return e.FS.Mkdir(name, perm)
}

func (e exhaustibleFS) MkdirAll(name string, perm fs.FileMode) error {
	if err := e.check(name, false, true); err != nil {
		return err
	}
	return e.FS.MkdirAll(name, perm)
}
