package vfs

import (
	"syscall"
	_ "unsafe" // go:linkname requires it.
)

// A goroutine keeps its P, one of the GOMAXPROCS permits to run Go code, during an ordinary system call. The
// runtime's monitor takes the P away only if it sees the same call twice, and it backs off to one check in
// 10 ms. Back-to-back calls of a few milliseconds are thus never seen twice: at most GOMAXPROCS of them run at
// a time, and no other goroutine runs meanwhile. entersyscallblock releases the P immediately.
//
// The runtime exports both functions with go:linkname and has frozen their signatures (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blockingSyscall makes a system call on fd that is expected to wait for the disk, and lets other goroutines
// run during it. Like syscall.Syscall, it must not grow the stack or run instrumented code without a P.
//
//go:noinline
//go:nosplit
//go:norace
func blockingSyscall(trap, fd uintptr) syscall.Errno {
	entersyscallblock()
	_, _, errno := syscall.RawSyscall6(trap, fd, 0, 0, 0, 0, 0)
	exitsyscall()
	return errno
}
