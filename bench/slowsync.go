package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file delays the sync calls of a broker, to model a network-attached disk. A seccomp filter
// suspends each call and notifies the harness, which resumes it after the delay (seccomp_unotify(2)).
// Concurrent calls wait concurrently, and no other system call is affected. Unlike LD_PRELOAD, this
// works for both Go and Java. It needs Linux 5.19.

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

// slowSyncThreads caches the results of slowSyncThread by delay. Only the main goroutine uses it.
var slowSyncThreads = map[time.Duration]childThread{}

// slowSyncThread returns a thread whose child processes wait for delay in each fsync, fdatasync and
// syncfs call. All brokers share it.
func slowSyncThread(delay time.Duration) (childThread, error) {
	if thread, ok := slowSyncThreads[delay]; ok {
		return thread, nil
	}
	thread := newChildThread()
	var listener uintptr
	if err := thread.run(func() (err error) { listener, err = installSyncFilter(); return err }); err != nil {
		return nil, fmt.Errorf("installing the seccomp filter for -fsync-delay, which needs Linux 5.19: %w", err)
	}
	reserveProcessor()
	go delaySyncCalls(listener, delay)
	slowSyncThreads[delay] = thread
	return thread, nil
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

// delaySyncCalls resumes each suspended call after delay. It never returns.
func delaySyncCalls(listener uintptr, delay time.Duration) {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	var calls []suspendedCall // The delay is constant, so calls become due in the order of their arrival.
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
			calls = append(calls, suspendedCall{id, time.Now().Add(delay)})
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
