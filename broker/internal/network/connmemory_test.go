package network

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

func TestConnBudgetEvictsFromLargestHost(t *testing.T) {
	_, b := newConnBudgets(100 << 20)
	evicted := map[string]int{}
	open := func(host string, bytes int) {
		m := &connMemory{owner: connOwner{host: host}, createdAt: time.Now()}
		m.evict = func(error) { evicted[host]++; m.moveTo(nil) }
		m.moveTo(b)
		m.add(bytes)
		require.LessOrEqual(t, b.used.Load(), b.limit)
	}
	open("good", 1<<20)
	for range 1000 {
		open("flood", 64<<10)
		open("good", 1<<10)
	}
	require.Zero(t, evicted["good"])
	require.EqualValues(t, b.evictions.Load(), evicted["flood"])
	require.Zero(t, b.closing.Load())
}

func TestConnectionIsChargedWhileRequestIsPending(t *testing.T) {
	respond := make(chan struct{})
	h := startServer(t, func(_ context.Context, _ *handlers.Request, req kmsg.Request) handlers.Result {
		return handlers.Result{Async: func(context.Context) kmsg.Response { <-respond; return req.ResponseKind() }}
	}, func(g *ListenerGroup, _ *connectionQuotas) { g.handshakes, g.established = newConnBudgets(1 << 30) })
	awaitUsed := func(low, high int64) {
		require.Eventually(t, func() bool { n := h.group.established.used.Load(); return n >= low && n <= high }, 20*time.Second, time.Millisecond)
	}
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, &kmsg.DescribeGroupsRequest{Groups: make([]string, 500)}))
	require.NoError(t, err)
	awaitUsed(500*heldBytesPerElement, 1<<20)
	close(respond)
	awaitUsed(idleConnBytes, idleConnBytes)
	require.NoError(t, nc.Close())
	awaitUsed(0, 0)
	require.Zero(t, h.group.handshakes.used.Load())
}
