package network

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestListenerConnectionRateDelaysExcessConnections(t *testing.T) {
	m, start := &listenerLimits{rate: func() int { return 2 }}, time.Unix(100, 0)
	require.Zero(t, m.recordAccept(start))
	require.Zero(t, m.recordAccept(start))
	require.Equal(t, 700*time.Millisecond, m.recordAccept(start.Add(300*time.Millisecond)))
	require.Zero(t, m.recordAccept(start.Add(time.Second)))
	require.Equal(t, time.Second, m.recordAccept(start.Add(time.Second)),
		"the delayed connection counts in the second window")
}
