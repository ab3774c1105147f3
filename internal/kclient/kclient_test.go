package kclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testcluster"
)

func newClient(t *testing.T, seed string, opts ...kgo.Opt) *kgo.Client {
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
	resp, err := Send(t.Context(), client, kmsg.NewPtrMetadataRequest())
	require.NoError(t, err)
	for _, b := range resp.Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids
}

func TestSendAbandonsFrozenBroker(t *testing.T) {
	t.Parallel()
	client := newClient(t, "frozen:9092", freeze(t, "frozen:9092"), kgo.RequestTimeoutOverhead(frozenTimeout))
	req := kmsg.NewPtrDescribeClusterRequest()
	start := time.Now()
	_, err := Send(t.Context(), WithTimeout(client, 100*time.Millisecond), req)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "DescribeCluster request failed: no response within 100ms")
	require.ErrorIs(t, err, ErrTimeout)

	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(100*time.Millisecond, cancel)
	_, err = Send(ctx, WithTimeout(client, NoTimeout), req)
	require.ErrorIs(t, err, context.Canceled)
	require.Less(t, time.Since(start), frozenTimeout)
}

func TestEachBrokerReportsFrozenBrokerAndKeepsOtherResults(t *testing.T) {
	t.Parallel()
	c := testcluster.WithoutTasks().StartCluster(t, 3)
	client := newClient(t, c.Node(1).Addr, freeze(t, c.Node(2).Addr), kgo.RequestTimeoutOverhead(frozenTimeout))
	ids := brokerIDs(t, client)
	var started sync.WaitGroup
	started.Add(len(ids))
	start := time.Now()
	results, errs := EachBroker(t.Context(), client, ids, time.Second,
		func(ctx context.Context, id int32, broker kmsg.Requestor) (string, error) {
			started.Done()
			started.Wait() // The calls must run concurrently.
			if id != 2 {
				ctx = t.Context() // On a stalled host, a healthy broker can miss the timeout too.
			}
			broker = WithTimeout(broker, NoTimeout)
			configs, err := DescribeResource(ctx, broker, ConfigQuery{Resource: BrokerResource(id)})
			return configs.Values()["node.id"], err
		})
	require.Less(t, time.Since(start), frozenTimeout)
	require.Equal(t, map[int32]string{1: "1", 3: "3"}, results)
	require.Len(t, errs, 1)
	require.ErrorContains(t, errs[2], "DescribeConfigs request to broker 2 failed: no response")
}

func TestRequestsSurviveBrokerRestart(t *testing.T) {
	t.Parallel()
	c := testcluster.WithoutTasks().StartCluster(t, 1)
	// The requests must outlast a restart on a stalled host.
	client := newClient(t, c.Node(1).Addr, kgo.RetryTimeout(time.Minute))
	describe := func(ctx context.Context, to kmsg.Requestor) error {
		_, err := Send(ctx, WithTimeout(to, time.Minute), kmsg.NewPtrDescribeClusterRequest())
		return err
	}
	require.NoError(t, describe(t.Context(), Broker(client, 1)))
	c.KillNode(1)
	c.StartNode(1)
	require.NoError(t, describe(t.Context(), Broker(client, 1)), "the closed connection is replaced")

	c.KillNode(1)
	err := describe(t.Context(), Broker(client, 1))
	require.ErrorAs(t, err, new(*net.OpError), "Broker does not wait for a broker that is down")
	done := make(chan error, 2)
	go func() { done <- describe(t.Context(), RetryingBroker(client, 1)) }()
	go func() {
		done <- Retry(t.Context(), Policy{}, func(ctx context.Context) error {
			return describe(ctx, Broker(client, 1))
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
	b := testcluster.WithoutTasks().Start(t)
	for name, requestor := range map[string]func(*kgo.Client, int32) kmsg.Requestor{
		"once":     Broker,
		"retrying": RetryingBroker,
	} {
		// With a new client, each fault affects the first request on its connection.
		client := newClient(t, b.Addr)
		broker := requestor(client, brokerIDs(t, client)[0])
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}
		b.InjectFault(testcluster.Fault{API: "CreateTopics", Disconnect: "after", Times: 1})
		_, err := Send(t.Context(), broker, create)
		require.Error(t, err, "a second request would report TOPIC_ALREADY_EXISTS")

		b.InjectFault(testcluster.Fault{API: "DescribeCluster", Disconnect: "after", Times: 1})
		_, err = Send(t.Context(), broker, kmsg.NewPtrDescribeClusterRequest())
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
	b := testcluster.WithoutTasks().Start(t)
	to := &countingRequestor{Requestor: newClient(t, b.Addr)}
	const key, invalid = "consumer.session.timeout.ms", 700
	var changes []ConfigChange
	var queries []ConfigQuery
	for i := range 2*maxResourcesPerRequest + 1 {
		group := GroupResource(fmt.Sprint("g", i))
		changes = append(changes, ConfigChange{group, []ConfigOp{SetConfig(key, new(fmt.Sprint(50_000+i)))}})
		queries = append(queries, ConfigQuery{Resource: group})
	}
	changes[invalid].Ops[0].Value = new("soon")
	errs, err := AlterConfigs(t.Context(), to, false, changes...)
	require.NoError(t, err)
	require.EqualValues(t, 3, to.requests.Swap(0))
	require.ErrorIs(t, errs[invalid], kerr.InvalidConfig)
	require.ErrorContains(t, errs[invalid], "soon", "the broker's message is kept")

	results, err := DescribeConfigs(t.Context(), to, append(queries, ConfigQuery{
		Resource: TopicResource("missing"),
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

	require.NoError(t, AlterResource(t.Context(), to, ConfigChange{
		queries[0].Resource, []ConfigOp{SetConfig(key, nil)},
	}))
	configs, err := DescribeResource(t.Context(), to, queries[0])
	require.NoError(t, err)
	require.Empty(t, configs.Overrides())
	require.Equal(t, "45000", configs.Values()[key])
}

func TestBatchLimitsOperationsButNeverSplitsResource(t *testing.T) {
	large := ConfigChange{Ops: make([]ConfigOp, maxOpsPerRequest+1)}
	half := ConfigChange{Ops: make([]ConfigOp, maxOpsPerRequest/2)}
	require.Len(t, nextBatch([]ConfigChange{large, half}), 1)
	require.Len(t, nextBatch([]ConfigChange{half, half, half}), 2)
}

func TestResponseErrorKeepsCodeAndMessage(t *testing.T) {
	require.NoError(t, ResponseError(0, new("ignored")))
	require.Same(t, kerr.InvalidConfig, ResponseError(kerr.InvalidConfig.Code, nil))
	require.Same(t, kerr.InvalidConfig, ResponseError(kerr.InvalidConfig.Code, new("")))
	err := ResponseError(kerr.InvalidConfig.Code, new("too large"))
	require.ErrorIs(t, err, kerr.InvalidConfig)
	require.EqualError(t, err, "INVALID_CONFIG: too large")
	require.Same(t, io.EOF, WithMessage(io.EOF, "ignored"))
}

func TestPolicyClassifiesErrors(t *testing.T) {
	own := errors.New("own")
	p := Policy{Retriable: []error{kerr.TopicAlreadyExists}, Permanent: []error{own}}
	for err, permanent := range map[error]bool{
		io.EOF: false, context.DeadlineExceeded: false, kerr.NotController: false, kerr.BrokerNotAvailable: false,
		kerr.TopicAlreadyExists: false, kerr.InvalidConfig: true, kgo.ErrClientClosed: true, own: true,
	} {
		require.Equal(t, permanent, p.IsPermanent(fmt.Errorf("wrapped: %w", err)), err)
	}
	require.False(t, p.IsPermanent(nil))
	require.False(t, IsRetriable(io.EOF), "the request may have taken effect")
}

func TestRetryStopsAtEachLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := func(p Policy, err error) (attempts int, elapsed time.Duration) {
			start := time.Now()
			require.Equal(t, err, Retry(t.Context(), p, func(context.Context) error { attempts++; return err }))
			return attempts, time.Since(start)
		}
		attempts, _ := run(Policy{}, kerr.InvalidConfig)
		require.Equal(t, 1, attempts)
		attempts, _ = run(Policy{RetryIf: func(err error) bool { return IsRetriable(err) }}, io.EOF)
		require.Equal(t, 1, attempts)
		attempts, elapsed := run(Policy{MaxAttempts: 4, MaxBackoff: 300 * time.Millisecond}, io.EOF)
		require.Equal(t, 4, attempts)
		require.Equal(t, 600*time.Millisecond, elapsed)
		_, elapsed = run(Policy{MaxElapsed: time.Second}, io.EOF)
		require.Equal(t, 1500*time.Millisecond, elapsed)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts = 0
		err := Retry(ctx, Policy{}, func(ctx context.Context) error {
			if attempts++; attempts == 1 {
				return kerr.NotController
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(t, err, kerr.NotController, "the deadline does not hide the cause")
	})
}
