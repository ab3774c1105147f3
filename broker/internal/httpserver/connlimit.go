package httpserver

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// httpPlaces bound the connections of the HTTP port. When all are taken, a new one gets the place of the one on which nothing has moved for
// longest. Were he to wait, whoever holds them all would keep health checks out (/livez), and the broker would be taken for dead and killed.
type httpPlaces struct {
	mu    sync.Mutex
	taken map[*httpConn]struct{}
}

// httpConn is a connection with a place.
type httpConn struct {
	net.Conn
	places *httpPlaces
	host   string
	moved  atomic.Int64 // when bytes came or went last, in Unix nanoseconds
}

func (p *httpPlaces) take(c *httpConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ofAll, ofHost *httpConn // that have stood still for longest
	fromHost := 0
	for other := range p.taken {
		if ofAll == nil || other.moved.Load() < ofAll.moved.Load() {
			ofAll = other
		}
		if other.host != c.host {
			continue
		}
		if fromHost++; ofHost == nil || other.moved.Load() < ofHost.moved.Load() {
			ofHost = other
		}
	}
	switch {
	case fromHost >= httpConnections/2:
		p.end(ofHost)
	case len(p.taken) >= httpConnections:
		p.end(ofAll)
	}
	p.taken[c] = struct{}{}
}

// end is called with mu held.
func (p *httpPlaces) end(c *httpConn) {
	delete(p.taken, c)
	_ = c.Conn.Close() // the server notices
}

func (p *httpPlaces) leave(c *httpConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.taken, c)
}

// httpListener gives places to those who come.
type httpListener struct {
	net.Listener
	places *httpPlaces
}

// Accept implements net.Listener.
func (l *httpListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &httpConn{Conn: nc, places: l.places}
	if c.host, _, err = net.SplitHostPort(nc.RemoteAddr().String()); err != nil {
		c.host = nc.RemoteAddr().String()
	}
	c.move(1)
	l.places.take(c)
	return c, nil
}

func (c *httpConn) move(bytes int) {
	if bytes > 0 {
		c.moved.Store(time.Now().UnixNano())
	}
}

// Read implements net.Conn.
func (c *httpConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.move(n)
	return n, err
}

// Write implements net.Conn.
func (c *httpConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.move(n)
	return n, err
}

// Close implements net.Conn.
func (c *httpConn) Close() error {
	c.places.leave(c)
	return c.Conn.Close()
}
