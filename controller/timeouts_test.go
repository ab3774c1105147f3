package controller

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testtier"
)

func TestElectionConvergesAndLeaderIsStableOnSlowDisks(t *testing.T) {
	const ms = time.Millisecond
	roundTrips := testtier.Sized[[]time.Duration]{
		Quick: []time.Duration{200 * ms},
		CI:    []time.Duration{ms, 200 * ms},
	}.Get(t)
	for _, roundTrip := range roundTrips {
		for _, fsync := range [][2]time.Duration{
			{100 * ms, 100 * ms},
			{1000 * ms, 1000 * ms},
			{0, 1000 * ms},
			{1000 * ms, 0},
		} {
			t.Run(fmt.Sprint("round trip ", roundTrip, " fsync ", fsync), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newTestNetwork(t, roundTrip)
					leader, followers := n.waitForLeader(n.startQuorum(staticQuorumConfig("prod")), time.Second)
					for i, h := range followers {
						h.fsyncLatency.Store(int64(fsync[i]))
					}
					leader.kill()
					leader, _ = n.waitForLeader(followers, time.Minute)
					c := leader.controller.Load()
					_, epoch := c.Leader()
					for id := range int32(10) {
						requireRegistered(t, c, 10+id, "broker")
					}
					time.Sleep(5 * time.Second)
					for _, h := range followers {
						gotID, gotEpoch := h.controller.Load().Leader()
						require.Equal(t, []int32{c.opts.NodeID, epoch}, []int32{gotID, gotEpoch})
					}
				})
			})
		}
	}
}

// The follower syncs each missed entry separately, which takes many fetch timeouts in total.
func TestLeaderIsStableWhileItsOnlyFollowerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		leader, followers := n.waitForLeader(n.startQuorum(staticQuorumConfig("prod")), time.Second)
		c := leader.controller.Load()
		_, epoch := c.Leader()
		followers[0].fsyncLatency.Store(int64(time.Second))
		followers[0].isolated.Store(true)
		for id := range int32(20) {
			requireRegistered(t, c, 10+id, "broker")
		}
		time.Sleep(5 * time.Second)
		followers[0].isolated.Store(false)
		time.Sleep(5 * time.Second)
		followers[1].kill()
		time.Sleep(30 * time.Second)
		gotID, gotEpoch := c.Leader()
		require.Equal(t, []int32{c.opts.NodeID, epoch}, []int32{gotID, gotEpoch})
	})
}

func TestFailoverWaitsForFetchTimeoutUnlessLeaderExits(t *testing.T) {
	const fetchTimeout = 5 * time.Second
	for name, tc := range map[string]struct {
		fail             func(*testHost)
		minTime, maxTime time.Duration
	}{
		"process exit": {func(h *testHost) { h.kill() }, 0, 300 * time.Millisecond},
		"network partition": {
			func(h *testHost) { h.isolated.Store(true) }, fetchTimeout - 2*tickInterval, 4 * fetchTimeout,
		},
		"hung disk": {func(h *testHost) {
			h.fsyncLatency.Store(int64(6 * fetchTimeout))
			c := h.controller.Load()
			go func() { _, _ = c.HandleLocally(h.process, registrationAt(c, 10, "broker")) }()
		}, fetchTimeout, 5 * fetchTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, overrides := newTestNetwork(t, time.Millisecond), staticQuorumConfig("prod")
				overrides["controller.quorum.fetch.timeout.ms"] = fmt.Sprint(fetchTimeout.Milliseconds())
				leader, followers := n.waitForLeader(n.startQuorum(overrides), time.Second)
				time.Sleep(time.Second + tickInterval/2)
				start := time.Now()
				tc.fail(leader)
				n.waitForLeader(followers, tc.maxTime)
				require.GreaterOrEqual(t, time.Since(start), tc.minTime)
				leader.fsyncLatency.Store(0)
			})
		})
	}
}

// An acknowledged heartbeat renews the broker's lease, which must expire before a new leader can
// fence the broker.
func TestIsolatedLeaderStopsAcknowledgingHeartbeatsAfterFetchTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		leader, followers := n.waitForLeader(n.startQuorum(staticQuorumConfig("prod")), time.Second)
		c := leader.controller.Load()
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.BrokerID, req.BrokerEpoch = 10, requireRegistered(t, c, 10, "broker")

		followers[0].isolated.Store(true)
		time.Sleep(c.opts.fetchTimeout() + 3*tickInterval)
		_, err := c.HandleLocally(t.Context(), req)
		require.NoError(t, err, "the leader and one follower are a majority")

		followers[1].isolated.Store(true)
		time.Sleep(c.opts.fetchTimeout() + tickInterval)
		_, err = c.HandleLocally(t.Context(), req)
		require.ErrorIs(t, err, kerr.NotController)
	})
}

// A broker discovers a new leader only by fetching, and must do so before its session expires.
func TestObserverSkipsUnresponsiveControllerDespiteLongRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, overrides := newTestNetwork(t, time.Millisecond), staticQuorumConfig("prod")
		n.startQuorum(overrides)
		overrides["controller.quorum.request.timeout.ms"] = "30000"
		broker := n.newHost("broker", 4, newDataDir(t), overrides)
		broker.options.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
			if address == "paused:1" {
				conn, _ := net.Pipe()
				return conn, nil
			}
			return n.dial(broker, address)
		}
		start := time.Now()
		ob, err := Observe(t.Context(), broker.options, []string{"paused:1", "prod1:1"})
		require.NoError(t, err)
		require.NoError(t, ob.Close())
		require.Less(t, time.Since(start), 4*time.Second)
	})
}
