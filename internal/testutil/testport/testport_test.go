package testport

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/neterr"
)

func TestReservedPortsCannotBeReservedAgain(t *testing.T) {
	single := int(netip.MustParseAddrPort(Addr(t)).Port())
	first := Block(t, 1000)
	require.Zero(t, first%10)
	for _, port := range []int{single, first, first + 9, first + 1000, first + 1009} {
		_, err := reservePorts(port)
		require.True(t, neterr.IsAddrInUse(err), "port %d: %v", port, err)
	}
}
