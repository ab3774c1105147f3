package network

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// tcpPair returns both ends of a loopback TCP connection.
func tcpPair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	client, err = net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	server, err = ln.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = server.Close() })
	return client, server
}

// fileSource is a record source backed by a file range.
type fileSource struct {
	f    *os.File
	from int64
	n    int
}

func (s *fileSource) Size() int { return s.n }
func (s *fileSource) AppendTo(dst []byte) ([]byte, error) {
	at := len(dst)
	dst = append(dst, make([]byte, s.n)...)
	_, err := s.f.ReadAt(dst[at:], s.from)
	return dst, err
}
func (s *fileSource) FileRange() (uintptr, int64, bool) { return s.f.Fd(), s.from, true }
func (*fileSource) Release()                            {}

// Response parts arrive intact and in order, whether they are coalesced, sent individually or sent
// with sendfile.
func TestResponseWriterPreservesPartOrder(t *testing.T) {
	t.Parallel()
	f, err := os.Create(filepath.Join(t.TempDir(), "records"))
	require.NoError(t, err)
	defer func() { _ = f.Close() }()
	content := make([]byte, 1<<20)
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range content {
		content[i] = byte(rng.Uint32())
	}
	_, err = f.Write(content)
	require.NoError(t, err)
	client, server := tcpPair(t)
	s := newResponseWriter(server, 10*time.Second)
	sizes := []int{
		0, 1, 61, 200, maxCoalescedPartBytes - 1, maxCoalescedPartBytes, maxCoalescedPartBytes + 1, 30_000, 200_000,
	}
	var want, got []byte
	for range 200 {
		var parts []protocol.ResponsePart
		want = want[:0]
		for range 1 + rng.IntN(40) {
			n := sizes[rng.IntN(len(sizes))]
			from := rng.IntN(len(content) - n + 1)
			want = append(want, content[from:from+n]...)
			if rng.IntN(2) == 0 {
				parts = append(parts, protocol.ResponsePart{Bytes: content[from : from+n]})
			} else {
				parts = append(parts, protocol.ResponsePart{Source: &fileSource{f, int64(from), n}})
			}
		}
		sent := make(chan error, 1)
		go func() { sent <- s.writeParts(parts) }()
		got = slices.Grow(got[:0], len(want))[:len(want)]
		_, err := io.ReadFull(client, got)
		require.NoError(t, err)
		require.NoError(t, <-sent)
		require.True(t, bytes.Equal(want, got))
	}
}

// smallBufferTCPPair is like tcpPair with small socket buffers, so that a slow reader causes
// backpressure.
func smallBufferTCPPair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	client, server = tcpPair(t)
	require.NoError(t, client.(*net.TCPConn).SetReadBuffer(16<<10))
	require.NoError(t, server.(*net.TCPConn).SetWriteBuffer(16<<10))
	return client, server
}

// The write timeout applies to each chunk of progress, not to the whole response.
func TestWriteDeadlineIsExtendedOnProgress(t *testing.T) {
	t.Parallel()
	client, server := smallBufferTCPPair(t)
	s := newResponseWriter(server, 8*time.Second)
	require.NoError(t, s.setDeadline())
	first := s.deadline
	sent := make(chan error, 1)
	const size = 8 << 20
	go func() { sent <- s.writeBytes(make([]byte, size)) }()
	_, err := io.CopyN(io.Discard, client, size/2)
	require.NoError(t, err)
	// The deadline is extended only after an eighth of the timeout.
	time.Sleep(1100 * time.Millisecond)
	_, err = io.CopyN(io.Discard, client, size/2)
	require.NoError(t, err)
	require.NoError(t, <-sent)
	require.True(t, s.deadline.After(first))
}

func TestWriteTimesOutOnByteAtATimeReader(t *testing.T) {
	client, server := smallBufferTCPPair(t)
	s := newResponseWriter(server, 200*time.Millisecond)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for b := make([]byte, 1); ; time.Sleep(time.Millisecond) {
			if _, err := client.Read(b); err != nil {
				return
			}
		}
	}()
	require.ErrorIs(t, s.writeBytes(make([]byte, 64<<20)), os.ErrDeadlineExceeded)
	require.NoError(t, client.Close())
	<-done
}
