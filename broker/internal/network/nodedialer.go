package network

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// resolverWait is the time after which a dial stops waiting for the resolver and also tries the
	// last known addresses.
	resolverWait = 100 * time.Millisecond
	// deletedHostTimeout limits the dial to the last known addresses of a name that no longer
	// exists. A container's name disappears when it exits, and failover waits for that error.
	deletedHostTimeout = 250 * time.Millisecond
	// lookupTimeout limits a background lookup, and the dial to one of several addresses.
	lookupTimeout = 10 * time.Second
	// fallbackLogInterval is the minimum time between log lines about one host.
	fallbackLogInterval = time.Minute
)

// NodeDialer opens TCP connections to other nodes. It resolves the host name for every connection,
// and uses the host's last known addresses if the resolver fails or is slow, so a DNS outage does
// not affect a running cluster. It is safe for concurrent use.
type NodeDialer struct {
	log *slog.Logger
	// dial opens a connection. It calls resolved once the host name has been resolved.
	dial   func(ctx context.Context, network, address string, resolved func()) (net.Conn, error)
	lookup func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex
	hosts map[string]*knownHost
}

type knownHost struct {
	addresses  []string // IP addresses; the most recently connected one is first. Copy-on-write.
	refreshing bool
	lastLogged time.Time
}

type dialResult struct {
	conn net.Conn
	err  error
}

// NewNodeDialer returns a NodeDialer that uses the system's resolver.
func NewNodeDialer(log *slog.Logger) *NodeDialer {
	dial := func(ctx context.Context, network, address string, resolved func()) (net.Conn, error) {
		// Control runs before each connect system call, and thus after name resolution.
		d := net.Dialer{Control: func(string, string, syscall.RawConn) error { resolved(); return nil }}
		return d.DialContext(ctx, network, address)
	}
	return &NodeDialer{log: log, dial: dial, lookup: net.DefaultResolver.LookupHost, hosts: map[string]*knownHost{}}
}

// Dial is a DialFunc. If both the name and the last known addresses fail, the error wraps a
// *net.DNSError and the connection error.
func (d *NodeDialer) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // dial reports a malformed address.
	var r dialResult
	if known := d.knownAddresses(host); len(known) > 0 {
		r = d.dialWithFallback(ctx, network, host, port, known)
	} else {
		r.conn, r.err = d.dial(ctx, network, address, func() {})
	}
	if r.err != nil {
		return nil, r.err
	}
	if ip, _, err := net.SplitHostPort(r.conn.RemoteAddr().String()); err == nil && isHostName(host) {
		d.updateHost(host, func(h *knownHost) {
			if i := slices.Index(h.addresses, ip); i >= 0 {
				h.addresses = slices.Concat([]string{ip}, h.addresses[:i], h.addresses[i+1:])
			} else {
				h.addresses = []string{ip}
			}
		})
	}
	return newOutboundConn(r.conn), nil
}

func (d *NodeDialer) dialWithFallback(ctx context.Context, network, host, port string, known []string) dialResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)
	var resolved atomic.Bool
	byName := startDial(returned, func() (net.Conn, error) {
		return d.dial(ctx, network, net.JoinHostPort(host, port), func() { resolved.Store(true) })
	})
	var fallback <-chan dialResult
	var fallbackErr error
	slow := time.NewTimer(resolverWait)
	defer slow.Stop()
	for {
		select {
		case <-slow.C:
			if !resolved.Load() {
				d.Prefetch(host) // Learn a new address even if the fallback always finishes first.
				fallback = startDial(returned, func() (net.Conn, error) {
					return d.dialAddresses(ctx, network, known, port)
				})
			}
		case r := <-fallback:
			fallbackErr = r.err
			if r.err == nil {
				d.logFallback(host, r.conn, errors.New("lookup "+host+": no response within "+resolverWait.String()))
				return r
			}
		case r := <-byName:
			var dnsErr *net.DNSError
			if !errors.As(r.err, &dnsErr) {
				return r
			}
			if fallbackErr == nil {
				r.conn, fallbackErr = d.dialAfterLookupError(ctx, network, known, port, dnsErr)
				if fallbackErr == nil {
					d.logFallback(host, r.conn, dnsErr)
					return dialResult{conn: r.conn}
				}
			}
			return dialResult{err: errors.Join(r.err, fallbackErr)}
		}
	}
}

// startDial runs dial on a new goroutine. It closes the connection if abandoned is closed before
// the result is received.
func startDial(abandoned <-chan struct{}, dial func() (net.Conn, error)) <-chan dialResult {
	results := make(chan dialResult)
	go func() {
		conn, err := dial()
		select {
		case results <- dialResult{conn, err}:
		case <-abandoned:
			if err == nil {
				_ = conn.Close()
			}
		}
	}()
	return results
}

func (d *NodeDialer) dialAfterLookupError(
	ctx context.Context, network string, known []string, port string, cause *net.DNSError,
) (net.Conn, error) {
	if cause.IsNotFound {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deletedHostTimeout)
		defer cancel()
	}
	return d.dialAddresses(ctx, network, known, port)
}

// dialAddresses tries the IP addresses in order and returns the last error if all fail.
func (d *NodeDialer) dialAddresses(
	ctx context.Context, network string, addresses []string, port string,
) (conn net.Conn, err error) {
	for _, ip := range addresses {
		attempt, cancel := context.WithTimeout(ctx, lookupTimeout)
		conn, err = d.dial(attempt, network, net.JoinHostPort(ip, port), func() {})
		cancel()
		if err == nil {
			break
		}
	}
	return conn, err
}

// Prefetch resolves host in the background, so that the first connection to it can be opened during
// a later DNS outage.
func (d *NodeDialer) Prefetch(host string) {
	start := false
	if isHostName(host) {
		d.updateHost(host, func(h *knownHost) { start, h.refreshing = !h.refreshing, true })
	}
	if !start {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		addresses, err := d.lookup(ctx, host)
		d.updateHost(host, func(h *knownHost) {
			h.refreshing = false
			if err == nil {
				h.addresses = addresses
			}
		})
	}()
}

func isHostName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != ""
}

func (d *NodeDialer) knownAddresses(host string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.hosts[host]; h != nil {
		return h.addresses
	}
	return nil
}

func (d *NodeDialer) updateHost(host string, update func(*knownHost)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hosts[host] == nil {
		d.hosts[host] = &knownHost{}
	}
	update(d.hosts[host])
}

func (d *NodeDialer) logFallback(host string, conn net.Conn, cause error) {
	due := false
	d.updateHost(host, func(h *knownHost) {
		due = time.Since(h.lastLogged) >= fallbackLogInterval
		if due {
			h.lastLogged = time.Now()
		}
	})
	if due {
		d.log.Warn("failed to resolve host name; connected to its last known address",
			"host", host, "address", conn.RemoteAddr().String(), "error", cause)
	}
}
