package testcluster_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/health"
	"minikafka/internal/privatetag"
	"minikafka/internal/testcluster"
	"minikafka/internal/testtier"
)

// This file is the runtime fault matrix. docs/operations/runtime-faults.md describes its rows.

var fullMatrix = flag.Bool("full-matrix", false, "run every cell of the runtime fault matrix")

const (
	matrixTopic = "events"
	// matrixPartitions puts one partition in each of a node's two log directories.
	matrixPartitions = 2
	// faultTimeout is generous so that the tests pass on an overloaded machine.
	faultTimeout = 2 * time.Minute
	pollInterval = 250 * time.Millisecond
)

// target selects the nodes that have a fault.
type target string

const (
	onLeader     target = "leader"     // The partitions' leader, which is not the active controller.
	onFollower   target = "follower"   // A follower that is not the active controller.
	onController target = "controller" // The active controller, which also leads the partitions.
	onAll        target = "all"
)

type partitionStates = []kmsg.MetadataResponseTopicPartition

// runtimeFault is a row of the matrix.
type runtimeFault struct {
	name   string
	inject func(c *testcluster.Cluster, id int) (remove func())
	// handled reports whether the cluster has reacted as it must to the fault on one node.
	handled func(partitions partitionStates, faulty int32, role target) bool
	// unreported lists the targets on which the fault need not show in health.
	unreported []target
	// servesOnAll is true if writes must succeed, and nodes stay ready, with the fault on all nodes.
	servesOnAll bool
	// keepsLeaderOnAll is true if leadership must not move with the fault on all nodes.
	keepsLeaderOnAll bool
	// short lists the cells that run without -full-matrix.
	short []target
}

func runtimeFaults() []runtimeFault {
	delay := func(dir string, d testcluster.DiskDelay) func(*testcluster.Cluster, int) func() {
		return func(c *testcluster.Cluster, id int) func() {
			onNode := d
			onNode.Path = filepath.Join(c.Node(id).Dir, dir)
			return c.DelayDisk(id, onNode)
		}
	}
	return []runtimeFault{{
		name:    "full-disk",
		inject:  (*testcluster.Cluster).FillDisk,
		handled: leftISRs(matrixPartitions),
	}, {
		name:    "stalled-disk",
		inject:  delay("", testcluster.DiskDelay{}),
		handled: leftISRs(matrixPartitions),
	}, {
		name:    "stalled-directory",
		inject:  delay("data2", testcluster.DiskDelay{}),
		handled: leftISRs(1),
		short:   []target{onFollower},
	}, {
		name:        "stalled-data-fsync",
		inject:      delay("data", testcluster.DiskDelay{SyncOnly: true}),
		handled:     leftISRs(matrixPartitions),
		servesOnAll: true,
	}, {
		name:        "stalled-fsync",
		inject:      delay("", testcluster.DiskDelay{SyncOnly: true}),
		handled:     leftISRs(matrixPartitions),
		servesOnAll: true,
		short:       []target{onAll},
	}, {
		name: "slow-writes",
		inject: func(c *testcluster.Cluster, id int) func() {
			path := string(filepath.Separator) + matrixTopic + "-"
			return c.DelayDisk(id, testcluster.DiskDelay{Path: path, Delay: 3 * time.Second})
		},
		handled: func(partitions partitionStates, faulty int32, role target) bool {
			return role != onFollower || leftISRs(matrixPartitions)(partitions, faulty, role)
		},
		unreported:  []target{onLeader, onController},
		servesOnAll: true,
		short:       []target{onFollower},
	}, {
		name:   "blocked-broker-port",
		inject: (*testcluster.Cluster).BlockBrokerPort,
		handled: func(partitions partitionStates, faulty int32, _ target) bool {
			return !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
				return p.Leader == faulty
			})
		},
		unreported:       []target{onFollower}, // No node connects to a broker that leads nothing.
		keepsLeaderOnAll: true,
		short:            []target{onLeader, onAll},
	}, {
		name: "isolated",
		inject: func(c *testcluster.Cluster, id int) func() {
			c.PartitionNetwork(id, id%3+1)
			c.PartitionNetwork(id, (id+1)%3+1)
			return c.HealNetwork
		},
		handled: leftISRs(matrixPartitions),
	}}
}

// leftISRs returns a predicate that holds if the faulty node is outside exactly n ISRs.
func leftISRs(n int) func(partitionStates, int32, target) bool {
	return func(partitions partitionStates, faulty int32, _ target) bool {
		left := 0
		for _, p := range partitions {
			if p.Leader >= 0 && !slices.Contains(p.ISR, faulty) {
				left++
			}
		}
		return left == n
	}
}

func TestRuntimeFaultMatrix(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, fault := range runtimeFaults() {
		for _, role := range []target{onLeader, onFollower, onController, onAll} {
			if *fullMatrix || slices.Contains(fault.short, role) {
				t.Run(fault.name+"/"+string(role), func(t *testing.T) {
					t.Parallel()
					runMatrixCell(t, &fault, role)
				})
			}
		}
	}
}

func runMatrixCell(t *testing.T, fault *runtimeFault, role target) {
	c := startMatrixCluster(t)
	controller := c.activeController()
	replicas := []int32{controller%3 + 1, (controller+1)%3 + 1, controller}
	if role == onController {
		slices.Reverse(replicas)
	}
	c.createTopic(replicas)
	stopWriting := c.startWriting()
	c.awaitWrites()

	faulty := map[target][]int32{
		onLeader: replicas[:1], onFollower: replicas[1:2], onController: replicas[:1], onAll: replicas,
	}[role]
	var removers []func()
	for _, id := range faulty {
		removers = append(removers, fault.inject(c.Cluster, int(id)))
	}
	removeFault := func() {
		for _, remove := range removers {
			remove()
		}
	}
	defer removeFault()
	if role == onAll {
		c.checkSharedFault(fault)
	} else {
		c.observer = faulty[0]%3 + 1
		handled := func(p partitionStates) bool { return fault.handled(p, faulty[0], role) }
		c.awaitPartitions("the cluster reacts", handled)
		c.awaitWrites()
		c.awaitPartitions("the reaction lasts", handled)
	}
	if !slices.Contains(fault.unreported, role) {
		c.awaitHealth("health reports the fault", func(r *health.Report) bool { return r.Status != health.Healthy })
	}

	removeFault()
	c.awaitWrites()
	c.awaitPartitions("redundancy returns", isFullyReplicated)
	c.awaitHealth("health recovers", func(r *health.Report) bool { return r.Status == health.Healthy })
	stopWriting()
	c.requireAcknowledgedRecords()
}

// checkSharedFault verifies that automatic actions do no harm if all nodes have the fault.
func (c *matrixCluster) checkSharedFault(fault *runtimeFault) {
	// No event marks the absence of an action. This exceeds the time that each of them takes.
	time.Sleep(20 * time.Second)
	if fault.keepsLeaderOnAll {
		c.awaitPartitions("leadership stays", func(partitions partitionStates) bool {
			return partitions[0].Leader == partitions[0].Replicas[0] &&
				partitions[1].Leader == partitions[1].Replicas[0]
		})
	}
	if !fault.servesOnAll {
		return
	}
	c.awaitWrites()
	for id := 1; id <= 3; id++ {
		require.EventuallyWithT(c.t, func(t *assert.CollectT) {
			assert.Empty(t, c.Node(id).Health().Reasons)
		}, faultTimeout, pollInterval, "node %d is ready", id)
	}
}

// Each partition loses its unflushed tail on another node, so that no choice of one broker is right
// for all of them.
func TestPowerLossOnAllNodesElectsLongestLogs(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startMatrixCluster(t)
	c.createTopic([]int32{1, 2, 3})
	stopWriting := c.startWriting()
	c.awaitWrites()
	stopWriting()
	c.awaitPartitions("all replicas are in sync", isFullyReplicated)
	dirs := []string{c.Node(1).Dir, c.Node(2).Dir, c.Node(3).Dir}
	// Without a quorum, the ISRs stay as they are while the nodes fail one after another.
	c.PartitionNetwork(1, 2)
	c.PartitionNetwork(1, 3)
	c.PartitionNetwork(2, 3)
	for id := 1; id <= 3; id++ {
		c.KillNode(id)
	}
	c.HealNetwork()
	for i, dir := range dirs {
		markers, err := filepath.Glob(filepath.Join(dir, "*", ".running"))
		require.NoError(t, err)
		require.NotEmpty(t, markers)
		for _, marker := range markers {
			require.NoError(t, os.Remove(marker))
		}
		for partition := range matrixPartitions {
			if partition == i {
				continue // Only node 1 keeps partition 0, and only node 2 keeps partition 1.
			}
			segments, err := filepath.Glob(filepath.Join(dir, "*", fmt.Sprint(matrixTopic, "-", partition), "*.log"))
			require.NoError(t, err)
			require.Len(t, segments, 1)
			require.NoError(t, os.Truncate(segments[0], 100))
		}
	}
	c.StartNodes(1, 2, 3)
	c.awaitPartitions("redundancy returns", isFullyReplicated)
	c.requireAcknowledgedRecords()
}

// matrixCluster is three combined nodes and a producer that records its acknowledgements.
type matrixCluster struct {
	*testcluster.Cluster
	t        *testing.T
	client   *kgo.Client
	observer int32 // The node whose metadata the test reads.
	// acknowledged counts each partition's acknowledged records. Their values count from 0.
	acknowledged [matrixPartitions]atomic.Int64
}

func startMatrixCluster(t *testing.T) *matrixCluster {
	starter := testcluster.WithoutTasks()
	starter.SkipFsync = true
	c := &matrixCluster{t: t, observer: 1, Cluster: starter.StartStaticQuorum(t, 3,
		"log.dirs={dir}/data1,{dir}/data2", "metadata.log.dir={dir}/metadata",
		"min.insync.replicas=2", "log.dir.failure.timeout.ms=8000")}
	c.client = c.newClient()
	return c
}

func (c *matrixCluster) newClient(opts ...kgo.Opt) *kgo.Client {
	seeds := []string{c.Node(1).Addr, c.Node(2).Addr, c.Node(3).Addr}
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(2*time.Second), kgo.UnknownTopicRetries(-1))...)
	require.NoError(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

// request sends req to one node. It uses a new client, whose connection no other request blocks.
func (c *matrixCluster) request(id int32, req kmsg.Request) (kmsg.Response, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(int(id)).Addr))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Second)
	defer cancel()
	return client.SeedBrokers()[0].Request(ctx, req)
}

func (c *matrixCluster) activeController() (id int32) {
	c.awaitHealth("a controller is active", func(r *health.Report) bool {
		id = r.Controller
		return id > 0
	})
	return id
}

func (c *matrixCluster) createTopic(replicas []int32) {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = matrixTopic
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	for i := range int32(matrixPartitions) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := req.RequestWith(c.t.Context(), c.client)
	require.NoError(c.t, err)
	// The client repeats the request if the first attempt times out.
	require.Contains(c.t, []int16{0, kerr.TopicAlreadyExists.Code}, resp.Topics[0].ErrorCode)
}

// startWriting writes one record at a time to each partition, with acks=all.
func (c *matrixCluster) startWriting() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup
	var clients []*kgo.Client
	for partition := range int32(matrixPartitions) {
		client := c.newClient()
		clients = append(clients, client)
		count := &c.acknowledged[partition]
		writers.Go(func() {
			for ctx.Err() == nil {
				value := strconv.AppendInt(nil, count.Load(), 10)
				record := &kgo.Record{Topic: matrixTopic, Partition: partition, Value: value}
				if client.ProduceSync(ctx, record).FirstErr() == nil {
					count.Add(1)
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	stop = sync.OnceFunc(func() {
		cancel()
		for _, client := range clients {
			client.Close()
		}
		writers.Wait()
	})
	c.t.Cleanup(stop)
	return stop
}

// awaitWrites waits until each partition has acknowledged records that were sent after the call.
func (c *matrixCluster) awaitWrites() {
	c.t.Helper()
	for partition := range c.acknowledged {
		count := &c.acknowledged[partition]
		want := count.Load() + 3
		require.Eventually(c.t, func() bool { return count.Load() >= want }, faultTimeout, pollInterval,
			"partition %d accepts writes", partition)
	}
}

func isFullyReplicated(partitions partitionStates) bool {
	return !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader < 0 || len(p.ISR) < len(p.Replicas)
	})
}

func (c *matrixCluster) awaitPartitions(description string, wanted func(partitionStates) bool) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(matrixTopic)}}
		resp, err := c.request(c.observer, req)
		require.NoError(t, err)
		partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
		require.Len(t, partitions, matrixPartitions)
		require.True(t, wanted(partitions), "%+v", partitions)
	}, faultTimeout, pollInterval, description)
}

// awaitHealth waits until the merged snapshots of all nodes satisfy wanted.
func (c *matrixCluster) awaitHealth(description string, wanted func(*health.Report) bool) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		var snapshots []*health.Snapshot
		for id := int32(1); id <= 3; id++ {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.UnknownTags.Set(privatetag.HealthSnapshot, nil)
			resp, err := c.request(id, req)
			if err != nil {
				continue // A node with a stalled disk closes its connections.
			}
			resp.(*kmsg.DescribeClusterResponse).UnknownTags.Each(func(tag uint32, value []byte) {
				if tag == privatetag.HealthSnapshot {
					snapshot := new(health.Snapshot)
					require.NoError(t, json.Unmarshal(value, snapshot))
					snapshots = append(snapshots, snapshot)
				}
			})
		}
		require.NotEmpty(t, snapshots)
		report := health.Evaluate(health.Merge(snapshots))
		require.True(t, wanted(report), "%+v", report)
	}, faultTimeout, pollInterval, description)
}

// requireAcknowledgedRecords verifies that each partition starts with its acknowledged records, in order.
func (c *matrixCluster) requireAcknowledgedRecords() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), faultTimeout)
	defer cancel()
	for partition := range int32(matrixPartitions) {
		client := c.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			matrixTopic: {partition: kgo.NewOffset().AtStart()},
		}))
		want := c.acknowledged[partition].Load()
		for next := int64(0); next < want; {
			fetches := client.PollFetches(ctx)
			require.NoError(c.t, ctx.Err(), "partition %d has %d of %d acknowledged records", partition, next, want)
			for _, r := range fetches.Records() {
				require.Equal(c.t, strconv.FormatInt(next, 10), string(r.Value), "partition %d", partition)
				next++
			}
		}
	}
}
