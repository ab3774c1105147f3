package controller

import (
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testtier"
)

func TestClonedStaticQuorumNeverDialsOriginal(t *testing.T) {
	for clonedNodes := 1; clonedNodes <= 3; clonedNodes++ {
		synctest.Test(t, func(t *testing.T) {
			n := newTestNetwork(t, time.Millisecond)
			var clones []*testHost
			for _, h := range n.startQuorum(staticQuorumConfig("prod"))[:clonedNodes] {
				clones = append(clones, n.startClone(h, staticQuorumConfig("clone")))
			}
			time.Sleep(10 * time.Second)
			for _, h := range clones {
				require.Empty(t, h.dialedAt("prod"))
				_, advertised := h.controller.Load().Controllers()
				for _, v := range advertised {
					require.Contains(t, v.Endpoints[0].Host, "clone")
				}
			}
			if clonedNodes > 1 {
				n.waitForLeader(clones, time.Second)
			}
		})
	}
}

func TestObserverDialsStaticVoterAtConfiguredAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		hosts := n.startQuorum(staticQuorumConfig("prod"))
		n.mu.Lock()
		n.hosts["alias1:1"], n.hosts["alias2:1"], n.hosts["alias3:1"] = hosts[0], hosts[1], hosts[2]
		n.mu.Unlock()
		broker := n.newHost("broker", 4, newDataDir(t), staticQuorumConfig("alias"))
		ob, err := Observe(t.Context(), broker.options, []string{"alias3:1"})
		require.NoError(t, err)
		require.NoError(t, ob.Close())
		require.Empty(t, broker.dialedAt("prod"))
	})
}

// The clone's own config names the original quorum, so only the receivers can reject it.
func TestCloneDoesNotDisplaceLiveVoter(t *testing.T) {
	for name, overrides := range map[string]map[string]string{
		"static":  staticQuorumConfig("prod"),
		"dynamic": dynamicQuorumConfig("prod"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestNetwork(t, time.Millisecond)
				hosts := n.startQuorum(overrides)
				_, epoch := hosts[0].controller.Load().Leader()
				clone := n.startClone(hosts[2], map[string]string{
					"controller.quorum.voters": "1@prod1:1,2@prod2:1,3@clone3:1",
				})
				// In a static quorum, the clone exits at its first check if the original still runs.
				delays := map[string]time.Duration{"static": duplicateCheckInterval / 4, "dynamic": 5 * time.Second}
				time.Sleep(delays[name])
				synctest.Wait() // Synchronizes with the clone's startup, which sets peers.
				clone.controller.Load().replica.peers.send([]*raftpb.Message{{
					Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(epoch + 10)),
					From: new(raftID(3, metadata.UUID{3})), To: new(raftID(1, metadata.UUID{1})),
				}})
				time.Sleep(time.Second)
				_, gotEpoch := hosts[0].controller.Load().Leader()
				require.Equal(t, epoch, gotEpoch)

				hosts[2].kill() // A known clone stays rejected while the original restarts.
				time.Sleep(5 * time.Second)
				for _, h := range hosts {
					require.Empty(t, h.dialedAt("clone"))
				}
			})
		})
	}
}

func TestCloneOfLiveDynamicVoterFailsToStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		for _, h := range n.startQuorum(dynamicQuorumConfig("prod")) {
			require.ErrorContains(t, n.startClone(h, dynamicQuorumConfig("clone")).waitOpen(), "already running")
		}
	})
}

func TestDuplicateOfStaticVoterFailsToStartAndIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, overrides := newTestNetwork(t, time.Millisecond), staticQuorumConfig("prod")
		var warnings atomic.Int32
		var hosts []*testHost
		for id := int32(1); id <= 3; id++ {
			h := n.newHost("prod", id, newDataDir(t), overrides)
			h.options.Logger = slog.New(
				slog.NewTextHandler(io.Discard,
					&slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
						if id == 1 && strings.Contains(a.Value.String(), "uses the node.id of a running voter") {
							warnings.Add(1)
						}
						return a
					}}))
			hosts = append(hosts, n.start(h))
		}
		for _, h := range hosts {
			require.NoError(t, h.waitOpen())
		}
		duplicate := n.newHost("new", 3, newDataDir(t), overrides)
		duplicate.options.DirectoryID = metadata.UUID{99}
		require.ErrorContains(t, n.start(duplicate).waitOpen(),
			"another controller with node.id 3 is already running at prod3:1")
		require.EqualValues(t, 1, warnings.Load())
		require.ErrorContains(t, n.startClone(hosts[2], overrides).waitOpen(), "already running")

		hosts[2].kill()
		replacement := n.newHost("prod", 3, newDataDir(t), overrides)
		replacement.options.DirectoryID = metadata.UUID{100}
		replacement.fsyncLatency.Store(int64(time.Second)) // Startup outlasts several checks.
		require.NoError(t, n.start(replacement).waitOpen())
		require.EqualValues(t, 1, warnings.Load())
	})
}

func TestDuplicateOfStaticVoterThatListsItsOwnAddressFailsToStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		hosts := n.startQuorum(staticQuorumConfig("prod"))
		overrides := map[string]string{"controller.quorum.voters": "1@prod1:1,2@prod2:1,3@clone3:1"}
		const want = "another controller with node.id 3 is already running at prod3:1"
		duplicate := n.newHost("clone", 3, newDataDir(t), overrides)
		duplicate.options.DirectoryID = metadata.UUID{99}
		require.ErrorContains(t, n.start(duplicate).waitOpen(), want)
		require.ErrorContains(t, n.startClone(hosts[2], overrides).waitOpen(), want)
	})
}

func TestStaticVoterWarnsOfUnexpectedNodeID(t *testing.T) {
	testtier.Require(t, testtier.CI)
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		var log strings.Builder
		newHost := func(id int32, voters string) *testHost {
			return n.newHost("prod", id, newDataDir(t), map[string]string{"controller.quorum.voters": voters})
		}
		first := newHost(1, "1@prod1:1,2@prod5:1")
		first.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n.start(newHost(5, "4@prod1:1,5@prod5:1"))
		require.Error(t, n.start(first).waitOpen())
		require.Regexp(t, `WARN .*unexpected node.id.* address=prod5:1 controller=5`, log.String())
		require.LessOrEqual(t, strings.Count(log.String(), "unexpected node.id"), 2, "at most one warning per minute")
	})
}

func TestStoppedQuorumRestartsAtNewAddresses(t *testing.T) {
	for _, quorumConfig := range []func(string) map[string]string{staticQuorumConfig, dynamicQuorumConfig} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestNetwork(t, time.Millisecond)
			hosts := n.startQuorum(quorumConfig("prod"))
			for _, h := range hosts {
				h.kill()
			}
			for i, h := range hosts {
				hosts[i] = n.startClone(h, quorumConfig("clone"))
			}
			for _, h := range hosts {
				require.NoError(t, h.waitOpen())
			}
		})
	}
}

func TestAutoJoinDoesNotRemoveLiveVoterWithSameNodeID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, overrides := newTestNetwork(t, time.Millisecond), dynamicQuorumConfig("prod")
		_, followers := n.waitForLeader(n.startQuorum(overrides), time.Second)
		overrides["controller.quorum.auto.join.enable"] = "true"
		duplicate := n.newHost("new", followers[0].options.NodeID, newDataDir(t), overrides)
		duplicate.options.DirectoryID = metadata.UUID{99}
		require.NoError(t, n.start(duplicate).waitOpen())
		require.Nil(t, duplicate.controller.Load().nextMembershipRequest())
		followers[0].kill()
		require.IsType(t, &kmsg.RemoveRaftVoterRequest{}, duplicate.controller.Load().nextMembershipRequest())
	})
}

func TestRegistrationAtNewAddressWaitsForStaleBrokersToBeFenced(t *testing.T) {
	for _, otherIsLive := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := testOptions(t, newDataDir(t))
			c := openController(t, o)
			requireRegistered(t, c, 1, "prod1")
			req := kmsg.NewPtrBrokerHeartbeatRequest()
			req.BrokerID, req.BrokerEpoch = 2, requireRegistered(t, c, 2, "prod2")
			req.CurrentMetadataOffset = c.Image().Offset
			_, err := c.Request(t.Context(), req)
			require.NoError(t, err)
			require.NoError(t, c.Close())

			c = openController(t, o)
			defer func() { require.NoError(t, c.Close()) }()
			if otherIsLive {
				_, err = c.Request(t.Context(), req)
				require.NoError(t, err)
			}
			requireRegistered(t, c, 1, "clone1")
			require.Equal(t, !otherIsLive, c.Image().Broker(2).Fenced)
		})
	}
}
