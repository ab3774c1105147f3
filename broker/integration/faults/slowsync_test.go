package faults

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// startSlowSyncTest starts three combined nodes that keep their metadata and their partitions on one disk.
func startSlowSyncTest(t *testing.T, properties ...string) *matrixCluster {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	properties = append(properties, longLag, "min.insync.replicas=2", "auto.leader.rebalance.enable=false")
	nodes := testcluster.WithoutTasksOrFsync().StartStaticQuorum(t, 3, properties...)
	c := &matrixCluster{Cluster: nodes, t: t, observer: 1}
	c.seeds = []string{c.Node(1).Addr, c.Node(2).Addr, c.Node(3).Addr}
	c.client = c.newClient()
	return c
}

func (c *matrixCluster) slowDownSyncs(id int32) (remove func()) {
	remove = c.DelayDisk(int(id), testcluster.DiskDelay{SyncOnly: true, Delay: 200 * time.Millisecond})
	c.t.Cleanup(remove)
	return remove
}

// awaitSlowDisks waits until health reports the disks of exactly the given nodes as slow.
func (c *matrixCluster) awaitSlowDisks(want ...int32) {
	c.t.Helper()
	c.awaitHealth("the slow disks are named", func(r *health.Report) bool {
		var nodes []int32
		for _, p := range r.Problems {
			if p.Code == health.DiskSlow {
				nodes = append(nodes, *p.Node)
			}
		}
		return slices.Equal(want, nodes)
	})
}

// awaitPlacement waits until each partition of the topics has the given leader and, in any order, ISR.
func (c *matrixCluster) awaitPlacement(topics []string, leader int32, isr ...int32) {
	c.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		resp, err := c.request(leader, req)
		require.NoError(t, err)
		for _, topic := range resp.(*kmsg.MetadataResponse).Topics {
			require.Len(t, topic.Partitions, matrixPartitions)
			for _, p := range topic.Partitions {
				require.Equal(t, leader, p.Leader, *topic.Topic)
				require.ElementsMatch(t, isr, p.ISR, *topic.Topic)
			}
		}
	}, faultTimeout, pollInterval)
}

func TestNodeWithSlowSyncsServesOnlyWhereItIsNeeded(t *testing.T) {
	c := startSlowSyncTest(t, durableMode, longSessions)
	slow := c.activeController()
	fast := slow%3 + 1
	peer := fast%3 + 1
	c.createTopic([]int32{slow, fast, peer})
	c.createIdleTopic([]int32{fast, slow, peer})
	c.createNamedTopic("sole", []int32{slow})
	c.createNamedTopic("pair", []int32{slow, fast})
	replicated := []string{matrixTopic, idleTopic}
	c.startWriting()
	c.awaitWrites()

	recoverDisk := c.slowDownSyncs(slow)
	c.awaitPlacement(replicated, fast, fast, peer)
	c.awaitPlacement([]string{"pair"}, fast, fast, slow)
	c.awaitPlacement([]string{"sole"}, slow, slow)
	c.awaitSlowDisks(slow)
	c.awaitHealth("another controller is active", func(r *health.Report) bool {
		return r.Controller == fast || r.Controller == peer
	})
	c.awaitWrites()

	c.KillNode(int(peer))
	c.awaitPlacement(replicated, fast, fast, slow)
	c.awaitWrites()
	c.StartNode(int(peer))
	c.awaitPlacement(replicated, fast, fast, peer)

	recoverDisk()
	c.awaitPlacement(replicated, fast, fast, peer, slow)
	c.awaitSlowDisks()
	c.stopWriting()
	c.requireAcknowledgedRecords()
}

func TestSlowSyncsOfOnlyControllerAreNoticed(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	nodes := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 3, durableMode, longSessions, longLag)
	c := &matrixCluster{Cluster: nodes, t: t, observer: 2, seeds: nodes.Addrs()}
	c.client = c.newClient()
	c.createTopic([]int32{1, 2, 3})
	c.slowDownSyncs(1)
	c.awaitPlacement([]string{matrixTopic}, 2, 2, 3)
	c.awaitSlowDisks(1)
}

func TestSlowSyncsMoveNothing(t *testing.T) {
	const neverFlush = "log.flush.interval.messages=9223372036854775807"
	for name, tc := range map[string]struct {
		properties  []string
		slow, named []int32
	}{
		"on all nodes":        {properties: []string{durableMode}, slow: []int32{1, 2, 3}},
		"on two of three":     {properties: []string{durableMode}, slow: []int32{1, 2}},
		"under load":          {properties: []string{durableMode}},
		"if no write waits":   {properties: []string{neverFlush}, slow: []int32{1}},
		"without self-repair": {[]string{durableMode, "minikafka.self.repair.enable=false"}, []int32{1}, []int32{1}},
	} {
		t.Run(name, func(t *testing.T) {
			c := startSlowSyncTest(t, append(tc.properties, longSessions)...)
			c.createTopic([]int32{1, 2, 3})
			c.createNamedTopic("busy", []int32{1, 2, 3})
			c.startWritingWithLeaderAcks("busy")
			c.startWriting()
			c.awaitWrites()
			for _, id := range tc.slow {
				c.slowDownSyncs(id)
			}
			time.Sleep(30 * time.Second) // No event marks the absence of an action.
			c.awaitSlowDisks(tc.named...)
			c.awaitPartitions("the first leader epoch continues", func(partitions partitionStates) bool {
				return isFullyReplicated(partitions) && partitions[0].LeaderEpoch == 0 && partitions[1].LeaderEpoch == 0
			})
		})
	}
}
