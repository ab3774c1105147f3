package repair

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	topic         = "orders"
	partitions    = 10
	recordBytes   = 50_000
	partitionSize = 20 * recordBytes
	diskSize      = "40m"
)

// cluster has three voters, which never fail, and further brokers. Each node has its own small disk.
type cluster struct {
	*brokerproc.Cluster
	t     *testing.T
	admin *kadm.Client
	specs map[int32]brokerproc.NodeSpec
	// network is the prefix of the nodes' IP addresses; see newNetwork.
	network string
	down    []int32 // The brokers that are dead or frozen.

	stored  map[brokerTopic]int64 // See addGainsToMinimum.
	minimum float64

	mu    sync.Mutex
	next  int
	acked map[string]bool // By record key.
}

// The ports of every node. They are not the defaults, on which another suite may listen for all addresses.
const brokerPort, controllerPort, httpPort = ":19092", ":19093", ":18080"

var networks atomic.Int32

// newNetwork returns a prefix of loopback addresses, such as "127.9.1.", that no other test uses. The
// matrix has more listeners than brokerproc has ports.
func newNetwork() string { return fmt.Sprintf("127.%d.%d.", 1+os.Getpid()%250, networks.Add(1)%250) }

// generateProperties returns the output of minikafka generate properties.
func generateProperties(t *testing.T, args ...string) string {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	out, err := exec.Command(binary, append([]string{"generate", "properties"}, args...)...).Output()
	require.NoError(t, err)
	return string(out)
}

// startCluster starts n nodes with the generated configs, except for their addresses and for shorter delays.
func startCluster(t *testing.T, n int32, customize func(*brokerproc.NodeSpec)) *cluster {
	c := &cluster{t: t, specs: map[int32]brokerproc.NodeSpec{}, network: newNetwork(), acked: map[string]bool{}}
	spec := brokerproc.ClusterSpec{NodeTimeout: 3 * time.Minute, AwaitTimeout: 3 * time.Minute}
	isAddress := regexp.MustCompile(`^(#|$|node\.id|process\.roles|controller\.|[a-z.]*listener)`)
	for line := range strings.SplitSeq(generateProperties(t, "--nodes=3", "--hosts=a,b,c", "--node-id=1"), "\n") {
		if !isAddress.MatchString(line) {
			spec.Properties = append(spec.Properties, line)
		}
	}
	spec.Properties = append(spec.Properties, "log.segment.delete.delay.ms=3000",
		"minikafka.balance.repair.after.ms=10000", "minikafka.balance.interval.ms=2000")
	spec.ClientOptions = []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(3 * recordBytes), kgo.ProducerLinger(0), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.UnknownTopicRetries(-1), // A new topic may not have reached every broker.
	}
	for id := int32(1); id <= n; id++ {
		node := c.newNodeSpec(id)
		if customize != nil {
			customize(&node)
		}
		c.specs[id] = node
		spec.InitialNodes = append(spec.InitialNodes, node)
	}
	c.Cluster = brokerproc.StartCluster(t, spec)
	c.Seeds = c.Seeds[:3]
	c.admin = kadm.NewClient(c.Client())
	return c
}

// mountDisk returns the path of a new, small file system.
func mountDisk(t *testing.T) string {
	disk := t.TempDir()
	require.NoError(t, syscall.Mount("none", disk, "tmpfs", 0, "size="+diskSize), "mounting needs root")
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	return disk
}

func (c *cluster) newNodeSpec(id int32) brokerproc.NodeSpec {
	host := fmt.Sprint(c.network, id)
	spec := brokerproc.NodeSpec{
		Addr: host + brokerPort, ControllerAddr: host + controllerPort,
		ID: id, LogDirs: []string{filepath.Join(mountDisk(c.t), "a")},
		Properties: []string{"minikafka.http.listeners=" + host + httpPort},
	}
	if id > 3 {
		spec.Roles = brokerproc.BrokerOnly
	}
	return spec
}

// growTo adds brokers until the cluster has had n.
func (c *cluster) growTo(n int) {
	var specs []brokerproc.NodeSpec
	for id := len(c.Nodes) + 1; id <= n; id++ {
		specs = append(specs, c.newNodeSpec(int32(id)))
	}
	c.Add(specs...)
}

func (c *cluster) mustRun(args ...string) string {
	c.t.Helper()
	out, status := c.RunCLI(args...)
	require.Zero(c.t, status, "%v:\n%s", args, out)
	return out
}

// spawn starts a command that runs until stop is called or the test ends.
func (c *cluster) spawn(args ...string) (stop func()) {
	cmd := c.CLI(args...)
	out := new(bytes.Buffer)
	cmd.Stdout = out
	cmd.Stderr = out
	require.NoError(c.t, brokerproc.StartChild(cmd))
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	c.t.Cleanup(func() {
		if stop(); c.t.Failed() {
			c.t.Logf("%v:\n%s", args, out)
		}
	})
	return stop
}

// createTopic creates a topic with the given replica lists.
func (c *cluster) createTopic(name string, replicas [][]int32) {
	spec := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for i, list := range replicas {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: list}
		spec.ReplicaAssignment = append(spec.ReplicaAssignment, assignment)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, spec)
	resp, err := req.RequestWith(c.t.Context(), c.Client())
	require.NoError(c.t, err)
	require.Zero(c.t, resp.Topics[0].ErrorCode)
}

// produce writes one record with acks=all, and remembers it if it is acknowledged.
func (c *cluster) produce(ctx context.Context, client *kgo.Client, name string, partition int32, size int) error {
	c.mu.Lock()
	c.next++
	key := strconv.Itoa(c.next)
	c.mu.Unlock()
	value := make([]byte, size)
	_, _ = rand.Read(value)
	result := make(chan error, 1)
	record := &kgo.Record{Topic: name, Partition: partition, Key: []byte(key), Value: value}
	client.Produce(ctx, record, func(_ *kgo.Record, err error) { result <- err })
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-result:
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil {
			c.acked[key] = true
		}
		return err
	}
}

// fillDisks writes to a new topic with the given replica lists until the brokers' disks are full.
func (c *cluster) fillDisks(replicas [][]int32, brokers ...int32) {
	c.createTopic("bulk", replicas)
	client := c.Client()
	defer client.Close()
	next := 0
	c.Await("full disks", func(ctx context.Context) error {
		writeCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		for c.produce(writeCtx, client, "bulk", int32(next%len(replicas)), 2*recordBytes) == nil {
			next++
		}
		// Writes stop once the ISR is too small, which can be just before the last disk is full.
		full := 0
		for _, id := range brokers {
			if strings.Contains(c.metrics(id), `state="full"} 1`) {
				full++
			}
		}
		if full < max(len(brokers)-1, 1) {
			return fmt.Errorf("%d disks are full", full)
		}
		return nil
	})
}

func (c *cluster) metrics(id int32) string {
	resp, err := http.Get(fmt.Sprint("http://", c.network, id, httpPort, "/metrics"))
	require.NoError(c.t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	return string(text)
}

func (c *cluster) liveBrokers() (ids []int32) {
	for _, b := range c.Nodes {
		if !slices.Contains(c.down, b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// replicatedBytes returns the record bytes that the running brokers have fetched from leaders.
func (c *cluster) replicatedBytes() (sum float64) {
	counter := regexp.MustCompile(`(?m)^kafka_server_brokertopicmetrics_replicationbytesin_total (\S+)`)
	for _, id := range c.liveBrokers() {
		match := counter.FindStringSubmatch(c.metrics(id))
		require.NotNil(c.t, match)
		n, err := strconv.ParseFloat(match[1], 64)
		require.NoError(c.t, err)
		sum += n
	}
	return sum
}

type brokerTopic struct {
	broker int32
	topic  string
}

// storedBytes returns the size of each topic in the working directories of each running broker.
func (c *cluster) storedBytes() map[brokerTopic]int64 {
	sizes := map[brokerTopic]int64{}
	for _, id := range c.liveBrokers() {
		c.Await("log directories", func(ctx context.Context) error {
			dirs, err := c.admin.DescribeBrokerLogDirs(ctx, id, nil)
			dirs.EachPartition(func(p kadm.DescribedLogDirPartition) { sizes[brokerTopic{id, p.Topic}] += p.Size })
			return err
		})
	}
	return sizes
}

// addGainsToMinimum adds the bytes that brokers have gained of each topic since stored was set. No
// sequence of moves spreads the topics like this by copying less.
func (c *cluster) addGainsToMinimum() {
	current := c.storedBytes()
	for key, size := range current {
		c.minimum += float64(max(size-c.stored[key], 0))
	}
	c.stored = current
}

func (c *cluster) listPartitions(ctx context.Context) (all []kadm.PartitionDetail, _ error) {
	topics, err := c.admin.ListTopicsWithInternal(ctx)
	for _, t := range topics.Sorted() {
		all = append(all, t.Partitions.Sorted()...)
	}
	return all, err
}

// awaitPartitions waits until check returns true for every partition.
func (c *cluster) awaitPartitions(description string, check func(kadm.PartitionDetail) bool) {
	c.t.Helper()
	c.Await(description, func(ctx context.Context) error {
		time.Sleep(400 * time.Millisecond)
		all, err := c.listPartitions(ctx)
		for _, p := range all {
			if !check(p) {
				return fmt.Errorf("%+v", p)
			}
		}
		return err
	})
}

func isFullyReplicated(p kadm.PartitionDetail) bool {
	return p.Leader >= 0 && len(p.ISR) == len(p.Replicas) && len(p.OfflineReplicas) == 0
}

// placeCoordination creates the lock, state and offsets topics, and moves them to the given brokers.
func (c *cluster) placeCoordination(replicas ...int32) {
	c.mustRun("cluster", "balance", "cancel")
	c.mustRun("cluster", "balance", "resume")
	all, err := c.listPartitions(c.t.Context())
	require.NoError(c.t, err)
	var req kadm.AlterPartitionAssignmentsReq
	for _, p := range all {
		if strings.HasPrefix(p.Topic, "__") {
			req.Assign(p.Topic, p.Partition, replicas)
		}
	}
	_, err = c.admin.AlterPartitionAssignments(c.t.Context(), req)
	require.NoError(c.t, err)
	c.awaitPartitions("the internal topics to move", func(p kadm.PartitionDetail) bool {
		return isFullyReplicated(p) && (!strings.HasPrefix(p.Topic, "__") || slices.Equal(p.Replicas, replicas))
	})
}

// probeTimeout is the time after which a probe abandons a write. It only detects hangs.
const probeTimeout = 3 * time.Minute

// startProbes keeps writing to each partition of the topic that has enough in-sync replicas now. stop
// awaits the last writes. It returns the number of those partitions, and the longest time that a
// write took.
func (c *cluster) startProbes() (stop func() (probed int, longest time.Duration)) {
	all, err := c.listPartitions(c.t.Context())
	require.NoError(c.t, err)
	all = slices.DeleteFunc(all, func(p kadm.PartitionDetail) bool { return p.Topic != topic || len(p.ISR) < 2 })
	client := c.Client(kgo.RequestTimeoutOverhead(5 * time.Second))
	ctx, cancel := context.WithCancel(c.t.Context())
	longest := make([]time.Duration, len(all)+1)
	var probes sync.WaitGroup
	for i, p := range all {
		probes.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				write, endWrite := context.WithTimeout(c.t.Context(), probeTimeout)
				for c.produce(write, client, topic, p.Partition, 1) != nil && write.Err() == nil {
					time.Sleep(100 * time.Millisecond)
				}
				endWrite()
				longest[i] = max(longest[i], time.Since(start))
				time.Sleep(time.Second)
			}
		})
	}
	stop = func() (int, time.Duration) {
		cancel()
		probes.Wait()
		return len(all), slices.Max(longest)
	}
	c.t.Cleanup(func() { stop() })
	return stop
}

// verifyRecords requires that every acknowledged record can be read.
func (c *cluster) verifyRecords() {
	consumer := c.Client(kgo.ConsumeTopics(topic, "bulk"))
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	require.NotEmpty(c.t, c.acked)
	for len(c.acked) > 0 {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { delete(c.acked, string(r.Key)) })
		require.NoError(c.t, ctx.Err(), "%d acknowledged records are missing", len(c.acked))
	}
}

func (c *cluster) writeFile(name, text string) string {
	path := filepath.Join(c.Dir, name)
	require.NoError(c.t, os.WriteFile(path, []byte(text), 0o700))
	return path
}
