package scaling

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
)

// partitions is the number of partitions under load in TestGrowAndShrinkSurviveKills.
const partitions = 1000

// TestGrowAndShrinkSurviveKills grows a cluster in three racks from three to five brokers and shrinks
// it again, under transactional and acks=all load. In each direction, the executor, a move's source,
// a move's target and the active controller are killed while a move is running.
func TestGrowAndShrinkSurviveKills(t *testing.T) {
	c, seed := startCluster(t, threeRacks), rand.Uint64()
	t.Logf("seed %d", seed)
	// The workload's partitions are small. These take long enough to be killed in mid-copy.
	const large = 24
	records := func(int32) int { return 48 }
	c.fillTopic("large", large, records)
	var reported sync.Once
	stopWatching := c.watchPlacement(func(p kadm.PartitionDetail) {
		racks := map[string]bool{}
		for _, id := range p.Replicas {
			racks[threeRacks(id)] = true
		}
		if len(racks) < 3 {
			reported.Do(func() {
				t.Errorf("%s-%d has replicas %v in only %d racks", p.Topic, p.Partition, p.Replicas, len(racks))
			})
		}
	})
	const workloadPartitions = 14
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker:              c,
		Replicas:            3,
		Seed:                seed,
		Duration:            time.Hour,
		Steady:              true,
		Producers:           3,
		Processors:          1,
		IdempotentProducers: 2,
		ExtraPartitions:     int32(partitions - workloadPartitions),
		TxnTimeout:          30 * time.Second,
		TxnTimeoutGrace:     time.Minute,
		Log:                 t.Logf,
		InjectFaults:        func(context.Context) error { c.growAndShrink(); return nil },
	})
	require.NoError(t, err)
	stopWatching()
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	assert.Empty(t, report.Anomalies[:min(len(report.Anomalies), 10)])
	require.Positive(t, report.Committed)
	require.Positive(t, report.NonTransactional)
	c.requireFilled("large", large, records)
}

func (c *cluster) growAndShrink() {
	c.addBroker(4)
	c.addBroker(5)
	c.awaitBrokers(5)
	c.runWithKills("cluster", "balance", "--min-bytes", "1MB")
	counts := c.replicaCounts()
	c.t.Logf("replicas by broker: %v", counts)
	for added, original := range map[int32]int32{4: 1, 5: 2} {
		require.InEpsilon(c.t, float64(counts[added]+counts[original])/2, counts[added], 0.1, "replicas on broker %d",
			added)
	}
	c.requireNoThrottles()

	c.runWithKills("broker", "decommission", "4", "5")
	c.requireNoThrottles()
	c.removeBroker(4)
	c.removeBroker(5)
	c.awaitSuccess(c.startCommand("broker", "decommission", "4", "5")) // Unregisters the stopped brokers.
	c.awaitBrokers(3)
	c.t.Logf("replicas by broker: %v", c.replicaCounts())
	c.requireNoThrottles()
}

// runWithKills runs a command to completion while the executor and three brokers are killed.
func (c *cluster) runWithKills(args ...string) {
	args = append(args, "--rate", "1MB", "--moves", "24")
	executor := c.startCommand(args...)
	for _, victim := range []string{"executor", "source", "target", "controller"} {
		var move *kmsg.ListPartitionReassignmentsResponseTopicPartition
		var controller int32
		c.await("a running move", func() bool {
			require.True(c.t, executor.running(), "the command exited before the %s was killed: %s", victim,
				executor.output())
			controller, move = c.activeController(), c.runningMove()
			return move != nil && controller > 0
		})
		if victim == "executor" {
			c.t.Logf("killing the executor while %v replaces %v", move.AddingReplicas, move.RemovingReplicas)
			executor.kill()
			executor = c.startCommand(args...)
			continue
		}
		id := map[string]int32{
			"source":     move.RemovingReplicas[0],
			"target":     move.AddingReplicas[0],
			"controller": controller,
		}[victim]
		c.t.Logf("killing the %s, broker %d, while %v replaces %v",
			victim, id, move.AddingReplicas, move.RemovingReplicas)
		require.NoError(c.t, c.Node(id).Kill())
		time.Sleep(time.Second)
		require.NoError(c.t, c.Node(id).Run())
		c.awaitBrokers(5)
	}
	c.awaitSuccess(executor)
}

// activeController returns the ID of the quorum's leader, or -1.
func (c *cluster) activeController() int32 {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := req.RequestWith(c.t.Context(), c.client)
	if err != nil || len(resp.Topics) == 0 {
		return -1
	}
	return resp.Topics[0].Partitions[0].LeaderID
}
