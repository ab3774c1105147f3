package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/membudget"
)

// A frame is an int32 size followed by that many bytes, starting with the API key, API version and
// correlation ID.
const (
	frameSizeBytes = 4
	minFrameBytes  = 8
	// minProgressBytes is how much of a frame must be transferred within each read or write
	// timeout, unless less than that remains.
	minProgressBytes = 64 << 10
	// maxDeadlineDelay is the maximum normal delay in noticing an expired read deadline. A longer delay
	// means that the process was paused.
	maxDeadlineDelay = time.Second
)

var (
	errFrameTimeout = errors.New("timed out reading request")
	errInterrupted  = errors.New("broker is shutting down")
)

// frameSizeError means that a request exceeds the size limit of its API. Sizes are in bytes.
type frameSizeError struct {
	key         int16
	version     int16 // It is -1 if these bytes have not arrived.
	size, limit int
}

func (e *frameSizeError) Error() string {
	return fmt.Sprintf("request frame of %d bytes for API key %d exceeds limit %d", e.size, e.key, e.limit)
}

// frameReader reads size-prefixed frames from a connection. It holds a buffer only while it has
// unconsumed bytes.
type frameReader struct {
	ctx       context.Context //nolint:containedctx // The connection's context; it cancels waits for memory.
	nc        net.Conn
	transport transport
	pool      *memoryPool
	// nonRecordPool is the pool for frames above 1 MiB that carry no records. If nil, they use
	// pool.
	nonRecordPool *memoryPool
	// limiter bounds how many frames above 16 MiB are processed concurrently. If nil, there is no
	// limit.
	limiter *largeFrameLimiter
	// limit returns an API's maximum frame size in bytes.
	limit func(key int16) int
	// idle reports whether no response is pending, so that the idle timeout may close the
	// connection.
	idle func() bool
	// rawSASL means that frames are raw SASL tokens (SaslHandshake v0) instead of Kafka requests.
	rawSASL bool
	// unauthenticated means that large buffers are charged to memory instead of a pool, in which
	// they would delay the requests of authenticated clients.
	unauthenticated bool

	firstByteTimeout, idleTimeout, frameTimeout time.Duration

	buf          []byte // buf[r:w] holds the unconsumed bytes.
	r, w         int
	reservedFrom *memoryPool // The pool that reservation was taken from.
	// reservation accounts for buf in a memory pool while buf is 1 MiB or larger.
	reservation reservation
	// memory is charged bufferBytes for buf while it is 64 KiB.
	memory      *connMemory
	bufferBytes int
	nodeMemory  *membudget.Pool // Nil if the node has no memory limit.
	// permit is the limiter slot held while a frame above 16 MiB is read or handled.
	permit frameLimiterSlot
	// Length, including the size prefix, of the frame last returned by next.
	frameLen int
	burst    bool
	started  bool      // At least one byte has been received.
	deadline time.Time // Current read deadline.
	// waited is the time spent waiting for the peer since it last delivered minProgressBytes.
	waited    time.Duration
	totalWait time.Duration // Total time blocked on the peer for the current frame.
	// progressMark is how many bytes of the current frame had arrived when the read deadline was
	// last extended. It is 0 between frames.
	progressMark int

	read    func(fd uintptr) bool // RawConn.Read callback, cached to avoid allocations.
	readN   int
	readErr error
	readEnd int // Index in buf at which reads stop; 0 means len(buf).

	mu          sync.Mutex // Guards interrupted and calls to SetReadDeadline.
	interrupted bool
}

func newFrameReader(ctx context.Context, nc net.Conn) *frameReader {
	f := &frameReader{ctx: ctx, nc: nc, transport: newTransport(nc)}
	f.read = f.readReady
	return f
}

// next returns the next frame without its size prefix. The slice is valid until the next call.
// beforeWait is called before any operation that may block. next returns io.EOF if the peer closes
// the connection between frames.
func (f *frameReader) next(beforeWait func() error) ([]byte, error) {
	f.consume()
	for {
		need, err := f.peekFrameLength()
		if err != nil {
			return nil, err
		}
		if need > 0 && f.w-f.r >= need {
			f.frameLen = need
			f.waited = 0
			f.permit.stopTimer()
			return f.buf[f.r+frameSizeBytes : f.r+need], nil
		}
		if err := beforeWait(); err != nil {
			return nil, err
		}
		if err := f.fill(need); err != nil {
			return nil, err
		}
	}
}

// consume discards the frame last returned by next, and releases the buffer if it is empty.
func (f *frameReader) consume() {
	f.r += f.frameLen
	f.frameLen = 0
	if f.progressMark > 0 { // Reset the read deadline, which applied only to the consumed frame.
		f.progressMark = 0
		f.deadline = time.Time{}
		f.totalWait = 0
	}
	if f.r == f.w {
		f.release()
	}
}

// beginPeerWait records that the connection is about to block on the client. Until endPeerWait, the
// memory pool may close the connection to reclaim the frame's memory. It returns the start of the
// wait, or the zero time if the frame holds no pool memory.
func (f *frameReader) beginPeerWait() (since time.Time) {
	if f.reservation.bytes == 0 {
		return since
	}
	since = time.Now()
	if f.frameLen == 0 {
		f.reservedFrom.setIdle(&f.reservation, since, f.uploadLag())
		return since
	}
	// The request has been read in full, so the connection is waiting for responses to complete or
	// for the client to read them.
	f.reservedFrom.setIdle(&f.reservation, since.Add(-f.waited), 0)
	f.permit.restartTimer()
	return since
}

// uploadLag returns how far the client is behind the minimum upload rate, which fills its reserved
// memory within maxBufferFillTime. The result is at least the time spent waiting for the current
// chunk of minProgressBytes.
func (f *frameReader) uploadLag() time.Duration {
	return max(f.waited, f.totalWait-maxBufferFillTime/time.Duration(f.reservation.bytes)*time.Duration(f.w-f.r))
}

func (f *frameReader) endPeerWait(waitStart time.Time) {
	if !waitStart.IsZero() {
		waited := time.Since(waitStart)
		f.waited, f.totalWait = f.waited+waited, f.totalWait+waited
		f.reservedFrom.setIdle(&f.reservation, time.Time{}, 0)
		if f.frameLen > 0 {
			f.permit.stopTimer()
		}
	}
}

// release frees the read buffer, its memory reservation and its largeFrameLimiter slot. Unconsumed
// bytes are dropped.
func (f *frameReader) release() {
	if f.buf != nil {
		f.burst = f.w > smallBufferBytes
		putFrameBuffer(f.buf)
		f.buf = nil
		f.chargeBuffer()
	}
	if f.reservation.bytes > 0 {
		f.reservedFrom.release(&f.reservation)
	}
	f.permit.release()
	f.permit = frameLimiterSlot{}
	f.r = 0
	f.w = 0
}

// peekFrameLength returns the length of the next frame including its size prefix, or 0 if too few
// bytes have arrived. It rejects an invalid size without waiting for the body.
func (f *frameReader) peekFrameLength() (int, error) {
	buffered := f.buf[f.r:f.w]
	if len(buffered) < frameSizeBytes {
		return 0, nil
	}
	size := int32(binary.BigEndian.Uint32(buffered))
	if f.rawSASL && size > 0 && int(size) <= f.limit(saslAuthenticate) {
		return frameSizeBytes + int(size), nil
	}
	if size < minFrameBytes || f.rawSASL {
		return 0, &invalidRequestError{fmt.Errorf("invalid request frame of %d bytes: size is out of range", size)}
	}
	if len(buffered) < frameSizeBytes+2 {
		return 0, nil
	}
	key := int16(binary.BigEndian.Uint16(buffered[frameSizeBytes:]))
	if limit := f.limit(key); int(size) > limit {
		e := &frameSizeError{key: key, version: -1, size: int(size), limit: limit}
		if len(buffered) >= frameSizeBytes+4 {
			e.version = int16(binary.BigEndian.Uint16(buffered[frameSizeBytes+2:]))
		}
		return 0, &invalidRequestError{e}
	}
	return frameSizeBytes + int(size), nil
}

// fill performs one read. It does not read past a frame larger than mediumBufferBytes, so that the
// large buffer can be released as soon as the frame is consumed.
func (f *frameReader) fill(need int) error {
	if err := f.ensureCapacity(need); err != nil {
		return err
	}
	if err := f.setDeadline(); err != nil {
		return err
	}
	f.readEnd = 0
	if need > mediumBufferBytes {
		f.readEnd = min(len(f.buf), f.r+need)
	}
	f.chargeBuffer()
	waitStart := f.beginPeerWait()
	n, err := f.transport.read(f)
	f.endPeerWait(waitStart)
	f.chargeBuffer()
	if errors.Is(err, os.ErrDeadlineExceeded) && f.isInterrupted() {
		return errInterrupted
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && f.w == f.r && !f.idle() {
		f.deadline = time.Time{} // A connection with pending responses is not idle.
		return nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && f.w > f.r && time.Since(f.deadline) > maxDeadlineDelay {
		f.progressMark = 0 // Restart the frame timeout: a pause of this process is not the peer's fault.
		return nil
	}
	f.started = f.started || n > 0
	f.w += n
	switch {
	case errors.Is(err, io.EOF) && f.w > f.r:
		return io.ErrUnexpectedEOF
	case errors.Is(err, os.ErrDeadlineExceeded) && f.w > f.r:
		return errFrameTimeout
	}
	return err
}

// chargeBuffer updates the connection's charge for the read buffer. The smallest buffer is part of
// idleConnBytes, and the memory pools account for the largest.
func (f *frameReader) chargeBuffer() {
	bytes := 0
	isOutsidePool := f.unauthenticated && len(f.buf) > mediumBufferBytes
	if len(f.buf) == mediumBufferBytes || isOutsidePool {
		bytes = len(f.buf)
	}
	f.memory.resize(&f.bufferBytes, bytes)
}

// ensureCapacity makes space in a full buffer by moving the partial frame to the front or to a
// larger buffer.
func (f *frameReader) ensureCapacity(need int) error {
	if f.buf == nil || f.w < len(f.buf) {
		return nil
	}
	if f.r > 0 {
		f.w = copy(f.buf, f.buf[f.r:f.w])
		f.r = 0
		return nil
	}
	size := nextBufferSize(len(f.buf), need)
	if size >= largeBufferBytes && !f.unauthenticated {
		if f.reservation.bytes == 0 {
			f.reservedFrom = f.poolForFrame(int16(binary.BigEndian.Uint16(f.buf[frameSizeBytes:])), need)
			if need > maxPooledBufferBytes {
				f.permit = f.limiter.acquire(f.ctx)
			}
		}
		if err := f.reservedFrom.reserve(f.ctx, &f.reservation, size, f.frameTimeout); err != nil {
			return err
		}
		f.progressMark = 0 // Restart the frame timeout: waiting for memory is not the peer's fault.
	}
	b := getFrameBuffer(size)
	copy(b, f.buf[:f.w])
	putFrameBuffer(f.buf)
	f.buf = b
	return nil
}

// poolForFrame returns the memory pool for a large frame. Produce and inter-node Envelope requests
// always use the main pool, so they do not queue behind other very large requests.
func (f *frameReader) poolForFrame(key int16, frame int) *memoryPool {
	if f.nonRecordPool != nil && frame > largeBufferBytes && key != kmsg.Produce.Int16() &&
		key != kmsg.Envelope.Int16() {
		return f.nonRecordPool
	}
	return f.pool
}

// setDeadline extends the read deadline. Within a frame it applies the frame timeout, renewed after
// every minProgressBytes. Between frames it applies the idle timeout, renewed once an eighth of it
// has elapsed.
func (f *frameReader) setDeadline() error {
	now := time.Now()
	timeout := f.idleTimeout
	switch buffered := f.w - f.r; {
	case buffered > 0:
		if f.progressMark > 0 && buffered < f.progressMark+minProgressBytes {
			return nil
		}
		f.progressMark = buffered
		timeout = f.frameTimeout
		f.waited = 0
	default:
		if !f.started {
			timeout = f.firstByteTimeout
		}
		// A later deadline belongs to a longer timeout that no longer applies, such as the one for the first byte.
		if remaining := f.deadline.Sub(now); remaining > timeout/8*7 && remaining <= timeout {
			return nil
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.interrupted {
		return errInterrupted
	}
	f.deadline = now.Add(timeout)
	return f.nc.SetReadDeadline(f.deadline)
}

// setHandshakeDeadline sets the read deadline for the TLS and SASL handshakes.
func (f *frameReader) setHandshakeDeadline(timeout time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.interrupted {
		return errInterrupted
	}
	return f.nc.SetReadDeadline(time.Now().Add(timeout))
}

// interrupt makes next return errInterrupted instead of blocking. It is safe for concurrent use.
func (f *frameReader) interrupt() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.interrupted = true
	_ = f.nc.SetReadDeadline(time.Unix(1, 0))
}

func (f *frameReader) isInterrupted() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.interrupted
}

func (f *frameReader) readLimit() int {
	if f.readEnd == 0 {
		return len(f.buf)
	}
	return f.readEnd
}

// ensureBuffer acquires a read buffer if there is none: 64 KiB if the previous buffer held more
// than 4 KiB, otherwise 4 KiB.
func (f *frameReader) ensureBuffer() {
	if f.buf != nil {
		return
	}
	size := smallBufferBytes
	if f.burst {
		size = mediumBufferBytes
	}
	f.buf = getBuffer(size)
}

// readReady is the syscall.RawConn read callback. It returns false to wait until the socket is
// readable.
func (f *frameReader) readReady(fd uintptr) bool {
	f.ensureBuffer()
	for {
		n, err := sysRead(int(fd), f.buf[f.w:f.readLimit()])
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN):
			if f.w == 0 {
				putBuffer(f.buf)
				f.buf = nil
			}
			return false
		case err != nil:
			f.readErr = os.NewSyscallError("read", err)
		case n == 0:
			f.readErr = io.EOF
		default:
			f.readN = n
		}
		return true
	}
}
