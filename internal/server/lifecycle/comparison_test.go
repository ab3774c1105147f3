package lifecycle

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

func TestControllerIgnoresLogsOnlyAccordingToLastResponse(t *testing.T) {
	require.False(t, NewMachine(kmsg.NewBrokerRegistrationRequest(), time.Second).ControllerIgnoresLogs())
	compares := new(kmsg.BrokerHeartbeatResponse)
	privatetag.ComparesLogs.Set(&compares.UnknownTags)
	compares.UnknownTags.Set(uint32(privatetag.AppliedOffset), make([]byte, 8))
	for name, c := range map[string]struct {
		resp kmsg.Response
		err  error
	}{
		"compares":       {resp: compares},
		"fenced":         {resp: &kmsg.BrokerHeartbeatResponse{IsFenced: true}},
		"not controller": {resp: &kmsg.BrokerHeartbeatResponse{ErrorCode: kerr.NotController.Code}},
		"unreachable":    {err: kerr.RequestTimedOut},
	} {
		m := newRunningMachine(t)
		require.True(t, m.ControllerIgnoresLogs())
		_ = m.HandleResponse(timeAt(2), c.resp, c.err)
		require.False(t, m.ControllerIgnoresLogs(), name)
	}
}

// startManager must be called in a synctest bubble. It returns once the first heartbeat has been acknowledged.
func startManager(t *testing.T, c Controller, standalone bool) *Manager {
	t.Helper()
	mgr := New(kmsg.NewBrokerRegistrationRequest(), Options{
		Controller: c, Standalone: standalone, HeartbeatInterval: 2 * time.Second, SessionTimeout: time.Minute,
		CordonDirs: func() [][16]byte { return nil }, OnRegistered: func(int64) {},
		Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(mgr.Stop)
	synctest.Wait()
	return mgr
}

func TestControllerIgnoresLogsOnlyOnceImageIsCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(offsetController)
		c.committed.Store(1)
		mgr := startManager(t, c, false)
		require.False(t, mgr.ControllerIgnoresLogs(), "a previous controller may have started a comparison")
		c.applied.Store(1)
		require.True(t, mgr.ControllerIgnoresLogs())
	})
}

func TestStandaloneBrokerRepeatsReportOfLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mgr := startManager(t, new(offsetController), true)
		countHeartbeats := func(r metadata.ReplicaReport) int64 {
			before := mgr.sent
			for range 3 {
				mgr.SetReport(r)
				synctest.Wait()
			}
			return mgr.sent - before
		}
		require.EqualValues(t, 3, countHeartbeats(metadata.ReplicaReport{Logs: make([]metadata.LogPosition, 1)}))
		require.EqualValues(t, 1, countHeartbeats(metadata.ReplicaReport{}))
	})
}
