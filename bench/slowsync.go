package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file models a network-attached disk, which has a latency and a limit on operations per second. A seccomp
// filter suspends each fsync, fdatasync and syncfs call of a broker and notifies the harness, which resumes it when
// the model says so (seccomp_unotify(2)). The real sync then follows. Unlike LD_PRELOAD, this works for both Go and
// Java. It needs Linux 5.19.
//
// The model is optimistic. A sync counts as one operation, whatever it writes. Reads, background writeback, msync
// and writes with O_DSYNC are neither counted nor delayed.

// seccompRequest is struct seccomp_notif.
type seccompRequest struct {
	id uint64
	_  [72]byte
}

// seccompResponse is struct seccomp_notif_resp.
type seccompResponse struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// suspendedCall is a system call that waits for its response.
type suspendedCall struct {
	id  uint64
	due time.Time
}

// diskQueue decides when each sync completes. Syncs start in the order of their arrival, at most one per interval,
// and then take delay each, concurrently.
type diskQueue struct {
	delay, interval time.Duration
	nextStart       time.Time
}

// admit returns the completion time of a sync that arrives at now. The results never decrease.
func (q *diskQueue) admit(now time.Time) time.Time {
	start := now
	if start.Before(q.nextStart) {
		start = q.nextStart
	}
	q.nextStart = start.Add(q.interval)
	return start.Add(q.delay)
}

// slowDisk is a simulated disk. All processes that its thread starts share it.
type slowDisk struct {
	thread childThread
	syncs  atomic.Int64
}

// newSlowDisk returns a disk that adds delay to each sync, and starts at most syncsPerSecond of them. 0 is no limit.
func newSlowDisk(delay time.Duration, syncsPerSecond int) (*slowDisk, error) {
	d := &slowDisk{thread: newChildThread()}
	var listener uintptr
	if err := d.thread.run(func() (err error) { listener, err = installSyncFilter(); return err }); err != nil {
		return nil, fmt.Errorf("installing the seccomp filter of the simulated disk, which needs Linux 5.19: %w", err)
	}
	queue := diskQueue{delay: delay}
	if syncsPerSecond > 0 {
		queue.interval = time.Second / time.Duration(syncsPerSecond)
	}
	reserveProcessor()
	go d.delaySyncCalls(listener, queue)
	return d, nil
}

// syncCount returns the number of syncs that the disk has completed. d may be nil.
func (d *slowDisk) syncCount() int64 {
	if d == nil {
		return 0
	}
	return d.syncs.Load()
}

// installSyncFilter installs the filter on the calling thread and returns its notification descriptor.
func installSyncFilter() (listener uintptr, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // Load the system call number.
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 3},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_SYNCFS, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// Without WAIT_KILLABLE_RECV, a signal would restart the call and thus its delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	listener, _, errno := unix.Syscall(
		unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)),
	)
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

// delaySyncCalls resumes each suspended call when queue says so. It never returns.
func (d *slowDisk) delaySyncCalls(listener uintptr, queue diskQueue) {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	var calls []suspendedCall // Calls become due in the order of their arrival.
	for {
		for len(calls) > 0 && time.Until(calls[0].due) <= 0 {
			d.syncs.Add(1)
			resumeSyncCall(listener, calls[0].id)
			calls = calls[1:]
		}
		var timeout *unix.Timespec
		if len(calls) > 0 {
			timeout = new(unix.NsecToTimespec(max(0, int64(time.Until(calls[0].due)))))
		}
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if n, _ := unix.Ppoll(ready, timeout, nil); n <= 0 { // The timeout has elapsed, or a signal has arrived.
			continue
		}
		if id, ok := receiveSyncCall(listener); ok {
			calls = append(calls, suspendedCall{id, queue.admit(time.Now())})
		}
	}
}

// receiveSyncCall returns the ID of the next suspended call. ok is false if that call was interrupted.
func receiveSyncCall(listener uintptr) (id uint64, ok bool) {
	var req seccompRequest
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&req)))
	if errno != 0 && !errors.Is(errno, unix.EINTR) && !errors.Is(errno, unix.ENOENT) {
		fmt.Fprintln(os.Stderr, "bench: failed to receive a sync call:", errno)
		os.Exit(1) // The brokers would hang.
	}
	return req.id, errno == 0
}

func resumeSyncCall(listener uintptr, id uint64) {
	resp := seccompResponse{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	// Any other error means that the caller was killed.
	for errno := unix.EINTR; errors.Is(errno, unix.EINTR); {
		_, _, errno = unix.Syscall(
			unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&resp)),
		)
	}
}
