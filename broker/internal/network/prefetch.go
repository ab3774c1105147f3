package network

import (
	"net"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// AddressPrefetcher resolves the host names of the other nodes in advance. After a failover, this node
// connects to nodes that it has never connected to, and DNS may be unavailable by then.
type AddressPrefetcher struct {
	Dialer *NodeDialer // Nil if the node has a custom dialer, which disables prefetching.
	NodeID int32
	// Config is the node's static configuration.
	Config *config.Values
	// Listener is the name of the inter-broker listener.
	Listener string
	// Standalone is true if this node is the only controller.
	Standalone bool
}

// Apply is a metadata.Subscriber.
func (p AddressPrefetcher) Apply(image *metadata.Image, delta *metadata.Delta) {
	dialer := p.Dialer
	if dialer == nil || len(delta.Brokers) == 0 {
		return
	}
	for id := range delta.Brokers {
		if other := image.Broker(id); other != nil && id != p.NodeID && config.IsBroker(p.Config) {
			if e, ok := other.Endpoint(p.Listener); ok {
				dialer.Prefetch(e.Host)
			}
		}
	}
	if p.Standalone {
		return
	}
	for _, voter := range image.Voters {
		for _, e := range voter.Endpoints {
			dialer.Prefetch(e.Host)
		}
	}
	for _, address := range config.QuorumServers(p.Config) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			dialer.Prefetch(host)
		}
	}
}
