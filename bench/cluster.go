package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	clusterSize = 3
	// portsPerNode is the difference between the client ports of consecutive nodes.
	portsPerNode = 10
)

// clusterWorkloads returns the three-node workloads, which use replication factor 3 and
// min.insync.replicas=2. CPU and memory are summed over the nodes.
func clusterWorkloads() []workload {
	list := []workload{
		{name: "three replicas: raw produce, 1 MB batches", bytes: gb, run: rawProduce(1000, 1024, 3*gb/10, 5),
			goals: []performanceGoal{{cpuPerGB, 1 / 2.5, 0, 0}}},
		{name: "three replicas: raw produce, 16 KB batches", bytes: gb / 2, run: rawProduce(16, 1000, gb/10, 5)},
		{
			name:  "three replicas: franz-go produce 1 KB, acks=all, idempotent",
			bytes: gb,
			run:   franzProduce(1024, 300_000),
			goals: []performanceGoal{{cpuPerGB, 1 / 2.5, 0, 0}},
		},
		{
			name:     "three replicas: raw produce, 1 MB batches, 1 GB a run",
			fullOnly: true,
			bytes:    3 * gb,
			run:      rawProduce(1000, 1024, gb, 5),
			goals:    []performanceGoal{{cpuPerGB, 1 / 2.5, 0, 0}},
		},
		{
			name:     "three replicas: franz-go produce 1 KB, 1 GB a run",
			fullOnly: true,
			bytes:    3 * gb,
			run:      franzProduce(1024, 1_000_000),
			goals:    []performanceGoal{{cpuPerGB, 1 / 2.5, 0, 0}},
		},
		{
			name:  "three replicas: one-record produce, 1 connection",
			bytes: 50_000_000,
			run:   singleRecordProduce(1, 5_000),
		},
		{
			name:  "three replicas: one-record produce, 64 connections",
			bytes: 50_000_000,
			run:   singleRecordProduce(64, 32_000),
		},
		{
			name:  "three replicas: acknowledged at 1,000 records/s",
			bytes: 50_000_000,
			run:   produceLatency(1000),
			goals: []performanceGoal{{p50, 0.5, 0, 0}},
		},
		{
			name:  "three nodes: catch-up of a new replica",
			bytes: 2 * gb,
			run:   replicaCatchUp(gb),
			goals: []performanceGoal{{throughput, 0, 200, 0}},
		},
		{
			name:  "three nodes: exec to a whole cluster",
			fresh: true,
			run:   measureStartup,
			goals: []performanceGoal{{startupMs, 0, 1000, 0}},
		},
		{
			name:  "three nodes: idle",
			fresh: true,
			run:   measureIdleCluster,
			goals: []performanceGoal{{memoryPSS, 0, 60, 0}, {idleCPU, 0, 5, 0}},
		},
	}
	for i := range list {
		list[i].cluster = true
	}
	return list
}

// clusterWarmup returns shortened cluster workloads to run before measuring.
func clusterWarmup() []runFunc {
	return []runFunc{
		applicationTraffic(100, 2000, noCompression).run, applicationTraffic(100, 2000, "zstd").run,
		rawProduce(1000, 1024, gb/20, 5), rawProduce(16, 1000, gb/100, 5), franzProduce(1024, 50_000),
		singleRecordProduce(64, 3_200),
		singleRecordProduce(1, 500), produceLatency(1000),
	}
}

// newCluster returns the first node of a new cluster, with the other nodes as its peers.
func newCluster(name string, o options) (*target, error) {
	var nodes []*target
	for id := range clusterSize {
		c, err := newTarget(name, o)
		if err != nil {
			return nil, err
		}
		if c.node, c.roundTrip = id+1, o.roundTrip; c.roundTrip > 0 {
			if err := c.startDelayProxy(); err != nil {
				return nil, err
			}
		}
		nodes = append(nodes, c)
	}
	nodes[0].peers = nodes[1:]
	return nodes[0], nil
}

// clusterProperties returns the node's overrides of the common properties. The last occurrence of a
// key wins.
func (c *target) clusterProperties(port int) string {
	if c.node == 0 {
		return ""
	}
	text := fmt.Sprintf("node.id=%d\noffsets.topic.replication.factor=3\ntransaction.state.log.replication.factor=3\n",
		c.node)
	if c.node == 1 {
		return text
	}
	return text + fmt.Sprintf("process.roles=broker\ncontroller.quorum.bootstrap.servers=127.0.0.1:%d\n"+
		"listeners=PLAINTEXT://127.0.0.1:%[2]d\nadvertised.listeners=PLAINTEXT://127.0.0.1:%[2]d\n", c.basePort+1,
		port)
}

func (c *target) eachPeer(f func(*target) error) error {
	var all error
	for _, p := range c.peers {
		all = errors.Join(all, f(p))
	}
	return all
}

// launchCluster starts all nodes concurrently and waits until each lists every broker in its
// metadata.
func (c *target) launchCluster(parent string, port int) (time.Duration, error) {
	nodes := append([]*target{c}, c.peers...)
	nodePorts := []int{port}
	for _, p := range c.peers {
		peerPort, err := p.createDataDir(parent)
		if err != nil {
			return 0, err
		}
		nodePorts = append(nodePorts, peerPort)
	}
	errs := make([]error, len(nodes))
	startTime := time.Now()
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if _, errs[i] = n.launch(nodePorts[i]); errs[i] == nil {
				errs[i] = n.awaitNodes(len(nodes))
			}
		})
	}
	wg.Wait()
	return time.Since(startTime), errors.Join(errs...)
}

// awaitNodes waits until this node's Metadata response lists count brokers.
func (c *target) awaitNodes(count int) error {
	for range 60_000 {
		known := 0
		err := sendRequests(c.addr, 1, 1, 1, metadataFrame("none"), func(resp []byte) error {
			// Skip correlation ID and throttle time.
			known = int(binary.BigEndian.Uint32(resp[8:]))
			return nil
		})
		if err == nil && known == count {
			return nil
		}
		time.Sleep(time.Millisecond)
	}
	return fmt.Errorf("timed out waiting for %s to list %d brokers", c.addr, count)
}

// awaitFollowers waits until all followers fetch partition 0 of a new topic, by appending a record. Those of
// Apache Kafka can start a second late. It does nothing on a single node.
func (c *target) awaitFollowers(topic string) error {
	if len(c.peers) == 0 {
		return nil
	}
	_, err := primePartitions(c, topic, 1)
	return err
}

// replicaAssignment assigns every partition to all nodes. The preferred leader is c, or each node in turn
// if balanced is set.
func (c *target) replicaAssignment(partitions int32, balanced bool) []kmsg.CreateTopicsRequestTopicReplicaAssignment {
	replicas := []int32{int32(c.node)}
	for _, p := range c.peers {
		replicas = append(replicas, int32(p.node))
	}
	list := make([]kmsg.CreateTopicsRequestTopicReplicaAssignment, partitions)
	for i := range list {
		list[i].Partition = int32(i)
		list[i].Replicas = replicas
		if balanced {
			first := i % len(replicas)
			list[i].Replicas = slices.Concat(replicas[first:], replicas[:first])
		}
	}
	return list
}

// cpuSeconds returns the CPU time used by all nodes.
func (c *target) cpuSeconds() (float64, error) { return c.sumOverNodes(cpuSeconds) }

// residentMiB returns the total RSS of all nodes.
func (c *target) residentMiB() (float64, error) { return c.sumOverNodes(processRSSMiB) }

func (c *target) sumOverNodes(read func(pid int) (float64, error)) (total float64, err error) {
	for _, n := range append([]*target{c}, c.peers...) {
		if n.cmd == nil {
			return 0, fmt.Errorf("%s is not running", n.name)
		}
		value, err := read(n.cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		total += value
	}
	return total, nil
}

func measureIdleCluster(c *target, e *environment) (metricValues, resourceUsage, error) {
	return withFreshBroker(c, e, func(time.Duration) (metricValues, error) {
		// Create a topic so that the idle cost includes the followers' fetch requests.
		topic := e.newTopicName()
		if err := c.createTopic(topic, 10); err != nil {
			return nil, err
		}
		time.Sleep(3 * time.Second)
		const window = 10
		u, err := measureUsage(c, func() error { return sleep(window * time.Second) })
		if err != nil {
			return nil, err
		}
		m, err := c.residentMiB()
		totalPSS, pssErr := c.sumOverNodes(processPSSMiB)
		return metricValues{
			memoryRSS: m,
			memoryPSS: totalPSS,
			idleCPU:   u.brokerCPU / window * 1e3,
		}, errors.Join(err, pssErr)
	})
}

// produceLatency produces rate records per second without lingering and measures the latency from
// each record's scheduled send time to its acknowledgment.
func produceLatency(rate int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		if err := c.awaitFollowers(topic); err != nil {
			return nil, resourceUsage{}, err
		}
		warmupCount := rate
		count := rate + int(float64(rate)*e.duration.Seconds())
		latenciesMs := make([]float64, 0, count)
		var u resourceUsage
		err := withClient(c, func(cl *kgo.Client) error {
			startTime := time.Now().Add(50 * time.Millisecond)
			var failed error
			// No lock is needed, because kgo runs produce callbacks serially.
			acked := func(r *kgo.Record, err error) {
				failed = cmp.Or(failed, err)
				latenciesMs = append(latenciesMs,
					float64(time.Since(startTime)-time.Duration(binary.BigEndian.Uint64(r.Value)))/1e6)
			}
			sendAtRate(cl, startTime, rate, warmupCount, 0, acked)
			var err error
			u, err = measureUsage(c, func() error {
				sendAtRate(cl, startTime, rate, count, warmupCount, acked)
				return cl.Flush(context.Background())
			})
			return errors.Join(err, failed)
		}, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
		if err != nil {
			return nil, u, err
		}
		v := latencyValues(latenciesMs[warmupCount:], u)
		// The measured time ends with the last acknowledgment.
		v[deliveredShare] = 100 * e.duration.Seconds() / u.seconds
		v[hostUsage] = u.hostPercent()
		return v, u, c.deleteTopic(topic)
	}
}
