package api

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/protocol"
)

// sendJoin sends the JoinGroup request of a new member on a new connection. Its timeouts outlast the test.
func sendJoin(t *testing.T, b *testcluster.Broker, group string) rawClient {
	t.Helper()
	admin := kadm.NewClient(testclient.New(t, b.Addr))
	_, err := admin.FetchOffsets(t.Context(), group) // It retries until the coordinator has loaded.
	require.NoError(t, err)
	c := dialRawClient(t, b.Addr)
	c.send(&kmsg.JoinGroupRequest{
		Version: 3, Group: group, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	})
	return c
}

// awaitMembers waits until a classic group has the given numbers of members and of disconnected members.
func awaitMembers(t *testing.T, b *testcluster.Broker, group string, total, disconnected int) {
	t.Helper()
	c := &protocol.Client{Address: b.Addr}
	defer c.Close()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		resp, err := c.Do(t.Context(), &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}})
		require.NoError(collect, err)
		require.Len(collect, resp.(*kmsg.DescribeGroupsResponse).Groups[0].Members, total)

		req := &kmsg.DescribeGroupsRequest{Version: 5}
		privatetag.DisconnectedMembers.Request().Set(&req.UnknownTags, group)
		resp, err = c.Do(t.Context(), req)
		require.NoError(collect, err)
		tags := &resp.(*kmsg.DescribeGroupsResponse).UnknownTags
		members, ok, err := privatetag.DisconnectedMembers.Response().Get(tags)
		require.NoError(collect, err)
		require.True(collect, ok)
		require.Len(collect, members, disconnected)
	}, time.Minute, 10*time.Millisecond)
}

func TestMemberIsDisconnectedOnlyIfItsClientClosesTheConnection(t *testing.T) {
	t.Parallel()
	b := starter().Start(t)
	rejected := sendJoin(t, b, "g")
	rejected.readFrame()
	_, err := rejected.Write([]byte{0, 0, 0, 0})
	require.NoError(t, err)
	rejected.requireClosed("the frame is invalid")

	// These clients close their connections while their requests wait for the first member.
	for i, linger := range []int{-1, 0} { // Close with FIN, then with RST.
		killed := sendJoin(t, b, "g")
		awaitMembers(t, b, "g", 2+i, i)
		require.NoError(t, killed.Conn.(*net.TCPConn).SetLinger(linger))
		require.NoError(t, killed.Close())
		awaitMembers(t, b, "g", 2+i, 1+i)
	}
}

// flakyNetwork is a client's dialer. While it is down, the client has no connections.
type flakyNetwork struct {
	mu     sync.Mutex
	isDown bool
	conns  []net.Conn
}

func (n *flakyNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isDown {
		return nil, &net.OpError{Op: "dial", Err: errors.New("the network is down")}
	}
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		n.conns = append(n.conns, c)
	}
	return c, err
}

func (n *flakyNetwork) setDown(isDown bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isDown = isDown
	for _, c := range n.conns {
		_ = c.Close()
	}
}

func TestLiveClientRejoinsAfterDisconnectTimeout(t *testing.T) {
	t.Parallel()
	for name, protocolOpts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := starter().Start(t,
				"group.consumer.session.timeout.ms=600000", "group.consumer.max.session.timeout.ms=600000")
			b.CreateTopic("t", 1)
			client := testclient.New(t, b.Addr)
			testclient.SetConfig(t, client, kmsg.ConfigResourceTypeBroker, "",
				"minikafka.group.disconnect.timeout.ms", "50")
			var network flakyNetwork
			consumer, err := kgo.NewClient(append(protocolOpts,
				kgo.SeedBrokers(b.Addr), kgo.Dialer(network.dial), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
				kgo.SessionTimeout(10*time.Minute), kgo.HeartbeatInterval(50*time.Millisecond),
				kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
				kgo.MetadataMinAge(20*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond))...)
			require.NoError(t, err)
			defer consumer.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			awaitGroup := func(state string) {
				require.EventuallyWithT(t, func(collect *assert.CollectT) {
					groups, err := kadm.NewClient(client).ListGroupsByType(ctx, []string{name})
					require.NoError(collect, err)
					require.Equal(collect, state, groups["g"].State)
				}, time.Minute, 10*time.Millisecond)
			}
			awaitGroup("Stable")
			network.setDown(true)
			awaitGroup("Empty")
			network.setDown(false)
			awaitGroup("Stable")
			b.Seed("t", "after")
			for consumer.PollFetches(ctx).NumRecords() == 0 {
				require.NoError(t, ctx.Err())
			}
		})
	}
}
