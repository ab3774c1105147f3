// Package testbuffer checks that code does not retain a buffer that it has borrowed.
package testbuffer

import (
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minBytes keeps a buffer out of the runtime's tiny allocator, which shares blocks between objects.
const minBytes = 64

// RequireReleased calls use with a copy of data, and fails the test if any part of the copy is
// reachable afterwards. It runs only one garbage collection, which the contents of a sync.Pool
// survive. The caller must keep the object under test reachable until RequireReleased returns.
func RequireReleased(t testing.TB, data []byte, use func(buffer []byte)) {
	t.Helper()
	first := lend(data, use)
	runtime.GC()
	require.True(t, first.Value() == nil, "the buffer is still reachable")
}

// RequireRequestReleased is like RequireReleased for the buffer of an encoded request. It decodes the
// request as a connection does, so that its byte slices and unknown tags refer to the buffer.
func RequireRequestReleased[R kmsg.Request](t testing.TB, req R, use func(decoded R)) {
	t.Helper()
	RequireReleased(t, req.AppendTo(nil), func(buffer []byte) {
		decoded := kmsg.RequestForKey(req.Key())
		decoded.SetVersion(req.GetVersion())
		require.NoError(t, decoded.ReadFrom(buffer))
		use(decoded.(R))
	})
}

// lend has a stack frame of its own, so that no variable of its caller refers to the buffer.
//
//go:noinline
func lend(data []byte, use func(buffer []byte)) weak.Pointer[byte] {
	buffer := make([]byte, len(data)+minBytes)
	use(buffer[:copy(buffer, data)])
	return weak.Make(&buffer[0])
}
