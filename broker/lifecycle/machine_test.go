package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// imageWith is one in which a process has registered as broker 2.
func imageWith(t *testing.T, epoch int64, incarnation byte) *metadata.Image {
	t.Helper()
	b := metadata.Broker{ID: 2, Epoch: epoch, IncarnationID: metadata.UUID{incarnation}, Directories: []metadata.UUID{{9}}}
	image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{b.Registration()}, metadata.Position{Offset: epoch, Epoch: 1})
	require.NoError(t, err)
	return image
}

// running is broker 2, process 1, with epoch 5.
func running(t *testing.T) *Machine {
	t.Helper()
	registration := kmsg.NewBrokerRegistrationRequest()
	registration.BrokerID, registration.IncarnationID = 2, [16]byte{1}
	m := NewMachine(registration, 2*time.Second)
	require.IsType(t, &kmsg.BrokerRegistrationRequest{}, m.Next())
	require.NoError(t, m.Answer(at(0), &kmsg.BrokerRegistrationResponse{BrokerEpoch: 5}, nil))
	m.Published(imageWith(t, 5, 1))
	m.Ready()
	beat := m.Next().(*kmsg.BrokerHeartbeatRequest)
	require.EqualValues(t, 5, beat.CurrentMetadataOffset)
	require.False(t, beat.WantFence)
	require.NoError(t, m.Answer(at(0), &kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}, nil))
	require.Equal(t, BrokerRunning, m.State())
	require.Equal(t, at(2), m.Due())
	return m
}

func at(seconds int) time.Time { return time.Unix(1000+int64(seconds), 0) }

func TestBrokerLivesOnWhileItsControllerIsAway(t *testing.T) {
	m := running(t)
	m.Next()
	require.Error(t, m.Answer(at(2), nil, kerr.RequestTimedOut))
	require.Equal(t, BrokerRunning, m.State())
	require.Equal(t, at(4), m.Due())
	m.Stop()
	require.True(t, m.Next().(*kmsg.BrokerHeartbeatRequest).WantShutdown)
	require.NoError(t, m.Answer(at(2), &kmsg.BrokerHeartbeatResponse{}, nil))
	require.Equal(t, BrokerControlledShutdown, m.State())
	m.Next()
	require.NoError(t, m.Answer(at(3), &kmsg.BrokerHeartbeatResponse{ShouldShutdown: true}, nil))
	require.Equal(t, BrokerShuttingDown, m.State())
	require.False(t, m.Replaced())
}

// Where a whole cluster is stopped at once, its controller may be the first to go.
func TestBrokerStopsWithoutAControllerThatIsGone(t *testing.T) {
	m := running(t)
	m.Stop()
	for _, second := range []int{10, 11} {
		m.Next()
		require.Error(t, m.Answer(at(second), nil, kerr.RequestTimedOut))
		require.Equal(t, BrokerRunning, m.State(), "it may be back in a moment")
	}
	m.Next()
	require.NoError(t, m.Answer(at(12), &kmsg.BrokerHeartbeatResponse{}, nil))
	for _, second := range []int{13, 14} {
		m.Next()
		require.Error(t, m.Answer(at(second), nil, kerr.RequestTimedOut))
		require.Equal(t, BrokerControlledShutdown, m.State())
	}
	m.Next()
	require.Error(t, m.Answer(at(15), nil, kerr.RequestTimedOut))
	require.Equal(t, BrokerShuttingDown, m.State())
	require.True(t, m.Abandoned())
}

// A process that was stopped for long wakes up, and another one is the broker by now. The metadata says that the broker
// leads: both would.
func TestBrokerEndsWhenAnotherProcessTookItsPlace(t *testing.T) {
	m := running(t)
	m.Published(imageWith(t, 9, 2))
	require.True(t, m.Replaced())
	require.Equal(t, BrokerShuttingDown, m.State(), "it asks nobody")
}

// As Apache Kafka's: whoever unregisters a broker wants it gone, and need not win a race against it.
func TestUnregisteredBrokerStaysOutAndStopsAtOnce(t *testing.T) {
	gone, _, err := metadata.Apply(imageWith(t, 5, 1), []metadata.Record{&metadata.UnregisterBrokerRecord{BrokerID: 2, BrokerEpoch: 5}}, metadata.Position{Offset: 9, Epoch: 1})
	require.NoError(t, err)
	m := running(t)
	m.Published(gone)
	require.True(t, m.Unregistered())
	require.IsType(t, &kmsg.BrokerHeartbeatRequest{}, m.Next(), "it does not register again")
	m.Stop()
	require.Equal(t, BrokerShuttingDown, m.State(), "there is nobody to hand over to")

	m = running(t)
	m.Stop()
	m.Published(gone)
	require.Equal(t, BrokerShuttingDown, m.State())
}

func TestBrokerServesOnceItsOwnClientsSeeIt(t *testing.T) {
	m := running(t)
	for offset, fenced := range map[int64]int8{6: 1, 7: -1} {
		image, _, err := metadata.Apply(imageWith(t, 5, 1), []metadata.Record{&metadata.BrokerRegistrationChangeRecord{BrokerID: 2, BrokerEpoch: 5, Fenced: fenced}}, metadata.Position{Offset: offset, Epoch: 1})
		require.NoError(t, err)
		m.Published(image)
		require.Equal(t, fenced < 0, m.Serves())
	}
}
