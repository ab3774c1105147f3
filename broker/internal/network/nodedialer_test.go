package network

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeDNSNetwork resolves every name with lookup. Only the address in listening accepts
// connections; 10.0.0.99 drops packets.
type fakeDNSNetwork struct {
	lookup    func(context.Context) (string, error)
	listening string
	log       bytes.Buffer
}

type fakeDialedConn struct {
	net.Conn
	ip string
}

func (c fakeDialedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.ip), Port: 1} }
func (fakeDialedConn) Close() error           { return nil }

func (n *fakeDNSNetwork) newDialer() *NodeDialer {
	d := NewNodeDialer(slog.New(slog.NewTextHandler(&n.log, nil)))
	d.lookup = func(ctx context.Context, _ string) ([]string, error) {
		ip, err := n.lookup(ctx)
		return []string{ip}, err
	}
	d.dial = func(ctx context.Context, _, address string, resolved func()) (conn net.Conn, err error) {
		ip, _, _ := net.SplitHostPort(address)
		if isHostName(ip) {
			if ip, err = n.lookup(ctx); err != nil {
				return nil, err
			}
		}
		resolved()
		switch ip {
		case n.listening:
			return fakeDialedConn{ip: ip}, nil
		case "10.0.0.99":
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return nil, syscall.ECONNREFUSED
	}
	return d
}

func resolveTo(ip string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return ip, nil }
}

func resolveNotFound(context.Context) (string, error) { return "", &net.DNSError{IsNotFound: true} }

func TestNodeDialerUsesLastKnownAddressDuringOutage(t *testing.T) {
	for name, outage := range map[string]func(context.Context) (string, error){
		"error":     func(context.Context) (string, error) { return "", &net.DNSError{IsTemporary: true} },
		"not found": resolveNotFound,
		"hang": func(ctx context.Context) (string, error) {
			<-ctx.Done()
			return "", &net.DNSError{IsTimeout: true}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &fakeDNSNetwork{lookup: resolveTo("10.0.0.1"), listening: "10.0.0.1"}
			d := n.newDialer()
			_, err := d.Dial(t.Context(), "tcp", "dialed:1")
			require.NoError(t, err)
			d.Prefetch("prefetched")
			synctest.Wait()
			n.lookup = outage
			for _, address := range []string{"dialed:1", "dialed:2", "prefetched:1"} {
				start := time.Now()
				_, err = d.Dial(t.Context(), "tcp", address)
				require.NoError(t, err, name)
				require.LessOrEqual(t, time.Since(start), resolverWait, name)
			}
			require.Equal(t, 2, strings.Count(n.log.String(), "failed to resolve host name"), "one line per host")
			time.Sleep(lookupTimeout) // Let the background lookups finish.
		})
	}
}

func TestNodeDialerFollowsAddressChange(t *testing.T) {
	n := &fakeDNSNetwork{}
	d := n.newDialer()
	for _, ip := range []string{"10.0.0.1", "10.0.0.2"} {
		n.lookup, n.listening = resolveTo(ip), ip
		conn, err := d.Dial(t.Context(), "tcp", "b:1")
		require.NoError(t, err)
		require.Equal(t, ip+":1", conn.RemoteAddr().String())
		require.Equal(t, []string{ip}, d.knownAddresses("b"))
	}
}

// The controller detects an exited container by the error for its deleted name.
func TestNodeDialerReportsDeletedHostQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNSNetwork{lookup: resolveTo("10.0.0.99")}
		d := n.newDialer()
		d.Prefetch("b")
		synctest.Wait()
		n.lookup = resolveNotFound
		start := time.Now()
		_, err := d.Dial(t.Context(), "tcp", "b:1")
		var dnsErr *net.DNSError
		require.ErrorAs(t, err, &dnsErr)
		require.True(t, dnsErr.IsNotFound)
		require.Equal(t, deletedHostTimeout, time.Since(start))
	})
}
