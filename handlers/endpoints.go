package handlers

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// AutoAdvertisedAddress is this broker's address as derived from a client's connection, used if no
// advertised listener is configured.
type AutoAdvertisedAddress struct {
	NodeID int32
	Host   string
	Port   uint16
}

// endpointResolver selects the broker endpoints to advertise to a client.
type endpointResolver struct {
	listener    string
	autoAddress *AutoAdvertisedAddress // If nil, the registered endpoint is used.
}

func (r *Request) endpointResolver() endpointResolver {
	return endpointResolver{r.Listener, r.AutoAddress}
}

// resolve returns b's endpoint for the client's listener. Multi-broker clusters always use the
// registered endpoint, so that all brokers agree.
func (p endpointResolver) resolve(image *metadata.Image, b *metadata.Broker) (metadata.Endpoint, bool) {
	e, ok := b.Endpoint(p.listener)
	hasAutoAddress := p.autoAddress != nil && p.autoAddress.NodeID == b.ID
	if ok && hasAutoAddress && image.BrokerCount() == 1 {
		e.Host = p.autoAddress.Host
		e.Port = p.autoAddress.Port
	}
	return e, ok
}

// nodeEndpoint is the layout of the broker entries of Produce, Fetch and ShareFetch responses.
type nodeEndpoint = struct {
	NodeID      int32
	Host        string
	Port        int32
	Rack        *string
	UnknownTags kmsg.Tags
}

// appendLeaderEndpoint adds the endpoint of a partition's current leader to nodes (KIP-951), unless
// it is already listed or has no endpoint for the client's listener. leader may be nil.
func appendLeaderEndpoint[N ~nodeEndpoint](
	nodes []N, endpoints endpointResolver, image *metadata.Image, leader *metadata.Broker,
) []N {
	if leader == nil || slices.ContainsFunc(nodes, func(n N) bool { return nodeEndpoint(n).NodeID == leader.ID }) {
		return nodes
	}
	e, ok := endpoints.resolve(image, leader)
	if !ok {
		return nodes
	}
	return append(nodes, N{NodeID: leader.ID, Host: e.Host, Port: int32(e.Port), Rack: leader.Rack})
}
