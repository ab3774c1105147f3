package clockcheck

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// Peers describes how a Monitor reaches the nodes with which it compares its clock. These are the other brokers,
// or the other voters if the node is a dedicated controller, which need not have credentials for any broker.
type Peers struct {
	Image    func() *metadata.Image
	Config   *config.Values // The node's static configuration.
	Listener string         // Name of the inter-broker listener.
	// DialBroker and DialController open authenticated connections to that listener and to the controller listener.
	DialBroker, DialController func(ctx context.Context, network, address string) (net.Conn, error)
}

func (p Peers) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if config.IsBroker(p.Config) {
		return p.DialBroker(ctx, network, address)
	}
	return p.DialController(ctx, network, address)
}

// addresses returns the host:port of each peer of node self that may respond. alone is true if it has no peers.
func (p Peers) addresses(self int32) (addresses []string, alone bool) {
	if !config.IsBroker(p.Config) {
		addresses = p.voterAddresses(self)
		return addresses, len(addresses) == 0
	}
	byID := func(a, b *metadata.Broker) int { return cmp.Compare(a.ID, b.ID) }
	brokers := slices.SortedFunc(p.Image().Brokers(), byID)
	brokers = slices.DeleteFunc(brokers, func(b *metadata.Broker) bool { return b.ID == self })
	for _, b := range brokers {
		if endpoint, ok := b.Endpoint(p.Listener); ok && b.Active() {
			addresses = append(addresses, joinHostPort(endpoint.Host, endpoint.Port))
		}
	}
	return addresses, len(brokers) == 0
}

// isSingleNode reports whether node self is both the only broker and the only controller.
func (p Peers) isSingleNode(self int32) bool {
	if !config.IsBroker(p.Config) || !config.IsController(p.Config) {
		return false
	}
	_, isOnlyBroker := p.addresses(self)
	return isOnlyBroker && len(p.voterAddresses(self)) == 0
}

// voterAddresses returns the addresses of the voters other than self. A configured address takes precedence, because
// the metadata of a cloned cluster has those of the original (docs/design/quorum.md).
func (p Peers) voterAddresses(self int32) (addresses []string) {
	configured, _ := config.QuorumVoters(p.Config) // The config was validated at startup.
	voters := p.Image().Voters
	if len(voters) == 0 { // The metadata of a static quorum has no voter set.
		for _, c := range configured {
			voters = append(voters, metadata.KRaftVoter{VoterID: c.ID})
		}
	}
	for _, v := range voters {
		i := slices.IndexFunc(configured, func(c config.Voter) bool { return c.ID == v.VoterID })
		switch {
		case v.VoterID == self:
		case i >= 0:
			addresses = append(addresses, joinHostPort(configured[i].Host, configured[i].Port))
		case len(v.Endpoints) > 0:
			addresses = append(addresses, joinHostPort(v.Endpoints[0].Host, v.Endpoints[0].Port))
		}
	}
	return addresses
}

func joinHostPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
