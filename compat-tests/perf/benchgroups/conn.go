package benchgroups

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// conn is a Kafka protocol connection with at most one request in flight.
type conn struct {
	net.Conn
	mu            sync.Mutex // held while a request is in flight
	in            *bufio.Reader
	out           []byte
	correlationID int32
}

func dial(addr string) (*conn, error) {
	c, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, in: bufio.NewReaderSize(c, 1024)}, nil
}

// roundTrip sends req at the given version and reads the response.
func (c *conn) roundTrip(req kmsg.Request, version int16) (kmsg.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.correlationID++
	req.SetVersion(version)
	dst := append(c.out[:0], 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.Key()))
	dst = binary.BigEndian.AppendUint16(dst, uint16(version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.correlationID))
	dst = append(dst, 0, 5, 'b', 'e', 'n', 'c', 'h')
	if req.IsFlexible() {
		dst = append(dst, 0)
	}
	dst = req.AppendTo(dst)
	binary.BigEndian.PutUint32(dst, uint32(len(dst)-4))
	c.out = dst
	if err := c.SetDeadline(time.Now().Add(60 * time.Second)); err != nil {
		return nil, err
	}
	if _, err := c.Write(dst); err != nil {
		return nil, err
	}
	return c.readResponse(req, version)
}

func (c *conn) readResponse(req kmsg.Request, version int16) (kmsg.Response, error) {
	var size [4]byte
	if _, err := io.ReadFull(c.in, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c.in, body); err != nil {
		return nil, err
	}
	if got := int32(binary.BigEndian.Uint32(body)); got != c.correlationID {
		return nil, fmt.Errorf("response has correlation ID %d, want %d", got, c.correlationID)
	}
	body = body[4:]
	if req.IsFlexible() && req.Key() != 18 {
		body = body[1:]
	}
	resp := req.ResponseKind()
	resp.SetVersion(version)
	return resp, resp.ReadFrom(body)
}
