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

// This file models a disk whose syncs are slow. A seccomp filter suspends each fsync, fdatasync and
// syncfs call of a broker and notifies the harness, which resumes it when the model says so
// (seccomp_unotify(2)). The real sync then follows. Unlike LD_PRELOAD, this works for both Go and
// Java. It needs Linux 5.19.
//
// The model is optimistic. A sync takes the same time, whatever it writes. Reads, background
// writeback, msync and writes with O_DSYNC are not delayed.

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

// diskModel describes the syncs of a disk. The zero value adds no delay.
type diskModel struct {
	delay    time.Duration
	isSerial bool // A sync starts only when the previous one has completed.
}

// completion returns when a sync completes that arrives at now, after one that completes at previous.
func (m diskModel) completion(now, previous time.Time) time.Time {
	if m.isSerial && previous.After(now) {
		return previous.Add(m.delay)
	}
	return now.Add(m.delay)
}

// slowDisk is a simulated disk. All processes that its thread starts share it.
type slowDisk struct {
	thread childThread
	model  atomic.Pointer[diskModel]
}

// newSlowDisk returns a disk that adds no delay until setModel.
func newSlowDisk() (*slowDisk, error) {
	d := &slowDisk{thread: newChildThread()}
	var listener uintptr
	if err := d.thread.run(func() (err error) { listener, err = installSyncFilter(); return err }); err != nil {
		return nil, fmt.Errorf("installing the seccomp filter of the simulated disk, which needs Linux 5.19: %w", err)
	}
	d.setModel(diskModel{})
	reserveProcessor()
	go d.delaySyncCalls(listener)
	return d, nil
}

// setModel applies to the syncs that arrive from now on. d may be nil.
func (d *slowDisk) setModel(m diskModel) {
	if d != nil {
		d.model.Store(&m)
	}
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

// delaySyncCalls resumes each suspended call when the model says so. It never returns.
func (d *slowDisk) delaySyncCalls(listener uintptr) {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	var calls []suspendedCall // Calls become due in the order of their arrival.
	var lastDue time.Time
	for {
		for len(calls) > 0 && time.Until(calls[0].due) <= 0 {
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
			lastDue = d.model.Load().completion(time.Now(), lastDue)
			calls = append(calls, suspendedCall{id, lastDue})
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
