package lifecycle

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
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

// imageController acknowledges all requests, while the test sets the broker's image.
type imageController struct {
	offsetController
	image atomic.Pointer[metadata.Image]
}

func (c *imageController) Image() *metadata.Image { return c.image.Load() }

func TestAwaitCordonedDirsWaitsForRegistration(t *testing.T) {
	imageWith := func(level int16, cordoned ...metadata.UUID) *metadata.Image {
		b := metadata.Broker{Directories: []metadata.UUID{{1}, {2}}, CordonedDirectories: cordoned}
		image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
			&metadata.FeatureLevelRecord{Name: metadata.MetadataVersion, FeatureLevel: level}, b.Registration(),
		}, metadata.Position{Offset: 1, Epoch: 1})
		require.NoError(t, err)
		return image
	}
	first, second := metadata.UUID{1}, metadata.UUID{2}
	const delay = cordonTimeout / 2
	for name, tc := range map[string]struct {
		cordoned      [][16]byte
		before, after *metadata.Image
		want          time.Duration
	}{
		"cordon":         {[][16]byte{first}, imageWith(30), imageWith(30, first), delay},
		"uncordon":       {nil, imageWith(30, first), imageWith(30), delay},
		"replace":        {[][16]byte{second}, imageWith(30, first), imageWith(30, second), delay},
		"never recorded": {[][16]byte{first}, imageWith(30), imageWith(30), cordonTimeout},
		"unchanged":      {[][16]byte{first, second}, imageWith(30, second, first), imageWith(30), 0},
		"unsupported":    {[][16]byte{first}, imageWith(29), imageWith(29), 0},
		"unregistered":   {[][16]byte{first}, metadata.Empty("c"), metadata.Empty("c"), 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			c := new(imageController)
			c.image.Store(tc.before)
			mgr := New(kmsg.NewBrokerRegistrationRequest(), Options{
				Controller: c, HeartbeatInterval: time.Minute, SessionTimeout: time.Hour,
				CordonDirs: func() [][16]byte { return tc.cordoned }, OnRegistered: func(int64) {},
				Clock: clock.Real(), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			})
			defer mgr.Stop()
			defer time.AfterFunc(delay, func() {
				c.image.Store(tc.after)
				mgr.Apply(tc.after, nil)
			}).Stop()
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			mgr.AwaitCordonedDirs(canceled)
			require.Empty(t, log.String(), "%s: a canceled request says nothing about the controller", name)

			start := time.Now()
			mgr.AwaitCordonedDirs(t.Context())
			require.Equal(t, tc.want, time.Since(start), name)
			hasWarned := strings.Contains(log.String(), `level=WARN msg="failed to confirm`)
			require.Equal(t, tc.want == cordonTimeout, hasWarned, "%s: %s", name, &log)
		})
	}
}
