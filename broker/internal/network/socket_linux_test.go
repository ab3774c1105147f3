package network

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// badFDSource is a record source with an invalid file descriptor.
type badFDSource struct{ failed error }

func (*badFDSource) Size() int                           { return 2 * maxCoalescedPartBytes }
func (*badFDSource) AppendTo(dst []byte) ([]byte, error) { return dst, nil }
func (*badFDSource) FileRange() (uintptr, int64, bool)   { return 1 << 20, 0, true }
func (*badFDSource) Release()                            {}
func (f *badFDSource) ReadFailed(err error)              { f.failed = err }

func TestSendfileErrorIsReportedToRecordSource(t *testing.T) {
	_, served := tcpPair(t)
	source := &badFDSource{}
	require.ErrorIs(t, newResponseWriter(served, time.Second).writeParts([]protocol.ResponsePart{{Source: source}}),
		syscall.EBADF)
	require.ErrorIs(t, source.failed, syscall.EBADF)
}
