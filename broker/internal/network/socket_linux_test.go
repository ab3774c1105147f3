package network

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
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

// unspliceableSource is a record source whose descriptor sendfile rejects with EINVAL.
type unspliceableSource struct {
	badFDSource
	dir     *os.File
	records []byte
}

func (s *unspliceableSource) Size() int                         { return len(s.records) }
func (s *unspliceableSource) FileRange() (uintptr, int64, bool) { return s.dir.Fd(), 7, true }
func (s *unspliceableSource) ReadChunk(b []byte, pos int) error {
	copy(b, s.records[pos:])
	return nil
}

func TestUnsupportedSendfileFallsBackToCopying(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	require.NoError(t, err)
	defer func() { _ = dir.Close() }()
	source := &unspliceableSource{dir: dir, records: bytes.Repeat([]byte("records"), streamChunkBytes)}
	client, served := tcpPair(t)
	var log strings.Builder
	w := newResponseWriter(served, time.Minute)
	w.fallbacks = vfs.NewFallbackLog(slog.New(slog.NewTextHandler(&log, nil)))
	sent := make(chan error, 1)
	go func() {
		sent <- w.writeParts([]protocol.ResponsePart{{Source: source}, {Source: source}})
		_ = served.Close()
	}()
	got, err := io.ReadAll(client)
	require.NoError(t, err)
	require.NoError(t, <-sent)
	require.True(t, bytes.Equal(bytes.Repeat(source.records, 2), got))
	require.NoError(t, source.failed)
	require.Equal(t, 1, strings.Count(log.String(), "call=sendfile"))
}
