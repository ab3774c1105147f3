package testcluster

import (
	"net"

	"minikafka/internal/testutil/testport"
)

// reservePort returns a free loopback address and reserves it until the cluster is closed. A
// stopped node must restart on the same port, so the port has to stay free while the node is down.
func (c *Cluster) reservePort() string {
	c.T.Helper()
	address, release, err := testport.Reserve()
	if err != nil {
		c.T.Fatalf("brokertest: %v", err)
	}
	c.reservations[address] = release
	return address
}

// bind waits for a reserved port that is in use. A conflict on an address that the test configured
// fails immediately.
func (p *process) bind(network, address string) (net.Listener, error) {
	if p.reservations[address] != nil {
		return testport.Listen(network, address)
	}
	return net.Listen(network, address)
}
