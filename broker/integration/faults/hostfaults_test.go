package faults

import (
	"context"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testcluster"
)

// resource is an operating system resource that a node can run out of.
type resource int

const (
	inodes      resource = iota // Creating a file or directory fails with ENOSPC.
	descriptors                 // Opening a file or a connection fails with EMFILE, and no connection is accepted.
	connections                 // The broker listener accepts no connection, as at max.connections.
	resourceCount
)

// exhaustedResources is indexed by resource.
type exhaustedResources [resourceCount]atomic.Bool

// host is the simulated operating system of a node. It outlasts the node's restarts.
type host struct {
	clock     skewedClock
	exhausted exhaustedResources
	// capacity is the size of the disk in bytes, of which only segments use any, or 0 for that of the real disk.
	capacity atomic.Int64
}

// hostsByCluster maps each running *testcluster.Cluster of startOnHosts to a function that returns a node's host.
var hostsByCluster sync.Map

// startOnHosts starts a cluster for skewClock and exhaustResource. Its nodes ignore Clock.Advance.
func startOnHosts(
	t *testing.T, s testcluster.Starter, start func(testcluster.Starter) *testcluster.Cluster,
) *testcluster.Cluster {
	var hosts sync.Map
	hostOfNode := func(id int) *host {
		h, _ := hosts.LoadOrStore(id, &host{clock: skewedClock{Clock: clock.Real()}})
		return h.(*host)
	}
	s.Customize = func(o *broker.Options) { hostOfNode(int(config.Get(o.Config, config.NodeID))).wrapOptions(o) }
	c := start(s)
	hostsByCluster.Store(c, hostOfNode)
	t.Cleanup(func() { hostsByCluster.Delete(c) })
	return c
}

func hostOf(c *testcluster.Cluster, id int) *host {
	hostOfNode, _ := hostsByCluster.Load(c)
	return hostOfNode.(func(int) *host)(id)
}

// skewClock sets the amount by which a node's system clock is ahead.
func skewClock(c *testcluster.Cluster, id int, skew time.Duration) {
	hostOf(c, id).clock.skew.Store(int64(skew))
}

// exhaustResource makes a node lack a resource. Its open files and connections keep working.
func exhaustResource(c *testcluster.Cluster, id int, r resource) (release func()) {
	exhausted := &hostOf(c, id).exhausted[r]
	exhausted.Store(true)
	return func() { exhausted.Store(false) }
}

func (h *host) wrapOptions(o *broker.Options) {
	dial, listen := o.Dial, o.Listen
	brokerListeners, _ := config.Listeners(o.Config) // The node reports invalid listeners.
	o.Clock, o.FS = &h.clock, exhaustibleFS{o.FS, &h.exhausted, &h.capacity}
	o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if h.exhausted[descriptors].Load() {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("socket", syscall.EMFILE)}
		}
		return dial(ctx, network, address)
	}
	o.Listen = func(network, address string) (net.Listener, error) {
		l, err := listen(network, address)
		if err != nil {
			return nil, err
		}
		isBroker := slices.ContainsFunc(brokerListeners, func(b config.Listener) bool {
			return int(b.Port) == l.Addr().(*net.TCPAddr).Port
		})
		return &exhaustibleListener{Listener: l, exhausted: &h.exhausted, isBroker: isBroker}, nil
	}
}

// exhaustibleListener blocks in Accept while the node cannot accept a connection.
type exhaustibleListener struct {
	net.Listener
	exhausted *exhaustedResources
	isBroker  bool
	closed    atomic.Bool
}

func (l *exhaustibleListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	for err == nil && !l.closed.Load() &&
		(l.exhausted[descriptors].Load() || l.isBroker && l.exhausted[connections].Load()) {
		time.Sleep(50 * time.Millisecond)
	}
	return c, err
}

func (l *exhaustibleListener) Close() error {
	l.closed.Store(true)
	return l.Listener.Close()
}

// exhaustibleFS fails the operations that need an exhausted resource.
type exhaustibleFS struct {
	vfs.FS
	exhausted *exhaustedResources
	capacity  *atomic.Int64
}

func (e exhaustibleFS) Space(dir string) (total, usable int64, err error) {
	if total = e.capacity.Load(); total == 0 {
		return e.FS.Space(dir)
	}
	return total, max(total-segmentBytes(dir), 0), nil
}

// segmentBytes returns the size of the segments in a log directory, including those that await their deletion.
func segmentBytes(dir string) (size int64) {
	paths, _ := fs.Glob(os.DirFS(dir), "*/*.log*") // The pattern is valid.
	for _, path := range paths {
		if info, err := fs.Stat(os.DirFS(dir), path); err == nil {
			size += info.Size()
		}
	}
	return size
}

// check returns the error of an operation on name that may open it or create it.
func (e exhaustibleFS) check(name string, opens, creates bool) error {
	if opens && e.exhausted[descriptors].Load() {
		return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	if creates && e.exhausted[inodes].Load() {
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

// skewedClock is the system clock of a host whose time is wrong. Its timers and its monotonic readings
// are not affected.
type skewedClock struct {
	clock.Clock
	skew atomic.Int64
}

func (c *skewedClock) Now() time.Time {
	return shiftWallClock(time.Now(), time.Duration(c.skew.Load()))
}

// shiftWallClock returns now, a result of time.Now, with d added to its wall clock reading only.
func shiftWallClock(now time.Time, d time.Duration) time.Time {
	// Package time can only shift both readings. The monotonic one is the second word of a Time.
	shifted := now.Add(d)
	(*[2]int64)(unsafe.Pointer(&shifted))[1] -= int64(d) // A test checks the layout.
	return shifted
}
