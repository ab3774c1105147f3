package network

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// tcpPair is both ends of a connection.
func tcpPair(t *testing.T) (client, served net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	client, err = net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	served, err = ln.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = served.Close() })
	return client, served
}

// fileSource is records in a file.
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

// Parts of all sizes, gathered, sent by themselves, or by sendfile, arrive in order and whole.
func TestPartsArriveInOrder(t *testing.T) {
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
	client, served := tcpPair(t)
	s := newSink(served, 10*time.Second)
	sizes := []int{0, 1, 61, 200, gathered - 1, gathered, gathered + 1, 30_000, 200_000}
	for range 200 {
		var parts []protocol.Part
		var want []byte
		for range 1 + rng.IntN(40) {
			n := sizes[rng.IntN(len(sizes))]
			from := rng.IntN(len(content) - n + 1)
			want = append(want, content[from:from+n]...)
			if rng.IntN(2) == 0 {
				parts = append(parts, protocol.Part{Bytes: content[from : from+n]})
			} else {
				parts = append(parts, protocol.Part{Source: &fileSource{f, int64(from), n}})
			}
		}
		sent := make(chan error, 1)
		go func() { sent <- s.writeParts(parts) }()
		got := make([]byte, len(want))
		_, err := io.ReadFull(client, got)
		require.NoError(t, err)
		require.NoError(t, <-sent)
		require.True(t, bytes.Equal(want, got))
	}
}

// stingyPair has small buffers, so that the sender feels how fast the other end reads.
func stingyPair(t *testing.T) (client, served net.Conn) {
	t.Helper()
	client, served = tcpPair(t)
	require.NoError(t, client.(*net.TCPConn).SetReadBuffer(16<<10))
	require.NoError(t, served.(*net.TCPConn).SetWriteBuffer(16<<10))
	return client, served
}

// Who reads slowly has the time for each part of an answer, not for all of it.
func TestSlowReaderHasMoreTimeWithEachPartThatItTakes(t *testing.T) {
	client, served := stingyPair(t)
	s := newSink(served, 8*time.Second)
	require.NoError(t, s.setDeadline())
	first := s.deadline
	sent := make(chan error, 1)
	const size = 8 << 20
	go func() { sent <- s.writeBytes(make([]byte, size)) }()
	_, err := io.CopyN(io.Discard, client, size/2)
	require.NoError(t, err)
	time.Sleep(1100 * time.Millisecond) // an eighth of the time, then the deadline is moved
	_, err = io.CopyN(io.Discard, client, size/2)
	require.NoError(t, err)
	require.NoError(t, <-sent)
	require.True(t, s.deadline.After(first))
}

func TestReaderOfSingleBytesIsCut(t *testing.T) {
	client, served := stingyPair(t)
	s := newSink(served, 200*time.Millisecond)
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
