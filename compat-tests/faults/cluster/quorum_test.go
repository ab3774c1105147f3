package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// activeController returns the index of the node that leads the metadata quorum.
func activeController(t *testing.T, client *kgo.Client) (index int) {
	t.Helper()
	req, partition := kmsg.NewPtrDescribeQuorumRequest(), kmsg.NewDescribeQuorumRequestTopicPartition()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{partition},
	}}
	brokerproc.Await(t, waitTimeout, "an active controller", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		index = int(resp.Topics[0].Partitions[0].LeaderID) - 1
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return index
}

// adminWorkload changes metadata sequentially and tracks the acknowledged state.
type adminWorkload struct {
	admin *kadm.Client

	mu       sync.Mutex
	created  map[string]kadm.TopicID // topics that must exist
	deleted  map[string]bool         // topics that must not exist
	counter  int                     // last acknowledged counter stored in counterConfig
	lastAck  time.Time
	maxPause time.Duration // longest gap between changes since resetMaxPause
	total    int
}

func (d *adminWorkload) run(ctx context.Context) error {
	for n := 0; ctx.Err() == nil; n++ {
		if err := d.applyChange(context.WithoutCancel(ctx), n); err != nil {
			return err
		}
		d.mu.Lock()
		now := time.Now()
		d.maxPause, d.lastAck = max(d.maxPause, now.Sub(d.lastAck)), now
		d.total++
		d.mu.Unlock()
	}
	return nil
}

func (d *adminWorkload) resetMaxPause() (pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	pause, d.maxPause, d.lastAck = max(d.maxPause, time.Since(d.lastAck)), 0, time.Now()
	return pause
}

func (d *adminWorkload) applyChange(ctx context.Context, n int) error {
	name := "m" + strconv.Itoa(n/3)
	switch n % 3 {
	case 0:
		return d.createTopic(ctx, name)
	case 1:
		return d.setCounterConfig(ctx, n)
	}
	if n%2 == 0 {
		return nil
	}
	return d.deleteTopic(ctx, name)
}

// shouldRetry reports whether err is transient or leaves the outcome of a change unknown.
func shouldRetry(err error) bool {
	// A stopping broker gets no replicas.
	return err != nil && (kerr.IsRetriable(err) || errors.Is(err, kerr.InvalidReplicationFactor) ||
		!errors.As(err, new(*kerr.Error)))
}

func (d *adminWorkload) createTopic(ctx context.Context, name string) error {
	for {
		resp, err := d.admin.CreateTopic(ctx, 1, 3, nil, name)
		switch {
		case shouldRetry(err):
			continue
		case errors.Is(err, kerr.TopicAlreadyExists):
			// An earlier attempt succeeded, but its response was lost.
			topics, err := d.admin.ListTopics(ctx, name)
			if err != nil || topics[name].Err != nil {
				continue
			}
			resp.ID = topics[name].ID
		case err != nil:
			return fmt.Errorf("creating %s: %w", name, err)
		}
		d.mu.Lock()
		d.created[name] = resp.ID
		d.mu.Unlock()
		return nil
	}
}

func (d *adminWorkload) deleteTopic(ctx context.Context, name string) error {
	for {
		resp, err := d.admin.DeleteTopics(ctx, name)
		if err == nil {
			err = resp[name].Err
		}
		if shouldRetry(err) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			continue
		}
		if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return fmt.Errorf("deleting %s: %w", name, err)
		}
		d.mu.Lock()
		delete(d.created, name)
		d.deleted[name] = true
		d.mu.Unlock()
		return nil
	}
}

const counterConfig = "retention.ms"

func (d *adminWorkload) setCounterConfig(ctx context.Context, to int) error {
	value := strconv.Itoa(1_000_000_000 + to)
	for {
		resp, err := d.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{
			Op:    kadm.SetConfig,
			Name:  counterConfig,
			Value: &value,
		}}, "t")
		if err == nil {
			err = resp[0].Err
		}
		if shouldRetry(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("setting %s: %w", counterConfig, err)
		}
		d.mu.Lock()
		d.counter = to
		d.mu.Unlock()
		return nil
	}
}

// verify checks that every node reflects all acknowledged changes.
func (d *adminWorkload) verify(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	// A recently paused node may lag. Use one more change as a barrier: a node that has applied it
	// has applied all earlier changes.
	require.NoError(t, d.setCounterConfig(t.Context(), d.counter+1))
	for i, node := range nodes {
		client := newClient(t, []string{node.Addr})
		require.Eventually(t, func() bool {
			return describeCounterConfig(t.Context(), client.SeedBrokers()[0]) == strconv.Itoa(1_000_000_000+d.counter)
		},
			waitTimeout, 10*time.Millisecond, "node %d did not catch up", i+1)
	}
	for i, node := range nodes {
		admin := kadm.NewClient(newClient(t, []string{node.Addr}))
		topics, err := admin.ListTopics(t.Context())
		require.NoError(t, err)
		for _, name := range slices.Sorted(maps.Keys(d.created)) {
			require.Equal(t, d.created[name], topics[name].ID, "node %d: topic %s", i+1, name)
		}
		for name := range d.deleted {
			require.NotContains(t, topics, name, "node %d", i+1)
		}
		configs, err := admin.DescribeTopicConfigs(t.Context(), "t")
		require.NoError(t, err)
		found := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == counterConfig })
		require.Equal(t, strconv.Itoa(1_000_000_000+d.counter), *configs[0].Configs[found].Value, "node %d", i+1)
	}
}

// describeCounterConfig returns one node's value of counterConfig, or "" if the request fails.
func describeCounterConfig(ctx context.Context, node kmsg.Requestor) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: "t",
		ConfigNames:  []string{counterConfig},
	}}
	resp, err := req.RequestWith(ctx, node)
	if err != nil || len(resp.Resources[0].Configs) != 1 {
		return ""
	}
	return *resp.Resources[0].Configs[0].Value
}

// requireIdenticalMetadataLogs compares the metadata batches that any two of the stopped nodes have at the same offset.
// Their segments differ, because a node that has fetched a snapshot starts its log there.
func requireIdenticalMetadataLogs(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	compared := 0
	earlier := map[uint64][]byte{}
	for _, node := range nodes {
		for offset, batch := range readMetadataBatches(t, node) {
			if other, found := earlier[offset]; found {
				require.True(t, bytes.Equal(other, batch), "the batch at offset %d differs in %s", offset, node.Dir)
				compared += len(batch)
			}
			earlier[offset] = batch
		}
	}
	require.Positive(t, compared)
	t.Logf("%d bytes of the metadata logs are identical", compared)
}

// readMetadataBatches returns the complete batches of a stopped node's metadata log by base offset.
func readMetadataBatches(t *testing.T, node *brokerproc.Broker) map[uint64][]byte {
	t.Helper()
	const offsetBytes, prefixBytes = 8, 12 // A batch starts with its base offset and its remaining length.
	logs, err := filepath.Glob(filepath.Join(node.Dir, "data", "__cluster_metadata-0", "*.log"))
	require.NoError(t, err)
	batches := map[uint64][]byte{}
	for _, path := range logs {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		for len(data) >= prefixBytes {
			size := prefixBytes + int(binary.BigEndian.Uint32(data[offsetBytes:]))
			if size > len(data) {
				break // The node was killed during an append.
			}
			batches[binary.BigEndian.Uint64(data)] = data[:size]
			data = data[size:]
		}
	}
	return batches
}

// Acknowledged records and metadata changes must survive the failure of any node, including the
// active controller.
func TestMetadataStaysConsistentWhileControllersFail(t *testing.T) {
	checkControllerFaults(t, faultCount, false)
}

func TestMetadataStaysConsistentWhileActiveControllerIsKilled(t *testing.T) {
	checkControllerFaults(t, testtier.Size{CI: 6, Endurance: 100}.Get(t), true)
}

// checkControllerFaults applies each kind of fault to random nodes, or kills only the active controller.
func checkControllerFaults(t *testing.T, faults int, killsActive bool) {
	rng := newSeededRand(t, 1)
	start := time.Now()
	// With the default timeouts, a SIGSTOP fault would end before it causes an election.
	nodes := brokerproc.StartCluster(t, brokerproc.CombinedNodes(
		brokerproc.MiniKafka, 3, "controller.quorum.fetch.timeout.ms=500", "controller.quorum.election.timeout.ms=500",
	)).Nodes
	t.Logf("time from exec until three nodes respond: %v", time.Since(start).Round(time.Millisecond))
	l := startWorkload(t, nodes)
	t.Logf("time from exec until records are replicated: %v", time.Since(start).Round(time.Millisecond))
	// Keep client backoff out of the measurement.
	quick := kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })
	d := &adminWorkload{
		admin:   kadm.NewClient(newClient(t, l.addrs, quick)),
		created: map[string]kadm.TopicID{},
		deleted: map[string]bool{},
		lastAck: time.Now(),
	}
	ctx, stop := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() { failed <- d.run(ctx) }()
	consumer := startGroupConsumer(ctx, l)
	records, polls, adminPauses := pausesByFault{}, pausesByFault{}, pausesByFault{}
	for i := range faults {
		f, victim := faultForRound(i), rng.IntN(len(nodes))
		if killsActive {
			f = brokerFaults[0]
			victim = activeController(t, l.producers[0].client)
		}
		d.resetMaxPause()
		observed := l.measureFault(f, nodes[victim])
		records[f.name] = append(records[f.name], observed)
		polls[f.name] = append(polls[f.name], consumer.resetMaxPause(t))
		adminPauses[f.name] = append(adminPauses[f.name], d.resetMaxPause())
		t.Logf("%s of node %d: produce paused for %v, metadata changes paused for %v",
			f.name, victim+1, observed.Round(time.Millisecond),
			adminPauses[f.name][len(adminPauses[f.name])-1].Round(time.Millisecond))
	}
	disruptions := consumer.disruptions.Load()
	stop()
	require.NoError(t, <-failed)
	l.stopAndVerify()
	d.verify(t, nodes)
	records.log(t)
	t.Logf("consumer pauses (%d errors and rebalances):", disruptions)
	polls.log(t)
	t.Logf("metadata change pauses (%d changes verified):", d.total)
	adminPauses.log(t)
	for _, node := range nodes {
		require.NoError(t, node.Kill())
	}
	requireIdenticalMetadataLogs(t, nodes)
}
