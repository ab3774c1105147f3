package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDNSFailureBlocksOnlyNewConnections(t *testing.T) {
	s := newScenario(0)
	for _, b := range s.brokers {
		b.process = &process{host: b.host}
	}
	from := s.brokers[1].process
	require.True(t, s.connect(from, 2))
	s.withoutDNS = from
	require.True(t, s.connect(from, 2), "an established connection persists")
	require.False(t, s.connect(from, 3))
	require.True(t, s.connect(s.brokers[3].process, 1), "other nodes are unaffected")
	s.brokers[2].process = &process{host: s.brokers[2].host}
	require.False(t, s.connect(from, 2), "a restart of the peer closes the connection")
}
