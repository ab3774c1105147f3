package testcluster

import (
	"math/rand/v2"
	"net"
	"strconv"
)

const firstPort, portCount = 14_000, 6_000

// reservePort returns a free loopback address and reserves it until the cluster is closed. A
// stopped node must restart on the same port, so the port has to stay free while the node is down.
// The range is below the ephemeral ports, and a UDP socket on the port marks the reservation for
// other test clusters.
func (c *Cluster) reservePort() string {
	c.t.Helper()
	start := rand.IntN(portCount) //nolint:gosec // port selection needs no secure randomness
	for i := range portCount {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstPort+(start+i)%portCount))
		reservation, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		if l, err := net.Listen("tcp", address); err == nil {
			_ = l.Close()
			c.reservations = append(c.reservations, reservation)
			return address
		}
		_ = reservation.Close() // Another program is listening on the TCP port.
	}
	c.t.Fatalf("brokertest: no free port among the %d starting at %d", portCount, firstPort)
	return ""
}
