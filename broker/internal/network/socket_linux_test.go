package network

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// badFile is a source whose descriptor is none.
type badFile struct{ failed error }

func (*badFile) Size() int                           { return 2 * gathered }
func (*badFile) AppendTo(dst []byte) ([]byte, error) { return dst, nil }
func (*badFile) FileRange() (uintptr, int64, bool)   { return 1 << 20, 0, true }
func (*badFile) Release()                            {}
func (f *badFile) ReadFailed(err error)              { f.failed = err }

func TestSourceHearsWhySendfileFailed(t *testing.T) {
	_, served := tcpPair(t)
	source := &badFile{}
	require.ErrorIs(t, newSink(served, time.Second).writeParts([]protocol.Part{{Source: source}}), syscall.EBADF)
	require.ErrorIs(t, source.failed, syscall.EBADF)
}
