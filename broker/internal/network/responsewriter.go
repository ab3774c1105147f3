package network

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// responseWriter writes encoded responses to a connection. Small parts are coalesced in a buffer.
// File-backed records are sent with sendfile at an explicit offset, because the file's own offset
// is shared by all readers of the segment. Other records, and all data on non-TCP connections, are
// copied through a buffer. It is not safe for concurrent use.
type responseWriter struct {
	nc        net.Conn
	transport transport
	timeout   time.Duration
	// deadline is the current write deadline. It is extended on progress, once an eighth of the
	// timeout has elapsed.
	deadline time.Time
	progress int          // Bytes of the current write sent since the last deadline check.
	sent     atomic.Int64 // Total bytes sent on the connection; may be read from any goroutine.
	// probeSent means that the first byte of the next response was already sent (see halfclose.go).
	probeSent bool
	fallbacks *vfs.FallbackLog
	timer     networkTimer
	diskWaits diskWaitTracker

	// write is the cached RawConn.Write callback. The fields below hold the state of the write that
	// it resumes whenever the socket is writable.
	write     func(fd uintptr) bool
	bytes     []byte
	more      bool // More data follows, so send with MSG_MORE.
	file      int
	offset    int64
	remaining int // File bytes that remain to be sent.
	err       error
}

func newResponseWriter(nc net.Conn, timeout time.Duration) *responseWriter {
	w := &responseWriter{nc: nc, timeout: timeout, transport: newTransport(nc)}
	w.write = w.writeReady
	return w
}

// maxCoalescedPartBytes is the size in bytes up to which copying a part into a shared buffer is
// cheaper than a separate send or sendfile call.
const maxCoalescedPartBytes = 4 << 10

// writeBytes writes all of b to the connection.
func (w *responseWriter) writeBytes(b []byte) error { return w.send(b, false) }

// writeParts writes parts in order. The caller releases their record sources.
func (w *responseWriter) writeParts(parts []protocol.ResponsePart) error {
	if len(parts) == 1 && parts[0].Source == nil {
		return w.send(parts[0].Bytes, false)
	}
	small := 0
	for _, p := range parts {
		if n := partSize(p); n <= maxCoalescedPartBytes {
			small += n
		}
	}
	size := mediumBufferBytes
	if small <= smallBufferBytes {
		size = smallBufferBytes
	}
	b := getBuffer(size)[:0]
	defer func() { putBuffer(b) }()
	for i, p := range parts {
		var err error
		n := partSize(p)
		if len(b) > 0 && (n > maxCoalescedPartBytes || len(b)+n > size) {
			err = w.send(b, true)
			b = b[:0]
		}
		switch {
		case err != nil:
		case n > maxCoalescedPartBytes && p.Source != nil:
			err = w.transport.sendSource(w, p.Source)
		case n > maxCoalescedPartBytes:
			err = w.send(p.Bytes, i < len(parts)-1)
		case p.Source != nil:
			b, err = appendRecordSource(b, p.Source)
		default:
			b = append(b, p.Bytes...)
		}
		if err != nil {
			return err
		}
	}
	return w.send(b, false)
}

func partSize(p protocol.ResponsePart) int {
	if p.Source != nil {
		return p.Source.Size()
	}
	return len(p.Bytes)
}

// appendRecordSource appends all records of src to b. It returns an error if their size is not
// src.Size.
func appendRecordSource(b []byte, src protocol.RecordSource) ([]byte, error) {
	n := len(b)
	b, err := src.AppendTo(b)
	if err == nil && len(b)-n != src.Size() {
		err = fmt.Errorf("record source size mismatch: expected %d bytes, read %d", src.Size(), len(b)-n)
	}
	return b, err
}

func (w *responseWriter) setDeadline() error {
	now := time.Now()
	if w.deadline.Sub(now) > w.timeout/8*7 {
		return nil
	}
	w.deadline = now.Add(w.timeout)
	return w.nc.SetWriteDeadline(w.deadline)
}

// send writes b. If more is set, further data follows immediately and a partial packet is held
// back.
func (w *responseWriter) send(b []byte, more bool) error {
	if len(b) == 0 {
		return nil
	}
	if w.probeSent {
		if b[0] != 0 {
			return errResponseTooLargeAfterProbe
		}
		w.probeSent = false
		b = b[1:]
	}
	if len(b) == 0 {
		return nil
	}
	return w.transport.send(w, b, more)
}

// sendRecordsBuffered writes records from the byte offset on by copying all of them to a buffer.
func (w *responseWriter) sendRecordsBuffered(src protocol.RecordSource, offset int) error {
	b, err := appendRecordSource(getBuffer(mediumBufferBytes)[:0], src)
	defer func() { putBuffer(b) }()
	if err != nil {
		return err
	}
	return w.send(b[offset:], false)
}

// sendRecordsChunked is like sendRecordsBuffered, but copies one chunk at a time if src allows it.
func (w *responseWriter) sendRecordsChunked(src protocol.RecordSource, offset int) error {
	reader, ok := src.(protocol.ChunkReader)
	if !ok {
		return w.sendRecordsBuffered(src, offset)
	}
	b := getBuffer(streamChunkBytes)
	defer putBuffer(b)
	for size := src.Size(); offset < size; {
		chunk := b[:min(len(b), size-offset)]
		readStart, ioWaits := w.diskWaits.startRead()
		start := w.timer.start()
		if err := reader.ReadChunk(chunk, offset); err != nil {
			return err
		}
		w.diskWaits.recordRead(time.Since(readStart), ioWaits, len(chunk))
		w.timer.stop(start)
		offset += len(chunk)
		if err := w.send(chunk, offset < size); err != nil {
			return err
		}
	}
	return nil
}

func (w *responseWriter) writePending(socket syscall.RawConn) error {
	w.err = nil
	w.progress = 0
	err := socket.Write(w.write)
	w.bytes = nil // An idle connection must not keep the buffer alive.
	if err != nil {
		return err
	}
	return w.err
}

// writeReady is the syscall.RawConn write callback. It returns false to wait until the socket is
// writable.
func (w *responseWriter) writeReady(fd uintptr) bool {
	defer w.timer.stop(w.timer.start())
	for len(w.bytes) > 0 || w.remaining > 0 {
		var err error
		if len(w.bytes) > 0 {
			err = w.sendBytes(int(fd))
		} else {
			err = w.sendFile(int(fd))
		}
		switch {
		case err == nil, errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			if w.progress >= minProgressBytes { // The peer is slow but is making progress.
				w.progress = 0
				w.err = w.setDeadline()
			}
			return w.err != nil
		default:
			w.err = err
			w.bytes = nil
			w.remaining = 0
		}
	}
	return true
}

func (w *responseWriter) sendBytes(fd int) error {
	n, err := sysSend(fd, w.bytes, w.more)
	if err != nil && !errors.Is(err, syscall.EAGAIN) && w.fallbacks.Check("send", err, "write") {
		n, err = sysWrite(fd, w.bytes)
	}
	if err != nil {
		return wrapSendError("send", err)
	}
	w.bytes = w.bytes[n:]
	w.recordSent(n)
	return nil
}

func (w *responseWriter) sendFile(fd int) error {
	start, ioWaits := w.diskWaits.startRead()
	n, err := sysSendfile(fd, w.file, &w.offset, w.remaining)
	w.diskWaits.recordRead(time.Since(start), ioWaits, max(n, 0))
	if err != nil {
		return wrapSendError("sendfile", err)
	}
	if n == 0 {
		return fmt.Errorf("segment file ends %d bytes early: %w", w.remaining, io.ErrUnexpectedEOF)
	}
	w.remaining -= n
	w.recordSent(n)
	return nil
}

func (w *responseWriter) recordSent(bytes int) {
	w.progress += bytes
	w.sent.Add(int64(bytes))
}

func wrapSendError(call string, err error) error {
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
		return err
	}
	return os.NewSyscallError(call, err)
}
