package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// The stream baseline measures the minimum cost of bulk transfers on this host. It implements only
// the part of the protocol that rawConn uses: Produce is a socket read, a checksum and a file
// write, and Fetch is a sendfile from that file.

const (
	baselineChunkSize    = 256 << 10
	baselinePreallocSize = 16 << 20
)

type streamBaselineServer struct {
	file     *os.File
	size     int64 // bytes written to file
	reserved int64 // bytes preallocated with fallocate
}

func serveStreamBaseline(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: bench bound PORT DIR")
	}
	file, err := os.OpenFile(filepath.Join(args[1], "records"), os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:"+args[0])
	if err != nil {
		return err
	}
	b := &streamBaselineServer{file: file}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		tcp, ok := c.(*net.TCPConn)
		if !ok {
			return fmt.Errorf("unexpected connection type %T", c)
		}
		go func() {
			defer tcp.Close()
			// The error is ignored because the benchmark client reports the closed connection.
			_ = b.serve(tcp)
		}()
	}
}

// serve handles the requests on c. Only one connection may be active at a time. If the first
// request is a Produce, the file is truncated.
func (b *streamBaselineServer) serve(c *net.TCPConn) error {
	buf := make([]byte, 2<<20)
	for first := true; ; first = false {
		if _, err := io.ReadFull(c, buf[:4]); err != nil {
			return err
		}
		size := int(binary.BigEndian.Uint32(buf))
		if size > len(buf) {
			return errors.New("request exceeds the baseline server's 2 MiB read buffer")
		}
		request := buf[:size]
		if _, err := io.ReadFull(c, request); err != nil {
			return err
		}
		const produce, fetch = 0, 1
		var err error
		switch key := binary.BigEndian.Uint16(request); {
		case key == produce && first:
			b.size, b.reserved = 0, 0
			if err = b.file.Truncate(0); err == nil {
				err = b.handleProduce(c, request)
			}
		case key == produce:
			err = b.handleProduce(c, request)
		case key == fetch:
			err = b.handleFetch(c, request)
		default:
			err = errors.New("unsupported API; only Produce and Fetch are implemented")
		}
		if err != nil {
			return err
		}
	}
}

func (b *streamBaselineServer) handleProduce(c *net.TCPConn, request []byte) error {
	sum := crc32.Checksum(request, castagnoli)
	// Preallocation makes writes cheaper. Its error is ignored because a full disk also fails the
	// write.
	if b.size+int64(len(request)) > b.reserved {
		_ = unix.Fallocate(int(b.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, b.reserved, baselinePreallocSize)
		b.reserved += baselinePreallocSize
	}
	for rest := request; len(rest) > 0; {
		chunk := rest[:min(int64(len(rest)), baselineChunkSize-b.size%baselineChunkSize)]
		if _, err := b.file.WriteAt(chunk, b.size); err != nil {
			return err
		}
		b.size += int64(len(chunk))
		rest = rest[len(chunk):]
	}
	var resp [84]byte // zero bytes decode as error code NONE
	binary.BigEndian.PutUint32(resp[:], uint32(len(resp)-4))
	copy(resp[4:], request[4:8])
	binary.BigEndian.PutUint32(resp[80:], sum)
	_, err := c.Write(resp[:])
	return err
}

func (b *streamBaselineServer) handleFetch(c *net.TCPConn, request []byte) error {
	clientIDLen := int(binary.BigEndian.Uint16(request[8:]))
	maxBytes := int(binary.BigEndian.Uint32(request[10+clientIDLen+12:]))
	topicLen := int(binary.BigEndian.Uint16(request[10+clientIDLen+29:]))
	offset := int64(binary.BigEndian.Uint64(request[10+clientIDLen+29+2+topicLen+12:]))
	n := min(maxBytes, int(b.size))
	head := make([]byte, 4+4+4+2+4+4+2+topicLen+4+4+2+8+8+8+4+4+4)
	binary.BigEndian.PutUint32(head, uint32(len(head)-4+n))
	copy(head[4:], request[4:8])
	binary.BigEndian.PutUint32(head[len(head)-4:], uint32(n))
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	from := offset % max(1, b.size-int64(n)) / 4096 * 4096
	var sendErr error
	err = raw.Write(func(fd uintptr) bool {
		for sendErr == nil && (len(head) > 0 || n > 0) {
			var sent int
			if len(head) > 0 {
				sent, sendErr = unix.SendmsgN(int(fd), head, nil, nil, unix.MSG_MORE)
				head = head[max(sent, 0):]
			} else {
				sent, sendErr = unix.Sendfile(int(fd), int(b.file.Fd()), &from, n)
				n -= max(sent, 0)
			}
			if errors.Is(sendErr, unix.EAGAIN) {
				sendErr = nil
				return false
			}
		}
		return true
	})
	return errors.Join(err, sendErr)
}
