// Package vfstest provides test doubles of vfs.FS: an in-memory file system that simulates crashes, and a
// wrapper that injects faults.
package vfstest

import (
	"fmt"
	"io/fs"
	"iter"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
)

// Mem is an in-memory file system that can simulate crashes. It tracks file writes since the last
// Sync and directory changes since the last SyncDir, so that CrashClone can drop them.
type Mem struct {
	// IsSyncFSSelective makes Lock.SyncFS sync only the given paths, as on macOS. Otherwise it syncs
	// everything, as on Linux. Set it before the first use. A clone inherits it.
	IsSyncFSSelective bool

	mu     sync.RWMutex
	root   *memNode
	locks  map[string]bool
	bootID int64 // bootID changes with each simulated power failure.
}

// idCounter generates unique file IDs and boot IDs.
var idCounter atomic.Int64 //nolint:gochecknoglobals // IDs must be unique across file systems

// NewMem returns an empty file system with a durable root directory "/".
func NewMem() *Mem {
	return &Mem{root: newMemDir(), locks: map[string]bool{}, bootID: idCounter.Add(1)}
}

// memNode is a file or a directory. All fields are guarded by Mem.mu.
type memNode struct {
	id      int64 // id identifies a file across renames and crashes, like an inode number.
	mode    fs.FileMode
	modTime time.Time

	data, durable []byte   // Current and last synced file contents.
	writes        []fileOp // Unsynced file operations.

	entries, durableEntries map[string]*memNode // Current and last synced directory entries.
	changes                 []dirOp             // Unsynced directory operations.
}

// fileOp is one unsynced write at pos, or a truncation to pos when data is nil.
type fileOp struct {
	pos  int64
	data []byte
}

// dirOp is one unsynced directory change; a rename within the directory is one operation.
type dirOp struct {
	unlink string // unlink is the directory entry that the operation removes, or "" for none.
	link   string // link is the directory entry that the operation adds, or "" for none.
	node   *memNode
}

func newMemDir() *memNode {
	return &memNode{
		mode:           fs.ModeDir | 0o755,
		modTime:        time.Now(),
		entries:        map[string]*memNode{},
		durableEntries: map[string]*memNode{},
	}
}

func (n *memNode) isDir() bool { return n.mode.IsDir() }

func (op fileOp) apply(data []byte) []byte {
	if op.data == nil {
		return resize(data, op.pos)
	}
	if end := op.pos + int64(len(op.data)); end > int64(len(data)) {
		data = resize(data, end)
	}
	copy(data[op.pos:], op.data)
	return data
}

// resize truncates or zero-extends data. It clears any stale bytes in the spare capacity.
func resize(data []byte, size int64) []byte {
	if size <= int64(len(data)) {
		return data[:size]
	}
	old := len(data)
	data = slices.Grow(data, int(size)-old)[:size]
	clear(data[old:])
	return data
}

func (op dirOp) apply(entries map[string]*memNode) {
	if op.unlink != "" {
		delete(entries, op.unlink)
	}
	if op.link != "" {
		entries[op.link] = op.node
	}
}

func (n *memNode) applyDirOp(op dirOp) {
	op.apply(n.entries)
	n.changes = append(n.changes, op)
	n.modTime = time.Now()
}

// normalizePath returns the absolute, slash-separated form of name on every OS.
func normalizePath(name string) string { return path.Clean("/" + filepath.ToSlash(name)) }

func splitPath(name string) []string {
	name = strings.Trim(normalizePath(name), "/")
	if name == "" {
		return nil
	}
	return strings.Split(name, "/")
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// findNode returns the node at path name, or nil if it does not exist.
func (m *Mem) findNode(name string) *memNode {
	n := m.root
	for _, part := range splitPath(name) {
		if n == nil || !n.isDir() {
			return nil
		}
		n = n.entries[part]
	}
	return n
}

// findParentDir returns the parent directory and base name of a path.
func (m *Mem) findParentDir(op, name string) (*memNode, string, error) {
	parts := splitPath(name)
	if len(parts) == 0 {
		return nil, "", pathError(op, name, fs.ErrInvalid)
	}
	dir := m.findNode(strings.Join(parts[:len(parts)-1], "/"))
	if dir == nil || !dir.isDir() {
		return nil, "", pathError(op, name, fs.ErrNotExist)
	}
	return dir, parts[len(parts)-1], nil
}

// OpenFile implements FS.
func (m *Mem) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.findParentDir("open", name)
	if err != nil {
		return nil, err
	}
	n := dir.entries[base]
	switch {
	case n == nil && flag&os.O_CREATE == 0:
		return nil, pathError("open", name, fs.ErrNotExist)
	case n == nil:
		n = &memNode{id: idCounter.Add(1), mode: perm.Perm(), modTime: time.Now()}
		dir.applyDirOp(dirOp{link: base, node: n})
	case flag&os.O_EXCL != 0 && flag&os.O_CREATE != 0:
		return nil, pathError("open", name, fs.ErrExist)
	case n.isDir():
		return nil, pathError("open", name, fs.ErrInvalid)
	}
	writable := flag&(os.O_WRONLY|os.O_RDWR) != 0
	if flag&os.O_TRUNC != 0 && writable {
		n.write(fileOp{})
	}
	return &memFile{fs: m, node: n, name: name, writable: writable, readable: flag&os.O_WRONLY == 0}, nil
}

func (n *memNode) write(op fileOp) {
	n.data = op.apply(n.data)
	n.writes = append(n.writes, op)
	n.modTime = time.Now()
}

// ReadFile implements FS.
func (m *Mem) ReadFile(name string) ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.findNode(name)
	if n == nil {
		return nil, pathError("open", name, fs.ErrNotExist)
	}
	if n.isDir() {
		return nil, pathError("read", name, fs.ErrInvalid)
	}
	return slices.Clone(n.data), nil
}

// Rename implements FS.
func (m *Mem) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fromDir, fromBase, err := m.findParentDir("rename", from)
	if err != nil {
		return err
	}
	toDir, toBase, err := m.findParentDir("rename", to)
	if err != nil {
		return err
	}
	n := fromDir.entries[fromBase]
	old := toDir.entries[toBase]
	if n == nil {
		return pathError("rename", from, fs.ErrNotExist)
	}
	if n == old {
		return nil
	}
	isReplaceable := old != nil && old.isDir() == n.isDir() && len(old.entries) == 0
	if old != nil && !isReplaceable {
		return pathError("rename", to, fs.ErrExist)
	}
	if fromDir == toDir {
		fromDir.applyDirOp(dirOp{unlink: fromBase, link: toBase, node: n})
		return nil
	}
	toDir.applyDirOp(dirOp{link: toBase, node: n})
	fromDir.applyDirOp(dirOp{unlink: fromBase})
	return nil
}

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.findParentDir("remove", name)
	if err != nil {
		return err
	}
	n := dir.entries[base]
	if n == nil {
		return pathError("remove", name, fs.ErrNotExist)
	}
	if len(n.entries) > 0 {
		return pathError("remove", name, fs.ErrExist)
	}
	dir.applyDirOp(dirOp{unlink: base})
	return nil
}

// RemoveAll implements FS.
func (m *Mem) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.findParentDir("remove", name)
	if err != nil || dir.entries[base] == nil {
		return nil // As with os.RemoveAll, a missing path is not an error.
	}
	dir.applyDirOp(dirOp{unlink: base})
	return nil
}

// Mkdir implements FS.
func (m *Mem) Mkdir(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.findParentDir("mkdir", name)
	if err != nil {
		return err
	}
	if dir.entries[base] != nil {
		return pathError("mkdir", name, fs.ErrExist)
	}
	dir.applyDirOp(dirOp{link: base, node: newMemDir()})
	return nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.root
	for _, part := range splitPath(name) {
		next := n.entries[part]
		if next == nil {
			next = newMemDir()
			n.applyDirOp(dirOp{link: part, node: next})
		}
		if !next.isDir() {
			return pathError("mkdir", name, fs.ErrExist)
		}
		n = next
	}
	return nil
}

// ReadDir implements FS.
func (m *Mem) ReadDir(name string) ([]fs.DirEntry, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.findNode(name)
	if n == nil || !n.isDir() {
		return nil, pathError("open", name, fs.ErrNotExist)
	}
	list := make([]fs.DirEntry, 0, len(n.entries))
	for base, child := range n.entries {
		list = append(list, fs.FileInfoToDirEntry(child.info(base)))
	}
	slices.SortFunc(list, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return list, nil
}

// Stat implements FS.
func (m *Mem) Stat(name string) (fs.FileInfo, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.findNode(name)
	if n == nil {
		return nil, pathError("stat", name, fs.ErrNotExist)
	}
	return n.info(filepath.Base(name)), nil
}

// SetModTime implements FS.
func (m *Mem) SetModTime(name string, t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.findNode(name)
	if n == nil {
		return pathError("chtimes", name, fs.ErrNotExist)
	}
	n.modTime = t
	return nil
}

// Chmod implements FS.
func (m *Mem) Chmod(name string, perm fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.findNode(name)
	if n == nil {
		return pathError("chmod", name, fs.ErrNotExist)
	}
	n.mode = n.mode.Type() | perm.Perm()
	return nil
}

// Space implements FS. It always reports 1 TiB free. Use Faulty to simulate a full disk.
func (m *Mem) Space(name string) (total, usable int64, err error) {
	if _, err := m.Stat(name); err != nil {
		return 0, 0, err
	}
	return 1 << 40, 1 << 40, nil
}

// SyncDir implements FS.
func (m *Mem) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.findNode(name)
	if n == nil || !n.isDir() {
		return pathError("open", name, fs.ErrNotExist)
	}
	n.sync()
	return nil
}

// BootMountID implements FS. The ID survives a simulated kill but not a power failure.
func (m *Mem) BootMountID(name string) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.findNode(name)
	if n == nil {
		return ""
	}
	// The ID has a fixed width, so that a given seed always tears a write of the ID at the same
	// position.
	return fmt.Sprintf("%016x %016x", m.bootID, n.id)
}

// Lock implements FS; a clone starts with all locks free, as after a reboot.
func (m *Mem) Lock(name string) (vfs.Lock, error) {
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	key := normalizePath(name)
	if m.locks[key] {
		return nil, fmt.Errorf("lock %s: %w", name, vfs.ErrLocked)
	}
	m.locks[key] = true
	return &memLock{fs: m, key: key, file: f}, nil
}

type memLock struct {
	fs   *Mem
	key  string
	file vfs.File
}

// HasSyncFS implements Lock.
func (*memLock) HasSyncFS() bool { return true }

// IsSyncFSSelective implements Lock.
func (l *memLock) IsSyncFSSelective() bool { return l.fs.IsSyncFSSelective }

// SyncFS implements Lock.
func (l *memLock) SyncFS(paths iter.Seq[string]) error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	if !l.fs.IsSyncFSSelective {
		l.fs.root.syncTree()
		return nil
	}
	for name := range paths {
		if n := l.fs.findNode(name); n != nil {
			n.sync()
		}
	}
	return nil
}

// sync makes the contents of a file or the entries of a directory durable.
func (n *memNode) sync() {
	for _, op := range n.writes {
		n.durable = op.apply(n.durable)
	}
	n.writes = nil
	for _, op := range n.changes {
		op.apply(n.durableEntries)
	}
	n.changes = nil
}

// syncTree makes a file or directory durable, recursively.
func (n *memNode) syncTree() {
	n.sync()
	for _, child := range n.entries {
		child.syncTree()
	}
}

func (l *memLock) Close() error {
	l.fs.mu.Lock()
	delete(l.fs.locks, l.key)
	l.fs.mu.Unlock()
	return l.file.Close()
}

// Unsynced selects which unsynced operations survive a simulated crash.
type Unsynced int8

// KeepNone drops all unsynced operations. KeepAll keeps them, as after a process kill. KeepRandom
// keeps a random prefix for each file and directory and may tear the last write.
const (
	KeepNone Unsynced = iota
	KeepAll
	KeepRandom
)

// CrashOptions configures a simulated crash. Seed applies only to KeepRandom.
type CrashOptions struct {
	Unsynced Unsynced
	Seed     uint64
}

// CrashClone returns an independent copy of the file system as it would be after a crash. It does
// not modify m.
func (m *Mem) CrashClone(o CrashOptions) *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	//nolint:gosec // seeded for reproducibility
	c := crashCloner{o: o, rng: rand.New(rand.NewPCG(o.Seed, 0)), seen: map[*memNode]*memNode{}}
	clone := &Mem{root: c.clone(m.root), locks: map[string]bool{}, bootID: m.bootID}
	clone.IsSyncFSSelective = m.IsSyncFSSelective
	if o.Unsynced != KeepAll {
		clone.bootID = idCounter.Add(1)
	}
	return clone
}

type crashCloner struct {
	o   CrashOptions
	rng *rand.Rand
	// seen maps nodes to their clones, so that a node with two names is cloned once.
	seen map[*memNode]*memNode
}

// survivingOps returns how many of n unsynced operations survive the crash.
func (c *crashCloner) survivingOps(n int) int {
	switch c.o.Unsynced {
	case KeepAll:
		return n
	case KeepRandom:
		return c.rng.IntN(n + 1)
	case KeepNone:
	}
	return 0
}

func (c *crashCloner) clone(n *memNode) *memNode {
	if done := c.seen[n]; done != nil {
		return done
	}
	out := &memNode{id: n.id, mode: n.mode, modTime: n.modTime}
	c.seen[n] = out
	if !n.isDir() {
		out.data = c.survivingData(n)
		out.durable = slices.Clone(out.data)
		return out
	}
	surviving := make(map[string]*memNode, len(n.entries))
	for base, child := range n.durableEntries {
		surviving[base] = child
	}
	for _, op := range n.changes[:c.survivingOps(len(n.changes))] {
		op.apply(surviving)
	}
	names := make([]string, 0, len(surviving))
	for base := range surviving {
		names = append(names, base)
	}
	slices.Sort(names) // Sort so that random numbers are drawn in a deterministic order.
	out.entries, out.durableEntries = map[string]*memNode{}, map[string]*memNode{}
	for _, base := range names {
		child := c.clone(surviving[base])
		out.entries[base] = child
		out.durableEntries[base] = child
	}
	return out
}

func (c *crashCloner) survivingData(n *memNode) []byte {
	data := slices.Clone(n.durable)
	surviving := c.survivingOps(len(n.writes))
	for _, op := range n.writes[:surviving] {
		data = op.apply(data)
	}
	if c.o.Unsynced == KeepRandom && surviving < len(n.writes) {
		if torn := n.writes[surviving]; len(torn.data) > 1 {
			data = fileOp{torn.pos, torn.data[:1+c.rng.IntN(len(torn.data)-1)]}.apply(data)
		}
	}
	return data
}
