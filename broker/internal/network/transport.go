package network

import (
	"errors"
	"net"
	"sync"
	"syscall"

	"minikafka/protocol"
)

// transport moves the bytes of a connection. A socket does it with calls that never wait, and has the kernel send records from
// their files; a stream does it through any net.Conn: TLS, other systems than Linux, pipes of tests.
type transport interface {
	// read waits for the peer's next bytes, and puts them into the reader's buffer.
	read(f *frameReader) (int, error)
	// send writes bytes, at least one. more says that others follow at once.
	send(s *sink, b []byte, more bool) error
	// sendSource writes records.
	sendSource(s *sink, src protocol.RecordSource) error
	// sendAhead sends a byte 0, and says whether that could be done without a wait.
	sendAhead(s *sink) bool
	watcher
}

// watcher knows what a peer does with what it is sent. Any goroutine may ask.
type watcher interface {
	// idle says that the peer has taken all that was sent.
	idle() bool
	peer() peerState
	// halfCloses: a peer may end its sending and still take answers.
	halfCloses() bool
}

// transportOf is the fastest way to a peer.
func transportOf(nc net.Conn) transport {
	if raw := direct(nc); raw != nil {
		return &socket{raw: raw}
	}
	s := &stream{nc: nc, watcher: unwatched{}}
	if inner, ok := nc.(interface{ NetConn() net.Conn }); ok { // TLS
		below := inner.NetConn()
		if s.bundler, ok = below.(*bundler); ok {
			below = s.bundler.Conn
		}
		if raw := direct(below); raw != nil {
			s.watcher = &socket{raw: raw}
		}
	}
	return s
}

// socket is a TCP connection on Linux (socket_linux.go).
type socket struct{ raw syscall.RawConn }

// read takes a buffer only when there are bytes for it.
func (t *socket) read(f *frameReader) (int, error) {
	f.readN, f.readErr = 0, nil
	if err := t.raw.Read(f.read); err != nil {
		return 0, err
	}
	return f.readN, f.readErr
}

func (t *socket) send(s *sink, b []byte, more bool) error {
	if err := s.setDeadline(); err != nil {
		return err
	}
	s.bytes, s.more = b, more
	return s.run(t.raw)
}

func (t *socket) sendSource(s *sink, src protocol.RecordSource) error {
	fd, position, ok := src.FileRange()
	if !ok {
		return s.sendCopy(src)
	}
	if err := s.setDeadline(); err != nil {
		return err
	}
	s.bytes, s.file, s.offset, s.left = nil, int(fd), position, src.Size()
	err := s.run(t.raw)
	if f, ok := src.(protocol.ReadFailer); ok && err != nil {
		f.ReadFailed(err) // the socket's errors are none of those that it knows
	}
	return err
}

func (t *socket) sendAhead(*sink) (sent bool) {
	_ = t.raw.Control(func(fd uintptr) {
		n, err := sendNow(int(fd), []byte{0}, false)
		sent = err == nil && n == 1
	})
	return sent
}

func (t *socket) idle() bool {
	queued := -1
	err := t.raw.Control(func(fd uintptr) { queued = unsentNow(int(fd)) })
	return err == nil && queued == 0
}

func (t *socket) peer() peerState {
	state := peerSends
	if t.raw.Control(func(fd uintptr) { state = peerNow(int(fd)) }) != nil {
		return peerGone
	}
	return state
}

func (*socket) halfCloses() bool { return true }

// streamPiece is how many bytes a stream writes at a time. With what TLS adds they are less than progressBytes.
const streamPiece = progressBytes - 4<<10

// stream is every other connection.
type stream struct {
	nc      net.Conn
	bundler *bundler // below TLS; nil without it
	watcher
}

func (t *stream) read(f *frameReader) (int, error) {
	f.takeBuffer()
	return t.nc.Read(f.buf[f.w:f.end()])
}

// send gives each piece of an answer its own time.
func (t *stream) send(s *sink, b []byte, _ bool) error {
	for len(b) > 0 {
		if err := s.setDeadline(); err != nil {
			return err
		}
		n, err := t.write(b[:min(len(b), streamPiece)])
		if err != nil {
			return err
		}
		s.took(n)
		b = b[n:]
	}
	return nil
}

func (t *stream) write(piece []byte) (int, error) {
	if t.bundler == nil || len(piece) <= tlsRecord {
		return t.nc.Write(piece)
	}
	t.bundler.hold()
	n, err := t.nc.Write(piece)
	return n, errors.Join(err, t.bundler.release())
}

// tlsRecord is how many bytes crypto/tls encrypts and writes at a time.
const tlsRecord = 16 << 10

// bundler is the connection below TLS. It can hold records back, and write them with one call: calls cost as much as to encrypt.
type bundler struct {
	net.Conn
	mu   sync.Mutex // TLS writes by itself, too, when it reads
	held []byte     // nil: what is written leaves at once
}

func (b *bundler) Write(record []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == nil {
		return b.Conn.Write(record)
	}
	b.held = append(b.held, record...)
	return len(record), nil
}

func (b *bundler) hold() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = buffer(progressBytes)[:0]
}

func (b *bundler) release() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, err := b.Conn.Write(b.held)
	recycle(b.held)
	b.held = nil
	return err
}

// sendSource copies records in pieces: an answer of many megabytes never lies in memory.
func (t *stream) sendSource(s *sink, src protocol.RecordSource) error {
	pieces, ok := src.(protocol.PieceReader)
	if !ok {
		return s.sendCopy(src)
	}
	b := buffer(streamPiece)
	defer recycle(b)
	for at, size := 0, src.Size(); at < size; {
		piece := b[:min(len(b), size-at)]
		if err := pieces.ReadPiece(piece, at); err != nil {
			return err
		}
		if err := s.send(piece, true); err != nil {
			return err
		}
		at += len(piece)
	}
	return nil
}

func (t *stream) sendAhead(s *sink) bool {
	return t.idle() && s.setDeadline() == nil && t.send(s, []byte{0}, false) == nil
}

// unwatched is a connection without a socket of which anything is known.
type unwatched struct{}

func (unwatched) idle() bool       { return false }
func (unwatched) peer() peerState  { return peerSends }
func (unwatched) halfCloses() bool { return false }
