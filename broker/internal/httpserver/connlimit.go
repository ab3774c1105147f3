package httpserver

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// connLimiter limits the number of HTTP connections. At the limit, a new connection evicts the one
// that has been idle longest. If it waited instead, a client holding all slots could block liveness
// probes and get the broker killed.
type connLimiter struct {
	max           int
	onKafkaClient func(remote, clientID string) // See Options.OnKafkaClient.

	mu    sync.Mutex
	conns map[*trackedConn]struct{}
}

// trackedConn is a connection that is counted by a connLimiter.
type trackedConn struct {
	net.Conn
	limiter    *connLimiter
	host       string
	lastActive atomic.Int64 // Time of the last read or write, in Unix nanoseconds.
	// handshakeBytes counts the bytes read before the first request. It is negative afterward.
	handshakeBytes atomic.Int64
}

var errHandshakeTooLarge = errors.New("TLS handshake or first request is too large")

// endHandshakeLimit is the http.Server's ConnState hook. It lifts maxHandshakeBytes once the
// connection has sent a request.
func endHandshakeLimit(nc net.Conn, state http.ConnState) {
	if tlsConn, ok := nc.(*tls.Conn); ok {
		nc = tlsConn.NetConn()
	}
	if c, ok := nc.(*trackedConn); ok && state == http.StateActive {
		c.handshakeBytes.Store(math.MinInt64)
	}
}

func (l *connLimiter) add(c *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Find the connection that has been idle longest, both overall and among those from c's host.
	var idlest, idlestOfHost *trackedConn
	fromHost := 0
	for other := range l.conns {
		if idlest == nil || other.lastActive.Load() < idlest.lastActive.Load() {
			idlest = other
		}
		if other.host != c.host {
			continue
		}
		fromHost++
		if idlestOfHost == nil || other.lastActive.Load() < idlestOfHost.lastActive.Load() {
			idlestOfHost = other
		}
	}
	switch {
	case fromHost >= l.max/2:
		l.evict(idlestOfHost)
	case len(l.conns) >= l.max:
		l.evict(idlest)
	}
	l.conns[c] = struct{}{}
}

// evict closes c and frees its slot. The caller must hold mu.
func (l *connLimiter) evict(c *trackedConn) {
	delete(l.conns, c)
	_ = c.Conn.Close() // The http.Server cleans up when its next read or write fails.
}

func (l *connLimiter) remove(c *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}

// limitedListener registers each accepted connection with a connLimiter.
type limitedListener struct {
	net.Listener
	limiter *connLimiter
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &trackedConn{Conn: nc, limiter: l.limiter}
	c.host, _, err = net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		c.host = nc.RemoteAddr().String()
	}
	c.recordActivity(1)
	l.limiter.add(c)
	return c, nil
}

func (c *trackedConn) recordActivity(bytes int) {
	if bytes > 0 {
		c.lastActive.Store(time.Now().UnixNano())
	}
}

// Read implements net.Conn.
func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.recordActivity(n)
	if c.handshakeBytes.Load() == 0 && c.limiter.onKafkaClient != nil {
		if clientID, isKafka := parseKafkaRequest(b[:n]); isKafka {
			c.limiter.onKafkaClient(c.RemoteAddr().String(), clientID)
			return 0, io.EOF // A response would be taken for the size of a frame.
		}
	}
	if c.handshakeBytes.Add(int64(n)) > maxHandshakeBytes {
		return 0, errHandshakeTooLarge
	}
	return n, err
}

// Write implements net.Conn.
func (c *trackedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.recordActivity(n)
	return n, err
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.limiter.remove(c)
	return c.Conn.Close()
}

// parseKafkaRequest reports whether the first bytes of a connection are a request with which a Kafka client
// starts, and returns its client ID if they include it. Neither HTTP nor TLS starts with a zero byte.
func parseKafkaRequest(b []byte) (clientID string, isKafka bool) {
	const clientIDPosition = 14 // After the size, API key, version, correlation ID and the ID's length.
	if len(b) < clientIDPosition || b[0] != 0 {
		return "", false
	}
	key := kmsg.Key(binary.BigEndian.Uint16(b[4:]))
	end := clientIDPosition + int(binary.BigEndian.Uint16(b[clientIDPosition-2:]))
	if end <= len(b) {
		clientID = string(b[clientIDPosition:end])
	}
	return clientID, key == kmsg.ApiVersions || key == kmsg.Metadata || key == kmsg.SASLHandshake
}
