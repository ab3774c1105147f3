package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	nodesOfCluster = 3
	portsOfNode    = 10 // between the ports of two nodes
)

// clusterCells are for three nodes: every partition is on each of them, and two have to have a record before it is
// acknowledged. CPU and memory are those of all nodes together.
func clusterCells() []cell {
	list := []cell{
		{name: "three replicas: raw produce, 1 MB batches", bytes: gb, run: rawProduce(1000, 1024, 3*gb/10, 5),
			goals: []goal{{cpuPerGB, 1 / 2.5, 0, 0}}},
		{name: "three replicas: raw produce, 16 KB batches", bytes: gb / 2, run: rawProduce(16, 1000, gb/10, 5)},
		{name: "three replicas: franz-go produce 1 KB, acks=all, idempotent", bytes: gb, run: franzProduce(1024, 300_000),
			goals: []goal{{cpuPerGB, 1 / 2.5, 0, 0}}},
		{name: "three replicas: raw produce, 1 MB batches, 1 GB a run", long: true, bytes: 3 * gb, run: rawProduce(1000, 1024, gb, 5),
			goals: []goal{{cpuPerGB, 1 / 2.5, 0, 0}}},
		{name: "three replicas: franz-go produce 1 KB, 1 GB a run", long: true, bytes: 3 * gb, run: franzProduce(1024, 1_000_000),
			goals: []goal{{cpuPerGB, 1 / 2.5, 0, 0}}},
		{name: "three replicas: one-record produce, 1 connection", bytes: 50_000_000, run: oneRecord(1, 5_000, nil)},
		{name: "three replicas: one-record produce, 64 connections", bytes: 50_000_000, run: oneRecord(64, 32_000, nil)},
		{name: "three replicas: acknowledged at 1,000 records/s", bytes: 50_000_000, run: acknowledged(1000, 5*time.Second),
			goals: []goal{{p50, 0.5, 0, 0}}},
		{name: "three nodes: exec to a whole cluster", fresh: true, run: startup, goals: []goal{{startMs, 0, 1000, 0}}},
		{name: "three nodes: idle", fresh: true, run: idleCluster, goals: []goal{{memoryInAll, 0, 60, 0}, {idleCPU, 0, 5, 0}}},
	}
	for i := range list {
		list[i].cluster = true
	}
	return list
}

// clusterHeat is the load that a cluster gets before it is measured: some of each cell.
func clusterHeat() []func(*contender, *environment) (values, usage, error) {
	return []func(*contender, *environment) (values, usage, error){
		rawProduce(1000, 1024, gb/20, 5), rawProduce(16, 1000, gb/100, 5), franzProduce(1024, 50_000), oneRecord(64, 3_200, nil),
		oneRecord(1, 500, nil), acknowledged(1000, time.Second),
	}
}

// newCluster is the first of its nodes.
func newCluster(name string, o options) (*contender, error) {
	var nodes []*contender
	for id := range nodesOfCluster {
		c, err := newContender(name, o)
		if err != nil {
			return nil, err
		}
		c.node = id + 1
		nodes = append(nodes, c)
	}
	nodes[0].peers = nodes[1:]
	return nodes[0], nil
}

// clusterProperties are what a node of a cluster has beside the others; of a property that comes twice the last one counts.
func (c *contender) clusterProperties(port int) string {
	if c.node == 0 {
		return ""
	}
	text := fmt.Sprintf("node.id=%d\noffsets.topic.replication.factor=3\ntransaction.state.log.replication.factor=3\n", c.node)
	if c.node == 1 {
		return text
	}
	return text + fmt.Sprintf("process.roles=broker\ncontroller.quorum.bootstrap.servers=127.0.0.1:%d\n"+
		"listeners=PLAINTEXT://127.0.0.1:%[2]d\nadvertised.listeners=PLAINTEXT://127.0.0.1:%[2]d\n", ports[c.name]+1, port)
}

func (c *contender) eachPeer(f func(*contender) error) error {
	var all error
	for _, p := range c.peers {
		all = errors.Join(all, f(p))
	}
	return all
}

// launchCluster starts all nodes at once, and returns when each knows all others.
func (c *contender) launchCluster(parent string, port int) (time.Duration, error) {
	nodes, at := append([]*contender{c}, c.peers...), []int{port}
	for _, p := range c.peers {
		own, err := p.create(parent)
		if err != nil {
			return 0, err
		}
		at = append(at, own)
	}
	errs, began := make([]error, len(nodes)), time.Now()
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if _, errs[i] = n.launch(at[i]); errs[i] == nil {
				errs[i] = n.awaitNodes(len(nodes))
			}
		})
	}
	wg.Wait()
	return time.Since(began), errors.Join(errs...)
}

// awaitNodes waits until this node names so many brokers.
func (c *contender) awaitNodes(count int) error {
	for range 60_000 {
		known := 0
		err := exchangeOn(c.addr, 1, 1, 1, metadataFrame("none"), func(answer []byte) error {
			known = int(binary.BigEndian.Uint32(answer[8:])) // behind correlation id and throttle time
			return nil
		})
		if err == nil && known == count {
			return nil
		}
		time.Sleep(time.Millisecond)
	}
	return fmt.Errorf("%s does not know %d brokers after a minute", c.addr, count)
}

// everywhere places partitions on all nodes, led by this one.
func (c *contender) everywhere(partitions int32) []kmsg.CreateTopicsRequestTopicReplicaAssignment {
	replicas := []int32{int32(c.node)}
	for _, p := range c.peers {
		replicas = append(replicas, int32(p.node))
	}
	list := make([]kmsg.CreateTopicsRequestTopicReplicaAssignment, partitions)
	for i := range list {
		list[i].Partition, list[i].Replicas = int32(i), replicas
	}
	return list
}

// cpu is what all nodes have used, in seconds.
func (c *contender) cpu() (float64, error) { return c.sum(cpuSeconds) }

// memory is what all nodes have resident, in MiB.
func (c *contender) memory() (float64, error) { return c.sum(rss) }

func (c *contender) sum(of func(pid int) (float64, error)) (total float64, err error) {
	for _, n := range append([]*contender{c}, c.peers...) {
		if n.cmd == nil {
			return 0, fmt.Errorf("%s does not run", n.name)
		}
		one, err := of(n.cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		total += one
	}
	return total, nil
}

func idleCluster(c *contender, e *environment) (values, usage, error) {
	return freshBroker(c, e, func(time.Duration) (values, error) {
		topic := e.topic() // followers have something to ask for
		if err := c.createTopic(topic, 10); err != nil {
			return nil, err
		}
		time.Sleep(3 * time.Second)
		const window = 10
		u, err := measure(c, func() error { time.Sleep(window * time.Second); return nil })
		if err != nil {
			return nil, err
		}
		m, err := c.memory()
		inAll, errInAll := c.sum(pss)
		return values{memory: m, memoryInAll: inAll, idleCPU: u.broker / window * 1e3}, errors.Join(err, errInAll)
	})
}

// acknowledged produces rate records a second, each by itself, and takes the time from when one was due until it is
// acknowledged.
func acknowledged(rate int, duration time.Duration) func(*contender, *environment) (values, usage, error) {
	return func(c *contender, e *environment) (values, usage, error) {
		topic := e.topic()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, usage{}, err
		}
		warm, count := rate, rate+int(float64(rate)*duration.Seconds())
		late := make([]float64, 0, count)
		var u usage
		err := withClient(c, func(cl *kgo.Client) error {
			began := time.Now().Add(50 * time.Millisecond)
			var failed error
			acked := func(r *kgo.Record, err error) { // one at a time
				failed = cmp.Or(failed, err)
				late = append(late, float64(time.Since(began)-time.Duration(binary.BigEndian.Uint64(r.Value)))/1e6)
			}
			sendAtRate(cl, began, rate, warm, 0, acked)
			var err error
			u, err = measure(c, func() error {
				sendAtRate(cl, began, rate, count, warm, acked)
				return cl.Flush(context.Background())
			})
			return errors.Join(err, failed)
		}, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
		if err != nil {
			return nil, u, err
		}
		return latencyValues(late[warm:], u), u, c.deleteTopic(topic)
	}
}
