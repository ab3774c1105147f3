package broker

import (
	"net"

	"minikafka/config"
	"minikafka/metadata"
)

// prefetchNodeAddresses is a metadata.Subscriber that resolves the host names of the other nodes.
// After a failover, this node connects to nodes that it has never connected to, and DNS may be
// unavailable by then.
func (b *Broker) prefetchNodeAddresses(image *metadata.Image, delta *metadata.Delta) {
	dialer := b.opts.nodeDialer
	if dialer == nil || len(delta.Brokers) == 0 {
		return
	}
	for id := range delta.Brokers {
		if other := image.Broker(id); other != nil && id != b.nodeID && config.IsBroker(b.opts.Config) {
			if e, ok := other.Endpoint(b.interBrokerListener); ok {
				dialer.Prefetch(e.Host)
			}
		}
	}
	if b.standalone {
		return
	}
	for _, voter := range image.Voters {
		for _, e := range voter.Endpoints {
			dialer.Prefetch(e.Host)
		}
	}
	for _, address := range config.QuorumServers(b.opts.Config) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			dialer.Prefetch(host)
		}
	}
}
