// Package loopback binds the host name "localhost" to both loopback addresses.
//
// Clients resolve localhost to 127.0.0.1, ::1 or both, and some, such as librdkafka, give up after
// one refused connection. net.Listen binds only the first address of a name, so a listener on
// localhost would be unreachable for them part of the time.
package loopback

import (
	"fmt"
	"net"
	"strings"

	"minikafka/internal/lib/neterr"
)

// Host is the name that Listen binds to both loopback addresses (RFC 6761, section 6.3).
const Host = "localhost"

const (
	ipv4 = "127.0.0.1"
	ipv6 = "::1"
	// maxEphemeralAttempts limits the search for an ephemeral port that is free on both addresses.
	maxEphemeralAttempts = 20
)

// ListenFunc has the signature of net.Listen.
type ListenFunc = func(network, address string) (net.Listener, error)

// Listen binds a TCP host:port with listen and returns at least one listener.
//
// For Host it returns listeners on the same port of 127.0.0.1 and ::1, in that order, without
// consulting the resolver. It omits an address that this machine does not have. It fails if the port
// is in use on either address. Any other host yields the one listener that listen returns.
func Listen(listen ListenFunc, address string) ([]net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !strings.EqualFold(host, Host) {
		ln, err := listen("tcp", address)
		if err != nil {
			return nil, err
		}
		return []net.Listener{ln}, nil
	}
	for attempt := 1; ; attempt++ {
		listeners, err := listenBoth(listen, port)
		if port != "0" || !neterr.IsAddrInUse(err) || attempt == maxEphemeralAttempts {
			return listeners, err
		}
	}
}

func listenBoth(listen ListenFunc, port string) ([]net.Listener, error) {
	v4, err4 := listen("tcp", net.JoinHostPort(ipv4, port))
	if err4 == nil {
		// The first bind chooses an ephemeral port.
		_, port, _ = net.SplitHostPort(v4.Addr().String())
	}
	v6, err6 := listen("tcp", net.JoinHostPort(ipv6, port))
	switch {
	case err4 == nil && err6 == nil:
		return []net.Listener{v4, v6}, nil
	case err4 == nil:
		return keepIfOnlyAddress(listen, v4, ipv6, err6)
	case err6 == nil:
		return keepIfOnlyAddress(listen, v6, ipv4, err4)
	}
	return nil, err4
}

// keepIfOnlyAddress handles a port that is bound on one loopback address, while binding it on the
// other failed with err. It returns the listener if the machine lacks the other address, and
// otherwise closes it.
func keepIfOnlyAddress(listen ListenFunc, bound net.Listener, other string, err error) ([]net.Listener, error) {
	if neterr.IsAddrInUse(err) {
		_ = bound.Close()
		return nil, fmt.Errorf("%w; %s is free, but clients of %s would reach two different servers",
			err, bound.Addr(), Host)
	}
	// The error for a missing address family differs between systems and sandboxes, so test whether
	// any port can be bound.
	probe, probeErr := listen("tcp", net.JoinHostPort(other, "0"))
	if probeErr != nil {
		return []net.Listener{bound}, nil //nolint:nilerr // The machine lacks the other address.
	}
	_ = probe.Close()
	_ = bound.Close()
	return nil, err
}
