package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// imageWithRegistration returns an image in which broker 2 has the given epoch and incarnation.
func imageWithRegistration(t *testing.T, epoch int64, incarnation byte) *metadata.Image {
	t.Helper()
	b := metadata.Broker{
		ID:            2,
		Epoch:         epoch,
		IncarnationID: metadata.UUID{incarnation},
		Directories:   []metadata.UUID{{9}},
	}
	image, _, err := metadata.Apply(
		metadata.Empty("c"), []metadata.Record{b.Registration()}, metadata.Position{Offset: epoch, Epoch: 1},
	)
	require.NoError(t, err)
	return image
}

// newRunningMachine returns the Machine of broker 2, incarnation 1, running with broker epoch 5.
func newRunningMachine(t *testing.T) *Machine {
	t.Helper()
	registration := kmsg.NewBrokerRegistrationRequest()
	registration.BrokerID, registration.IncarnationID = 2, [16]byte{1}
	m := NewMachine(registration, 2*time.Second)
	require.IsType(t, &kmsg.BrokerRegistrationRequest{}, m.NextRequest())
	require.NoError(t, m.HandleResponse(timeAt(0), &kmsg.BrokerRegistrationResponse{BrokerEpoch: 5}, nil))
	m.ApplyImage(imageWithRegistration(t, 5, 1))
	m.SetReadyToUnfence()
	heartbeat := m.NextRequest().(*kmsg.BrokerHeartbeatRequest)
	require.EqualValues(t, 5, heartbeat.CurrentMetadataOffset)
	require.False(t, heartbeat.WantFence)
	require.NoError(t, m.HandleResponse(timeAt(0), &kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}, nil))
	require.Equal(t, BrokerRunning, m.State())
	require.Equal(t, timeAt(2), m.NextRequestTime())
	return m
}

func timeAt(seconds int) time.Time { return time.Unix(1000+int64(seconds), 0) }

func TestBrokerKeepsRunningAfterHeartbeatTimeout(t *testing.T) {
	m := newRunningMachine(t)
	m.NextRequest()
	require.Error(t, m.HandleResponse(timeAt(2), nil, kerr.RequestTimedOut))
	require.Equal(t, BrokerRunning, m.State())
	require.Equal(t, timeAt(4), m.NextRequestTime())
	m.BeginControlledShutdown()
	require.True(t, m.NextRequest().(*kmsg.BrokerHeartbeatRequest).WantShutdown)
	require.NoError(t, m.HandleResponse(timeAt(2), &kmsg.BrokerHeartbeatResponse{}, nil))
	require.Equal(t, BrokerControlledShutdown, m.State())
	m.NextRequest()
	require.NoError(t, m.HandleResponse(timeAt(3), &kmsg.BrokerHeartbeatResponse{ShouldShutdown: true}, nil))
	require.Equal(t, BrokerShuttingDown, m.State())
	require.False(t, m.Replaced())
}

// When a whole cluster is stopped, the controller may exit before the brokers.
func TestControlledShutdownAbortsWhenControllerIsUnreachable(t *testing.T) {
	m := newRunningMachine(t)
	m.BeginControlledShutdown()
	for _, second := range []int{10, 11} {
		m.NextRequest()
		require.Error(t, m.HandleResponse(timeAt(second), nil, kerr.RequestTimedOut))
		require.Equal(t, BrokerRunning, m.State(), "broker must keep retrying within the timeout")
	}
	m.NextRequest()
	require.NoError(t, m.HandleResponse(timeAt(12), &kmsg.BrokerHeartbeatResponse{}, nil))
	for _, second := range []int{13, 14} {
		m.NextRequest()
		require.Error(t, m.HandleResponse(timeAt(second), nil, kerr.RequestTimedOut))
		require.Equal(t, BrokerControlledShutdown, m.State())
	}
	m.NextRequest()
	require.Error(t, m.HandleResponse(timeAt(15), nil, kerr.RequestTimedOut))
	require.Equal(t, BrokerShuttingDown, m.State())
	require.True(t, m.ControlledShutdownAborted())
}

// A long-paused process resumes after another process has registered with its ID. If it kept
// running, both would act as partition leader.
func TestBrokerShutsDownWhenAnotherIncarnationRegisters(t *testing.T) {
	m := newRunningMachine(t)
	m.ApplyImage(imageWithRegistration(t, 9, 2))
	require.True(t, m.Replaced())
	require.Equal(t, BrokerShuttingDown, m.State(), "replaced broker must skip controlled shutdown")
}

// As in Apache Kafka, an operator who unregisters a broker must not have to race its
// re-registration.
func TestUnregisteredBrokerDoesNotReregister(t *testing.T) {
	unregistered, _, err := metadata.Apply(imageWithRegistration(t, 5, 1),
		[]metadata.Record{&metadata.UnregisterBrokerRecord{
			BrokerID:    2,
			BrokerEpoch: 5,
		}}, metadata.Position{Offset: 9, Epoch: 1})
	require.NoError(t, err)
	m := newRunningMachine(t)
	m.ApplyImage(unregistered)
	require.True(t, m.Unregistered())
	require.IsType(t, &kmsg.BrokerHeartbeatRequest{}, m.NextRequest(), "broker must not register again")
	m.BeginControlledShutdown()
	require.Equal(t, BrokerShuttingDown, m.State(), "unregistered broker must skip controlled shutdown")

	m = newRunningMachine(t)
	m.BeginControlledShutdown()
	m.ApplyImage(unregistered)
	require.Equal(t, BrokerShuttingDown, m.State())
}

func TestIsUnfencedWaitsForLocalMetadataImage(t *testing.T) {
	m := newRunningMachine(t)
	for offset, fenced := range map[int64]int8{6: 1, 7: -1} {
		image, _, err := metadata.Apply(imageWithRegistration(t, 5, 1),
			[]metadata.Record{&metadata.BrokerRegistrationChangeRecord{
				BrokerID:    2,
				BrokerEpoch: 5,
				Fenced:      fenced,
			}}, metadata.Position{Offset: offset, Epoch: 1})
		require.NoError(t, err)
		m.ApplyImage(image)
		require.Equal(t, fenced < 0, m.IsUnfenced())
	}
}
