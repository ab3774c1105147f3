package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFirstHeartbeatThatAsksToUnfenceCarriesCordon(t *testing.T) {
	cordoned := [][16]byte{{1}}
	m := NewMachine(kmsg.NewBrokerRegistrationRequest(), time.Second)
	m.SetCordonedDirs(cordoned)
	m.NextRequest()
	require.NoError(t, m.HandleResponse(time.Unix(1, 0), &kmsg.BrokerRegistrationResponse{BrokerEpoch: 7}, nil))
	m.SetReadyToUnfence()

	heartbeat, ok := m.NextRequest().(*kmsg.BrokerHeartbeatRequest)
	require.True(t, ok)
	require.False(t, heartbeat.WantFence)
	require.Equal(t, cordoned, heartbeat.CordonedLogDirs)
}
