package controller

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestElectionConvergesAndLeaderIsStableOnSlowDisks(t *testing.T) {
	const ms = time.Millisecond
	for _, roundTrip := range []time.Duration{ms, 200 * ms} {
		for _, fsync := range [][2]time.Duration{{100 * ms, 100 * ms}, {1000 * ms, 1000 * ms}, {0, 1000 * ms}, {1000 * ms, 0}} {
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
						require.Equal(t, []int32{c.o.NodeID, epoch}, []int32{gotID, gotEpoch})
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
		require.Equal(t, []int32{c.o.NodeID, epoch}, []int32{gotID, gotEpoch})
	})
}

func TestFailoverWaitsForFetchTimeoutUnlessLeaderExits(t *testing.T) {
	const fetchTimeout = 5 * time.Second
	for name, tc := range map[string]struct {
		fail             func(*testHost)
		minTime, maxTime time.Duration
	}{
		"process exit":      {func(h *testHost) { h.kill() }, 0, 300 * time.Millisecond},
		"network partition": {func(h *testHost) { h.isolated.Store(true) }, fetchTimeout - 2*tickInterval, 4 * fetchTimeout},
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
