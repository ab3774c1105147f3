// Package wirediff sends a corpus of requests to a broker and compares the responses, field by
// field, with Apache Kafka's responses recorded in testdata/kafka-4.4.0. Volatile fields are
// masked. A difference fails the test unless differences.txt lists it with a reason.
//
// The corpus is a list of scenarios (corpus_*.go), each a sequential script with its own topics.
// Scenario names, step names, outcomes and mask placeholders are stored in the recordings, so
// changing them requires recording again.
package wirediff

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	responseTimeout = 30 * time.Second
	maxResponseSize = 64 << 20
	apiVersionsKey  = int16(18)
)

// errClosed indicates that the broker closed the connection without responding.
var errClosed = errors.New("closed")

// errResponseTimeout indicates that the connection stayed open but no response arrived.
var errResponseTimeout = errors.New("no answer")

// rawClient is a single broker connection that reconnects after it is closed.
type rawClient struct {
	addr          string
	localIP       string // Source IP address, or empty for the default.
	conn          net.Conn
	correlationID int32
}

// encodeHeader returns a v1 request header, or a v2 header if flexible is set.
func encodeHeader(key, version int16, correlationID int32, clientID *string, flexible bool) []byte {
	dst := binary.BigEndian.AppendUint16(nil, uint16(key))
	dst = binary.BigEndian.AppendUint16(dst, uint16(version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlationID))
	if clientID == nil {
		dst = append(dst, 0xff, 0xff)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(*clientID)))
		dst = append(dst, *clientID...)
	}
	if flexible {
		dst = append(dst, 0)
	}
	return dst
}

// encodeFrame prefixes payload with its 4-byte length.
func encodeFrame(payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(payload)), uint32(len(payload))), payload...)
}

// write sends b unchanged, connecting first if necessary.
func (w *rawClient) write(b []byte) error {
	if w.conn == nil {
		dialer := net.Dialer{Timeout: responseTimeout}
		if w.localIP != "" {
			dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(w.localIP)}
		}
		conn, err := dialer.Dial("tcp", w.addr)
		if err != nil {
			return err
		}
		w.conn = conn
	}
	if err := w.conn.SetDeadline(time.Now().Add(responseTimeout)); err != nil {
		return err
	}
	// A broker that rejects the frame may reset the connection during the write. The next read
	// reports that.
	_, _ = w.conn.Write(b)
	return nil
}

// read returns the next response frame without its length prefix.
func (w *rawClient) read(readTimeout time.Duration) ([]byte, error) {
	if err := w.conn.SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(w.conn, size[:]); err != nil {
		return nil, w.handleReadError(err)
	}
	n := binary.BigEndian.Uint32(size[:])
	if n < 4 || n > maxResponseSize {
		w.close()
		return nil, fmt.Errorf("invalid response size %d", n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(w.conn, body); err != nil {
		return nil, w.handleReadError(err)
	}
	return body, nil
}

func (w *rawClient) handleReadError(err error) error {
	w.close()
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return errResponseTimeout
	}
	return errClosed
}

func (w *rawClient) close() {
	if w.conn != nil {
		_ = w.conn.Close()
		w.conn = nil
	}
}

// encode returns the frame for req at the given version, using the next correlation ID.
func (w *rawClient) encode(req kmsg.Request, version int16) []byte {
	w.correlationID++
	id := clientID
	req.SetVersion(version)
	return encodeFrame(req.AppendTo(encodeHeader(req.Key(), version, w.correlationID, &id, req.IsFlexible())))
}

// decodeResponse decodes a response for the given API key and version. The boolean is false if
// re-encoding with kmsg gives different bytes, for example because of trailing bytes, explicit
// defaults or null in place of empty.
func decodeResponse(payload []byte, key, version int16, correlationID int32) (kmsg.Response, bool, error) {
	if got := int32(binary.BigEndian.Uint32(payload)); got != correlationID {
		return nil, false, fmt.Errorf("correlation id %d, want %d", got, correlationID)
	}
	payload = payload[4:]
	resp := kmsg.ResponseForKey(key)
	if resp == nil {
		return nil, false, fmt.Errorf("response to unknown API key %d", key)
	}
	resp.SetVersion(version)
	if resp.IsFlexible() && key != apiVersionsKey {
		if len(payload) == 0 || payload[0] != 0 {
			return nil, false, errors.New("response header has tags")
		}
		payload = payload[1:]
	}
	if err := resp.ReadFrom(payload); err != nil {
		return nil, false, fmt.Errorf("failed to decode response for API key %d version %d: %w (%x)",
			key, version, err, payload)
	}
	return resp, string(resp.AppendTo(nil)) == string(payload), nil
}
