package scaling

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	waitTimeout  = 10 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// cluster has the voters 1 to 3, and any number of further brokers. It implements txncheck.Broker.
type cluster struct {
	*brokerproc.Cluster
	t      *testing.T
	rack   func(id int32) string
	client *kgo.Client
	admin  *kadm.Client
}

func threeRacks(id int32) string { return fmt.Sprint("rack-", id%3) }
func oneRack(int32) string       { return "rack" }

func startCluster(t *testing.T, rack func(int32) string) *cluster {
	c := &cluster{t: t, rack: rack}
	c.Cluster = brokerproc.StartCluster(t, brokerproc.ClusterSpec{
		InitialNodes: []brokerproc.NodeSpec{{Rack: rack(1)}, {Rack: rack(2)}, {Rack: rack(3)}},
		Properties: []string{
			"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
			"auto.create.topics.enable=false",
			"default.replication.factor=3", "min.insync.replicas=2", "log.segment.delete.delay.ms=1000",
		},
		ClientOptions: []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())},
		// All nodes share one disk, whose usage is unrelated to the test.
		CLIFlags:     []string{"--max-disk", "100"},
		AwaitTimeout: waitTimeout,
	})
	c.client = c.Client()
	c.admin = kadm.NewClient(c.client)
	return c
}

// addBroker starts a broker with an empty disk.
func (c *cluster) addBroker(id int32) {
	c.Add(brokerproc.NodeSpec{ID: id, Roles: brokerproc.BrokerOnly, Rack: c.rack(id)})
}

// removeBroker stops a broker, which must be empty.
func (c *cluster) removeBroker(id int32) {
	require.Zero(c.t, c.replicaCounts()[id], "replicas on broker %d when it is stopped", id)
	c.Remove(c.Node(id))
}

// await waits until done returns true, and logs the time that this took.
func (c *cluster) await(description string, done func() bool) {
	c.t.Helper()
	start := time.Now()
	c.Await(description, func(context.Context) error {
		if !done() {
			return errors.New("condition not met")
		}
		return nil
	})
	if elapsed := time.Since(start); elapsed > time.Second {
		c.t.Logf("%s after %.0f s", description, elapsed.Seconds())
	}
}

// hasBrokers reports whether exactly count brokers are registered, and all are unfenced.
func (c *cluster) hasBrokers(count int) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(c.t.Context(), c.client)
	return err == nil &&
		len(resp.Brokers) == count &&
		!slices.ContainsFunc(resp.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.IsFenced })
}

func (c *cluster) awaitBrokers(count int) {
	c.await(fmt.Sprint(count, " registered brokers"), func() bool { return c.hasBrokers(count) })
}

func (c *cluster) topics() (topics kadm.TopicDetails) {
	c.await("metadata", func() bool {
		var err error
		topics, err = c.admin.ListTopicsWithInternal(c.t.Context())
		return err == nil
	})
	return topics
}

func (c *cluster) replicaCounts() map[int32]int {
	counts := map[int32]int{}
	c.topics().EachPartition(func(p kadm.PartitionDetail) {
		for _, id := range p.Replicas {
			counts[id]++
		}
	})
	return counts
}

// runningMove returns a running reassignment that adds and removes a replica, or nil.
func (c *cluster) runningMove() *kmsg.ListPartitionReassignmentsResponseTopicPartition {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(c.t.Context(), c.client)
	if err != nil {
		return nil
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if len(p.AddingReplicas) > 0 && len(p.RemovingReplicas) > 0 {
				return &p
			}
		}
	}
	return nil
}

const recordSize = 64 << 10

// fillTopic creates a topic and writes records(partition) incompressible records to each partition.
func (c *cluster) fillTopic(topic string, partitions int32, records func(partition int32) int) {
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, 3, nil, topic)
	require.NoError(c.t, err)
	client := c.Client(kgo.ProducerBatchMaxBytes(2*recordSize), kgo.UnknownTopicRetries(-1))
	value := make([]byte, recordSize)
	_, _ = rand.Read(value)
	for p := range partitions {
		var batch []*kgo.Record
		for i := range records(p) {
			batch = append(batch, &kgo.Record{Topic: topic, Partition: p, Key: fmt.Append(nil, i), Value: value})
		}
		require.NoError(c.t, client.ProduceSync(c.t.Context(), batch...).FirstErr())
	}
}

// requireFilled checks that the topic has exactly the records that fillTopic wrote, in order.
func (c *cluster) requireFilled(topic string, partitions int32, records func(partition int32) int) {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	client, next := c.Client(kgo.ConsumeTopics(topic)), map[int32]int{}
	for p := range partitions {
		for next[p] < records(p) {
			require.NoError(c.t, ctx.Err(), "%s-%d has %d of %d records", topic, p, next[p], records(p))
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				require.Equal(c.t, fmt.Sprint(next[r.Partition]), string(r.Key))
				next[r.Partition]++
			})
		}
	}
}

// requireNoThrottles checks the dynamic configs of all topics and brokers, and the cluster default.
func (c *cluster) requireNoThrottles() {
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		topics, err := c.admin.ListTopicsWithInternal(c.t.Context())
		require.NoError(t, err)
		configs, err := c.admin.DescribeTopicConfigs(c.t.Context(), topics.Names()...)
		require.NoError(t, err)
		var brokers []int32
		for _, b := range c.Nodes {
			brokers = append(brokers, b.ID)
		}
		for _, ids := range [][]int32{nil, brokers} {
			described, err := c.admin.DescribeBrokerConfigs(c.t.Context(), ids...)
			require.NoError(t, err)
			configs = append(configs, described...)
		}
		for _, resource := range configs {
			require.NoError(t, resource.Err)
			for _, config := range resource.Configs {
				require.False(t,
					strings.Contains(config.Key, "throttled") && strings.HasPrefix(config.Source.String(), "DYNAMIC"),
					"%q has %s=%s", resource.Name, config.Key, config.MaybeValue())
			}
		}
	}, waitTimeout, pollInterval)
}

// watchPlacement calls check with the metadata every pollInterval until stop is called.
func (c *cluster) watchPlacement(check func(kadm.PartitionDetail)) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	admin := kadm.NewClient(c.Client())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pollInterval) {
			if topics, err := admin.ListTopicsWithInternal(ctx); err == nil {
				topics.EachPartition(check)
			}
		}
	})
	stop = func() { cancel(); watcher.Wait() }
	c.t.Cleanup(stop)
	return stop
}

// process is a command that runs in the background.
type process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// startProcess starts a command. The end of its output is logged if the test fails.
func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	p := &process{cmd: cmd, log: filepath.Join(t.TempDir(), "output"), exited: make(chan struct{})}
	out, err := os.Create(p.log)
	require.NoError(t, err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	require.NoError(t, brokerproc.StartChild(cmd))
	go func() { _ = cmd.Wait(); close(p.exited) }()
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			output := p.output()
			t.Logf("%v:\n%s", cmd.Args, output[max(0, len(output)-3000):])
		}
	})
	return p
}

func (p *process) output() string {
	text, _ := os.ReadFile(p.log) // The file exists until the test ends.
	return string(bytes.TrimSpace(text))
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // The process may have exited.
	<-p.exited
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// startCommand starts a minikafka command that moves replicas.
func (c *cluster) startCommand(args ...string) *process { return startProcess(c.t, c.CLI(args...)) }

func (c *cluster) awaitSuccess(p *process) {
	c.t.Helper()
	c.await(strings.Join(p.cmd.Args[1:3], " ")+" exited", func() bool { return !p.running() })
	require.True(c.t, p.cmd.ProcessState.Success(), p.output())
}
