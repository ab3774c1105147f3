package network

import (
	"errors"
	"net"
	"sync"
	"syscall"

	"minikafka/protocol"
)

// transport performs a connection's I/O. socketTransport uses nonblocking system calls and
// sendfile. streamTransport works with any net.Conn: TLS, non-Linux systems, and pipes in tests.
type transport interface {
	// read blocks until data is available and reads it into f's buffer.
	read(f *frameReader) (int, error)
	// send writes b, which must not be empty. more indicates that further data follows immediately.
	send(s *responseWriter, b []byte, more bool) error
	// sendSource writes the records of src.
	sendSource(s *responseWriter, src protocol.RecordSource) error
	// sendProbe sends a zero byte to test whether the peer has disconnected, unless that would
	// block. It reports whether the byte was sent.
	sendProbe(s *responseWriter) bool
	socketInspector
}

// socketInspector reports the kernel's state of a connection. It is safe for concurrent use.
type socketInspector interface {
	// sendQueueEmpty reports whether the peer has acknowledged all data sent.
	sendQueueEmpty() bool
	peerState() peerState
	// supportsHalfClose reports whether the peer can close its write side and still read responses.
	supportsHalfClose() bool
}

// newTransport returns the fastest transport that nc supports.
func newTransport(nc net.Conn) transport {
	if raw := rawTCPConn(nc); raw != nil {
		return &socketTransport{raw: raw}
	}
	s := &streamTransport{nc: nc, socketInspector: noopSocketInspector{}}
	if inner, ok := nc.(interface{ NetConn() net.Conn }); ok { // Unwrap a TLS connection.
		underlying := inner.NetConn()
		s.batcher, ok = underlying.(*tlsRecordBatcher)
		if ok {
			underlying = s.batcher.Conn
		}
		if raw := rawTCPConn(underlying); raw != nil {
			s.socketInspector = &socketTransport{raw: raw}
		}
	}
	return s
}

// socketTransport is the transport for plaintext TCP connections on Linux (see socket_linux.go).
type socketTransport struct{ raw syscall.RawConn }

// read holds a buffer only when data is available, so idle connections need none.
func (t *socketTransport) read(f *frameReader) (int, error) {
	f.readN = 0
	f.readErr = nil
	if err := t.raw.Read(f.read); err != nil {
		return 0, err
	}
	return f.readN, f.readErr
}

func (t *socketTransport) send(s *responseWriter, b []byte, more bool) error {
	if err := s.setDeadline(); err != nil {
		return err
	}
	s.bytes = b
	s.more = more
	return s.writePending(t.raw)
}

func (t *socketTransport) sendSource(s *responseWriter, src protocol.RecordSource) error {
	fd, position, ok := src.FileRange()
	if !ok {
		return s.sendRecordsBuffered(src, 0)
	}
	if err := s.setDeadline(); err != nil {
		return err
	}
	s.bytes, s.file, s.offset, s.remaining = nil, int(fd), position, src.Size()
	err := s.writePending(t.raw)
	if err == nil {
		return nil
	}
	// Support depends on the file, so later responses try sendfile again.
	if s.fallbacks.Check("sendfile", err, "records are copied through memory") {
		return s.sendRecordsChunked(src, int(s.offset-position))
	}
	if f, ok := src.(protocol.ReadErrorReporter); ok {
		// Sendfile can fail on the file or on the socket. ReadFailed acts only on disk errors.
		f.ReadFailed(err)
	}
	return err
}

func (t *socketTransport) sendProbe(*responseWriter) (sent bool) {
	_ = t.raw.Control(func(fd uintptr) {
		n, err := sysSend(int(fd), []byte{0}, false)
		sent = err == nil && n == 1
	})
	return sent
}

func (t *socketTransport) sendQueueEmpty() bool {
	queued := -1
	err := t.raw.Control(func(fd uintptr) { queued = sendQueueBytes(int(fd)) })
	return err == nil && queued == 0
}

func (t *socketTransport) peerState() peerState {
	state := peerOpen
	if t.raw.Control(func(fd uintptr) { state = pollPeerState(int(fd)) }) != nil {
		return peerClosed
	}
	return state
}

func (*socketTransport) supportsHalfClose() bool { return true }

// streamChunkBytes is the size of each streamTransport write. Including TLS overhead, a chunk stays
// below minProgressBytes.
const streamChunkBytes = minProgressBytes - 4<<10

// streamTransport is the portable transport, which uses only the net.Conn interface for I/O.
type streamTransport struct {
	nc      net.Conn
	batcher *tlsRecordBatcher // The connection beneath TLS; nil without TLS.
	socketInspector
}

func (t *streamTransport) read(f *frameReader) (int, error) {
	// Unlike a socket, a stream holds its buffer while it waits. Under pressure, wait with a small one.
	f.burst = f.burst && !f.nodeMemory.IsUnderPressure()
	f.ensureBuffer()
	f.chargeBuffer()
	n, err := t.nc.Read(f.buf[f.w:f.readLimit()])
	if n > 0 && t.batcher != nil {
		t.batcher.undecrypted = 0
	}
	return n, err
}

// send writes b in chunks and extends the write deadline for each chunk.
func (t *streamTransport) send(s *responseWriter, b []byte, _ bool) error {
	for len(b) > 0 {
		if err := s.setDeadline(); err != nil {
			return err
		}
		start := s.timer.start()
		n, err := t.write(b[:min(len(b), streamChunkBytes)])
		s.timer.stopStreamWrite(start, n)
		if err != nil {
			return err
		}
		s.recordSent(n)
		b = b[n:]
	}
	return nil
}

func (t *streamTransport) write(chunk []byte) (int, error) {
	if t.batcher == nil || len(chunk) <= tlsRecordBytes {
		return t.nc.Write(chunk)
	}
	t.batcher.memory.add(minProgressBytes)
	defer t.batcher.memory.add(-minProgressBytes)
	t.batcher.startBatch()
	n, err := t.nc.Write(chunk)
	return n, errors.Join(err, t.batcher.flushBatch())
}

// tlsRecordBytes is the maximum payload that crypto/tls encrypts and writes at a time.
const tlsRecordBytes = 16 << 10

// tlsRecordBatcher wraps the connection beneath TLS to write several TLS records in one system
// call, because the calls cost as much as the encryption.
type tlsRecordBatcher struct {
	net.Conn
	mu    sync.Mutex // Needed because crypto/tls may also write during a Read.
	batch []byte     // Buffered records; nil when writes pass straight through.

	// undecrypted counts the bytes read since crypto/tls last delivered data. It buffers them, and
	// its buffers never shrink, so memory is charged for the peak. Only the reader uses these fields.
	undecrypted, charged int
	memory               *connMemory
}

var errTLSMessageTooLarge = errors.New("TLS handshake message is too large")

// Read implements net.Conn. It limits and accounts for the input that crypto/tls buffers.
func (b *tlsRecordBatcher) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	b.undecrypted += n
	if b.undecrypted > maxUndecryptedBytes {
		return 0, errTLSMessageTooLarge
	}
	// The buffers grow by doubling.
	if bytes := 2 * b.undecrypted &^ (smallBufferBytes - 1); bytes > b.charged {
		b.memory.resize(&b.charged, bytes)
	}
	return n, err
}

func (b *tlsRecordBatcher) Write(record []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.batch == nil {
		return b.Conn.Write(record)
	}
	b.batch = append(b.batch, record...)
	return len(record), nil
}

func (b *tlsRecordBatcher) startBatch() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.batch = getBuffer(minProgressBytes)[:0]
}

func (b *tlsRecordBatcher) flushBatch() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, err := b.Conn.Write(b.batch)
	putBuffer(b.batch)
	b.batch = nil
	return err
}

// sendSource copies records in chunks, so that a large response is never held in memory in full.
func (t *streamTransport) sendSource(s *responseWriter, src protocol.RecordSource) error {
	if t.batcher != nil {
		t.batcher.memory.add(streamChunkBytes)
		defer t.batcher.memory.add(-streamChunkBytes)
	}
	return s.sendRecordsChunked(src, 0)
}

func (t *streamTransport) sendProbe(s *responseWriter) bool {
	return t.sendQueueEmpty() && s.setDeadline() == nil && t.send(s, []byte{0}, false) == nil
}

// noopSocketInspector is the socketInspector for connections without an accessible socket.
type noopSocketInspector struct{}

func (noopSocketInspector) sendQueueEmpty() bool    { return false }
func (noopSocketInspector) peerState() peerState    { return peerOpen }
func (noopSocketInspector) supportsHalfClose() bool { return false }
