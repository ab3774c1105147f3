package network

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

func TestConnectionsOverTheAddressLimitAreRefused(t *testing.T) {
	h := serve(t, empty, func(_ *ListenerGroup, g *gate) { g.maxPerIP = func(string) int { return 2 } })
	a, b := h.dial(), h.dial()
	const refused = 20
	for range refused {
		requireClosed(t, h.dial())
	}
	require.Less(t, strings.Count(h.log.String(), "max.connections.per.ip"), refused/2, "nobody fills the disk by knocking")
	require.NoError(t, a.Close())
	require.Eventually(t, func() bool { return h.srv.counts.Connections.Load() == 1 }, 5*time.Second, time.Millisecond)
	c := h.dial()
	for _, nc := range []net.Conn{b, c} {
		_, err := nc.Write(request(1, metadataRequest()))
		require.NoError(t, err)
		answerOf(t, nc)
	}
	require.Contains(t, h.log.String(), "max.connections.per.ip")
}

func TestConnectionsOverTheLimitWaitUntilOneEnds(t *testing.T) {
	h := serve(t, empty, func(_ *ListenerGroup, g *gate) { g.max = func() int { return 1 } })
	first, second := h.dial(), h.dial()
	_, err := second.Write(request(1, metadataRequest()))
	require.NoError(t, err)
	require.NoError(t, second.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	_, err = second.Read(make([]byte, 1))
	require.ErrorContains(t, err, "timeout")
	require.NoError(t, first.Close())
	require.NoError(t, second.SetReadDeadline(time.Now().Add(5*time.Second)))
	answerOf(t, second)
}

func TestClientsThatFillTheBrokerLeaveRoomForNodes(t *testing.T) {
	g := newGate(func() int { return 1 }, func(string) int { return 10 })
	g.reserve = 1
	ended, end := context.WithCancel(t.Context())
	end()
	require.True(t, g.enter(ended, "client", false))
	require.False(t, g.enter(ended, "client", false))
	require.True(t, g.enter(ended, "node", true))
	require.False(t, g.enter(ended, "node", true), "the reserve has an end")
}

func TestSomeAddressesMayHaveAnotherNumberOfConnections(t *testing.T) {
	var out strings.Builder
	limits := &addressLimits{log: slog.New(slog.NewTextHandler(&out, nil))}
	const text = "localhost:3, 10.0.0.1:5,[2001:db8:0::1]:7,10.0.0.2"
	for ip, want := range map[string]int{"127.0.0.1": 3, "10.0.0.1": 5, "2001:db8::1": 7} {
		most, ok := limits.of(ip, text)
		require.True(t, ok, ip)
		require.Equal(t, want, most, ip)
	}
	_, ok := limits.of("10.0.0.2", text)
	require.False(t, ok)
	require.Contains(t, out.String(), "entry=10.0.0.2")
	most, _ := limits.of("10.0.0.2", "10.0.0.2:0")
	require.Zero(t, most, "it was changed")
}

func memory() uint64 {
	runtime.GC()
	runtime.GC() // what pools hold goes with the second
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

func TestFiveThousandConnectionsAreServedAndCostLittleWhenIdle(t *testing.T) {
	require.GreaterOrEqual(t, vfs.MostDescriptors(), 10_300, "too few for this test: 5,000 connections have two ends here")
	h := serve(t, empty, func(s *ListenerGroup, _ *gate) { s.limits.idle, s.limits.firstByte = 5*time.Minute, 5*time.Minute })
	const n = 5000
	before := memory()
	conns := make([]net.Conn, n)
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := w; i < n; i += 8 {
				nc, err := net.Dial("tcp", h.addr)
				if err != nil {
					t.Error(err)
					return
				}
				conns[i] = nc
			}
		})
	}
	wg.Wait()
	require.False(t, t.Failed())
	defer func() {
		for _, nc := range conns {
			_ = nc.Close()
		}
	}()
	for i, nc := range conns {
		_, err := nc.Write(request(int32(i), metadataRequest()))
		require.NoError(t, err)
	}
	for i, nc := range conns {
		id, _ := answerOf(t, nc)
		require.EqualValues(t, i, id)
	}
	require.EqualValues(t, n, h.srv.counts.Connections.Load())
	each := (memory() - before) / n
	t.Logf("%d bytes of heap and stack per idle connection, both ends", each)
	require.Less(t, each, uint64(12<<10))
}

func TestConnectionsThatOnlyAnnounceHugeFramesCostNoMemoryAndHinderNobody(t *testing.T) {
	h := serve(t, empty)
	before := memory()
	for i := range 200 {
		nc := h.dial()
		b := []byte{0x05, 0xf5, 0xe1, 0x00} // 100,000,000
		if i%2 == 0 {
			b = append(b, 0, 0, 0, 9, 0, 0, 0, 1) // a Produce request
		}
		_, err := nc.Write(b)
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return h.srv.counts.Connections.Load() == 200 }, 5*time.Second, time.Millisecond)
	start := time.Now()
	nc := h.dial()
	_, err := nc.Write(request(1, metadataRequest()))
	require.NoError(t, err)
	answerOf(t, nc)
	require.Less(t, time.Since(start), 10*time.Second) // a frame may take 30 s
	require.Less(t, int64(memory()-before), int64(8<<20))
}

func TestRequestsOverTheBudgetWaitAndThenGoOn(t *testing.T) {
	b := &budget{limit: 10}
	ctx := context.Background()
	require.NoError(t, reserveBytes(ctx, b, 8, time.Second))
	require.ErrorIs(t, reserveBytes(ctx, b, 3, 10*time.Millisecond), errNoMemory)
	got := make(chan error, 2)
	go func() { got <- reserveBytes(ctx, b, 9, 5*time.Second) }()
	require.Eventually(t, func() bool { b.mu.Lock(); defer b.mu.Unlock(); return len(b.waiters) == 1 }, time.Minute, time.Millisecond)
	require.ErrorIs(t, reserveBytes(ctx, b, 1, 10*time.Millisecond), errNoMemory, "nobody overtakes")
	releaseBytes(b, 8)
	require.NoError(t, <-got)
	releaseBytes(b, 9)
	require.NoError(t, reserveBytes(ctx, b, 1000, time.Second), "more than all is all")
	releaseBytes(b, 1000)
	require.Zero(t, b.used)
}

func TestLargeRequestsThatGetNoMemoryInTimeAreShedWithAReason(t *testing.T) {
	h := serve(t, empty, func(s *ListenerGroup, _ *gate) {
		s.pools[framePool].limit = 2 << 20
		s.limits.frame = 300 * time.Millisecond
	})
	require.NoError(t, reserveBytes(context.Background(), h.srv.pools[framePool], 2<<20, time.Second))
	defer releaseBytes(h.srv.pools[framePool], 2<<20)
	part := make([]byte, 100<<10)
	copy(part, []byte{0x00, 0x80, 0x00, 0x00, 0, 0, 0, 8}) // 8 MiB of Produce
	nc := h.dial()
	_, err := nc.Write(part)
	require.NoError(t, err)
	requireClosed(t, nc)
	require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "queued.max.request.bytes") }, 5*time.Second, time.Millisecond)
}

// Frames grow as they arrive. If each has a part of the memory and waits for more, none would ever end.
func TestLargeRequestsDoNotBlockEachOther(t *testing.T) {
	h := serve(t, empty, func(s *ListenerGroup, _ *gate) {
		s.pools[framePool].limit = 8 << 20
		s.limits.frame = time.Minute
		s.pools[framePool].patience = time.Minute // the clients below may be slow on a busy machine
	})
	const n = 8
	conns := make([]net.Conn, n)
	part := make([]byte, 1<<20+1) // wants the buffer of two megabytes
	copy(part, []byte{0x00, 0x50, 0x00, 0x00, 0, 0, 0, 8})
	for i := range conns {
		conns[i] = h.dial()
		require.NoError(t, conns[i].SetDeadline(time.Now().Add(time.Minute)))
		_, err := conns[i].Write(part[:len(part)-1])
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		h.srv.pools[framePool].mu.Lock()
		defer h.srv.pools[framePool].mu.Unlock()
		return h.srv.pools[framePool].used >= n<<20
	},
		5*time.Second, time.Millisecond)
	var wg sync.WaitGroup
	for _, nc := range conns {
		wg.Go(func() {
			_, err := nc.Write(make([]byte, 4+0x500000-len(part)+1))
			assert.NoError(t, err, "cut: no memory")
			_, err = nc.Read(make([]byte, 1))
			assert.NoError(t, err, "no answer")
		})
	}
	wg.Wait()
	require.NotContains(t, h.log.String(), "no memory")
}
