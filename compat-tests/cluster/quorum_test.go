package cluster

import (
	"bytes"
	"context"
	"errors"
	"flag"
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

	"minikafka/compat-tests/brokerproc"
)

var active = flag.Bool("active", false, "in a quorum the active controller fails each time, not any node")

// activeController is the index of the node that leads the quorum.
func activeController(t *testing.T, client *kgo.Client) int {
	t.Helper()
	req, partition := kmsg.NewPtrDescribeQuorumRequest(), kmsg.NewDescribeQuorumRequestTopicPartition()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
	return int(resp.Topics[0].Partitions[0].LeaderID) - 1
}

// decrees are changes of metadata, one after the other, and what has to be true of them afterwards.
type decrees struct {
	admin *kadm.Client

	mu    sync.Mutex
	made  map[string]kadm.TopicID // acknowledged, and not deleted since
	gone  map[string]bool         // whose deletion was acknowledged
	level int                     // of the configuration that rises, as acknowledged
	last  time.Time
	pause time.Duration // the longest since it was asked
	total int
}

func (d *decrees) run(ctx context.Context) error {
	for n := 0; ctx.Err() == nil; n++ {
		if err := d.one(context.WithoutCancel(ctx), n); err != nil {
			return err
		}
		d.mu.Lock()
		now := time.Now()
		d.pause, d.last = max(d.pause, now.Sub(d.last)), now
		d.total++
		d.mu.Unlock()
	}
	return nil
}

func (d *decrees) takePause() (pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	pause, d.pause, d.last = max(d.pause, time.Since(d.last)), 0, time.Now()
	return pause
}

func (d *decrees) one(ctx context.Context, n int) error {
	name := "m" + strconv.Itoa(n/3)
	switch n % 3 {
	case 0:
		return d.create(ctx, name)
	case 1:
		return d.raise(ctx, n)
	}
	if n%2 == 0 {
		return nil
	}
	return d.remove(ctx, name)
}

// again says that a change may or may not have been made: it is asked for once more.
func again(err error) bool {
	return err != nil && (kerr.IsRetriable(err) || errors.Is(err, kerr.InvalidReplicationFactor) || // a broker that is stopping gets none
		!errors.As(err, new(*kerr.Error)))
}

func (d *decrees) create(ctx context.Context, name string) error {
	for {
		resp, err := d.admin.CreateTopic(ctx, 1, 3, nil, name)
		switch {
		case again(err):
			continue
		case errors.Is(err, kerr.TopicAlreadyExists): // by a request whose answer was lost
			topics, err := d.admin.ListTopics(ctx, name)
			if err != nil || topics[name].Err != nil {
				continue
			}
			resp.ID = topics[name].ID
		case err != nil:
			return fmt.Errorf("creating %s: %w", name, err)
		}
		d.mu.Lock()
		d.made[name] = resp.ID
		d.mu.Unlock()
		return nil
	}
}

func (d *decrees) remove(ctx context.Context, name string) error {
	for {
		resp, err := d.admin.DeleteTopics(ctx, name)
		if err == nil {
			err = resp[name].Err
		}
		if again(err) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			continue
		}
		if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return fmt.Errorf("deleting %s: %w", name, err)
		}
		d.mu.Lock()
		delete(d.made, name)
		d.gone[name] = true
		d.mu.Unlock()
		return nil
	}
}

const rising = "retention.ms"

func (d *decrees) raise(ctx context.Context, to int) error {
	value := strconv.Itoa(1_000_000_000 + to)
	for {
		resp, err := d.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: rising, Value: &value}}, "t")
		if err == nil {
			err = resp[0].Err
		}
		if again(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("setting %s: %w", rising, err)
		}
		d.mu.Lock()
		d.level = to
		d.mu.Unlock()
		return nil
	}
}

// check asks each node for all that was acknowledged.
func (d *decrees) check(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	// Changes do not wait for a node that is paused, and the last fault may have been that. Who has this change has read all before it.
	require.NoError(t, d.raise(t.Context(), d.level+1))
	for i, node := range nodes {
		client := newClient(t, []string{node.Addr})
		require.Eventually(t, func() bool {
			return levelAt(t.Context(), client.SeedBrokers()[0]) == strconv.Itoa(1_000_000_000+d.level)
		},
			10*time.Second, 10*time.Millisecond, "node %d does not catch up", i+1)
	}
	for i, node := range nodes {
		admin := kadm.NewClient(newClient(t, []string{node.Addr}))
		topics, err := admin.ListTopics(t.Context())
		require.NoError(t, err)
		for _, name := range slices.Sorted(maps.Keys(d.made)) {
			require.Equal(t, d.made[name], topics[name].ID, "node %d: topic %s", i+1, name)
		}
		for name := range d.gone {
			require.NotContains(t, topics, name, "node %d", i+1)
		}
		configs, err := admin.DescribeTopicConfigs(t.Context(), "t")
		require.NoError(t, err)
		found := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == rising })
		require.Equal(t, strconv.Itoa(1_000_000_000+d.level), *configs[0].Configs[found].Value, "node %d", i+1)
	}
}

// levelAt is what one node knows of the configuration that rises; "": it does not say.
func levelAt(ctx context.Context, node kmsg.Requestor) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{rising}}}
	resp, err := req.RequestWith(ctx, node)
	if err != nil || len(resp.Resources[0].Configs) != 1 {
		return ""
	}
	return *resp.Resources[0].Configs[0].Value
}

// sameLogs compares the metadata logs of stopped nodes, where they have the same segments.
func sameLogs(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	compared := 0
	logs, err := filepath.Glob(filepath.Join(nodes[0].Dir, "data", "__cluster_metadata-0", "*.log"))
	require.NoError(t, err)
	for _, path := range logs {
		first, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, node := range nodes[1:] {
			other, err := os.ReadFile(filepath.Join(node.Dir, "data", "__cluster_metadata-0", filepath.Base(path)))
			if errors.Is(err, os.ErrNotExist) {
				continue // it rolled elsewhere
			}
			require.NoError(t, err)
			n := min(len(first), len(other))
			require.True(t, bytes.Equal(first[:n], other[:n]), "%s of %s and %s", filepath.Base(path), nodes[0].Dir, node.Dir)
			compared += n
		}
	}
	require.Positive(t, compared)
	t.Logf("%d bytes of the metadata logs are the same", compared)
}

// Any node may fail, the active controller as well as the others: what was acknowledged of records and of metadata is there.
func TestMetadataIsOneWhileControllersFail(t *testing.T) {
	random := randomFaults(t, 1)
	began := time.Now()
	nodes := brokerproc.StartQuorum(t, 3)
	t.Logf("from exec to three nodes that answer: %v", time.Since(began).Round(time.Millisecond))
	l := startLoad(t, nodes)
	t.Logf("to records on all of them: %v", time.Since(began).Round(time.Millisecond))
	quick := kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }) // the cluster is measured, not the client's pauses
	d := &decrees{admin: kadm.NewClient(newClient(t, l.addrs, quick)), made: map[string]kadm.TopicID{}, gone: map[string]bool{}, last: time.Now()}
	ctx, stop := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() { failed <- d.run(ctx) }()
	consumer := follow(ctx, l)
	records, polls, decisions := pauses{}, pauses{}, pauses{}
	for i := range *faults {
		f, victim := kind(i), random.IntN(len(nodes))
		if *active {
			victim = activeController(t, l.producers[0].client)
		}
		d.takePause()
		noticed := l.notice(f, nodes[victim])
		records[f.name] = append(records[f.name], noticed)
		polls[f.name] = append(polls[f.name], consumer.takePause(t))
		decisions[f.name] = append(decisions[f.name], d.takePause())
		t.Logf("%s of node %d: no record for %v, no change of metadata for %v", f.name, victim+1, noticed.Round(time.Millisecond),
			decisions[f.name][len(decisions[f.name])-1].Round(time.Millisecond))
	}
	troubles := consumer.troubles.Load()
	stop()
	require.NoError(t, <-failed)
	l.end()
	d.check(t, nodes)
	records.log(t)
	t.Logf("the same for a group's consumer, which had %d errors and rebalances:", troubles)
	polls.log(t)
	t.Logf("%d changes of metadata, all there; the same for them:", d.total)
	decisions.log(t)
	for _, node := range nodes {
		require.NoError(t, node.Kill())
	}
	sameLogs(t, nodes)
}
