package network

import (
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/activity"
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
	// minProducerRetryTime is how long a client that may be idle must repeat those requests.
	minProducerRetryTime = 5 * time.Second
	// minOpenTime is how long a client's connection must remain open, unlike that of a tool. A KafkaJS
	// consumer closes it after about 8 seconds, and starts again after as many.
	minOpenTime = 5 * time.Second
	// maxTrackedHosts limits the number of tracked client hosts. Further hosts cause no warnings.
	maxTrackedHosts = 1024
)

// advertisedListenerCheck warns when a client receives the advertised address but never connects to
// it. It never warns about a host from which any client has connected successfully.
type advertisedListenerCheck struct {
	log      *slog.Logger
	activity *activity.Store // Nil if no history is kept.
	nodeID   int32

	mu      sync.Mutex
	hosts   map[string]*clientHostState
	stopped bool // Set when the broker shuts down.
}

type clientHostState struct {
	// done is true once a client on this host has reached the advertised address, or the warning
	// about the host has been logged.
	done      bool
	mayBeIdle bool // See recordMayBeIdle.

	// responses counts the responses with the address since the timer started. It is 0 if no timer is
	// running. first and last are their times.
	responses   int
	first, last time.Time
	// These report whether a connection that has received such a response is open. They may be nil.
	isMetadataConnOpen, isCoordinatorConnOpen func() bool
	// hasStayedConnected is the result of isMetadataConnOpen at minOpenTime.
	hasStayedConnected bool

	// coordinatorClient is the ID of the last client that has found its coordinator.
	coordinatorClient string
	// isLaterConnIdle belongs to a connection that this client has opened afterward, at laterConnAt. It
	// may be nil.
	isLaterConnIdle func() bool
	laterConnAt     time.Time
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

// recordMayBeIdle records that a client on host has sent a request that a producer sends to any
// broker before it has records.
func (t *advertisedListenerCheck) recordMayBeIdle(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.hostState(host); h != nil {
		h.mayBeIdle = true
	}
}

// recordMetadataResponse records that a client on host received the advertised address, and starts
// the warning timer. isOpen reports whether the client's connection is still open.
func (t *advertisedListenerCheck) recordMetadataResponse(host, client, address string, isOpen func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.recordAddress(host, client, address); h != nil && h.isMetadataConnOpen == nil {
		h.isMetadataConnOpen = isOpen
	}
}

// recordCoordinatorResponse is like recordMetadataResponse, for a client that has found its
// coordinator at the advertised address.
func (t *advertisedListenerCheck) recordCoordinatorResponse(host, client, address string, isOpen func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.recordAddress(host, client, address); h != nil {
		h.isCoordinatorConnOpen = isOpen
		h.coordinatorClient = client
	}
}

// recordHandshake records a new connection of a client. isIdle reports whether it is still open, and
// has not asked for the address as a bootstrap connection does.
//
// A librdkafka consumer connects to its coordinator, but sends no group request until a subscribed
// topic exists. Behind a port forward, such an idle connection is the only sign that it has arrived.
func (t *advertisedListenerCheck) recordHandshake(host, client string, isIdle func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.hosts[host]
	hasFoundCoordinator := h != nil && h.isCoordinatorConnOpen != nil && h.coordinatorClient == client
	if hasFoundCoordinator && !h.hasIdleLaterConn() {
		h.isLaterConnIdle = isIdle
		h.laterConnAt = time.Now()
	}
}

func (h *clientHostState) hasIdleLaterConn() bool {
	return h.isLaterConnIdle != nil && h.isLaterConnIdle()
}

// recordAddress counts a response with the advertised address, and starts the timer if none is
// running. It returns nil if the host needs no check. The caller must hold mu.
func (t *advertisedListenerCheck) recordAddress(host, client, address string) *clientHostState {
	h := t.hostState(host)
	if h == nil || h.done {
		return nil
	}
	h.responses++
	h.last = time.Now()
	if h.responses > 1 {
		return h
	}

	h.first = h.last
	time.AfterFunc(minOpenTime, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		h.hasStayedConnected = h.isMetadataConnOpen != nil && h.isMetadataConnOpen()
	})
	time.AfterFunc(advertisedConnectTimeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch {
		case t.stopped || h.done:
		case h.hasIdleLaterConn():
			// A recent connection may be the client's next attempt to bootstrap, which restarts the timer.
			h.done = time.Since(h.laterConnAt) >= minOpenTime
		case h.isStuck():
			h.done = true
			t.warn(host, client, address)
		}
		*h = clientHostState{done: h.done, mayBeIdle: h.mayBeIdle}
	})
	return h
}

// isStuck reports whether a client that has not used the advertised address in time is trying to:
//   - A client that has found its coordinator always contacts it, unless it has exited.
//   - A producer may be idle after a burst of Metadata requests, so it must continue to send them.
//   - Any other client must retry or remain connected, unlike a tool that lists the metadata.
func (h *clientHostState) isStuck() bool {
	retries := h.responses >= minMetadataRetries
	switch {
	case h.isCoordinatorConnOpen != nil && h.isCoordinatorConnOpen():
		return true
	case h.mayBeIdle:
		return retries && h.last.Sub(h.first) >= minProducerRetryTime
	}
	return retries || h.hasStayedConnected
}

func (t *advertisedListenerCheck) warn(host, client, address string) {
	const (
		problem = "client has not connected to the advertised address"
		fix     = "; if it is unreachable from the client, set advertised.listeners " +
			"(in a container, set MINIKAFKA_HOST_PORT to the published port; see docs/guides/docker.md)"
	)
	t.log.Warn(problem+fix, "remote", strings.TrimPrefix(host, "/"),
		"clientId", activity.Truncate(client, activity.MaxNameBytes), "address", address)
	t.activity.Record(activity.Event{
		Kind:      activity.Rejected,
		Client:    activity.Client{ID: client, Host: host},
		API:       kmsg.Metadata.Name(),
		Reason:    problem + " " + address + fix,
		Partition: -1,
	})
}

// checkAdvertisedAddress passes a handled request to the advertised listener check. Clients send the
// requests that it lists on their bootstrap connections. Any other request shows that the client has
// reached the advertised address, or does not need it.
func (c *conn) checkAdvertisedAddress(req kmsg.Request, response kmsg.Response) {
	check := &c.group.advertisedCheck
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest:
		check.recordHandshake(c.host, c.clientID, c.isOpenWithoutAddress)
	case *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.GetTelemetrySubscriptionsRequest, *kmsg.PushTelemetryRequest:
		check.recordMayBeIdle(c.host)
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID == nil {
			check.recordMayBeIdle(c.host)
			return
		}
		c.bootstrapped = true
		check.recordConnected(c.host)
	case *kmsg.FindCoordinatorRequest:
		address := coordinatorAddress(response, check.nodeID)
		if address != "" && !c.connectedVia(address) {
			c.hasReceivedAddress.Store(true)
			check.recordCoordinatorResponse(c.host, c.clientID, address, c.isOpen)
		}
	case *kmsg.MetadataRequest:
		resp, ok := response.(*kmsg.MetadataResponse)
		// With several brokers, the client may have no reason to connect to this one.
		if !ok || len(req.Topics) == 0 || len(resp.Brokers) != 1 || len(resp.Topics) == 0 ||
			resp.Topics[0].ErrorCode != 0 {
			return
		}
		address := net.JoinHostPort(resp.Brokers[0].Host, strconv.Itoa(int(resp.Brokers[0].Port)))
		if !c.connectedVia(address) {
			c.hasReceivedAddress.Store(true)
			check.recordMetadataResponse(c.host, c.clientID, address, c.isOpen)
		}
	default:
		c.bootstrapped = true
		check.recordConnected(c.host)
	}
}

func (c *conn) isOpen() bool { return c.ctx.Err() == nil }

func (c *conn) isOpenWithoutAddress() bool { return c.isOpen() && !c.hasReceivedAddress.Load() }

// coordinatorAddress returns the address in a FindCoordinator response for one key, or "" unless the
// coordinator is the given node.
func coordinatorAddress(response kmsg.Response, nodeID int32) string {
	resp, ok := response.(*kmsg.FindCoordinatorResponse)
	if !ok {
		return ""
	}
	found := kmsg.FindCoordinatorResponseCoordinator{
		NodeID: resp.NodeID, Host: resp.Host, Port: resp.Port, ErrorCode: resp.ErrorCode,
	}
	if len(resp.Coordinators) == 1 {
		found = resp.Coordinators[0]
	}
	if found.ErrorCode != 0 || found.NodeID != nodeID || found.Host == "" {
		return ""
	}
	return net.JoinHostPort(found.Host, strconv.Itoa(int(found.Port)))
}

// connectedVia reports whether the client connected through address, which proves it reachable.
func (c *conn) connectedVia(address string) bool {
	local := c.nc.LocalAddr().String()
	host, port, err := net.SplitHostPort(local)
	isLoopback := err == nil && net.ParseIP(host).IsLoopback()
	isViaLocalhost := isLoopback && address == net.JoinHostPort("localhost", port)
	return address == local || isViaLocalhost
}
