package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// rawConn sends pre-encoded requests and checks only the start of each response, which leaves as
// much CPU as possible to the broker.
type rawConn struct {
	net.Conn
	r    *bufio.Reader
	head [256]byte
}

// dialRaw returns a connection with the deadline of ctx.
func dialRaw(ctx context.Context, addr string) (*rawConn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline) // It fails only for a closed connection.
	return &rawConn{Conn: c, r: bufio.NewReaderSize(c, 256<<10)}, nil
}

// readResponse returns the start of the next response, which is valid until the next call.
func (c *rawConn) readResponse() ([]byte, error) {
	if _, err := io.ReadFull(c.r, c.head[:4]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(c.head[:]))
	head := c.head[:min(len(c.head), size)]
	if _, err := io.ReadFull(c.r, head); err != nil {
		return nil, err
	}
	_, err := c.r.Discard(size - len(head))
	return head, err
}

func (c *rawConn) roundTrip(request []byte) ([]byte, error) {
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	return c.readResponse()
}

// responseError returns the error whose code is at position in the start of a response.
func responseError(head []byte, position int) error {
	if len(head) < position+2 {
		return fmt.Errorf("truncated response: %d bytes are too few to contain the error code", len(head))
	}
	return kerr.ErrorForCode(int16(binary.BigEndian.Uint16(head[position:])))
}

// maxInFlight is the number of Produce requests that an idempotent producer sends without waiting.
const maxInFlight = 5

// produce appends batch to a partition for as long as more returns true, and returns the number of
// batches.
func (c *rawConn) produce(
	topic string, partition int32, batch []byte, more func(sent int) bool,
) (acknowledged int, err error) {
	request := produceFrame(topic, partition, batch)
	errorPosition := 4 + 4 + 2 + len(topic) + 4 + 4
	for sent := 0; err == nil; {
		switch {
		case sent-acknowledged < maxInFlight && more(sent):
			_, err = c.Write(request)
			sent++
		case sent == acknowledged:
			return acknowledged, nil
		default:
			var head []byte
			if head, err = c.readResponse(); err == nil {
				err = responseError(head, errorPosition)
			}
			acknowledged++
		}
	}
	return 0, fmt.Errorf("producing to %s: %w", topic, err)
}

// lasting returns a condition for produce that holds for the given time.
func lasting(d time.Duration) func(int) bool {
	deadline := time.Now().Add(d)
	return func(sent int) bool { return sent == 0 || time.Now().Before(deadline) }
}

// fetch reads up to maxBytes of partition 0 of topic, and returns the number of bytes that it got.
func (c *rawConn) fetch(topic string, offset int64, maxBytes int32) (int, error) {
	head, err := c.roundTrip(fetchFrame(topic, offset, maxBytes))
	if err != nil {
		return 0, err
	}
	errorPosition := 4 + 4 + 2 + 4 + 4 + 2 + len(topic) + 4 + 4
	sizePosition := errorPosition + 2 + 8 + 8 + 8 + 4 + 4
	if err := responseError(head, errorPosition); err != nil {
		return 0, fmt.Errorf("fetching from %s: %w", topic, err)
	}
	if len(head) < sizePosition+4+batchHeaderSize {
		return 0, fmt.Errorf("the fetch from %s at offset %d returned no batch", topic, offset)
	}
	return int(binary.BigEndian.Uint32(head[sizePosition:])), nil
}
