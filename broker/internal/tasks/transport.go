package tasks

import (
	"context"
	"net"

	"minikafka/config"
)

// Transport connects tasks to the cluster. See the fields of Env with the same names.
type Transport struct {
	Address string
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

// PreferBoundAddress returns a Transport that reaches this broker at the address to which its
// inter-broker listener is bound. A container often advertises a port of its host, which it cannot
// reach itself. With TLS it returns t, because certificates are verified against the advertised
// host name.
func (t Transport) PreferBoundAddress(v *config.Values, listener string, bound net.Addr) Transport {
	protocol, _ := config.ListenerSecurityProtocol(v, listener)
	tcp, ok := bound.(*net.TCPAddr)
	if !ok || protocol == config.SSL || protocol == config.SASLSSL {
		return t
	}
	local := *tcp
	if local.IP.IsUnspecified() {
		local.IP = net.IPv4(127, 0, 0, 1)
	}
	return Transport{Address: t.Address, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == t.Address {
			address = local.String()
		}
		return t.Dial(ctx, network, address)
	}}
}
