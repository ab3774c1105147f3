package main

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// rawConn sends pre-encoded requests and checks only the start of each response, which leaves as
// much CPU as possible to the broker.
type rawConn struct {
	net.Conn
	r *bufio.Reader
}

func dialRaw(addr string, readBuffer int) (*rawConn, error) {
	var c net.Conn
	var err error
	if clientTLSConfig == nil {
		c, err = net.Dial("tcp", addr)
	} else {
		c, err = tls.Dial("tcp", addr, clientTLSConfig)
	}
	if err != nil {
		return nil, err
	}
	return &rawConn{c, bufio.NewReaderSize(c, readBuffer)}, nil
}

// readResponse reads the start of one response into head and discards the rest. It returns the
// number of bytes stored and the response size.
func (c *rawConn) readResponse(head []byte) (n, size int, err error) {
	var length [4]byte
	if _, err := io.ReadFull(c.r, length[:]); err != nil {
		return 0, 0, err
	}
	size = int(binary.BigEndian.Uint32(length[:]))
	n = min(len(head), size)
	if _, err := io.ReadFull(c.r, head[:n]); err != nil {
		return 0, 0, err
	}
	_, err = c.r.Discard(size - n)
	return n, size, err
}

// produceError returns the error, if any, in the response to a produceFrame for topic.
func produceError(resp []byte, topic string) error {
	errorCodePos := 4 + 4 + 2 + len(topic) + 4 + 4
	if len(resp) < errorCodePos+2 {
		return fmt.Errorf("truncated Produce response: %d bytes are too few to contain the error code", len(resp))
	}
	if code := int16(binary.BigEndian.Uint16(resp[errorCodePos:])); code != 0 {
		return fmt.Errorf("produce request failed with Kafka error code %d", code)
	}
	return nil
}

// sendPipelined sends request count times, with at most window requests in flight.
func (c *rawConn) sendPipelined(request []byte, count, window int, check func(resp []byte) error) error {
	if window == 1 {
		return c.sendSequential(request, count, check)
	}
	slots := make(chan struct{}, window)
	failed := make(chan error, 1)
	go func() {
		head := make([]byte, 256)
		for range count {
			n, _, err := c.readResponse(head)
			if err == nil {
				err = check(head[:n])
			}
			if err != nil {
				failed <- err
				return
			}
			<-slots
		}
		failed <- nil
	}()
	for range count {
		select {
		case slots <- struct{}{}:
		case err := <-failed:
			return err
		}
		if _, err := c.Write(request); err != nil {
			return errors.Join(err, c.Close(), <-failed)
		}
	}
	return <-failed
}

func (c *rawConn) sendSequential(request []byte, count int, check func(resp []byte) error) error {
	head := make([]byte, 256)
	for range count {
		if _, err := c.Write(request); err != nil {
			return err
		}
		n, _, err := c.readResponse(head)
		if err == nil {
			err = check(head[:n])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sendRequests opens the given number of connections and divides count requests among them.
func sendRequests(addr string, connections, count, window int, request []byte, check func([]byte) error) error {
	conns := make([]*rawConn, connections)
	for i := range conns {
		c, err := dialRaw(addr, 16<<10)
		if err != nil {
			return err
		}
		defer c.Close()
		conns[i] = c
	}
	var (
		wg    sync.WaitGroup
		first atomic.Pointer[error]
	)
	for _, c := range conns {
		wg.Go(func() {
			if err := c.sendPipelined(request, count/connections, window, check); err != nil {
				first.CompareAndSwap(nil, &err)
			}
		})
	}
	wg.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}

// fetchAll fetches at least total bytes from partition 0 of topic. All batches must have the same
// size.
func fetchAll(
	addr, topic string, batchBytes, batchRecords int, size int32, total int64,
) (requests int, read int64, err error) {
	c, err := dialRaw(addr, 256<<10)
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	request := fetchFrame(topic, 0, size)
	offsetAt := fetchOffsetBytePosition(request, topic)
	head := make([]byte, 256)
	recordsAt := 4 + 4 + 2 + 4 + 4 + 2 + len(topic) + 4 + 4 + 2 + 8 + 8 + 8 + 4 + 4
	for offset := int64(0); read < total; requests++ {
		binary.BigEndian.PutUint64(request[offsetAt:], uint64(offset))
		if _, err := c.Write(request); err != nil {
			return requests, read, err
		}
		n, _, err := c.readResponse(head)
		if err != nil {
			return requests, read, err
		}
		if n < recordsAt+4 {
			return requests, read, fmt.Errorf(
				"truncated Fetch response: %d bytes are too few to contain the partition header",
				n)
		}
		if code := int16(binary.BigEndian.Uint16(head[recordsAt-34:])); code != 0 {
			return requests, read, fmt.Errorf("fetch request failed with Kafka error code %d", code)
		}
		records := int(binary.BigEndian.Uint32(head[recordsAt:]))
		completeBatches := records / batchBytes
		if completeBatches == 0 {
			return requests, read, fmt.Errorf("fetch at offset %d returned no complete batch (%d bytes)",
				offset, records)
		}
		offset += int64(completeBatches * batchRecords)
		read += int64(records)
	}
	return requests, read, nil
}

// fetchOffsetBytePosition returns the byte position of the fetch offset in a fetchFrame.
func fetchOffsetBytePosition(request []byte, topic string) int {
	client := int(binary.BigEndian.Uint16(request[12:]))
	return 14 + client + 4 + 4 + 4 + 4 + 1 + 4 + 4 + 4 + 2 + len(topic) + 4 + 4 + 4
}
