package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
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

func TestCordonIsReportedAgainAfterMetadataVersionUpgrade(t *testing.T) {
	atLevel := func(level int16) *metadata.Image {
		image, _, err := metadata.Apply(imageWithRegistration(t, 5, 1), []metadata.Record{
			&metadata.FeatureLevelRecord{Name: metadata.MetadataVersion, FeatureLevel: level},
		}, metadata.Position{Offset: 6, Epoch: 1})
		require.NoError(t, err)
		return image
	}
	m := newRunningMachine(t)
	m.ApplyImage(atLevel(29))
	m.SetCordonedDirs([][16]byte{{1}})
	m.NextRequest()
	require.NoError(t, m.HandleResponse(timeAt(1), &kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}, nil))
	require.NotZero(t, m.NextRequestTime())

	m.ApplyImage(atLevel(30))
	require.Zero(t, m.NextRequestTime(), "the next heartbeat must be due immediately")
}
