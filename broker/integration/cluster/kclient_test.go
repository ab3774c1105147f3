package cluster

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testcluster"
)

func newSeededClient(t *testing.T, seed string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seed), kgo.DisableClientMetrics())...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// freeze makes the broker at address look like a stopped process: the kernel completes the TCP
// handshake, but nothing reads the connection.
func freeze(t *testing.T, address string) kgo.Opt {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	return kgo.Dialer(func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == address {
			to = listener.Addr().String()
		}
		return new(net.Dialer).DialContext(ctx, network, to)
	})
}

// frozenTimeout is how long franz-go alone waits for a frozen broker in these tests.
const frozenTimeout = 2 * time.Minute

func brokerIDs(t *testing.T, client *kgo.Client) (ids []int32) {
	t.Helper()
	resp, err := kclient.Send(t.Context(), client, kmsg.NewPtrMetadataRequest())
	require.NoError(t, err)
	for _, b := range resp.Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids
}

func TestSendAbandonsFrozenBroker(t *testing.T) {
	t.Parallel()
	client := newSeededClient(t, "frozen:9092", freeze(t, "frozen:9092"), kgo.RequestTimeoutOverhead(frozenTimeout))
	req := kmsg.NewPtrDescribeClusterRequest()
	start := time.Now()
	_, err := kclient.Send(t.Context(), kclient.WithTimeout(client, 100*time.Millisecond), req)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "DescribeCluster request failed: no response within 100ms")
	require.ErrorIs(t, err, kclient.ErrTimeout)

	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(100*time.Millisecond, cancel)
	_, err = kclient.Send(ctx, kclient.WithTimeout(client, kclient.NoTimeout), req)
	require.ErrorIs(t, err, context.Canceled)
	require.Less(t, time.Since(start), frozenTimeout)
}

func TestEachBrokerReportsFrozenBrokerAndKeepsOtherResults(t *testing.T) {
	t.Parallel()
	c := testcluster.WithoutTasksOrFsync().StartCluster(t, 3)
	client := newSeededClient(t, c.Node(1).Addr, freeze(t, c.Node(2).Addr), kgo.RequestTimeoutOverhead(frozenTimeout))
	ids := brokerIDs(t, client)
	var started sync.WaitGroup
	started.Add(len(ids))
	start := time.Now()
	results, errs := kclient.EachBroker(t.Context(), client, ids, time.Second,
		func(ctx context.Context, id int32, broker kmsg.Requestor) (string, error) {
			started.Done()
			started.Wait() // The calls must run concurrently.
			if id != 2 {
				ctx = t.Context() // On a stalled host, a healthy broker can miss the timeout too.
			}
			broker = kclient.WithTimeout(broker, kclient.NoTimeout)
			configs, err := kclient.DescribeResource(ctx, broker,
				kclient.ConfigQuery{Resource: kclient.BrokerResource(id)})
			return configs.Values()["node.id"], err
		})
	require.Less(t, time.Since(start), frozenTimeout)
	require.Equal(t, map[int32]string{1: "1", 3: "3"}, results)
	require.Len(t, errs, 1)
	require.ErrorContains(t, errs[2], "DescribeConfigs request to broker 2 failed: no response")
}

func TestRequestsSurviveBrokerRestart(t *testing.T) {
	t.Parallel()
	c := testcluster.WithoutTasksOrFsync().StartCluster(t, 1)
	// The requests must outlast a restart on a stalled host.
	client := newSeededClient(t, c.Node(1).Addr, kgo.RetryTimeout(time.Minute))
	describe := func(ctx context.Context, to kmsg.Requestor) error {
		_, err := kclient.Send(ctx, kclient.WithTimeout(to, time.Minute), kmsg.NewPtrDescribeClusterRequest())
		return err
	}
	require.NoError(t, describe(t.Context(), kclient.Broker(client, 1)))
	c.KillNode(1)
	c.StartNode(1)
	require.NoError(t, describe(t.Context(), kclient.Broker(client, 1)), "the closed connection is replaced")

	c.KillNode(1)
	err := describe(t.Context(), kclient.Broker(client, 1))
	require.ErrorAs(t, err, new(*net.OpError), "Broker does not wait for a broker that is down")
	done := make(chan error, 2)
	go func() { done <- describe(t.Context(), kclient.RetryingBroker(client, 1)) }()
	go func() {
		done <- kclient.Retry(t.Context(), kclient.Policy{}, func(ctx context.Context) error {
			return describe(ctx, kclient.Broker(client, 1))
		})
	}()
	time.Sleep(200 * time.Millisecond)
	require.Empty(t, done)
	c.StartNode(1)
	require.NoError(t, <-done)
	require.NoError(t, <-done)
}

func TestOnlyIdempotentRequestsAreResent(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(t)
	for name, requestor := range map[string]func(*kgo.Client, int32) kmsg.Requestor{
		"once":     kclient.Broker,
		"retrying": kclient.RetryingBroker,
	} {
		// With a new client, each fault affects the first request on its connection.
		client := newSeededClient(t, b.Addr)
		broker := requestor(client, brokerIDs(t, client)[0])
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}
		b.InjectFault(testcluster.Fault{API: "CreateTopics", Disconnect: "after", Times: 1})
		_, err := kclient.Send(t.Context(), broker, create)
		require.Error(t, err, "a second request would report TOPIC_ALREADY_EXISTS")

		b.InjectFault(testcluster.Fault{API: "DescribeCluster", Disconnect: "after", Times: 1})
		_, err = kclient.Send(t.Context(), broker, kmsg.NewPtrDescribeClusterRequest())
		require.NoError(t, err)
	}
}

// countingRequestor counts the requests that it forwards.
type countingRequestor struct {
	kmsg.Requestor
	requests atomic.Int32
}

func (c *countingRequestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	c.requests.Add(1)
	return c.Requestor.Request(ctx, req)
}

func TestConfigRequestsAreBatchedAndKeepOrder(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(t)
	to := &countingRequestor{Requestor: newSeededClient(t, b.Addr)}
	const maxResourcesPerRequest = 500 // As in package kclient.
	const key, invalid = "consumer.session.timeout.ms", 700
	var changes []kclient.ConfigChange
	var queries []kclient.ConfigQuery
	for i := range 2*maxResourcesPerRequest + 1 {
		group := kclient.GroupResource(fmt.Sprint("g", i))
		changes = append(changes, kclient.ConfigChange{
			Resource: group, Ops: []kclient.ConfigOp{kclient.SetConfig(key, new(fmt.Sprint(50_000+i)))},
		})
		queries = append(queries, kclient.ConfigQuery{Resource: group})
	}
	changes[invalid].Ops[0].Value = new("soon")
	errs, err := kclient.AlterConfigs(t.Context(), to, false, changes...)
	require.NoError(t, err)
	require.EqualValues(t, 3, to.requests.Swap(0))
	require.ErrorIs(t, errs[invalid], kerr.InvalidConfig)
	require.ErrorContains(t, errs[invalid], "soon", "the broker's message is kept")

	results, err := kclient.DescribeConfigs(t.Context(), to, append(queries, kclient.ConfigQuery{
		Resource: kclient.TopicResource("missing"),
	})...)
	require.NoError(t, err)
	require.EqualValues(t, 3, to.requests.Load())
	for i := range queries {
		if i == invalid {
			require.Empty(t, results[i].Overrides())
			continue
		}
		require.NoError(t, errs[i])
		require.Equal(t, map[string]*string{key: changes[i].Ops[0].Value}, results[i].Overrides())
	}
	require.ErrorIs(t, results[len(queries)].Err, kerr.UnknownTopicOrPartition)

	require.NoError(t, kclient.AlterResource(t.Context(), to, kclient.ConfigChange{
		Resource: queries[0].Resource, Ops: []kclient.ConfigOp{kclient.SetConfig(key, nil)},
	}))
	configs, err := kclient.DescribeResource(t.Context(), to, queries[0])
	require.NoError(t, err)
	require.Empty(t, configs.Overrides())
	require.Equal(t, "45000", configs.Values()[key])
}
