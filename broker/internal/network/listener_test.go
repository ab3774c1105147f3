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

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
)

func TestMaxConnectionsPerIPRejectsConnections(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(_ *ListenerGroup, g *connectionQuotas) {
		g.maxPerIP = func(string) int { return 2 }
	})
	a, b := h.dial(), h.dial()
	const refused = 20
	for range refused {
		requireClosed(t, h.dial())
	}
	require.Less(t, strings.Count(h.log.String(), "max.connections.per.ip"), refused/2,
		"rejection warnings must be rate-limited")
	require.NoError(t, a.Close())
	require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 1 }, time.Minute,
		time.Millisecond)
	c := h.dial()
	for _, nc := range []net.Conn{b, c} {
		_, err := nc.Write(encodeRequest(1, metadataRequest()))
		require.NoError(t, err)
		readResponse(t, nc)
	}
	require.Contains(t, h.log.String(), "max.connections.per.ip")
}

func TestMaxConnectionsBlocksUntilConnectionCloses(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(_ *ListenerGroup, g *connectionQuotas) {
		g.max = func() int { return 1 }
	})
	first, second := h.dial(), h.dial()
	_, err := second.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	require.NoError(t, second.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	_, err = second.Read(make([]byte, 1))
	require.ErrorContains(t, err, "timeout")
	require.NoError(t, first.Close())
	require.NoError(t, second.SetReadDeadline(time.Now().Add(time.Minute)))
	readResponse(t, second)
}

func TestConnectionQuotasReserveSlotsForClusterNodes(t *testing.T) {
	g := newConnectionQuotas(func() int { return 1 }, func(string) int { return 10 })
	g.reserve = 1
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	require.True(t, g.acquire(canceled, "client", false))
	require.False(t, g.acquire(canceled, "client", false))
	require.True(t, g.acquire(canceled, "node", true))
	require.False(t, g.acquire(canceled, "node", true), "reserved slots are limited too")
}

func TestMaxConnectionsPerIPOverrides(t *testing.T) {
	var out strings.Builder
	limits := &ipLimitOverrides{log: slog.New(slog.NewTextHandler(&out, nil))}
	const text = "localhost:3, 10.0.0.1:5,[2001:db8:0::1]:7,no..host:1"
	for ip, want := range map[string]int{"127.0.0.1": 3, "10.0.0.1": 5, "2001:db8::1": 7} {
		limit, ok := limits.lookup(ip, text)
		require.True(t, ok, ip)
		require.Equal(t, want, limit, ip)
	}
	_, ok := limits.lookup("10.0.0.2", text)
	require.False(t, ok)
	require.Contains(t, out.String(), "host=no..host")
	limit, _ := limits.lookup("10.0.0.2", "10.0.0.2:0")
	require.Zero(t, limit, "changed overrides must be reparsed")
}

func memoryInUse() uint64 {
	runtime.GC()
	runtime.GC() // The second GC cycle empties the sync.Pool victim caches.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

func TestIdleConnectionsUseLittleMemory(t *testing.T) {
	testtier.Require(t, testtier.Release)
	require.GreaterOrEqual(t, vfs.MaxOpenFiles(), 10_300,
		"file descriptor limit is too low for both ends of 5,000 connections")
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.idle, s.timeouts.firstByte = 5*time.Minute, 5*time.Minute
	})
	const n = 5000
	before := memoryInUse()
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
		_, err := nc.Write(encodeRequest(int32(i), metadataRequest()))
		require.NoError(t, err)
	}
	for i, nc := range conns {
		id, _ := readResponse(t, nc)
		require.EqualValues(t, i, id)
	}
	require.EqualValues(t, n, h.group.counts.Connections.Load())
	bytesPerConn := (memoryInUse() - before) / n
	t.Logf("%d bytes of heap and stack per idle connection, both ends", bytesPerConn)
	require.Less(t, bytesPerConn, uint64(12<<10))
}

func TestHugeSizePrefixDoesNotAllocateOrBlockOtherClients(t *testing.T) {
	h := startServer(t, emptyResponseHandler)
	before := memoryInUse()
	for i := range 200 {
		nc := h.dial()
		b := []byte{0x05, 0xf5, 0xe1, 0x00} // Size prefix of 100,000,000 bytes.
		if i%2 == 0 {
			b = append(b, 0, 0, 0, 9, 0, 0, 0, 1) // Header of a Produce request.
		}
		_, err := nc.Write(b)
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 200 }, time.Minute,
		time.Millisecond)
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	readResponse(t, nc)
	require.Less(t, int64(memoryInUse()-before), int64(8<<20))
}

func TestMemoryPoolBlocksUntilMemoryIsReleased(t *testing.T) {
	b := &memoryPool{limit: 10}
	ctx := context.Background()
	require.NoError(t, reserveBytes(ctx, b, 8, time.Second))
	require.ErrorIs(t, reserveBytes(ctx, b, 3, 10*time.Millisecond), errMemoryTimeout)
	got := make(chan error, 2)
	go func() { got <- reserveBytes(ctx, b, 9, 5*time.Second) }()
	require.Eventually(t, func() bool { b.mu.Lock(); defer b.mu.Unlock(); return len(b.waiters) == 1 }, time.Minute,
		time.Millisecond)
	require.ErrorIs(t, reserveBytes(ctx, b, 1, 10*time.Millisecond), errMemoryTimeout,
		"a later request must not overtake a waiter")
	releaseBytes(b, 8)
	require.NoError(t, <-got)
	releaseBytes(b, 9)
	require.NoError(t, reserveBytes(ctx, b, 1000, time.Second), "reservations are capped at the pool limit")
	releaseBytes(b, 1000)
	require.Zero(t, b.used)
}

func TestMemoryTimeoutClosesConnectionAndLogsReason(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.pools[framePool].limit = 2 << 20
		s.timeouts.frame = 300 * time.Millisecond
	})
	require.NoError(t, reserveBytes(context.Background(), h.group.pools[framePool], 2<<20, time.Second))
	defer releaseBytes(h.group.pools[framePool], 2<<20)
	part := make([]byte, 100<<10)
	copy(part, []byte{0x00, 0x80, 0x00, 0x00, 0, 0, 0, 8}) // Header of an 8 MiB Produce request.
	nc := h.dial()
	_, err := nc.Write(part)
	require.NoError(t, err)
	requireClosed(t, nc)
	require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "queued.max.request.bytes") },
		time.Minute, time.Millisecond)
}

// Buffers grow as frames arrive. Frames that each hold part of the pool and wait for more must not
// deadlock.
func TestPartiallyReadRequestsDoNotDeadlockMemoryPool(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.pools[framePool].limit = 8 << 20
		s.timeouts.frame = time.Minute
		// Disable eviction: clients may be slow on a loaded host.
		s.pools[framePool].stallTimeout = time.Minute
	})
	const n = 8
	conns := make([]net.Conn, n)
	part := make([]byte, 1<<20+1) // Needs a 2 MiB buffer.
	copy(part, []byte{0x00, 0x50, 0x00, 0x00, 0, 0, 0, 8})
	for i := range conns {
		conns[i] = h.dial()
		require.NoError(t, conns[i].SetDeadline(time.Now().Add(time.Minute)))
		_, err := conns[i].Write(part[:len(part)-1])
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		h.group.pools[framePool].mu.Lock()
		defer h.group.pools[framePool].mu.Unlock()
		return h.group.pools[framePool].used >= n<<20
	},
		time.Minute, time.Millisecond)
	var wg sync.WaitGroup
	for _, nc := range conns {
		wg.Go(func() {
			_, err := nc.Write(make([]byte, 4+0x500000-len(part)+1))
			assert.NoError(t, err, "connection closed while waiting for memory")
			_, err = nc.Read(make([]byte, 1))
			assert.NoError(t, err, "no response")
		})
	}
	wg.Wait()
	require.NotContains(t, h.log.String(), "waiting for request memory")
}
