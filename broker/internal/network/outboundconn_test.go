package network

import (
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOutboundConnFollowsNetConnContract(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	accepted := make(chan net.Conn, 1)
	go func() {
		nc, err := l.Accept()
		if err == nil {
			accepted <- nc
		}
	}()
	c, err := NewNodeDialer(slog.Default()).Dial(t.Context(), "tcp", l.Addr().String())
	require.NoError(t, err)
	defer func() { _ = c.Close() }()
	other := <-accepted
	defer func() { _ = other.Close() }()

	sent := make([]byte, 20<<20) // Larger than the socket buffer.
	for i := range sent {
		sent[i] = byte(i >> 8)
	}
	echoed := make(chan error, 1)
	go func() {
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(other, got); err != nil {
			echoed <- err
			return
		}
		_, err := other.Write(got)
		echoed <- err
	}()
	n, err := c.Write(sent)
	require.NoError(t, err)
	require.Len(t, sent, n)
	got := make([]byte, len(sent))
	_, err = io.ReadFull(c, got)
	require.NoError(t, err)
	require.NoError(t, <-echoed)
	require.True(t, string(sent) == string(got))

	require.NoError(t, c.SetDeadline(time.Now().Add(time.Millisecond)))
	_, err = c.Read(got)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, c.SetDeadline(time.Time{}))
	require.NoError(t, other.Close())
	_, err = c.Read(got)
	require.Equal(t, io.EOF, err, "io.EOF must not be wrapped")
}
