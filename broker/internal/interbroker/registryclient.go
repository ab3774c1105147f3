package interbroker

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/limit"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/registryspec"
	"minikafka/protocol"
)

const (
	// maxRegistryConnections limits the forwarded reads in flight, and separately the other requests, so that slow
	// registrations do not delay the lookups of consumers.
	maxRegistryConnections = 12
	// maxConnectionsPerClient keeps the requests from one address from using all of them.
	maxConnectionsPerClient = 4
	// maxIdleBufferBytes is the buffer size that an idle connection keeps.
	maxIdleBufferBytes = 32 << 10
)

// RegistryClient forwards requests to the schema registry of another broker. Each has its own connection, because
// a broker serves the requests of a connection in order. It is safe for concurrent use.
type RegistryClient struct {
	opts          Options
	reads, others *limit.Keyed

	mu     sync.Mutex
	idle   []*registryConn
	closed bool
}

type registryConn struct {
	protocol.Client
	brokerEpoch int64
	isConnected bool // A dial has succeeded.
}

// NewRegistryClient returns a RegistryClient without connections.
func NewRegistryClient(opts Options) *RegistryClient {
	return &RegistryClient{
		opts:   opts,
		reads:  limit.NewKeyed(maxRegistryConnections, maxConnectionsPerClient),
		others: limit.NewKeyed(maxRegistryConnections, maxConnectionsPerClient),
	}
}

// Forward implements registryapi.Options.Forward. It does not retry.
func (c *RegistryClient) Forward(
	ctx context.Context, broker int32, req *registryspec.Request,
) (*registryspec.Response, error) {
	slots := c.others
	if len(req.Body) == 0 && req.Method != "DELETE" {
		slots = c.reads
	}
	releaseSlot, err := slots.Acquire(ctx, req.Host)
	if err != nil {
		return nil, registryapi.ErrBusy
	}
	defer releaseSlot()
	// The peer may have closed an idle connection, and a deletion cannot be repeated after an unknown outcome.
	conn, err := c.acquire(broker, req.Method != "DELETE")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", registryapi.ErrNotSent, err)
	}
	resp, err := conn.Do(ctx, kclient.NewRegistryCall(req))
	switch {
	case err != nil && !conn.isConnected:
		return nil, fmt.Errorf("%w: %w", registryapi.ErrNotSent, err)
	case err != nil:
		return nil, err
	}
	defer c.release(conn)
	return kclient.ParseRegistryResponse(resp.(*kmsg.DescribeClusterResponse))
}

// HasMembers reports whether a classic group has members. It sends DescribeGroups to the group's coordinator.
func (c *RegistryClient) HasMembers(ctx context.Context, broker int32, group string) (bool, error) {
	conn, err := c.acquire(broker, false)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	resp, err := conn.Do(ctx, &kmsg.DescribeGroupsRequest{Groups: []string{group}})
	if err != nil {
		return false, err
	}
	for _, g := range resp.(*kmsg.DescribeGroupsResponse).Groups {
		if g.Group == group {
			return len(g.Members) > 0, kerr.ErrorForCode(g.ErrorCode)
		}
	}
	return false, fmt.Errorf("the response of broker %d lacks the group %s", broker, group)
}

// acquire returns an idle or a new connection to a broker. It closes the idle ones to other brokers that it meets.
func (c *RegistryClient) acquire(id int32, mayReuse bool) (*registryConn, error) {
	broker := c.opts.Image().Broker(id)
	if broker == nil || broker.Fenced {
		return nil, errBrokerUnavailable
	}
	e, ok := broker.Endpoint(c.opts.Listener)
	if !ok {
		return nil, fmt.Errorf("%w: no endpoint for listener %s", errBrokerUnavailable, c.opts.Listener)
	}
	address := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
	for mayReuse {
		conn := c.popIdle()
		if conn == nil {
			break
		}
		if conn.Address == address && conn.brokerEpoch == broker.Epoch {
			return conn, nil
		}
		conn.Close()
	}
	conn := &registryConn{brokerEpoch: broker.Epoch}
	conn.ID = "schema-registry-forwarder-" + strconv.Itoa(int(c.opts.NodeID))
	conn.Address = address
	conn.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := c.opts.Dial(ctx, network, address)
		conn.isConnected = conn.isConnected || err == nil
		return nc, err
	}
	return conn, nil
}

func (c *RegistryClient) popIdle() (conn *registryConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := len(c.idle) - 1; last >= 0 {
		conn = c.idle[last]
		c.idle = c.idle[:last]
	}
	return conn
}

func (c *RegistryClient) release(conn *registryConn) {
	conn.TrimBuffer(maxIdleBufferBytes)
	c.mu.Lock()
	isKept := !c.closed && len(c.idle) < 2*maxRegistryConnections
	if isKept {
		c.idle = append(c.idle, conn)
	}
	c.mu.Unlock()
	if !isKept {
		conn.Close()
	}
}

// Close closes the idle connections, and the others when their requests complete.
func (c *RegistryClient) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	for conn := c.popIdle(); conn != nil; conn = c.popIdle() {
		conn.Close()
	}
}
