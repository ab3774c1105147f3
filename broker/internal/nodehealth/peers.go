package nodehealth

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/singleflight"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
	"minikafka/protocol"
)

// This file collects the parts of a health snapshot that need a new connection to another node.

const (
	// trustProbeInterval is the minimum time between two rounds of TLS handshakes with the other nodes.
	trustProbeInterval = 10 * time.Second
	// trustRetryInterval replaces trustProbeInterval while a handshake fails, so that a correction shows soon.
	trustRetryInterval = time.Second
	// handshakeWait and controllerQueryTimeout limit how long a node that does not respond delays a snapshot.
	handshakeWait          = time.Second
	controllerQueryTimeout = 2 * time.Second
)

// DialFunc opens an authenticated connection to another node.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// TrustCheck returns an error if a TLS handshake with a listener of another node is rejected by either side. It
// returns nil if the node is unreachable, and limits its own duration.
type TrustCheck = func(ctx context.Context, listener, address string) error

// SetPeers provides access to the other nodes. It must be called together with SetQuorum.
func (m *Monitor) SetPeers(dialController DialFunc, checkTrust TrustCheck) {
	m.node.dialController = dialController
	m.node.checkTrust = checkTrust
}

// ClientSnapshot is like Snapshot, but also waits briefly for a round of TLS handshakes that is due.
// If withControllers is true, it also queries the dedicated controllers.
func (m *Monitor) ClientSnapshot(ctx context.Context, withControllers bool) *health.Snapshot {
	// The query overlaps with the other waits, because their sum would exceed the client's timeout.
	var controllers <-chan singleflight.Result
	if withControllers {
		// Concurrent requests share the query, so that clients cannot flood the controllers with connections.
		controllers = m.controllerQuery.DoChan("", func() (any, error) {
			return m.queryControllers(context.WithoutCancel(ctx)), nil
		})
	}
	handshakes := m.refreshTrust().running
	deadline := time.After(handshakeWait)
	s := m.Snapshot(ctx)
	if handshakes != nil {
		select {
		case <-handshakes:
		case <-deadline:
		case <-ctx.Done():
		}
		s.Nodes[0].UntrustedPeers = m.refreshTrust().failed
	}
	if withControllers {
		s.Controllers = (<-controllers).Val.([]health.Node)
	}
	return s
}

// LocalHealth returns the node's own faults without waiting for another node, or nil unless the node is running.
func (m *Monitor) LocalHealth() *health.Node {
	if m.opts.Progress.Phase() != PhaseRunning {
		return nil
	}
	return new(m.localHealth(m.node.Quorum.Image()))
}

// queryControllers returns the local state of the voters that are not brokers, sorted by ID.
func (m *Monitor) queryControllers(ctx context.Context) (nodes []health.Node) {
	ctx, cancel := context.WithTimeout(ctx, controllerQueryTimeout)
	defer cancel()
	image := m.node.Quorum.Image()
	var mu sync.Mutex
	var requests sync.WaitGroup
	for id, address := range m.node.Quorum.VoterAddresses() {
		if image.Broker(id) != nil {
			continue
		}
		requests.Go(func() {
			n, err := m.queryController(ctx, id, address)
			if err != nil {
				n = &health.Node{ID: id, Unreachable: fmt.Sprintf("broker %d: %v", m.opts.NodeID, err)}
			}
			mu.Lock()
			defer mu.Unlock()
			if n != nil {
				nodes = append(nodes, *n)
			}
		})
	}
	requests.Wait()
	slices.SortFunc(nodes, func(a, b health.Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

// queryController returns nil if the controller has no state to report: it is starting, or runs Apache Kafka.
func (m *Monitor) queryController(ctx context.Context, id int32, address string) (n *health.Node, err error) {
	client := protocol.Client{ID: strconv.Itoa(int(m.opts.NodeID)), Address: address, Dial: m.node.dialController}
	defer client.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = 1
	req.EndpointType = 2
	privatetag.ControllerHealth.Request().Set(&req.UnknownTags, health.LocalSnapshot)
	response, err := client.Do(ctx, req)
	if err != nil {
		return nil, err
	}
	// The error code is irrelevant. Apache Kafka rejects the request of a broker without Alter on the cluster.
	n, _, err = privatetag.ControllerHealth.Response().Get(&response.(*kmsg.DescribeClusterResponse).UnknownTags)
	if err == nil && n != nil && n.ID != id {
		err = fmt.Errorf("node %d responds at %s", n.ID, address)
	}
	return n, err
}

// trustProbes holds the state of the TLS handshakes with the other nodes. Existing connections outlive a change
// of a keystore or truststore, so only a new handshake shows whether the nodes still trust each other.
type trustProbes struct {
	running chan struct{} // Closed when the current round ends. Nil between rounds.
	next    time.Time     // The earliest start of the next round.
	failed  []health.UntrustedPeer
}

// tlsPeer is a TLS listener of another node to which this node connects.
type tlsPeer struct {
	id                int32
	listener, address string
}

// refreshTrust starts a round of handshakes in the background if one is due, and returns the current state.
func (m *Monitor) refreshTrust() trustProbes {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.trust.running == nil && !time.Now().Before(m.trust.next) {
		m.trust.running = make(chan struct{})
		go m.probeTrust(m.trust.failed)
		if time.Since(m.trust.next) > maxProbeAge {
			m.trust.failed = nil // Nothing has requested a round since, and the fault may have been corrected.
		}
	}
	return m.trust
}

func (m *Monitor) probeTrust(previous []health.UntrustedPeer) {
	peers := m.tlsPeers(m.node.Quorum.Image())
	errs := make([]error, len(peers))
	var probes sync.WaitGroup
	for i, p := range peers {
		probes.Go(func() { errs[i] = m.node.checkTrust(context.Background(), p.listener, p.address) })
	}
	probes.Wait()
	var failed []health.UntrustedPeer
	interval := trustProbeInterval
	for i, p := range peers {
		if errs[i] == nil {
			continue
		}
		if !slices.ContainsFunc(previous, func(u health.UntrustedPeer) bool { return u.ID == p.id }) {
			m.opts.Logger.Warn("TLS handshake with another node failed; correct the keystores and truststores "+
				"before restarting either node", "peer", p.id, "listener", p.listener, "error", errs[i])
		}
		failed = append(failed, health.UntrustedPeer{ID: p.id, Listener: p.listener, Reason: errs[i].Error()})
		interval = trustRetryInterval
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.trust.running)
	m.trust = trustProbes{next: time.Now().Add(interval), failed: failed}
}

// tlsPeers returns the other voters and, on a broker, the other unfenced brokers, if their listener uses TLS.
func (m *Monitor) tlsPeers(image *metadata.Image) (peers []tlsPeer) {
	usesTLS := func(listener string) bool {
		p, err := config.ListenerSecurityProtocol(m.opts.StaticConfig, listener)
		return err == nil && p.UsesTLS()
	}
	if listener := config.ControllerListener(m.opts.StaticConfig); usesTLS(listener) {
		for id, address := range m.node.Quorum.VoterAddresses() {
			peers = append(peers, tlsPeer{id, listener, address})
		}
	}
	if config.IsBroker(m.opts.StaticConfig) && usesTLS(m.node.Listener) {
		for b := range image.Brokers() {
			if e, ok := b.Endpoint(m.node.Listener); ok && !b.Fenced && b.ID != m.opts.NodeID {
				peers = append(peers, tlsPeer{b.ID, e.Name, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))})
			}
		}
	}
	slices.SortStableFunc(peers, func(a, b tlsPeer) int { return cmp.Compare(a.id, b.id) })
	return peers
}
