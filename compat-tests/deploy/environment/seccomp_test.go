package environment

import (
	"encoding/json"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// filterCommand is the first argument with which the test binary acts as a brokerproc wrapper.
const filterCommand = "exec-with-filter"

// call selects a system call.
type call struct {
	Number uint32
	// If Value is not zero, only calls that have it as the argument with index Argument match.
	Argument, Value uint32
}

// denial makes the calls fail with an error.
type denial struct {
	Calls []call
	Errno syscall.Errno
}

// deny makes system calls of the broker fail from its next start on, as a sandbox does.
func (h *host) deny(errno syscall.Errno, calls ...call) {
	spec, err := json.Marshal(denial{calls, errno})
	require.NoError(h.t, err)
	self, err := os.Executable()
	require.NoError(h.t, err)
	h.broker.Wrapper = []string{self, filterCommand, string(spec)}
}

// execWithFilter installs the seccomp filter for a JSON denial and executes args. It returns only on
// failure.
func execWithFilter(spec string, args []string) error {
	var d denial
	if err := json.Unmarshal([]byte(spec), &d); err != nil {
		return err
	}
	const (
		load      = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		jumpEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		// These are byte offsets in struct seccomp_data, on a little-endian CPU.
		numberOffset, argumentsOffset, argumentBytes = 0, 16, 8
	)
	var filter []unix.SockFilter
	for _, c := range d.Calls {
		filter = append(filter, unix.SockFilter{Code: load, K: numberOffset})
		if c.Value == 0 {
			filter = append(filter, unix.SockFilter{Code: jumpEqual, K: c.Number, Jf: 1})
		} else {
			filter = append(filter,
				unix.SockFilter{Code: jumpEqual, K: c.Number, Jf: 3},
				unix.SockFilter{Code: load, K: argumentsOffset + argumentBytes*c.Argument},
				unix.SockFilter{Code: jumpEqual, K: c.Value, Jf: 1})
		}
		filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(d.Errno)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // The filter belongs to the thread that calls exec.
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	return unix.Exec(args[0], args, os.Environ())
}
