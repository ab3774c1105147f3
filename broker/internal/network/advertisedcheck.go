package network

import (
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file detects the most common problem with Kafka in containers: a client bootstraps
// successfully, cannot reach the advertised address in the Metadata response, and hangs without a
// useful error. The broker sees both steps, so it can log a hint.

const (
	// advertisedConnectTimeout is how long a client has to connect to the advertised address.
	// Working clients connect immediately.
	advertisedConnectTimeout = 15 * time.Second
	// minMetadataRetries is the number of Metadata requests after which a client that closes its
	// connections is considered stuck, rather than a tool that only lists metadata.
	minMetadataRetries = 3
	// maxTrackedHosts limits the number of tracked client hosts. Further hosts cause no warnings.
	maxTrackedHosts = 1024
)

// advertisedListenerCheck warns when a client receives the advertised address but never connects to
// it. It never warns about a host from which any client has connected successfully.
type advertisedListenerCheck struct {
	log *slog.Logger

	mu      sync.Mutex
	hosts   map[string]*clientHostState
	stopped bool // Set when the broker shuts down.
}

type clientHostState struct {
	// done is true once a client on this host has reached the advertised address, or the warning
	// about the host has been logged.
	done             bool
	metadataRequests int // Metadata requests since the timer started; 0 if no timer is running.
}

func (t *advertisedListenerCheck) hostState(name string) *clientHostState {
	h := t.hosts[name]
	if h == nil && len(t.hosts) < maxTrackedHosts {
		if t.hosts == nil {
			t.hosts = map[string]*clientHostState{}
		}
		h = &clientHostState{}
		t.hosts[name] = h
	}
	return h
}

func (t *advertisedListenerCheck) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
}

// recordConnected records that a client on host has reached the advertised address, which
// suppresses the warning for that host.
func (t *advertisedListenerCheck) recordConnected(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.hostState(host); h != nil {
		h.done = true
	}
}

// recordMetadataResponse records that a client on host received the advertised address, and starts
// the warning timer. isOpen reports whether the client's connection is still open.
func (t *advertisedListenerCheck) recordMetadataResponse(host, client, address string, isOpen func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.hostState(host)
	if h == nil || h.done {
		return
	}
	h.metadataRequests++
	if h.metadataRequests > 1 {
		return
	}
	time.AfterFunc(advertisedConnectTimeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.stopped && !h.done && (h.metadataRequests >= minMetadataRetries || isOpen()) {
			h.done = true
			t.log.Warn("client has not connected to the advertised address; if it is unreachable from the client, set advertised.listeners "+
				"(in a container, set MINIKAFKA_HOST_PORT to the published port; see docs/guides/addresses.md)",
				"remote", strings.TrimPrefix(host, "/"), "clientId", client, "address", address)
		}
		h.metadataRequests = 0
	})
}

// checkAdvertisedAddress passes a handled request to the advertised listener check. Any request
// other than ApiVersions, SASL and Metadata shows that the client has reached the advertised
// address.
func (c *conn) checkAdvertisedAddress(req kmsg.Request, response kmsg.Response) {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest, *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.MetadataRequest:
		resp, ok := response.(*kmsg.MetadataResponse)
		// With several brokers, the client may have no reason to connect to this one.
		if !ok || len(req.Topics) == 0 || len(resp.Brokers) != 1 || len(resp.Topics) == 0 ||
			resp.Topics[0].ErrorCode != 0 {
			return
		}
		address := net.JoinHostPort(resp.Brokers[0].Host, strconv.Itoa(int(resp.Brokers[0].Port)))
		if !c.connectedVia(address) {
			c.group.advertisedCheck.recordMetadataResponse(c.host, c.clientID, address, func() bool {
				return c.ctx.Err() == nil
			})
		}
	default:
		c.bootstrapped = true
		c.group.advertisedCheck.recordConnected(c.host)
	}
}

// connectedVia reports whether the client connected through address, which proves it reachable.
func (c *conn) connectedVia(address string) bool {
	local := c.nc.LocalAddr().String()
	host, port, err := net.SplitHostPort(local)
	isLoopback := err == nil && net.ParseIP(host).IsLoopback()
	isViaLocalhost := isLoopback && address == net.JoinHostPort("localhost", port)
	return address == local || isViaLocalhost
}
