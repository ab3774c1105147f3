package network

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

// largeMetadataFrame returns an encoded Metadata request that needs a large buffer.
func largeMetadataFrame() []byte {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	for range 100 {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(string(make([]byte, 1000)))})
	}
	return encodeRequest(7, req)
}

// largeMetadataResponse returns a response of slightly more than the given number of bytes.
func largeMetadataResponse(size int) kmsg.Response {
	const nameBytes = 16 << 10
	resp := kmsg.NewPtrMetadataResponse()
	topic := kmsg.MetadataResponseTopic{Topic: new(strings.Repeat("x", nameBytes))}
	resp.Topics = slices.Repeat([]kmsg.MetadataResponseTopic{topic}, size/nameBytes)
	return resp
}

// Two stalled connections hold the whole pool. A third large request must not have to wait for them
// to time out.
func TestMemoryPoolEvictsStalledConnections(t *testing.T) {
	t.Parallel()
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 11
	partialFrame := make([]byte, 100<<10)
	// Header of an 8 MiB Produce request.
	copy(partialFrame, []byte{0x00, 0x80, 0x00, 0x00, 0, 0, 0, 8})
	const unread = 8
	unreadRequest := largeMetadataFrame()
	unreadRequest[11] = unread // Set the correlation ID.
	for name, sent := range map[string][]byte{
		"incomplete request":                            partialFrame,
		"request pipelined behind a long-polling Fetch": append(encodeRequest(1, fetch), largeMetadataFrame()...),
		"request whose response is not read":            unreadRequest,
	} {
		t.Run(name, func(t *testing.T) {
			h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
				if body.Key() == fetch.Key() {
					return handlers.Result{Async: func(ctx context.Context) kmsg.Response { <-ctx.Done(); return nil }}
				}
				resp := body.ResponseKind()
				if r.CorrelationID == unread {
					resp = largeMetadataResponse(32 << 20)
				}
				return handlers.Result{Response: resp}
			}, func(s *ListenerGroup, _ *connectionQuotas) {
				s.pools[framePool].limit = 2 * largeBufferBytes
				s.timeouts.frame = time.Minute // Longer than the deadline of the clients.
				s.slowReaders.limit = 1 << 30
			})
			holders := []net.Conn{h.dial(), h.dial()}
			for _, nc := range holders {
				_, err := nc.Write(sent)
				require.NoError(t, err)
			}
			require.Eventually(t, func() bool {
				h.group.pools[framePool].mu.Lock()
				defer h.group.pools[framePool].mu.Unlock()
				return h.group.pools[framePool].used == 2*largeBufferBytes
			},
				time.Minute, time.Millisecond)
			other := h.dial()
			_, err := other.Write(largeMetadataFrame())
			require.NoError(t, err)
			readResponse(t, other)
			require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "evicted to free memory") },
				time.Minute, time.Millisecond)
			require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 2 }, time.Minute,
				time.Millisecond, "only one connection must be evicted")
		})
	}
}

// Very large requests without records queue in their own pool and do not block Produce or smaller
// requests.
func TestLargeNonProduceRequestsUseSeparatePool(t *testing.T) {
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		return handlers.Result{Response: body.ResponseKind()}
	}, func(s *ListenerGroup, _ *connectionQuotas) {
		s.pools[nonRecordFramePool] = &memoryPool{limit: 4 * largeBufferBytes}
	})
	require.NoError(t, reserveBytes(t.Context(), h.group.pools[nonRecordFramePool], 4*largeBufferBytes, time.Second))
	long := kmsg.StringPtr(string(make([]byte, 1000)))
	produce, metadata := kmsg.NewPtrProduceRequest(), kmsg.NewPtrMetadataRequest()
	produce.Version, produce.Acks, metadata.Version = 9, 1, 9
	produce.Topics = []kmsg.ProduceRequestTopic{{Partitions: []kmsg.ProduceRequestTopicPartition{{
		Records: make([]byte, 2*largeBufferBytes),
	}}}}
	for range 2000 {
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: long})
	}
	blocked := h.dial()
	_, err := blocked.Write(encodeRequest(1, metadata))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		h.group.pools[nonRecordFramePool].mu.Lock()
		defer h.group.pools[nonRecordFramePool].mu.Unlock()
		return len(h.group.pools[nonRecordFramePool].waiters) == 1
	}, time.Minute, time.Millisecond)
	for _, frame := range [][]byte{encodeRequest(2, produce), largeMetadataFrame()} {
		other := h.dial()
		_, err := other.Write(frame)
		require.NoError(t, err)
		readResponse(t, other)
	}
	releaseBytes(h.group.pools[nonRecordFramePool], 4*largeBufferBytes)
	readResponse(t, blocked)
}

// Reservations that are receiving data or being handled are never evicted, however much memory the
// waiters need.
func TestMemoryPoolDoesNotEvictActiveReservations(t *testing.T) {
	now := time.Now()
	pool := &memoryPool{limit: 4}
	reservations := map[string]*reservation{}
	for name, idleSince := range map[string]time.Time{
		"sends":         now.Add(-stallTimeout / 2),
		"being handled": {},
		"idle":          now.Add(-stallTimeout),
		"idle for long": now.Add(-2 * stallTimeout),
	} {
		s := &reservation{evict: func(error) { reservations[name].overcommitted = true }}
		reservations[name] = s
		require.NoError(t, pool.reserve(t.Context(), s, 1, time.Second))
		pool.setIdle(s, idleSince, 0)
	}
	require.Empty(t, pool.selectEvictions(now), "no eviction without waiters")
	pool.waiters = []*memoryWaiter{{reservation: &reservation{}, extraBytes: 1}}
	for range 2 { // The second scan must account for the pending eviction.
		for _, evict := range pool.selectEvictions(now) {
			evict(nil)
		}
		require.True(t, reservations["idle for long"].overcommitted)
		require.False(t, reservations["idle"].overcommitted)
	}
	pool.waiters[0].extraBytes = 4
	require.Len(t, pool.selectEvictions(now), 1)
	require.Empty(t, pool.selectEvictions(now))
}

// After a restart, a thousand clients may request all metadata. The last one in the queue must not
// time out.
func TestMemoryPoolWaitDoesNotTimeOutWhileQueueAdvances(t *testing.T) {
	const timeout = time.Second
	synctest.Test(t, func(t *testing.T) {
		pool := &memoryPool{limit: 1, waitWhileProgressing: true}
		served := make(chan error)
		for range 100 {
			go func() {
				err := reserveBytes(t.Context(), pool, 1, timeout)
				if err == nil {
					time.Sleep(timeout / 2)
					releaseBytes(pool, 1)
				}
				served <- err
			}()
		}
		for range 100 {
			require.NoError(t, <-served)
		}
		require.NoError(t, reserveBytes(t.Context(), pool, 1, timeout))
		require.ErrorIs(t, reserveBytes(t.Context(), pool, 1, timeout), errMemoryTimeout,
			"the wait must time out when the queue does not move")
	})
}

// reserveBytes reserves n bytes that cannot be evicted.
func reserveBytes(ctx context.Context, pool *memoryPool, n int, timeout time.Duration) error {
	return pool.reserve(ctx, &reservation{}, n, timeout)
}

// releaseBytes undoes reserveBytes.
func releaseBytes(pool *memoryPool, n int) { pool.release(&reservation{bytes: min(n, pool.limit)}) }

// newTestPools returns pools in which all frames share frameBytes and nothing else is limited.
func newTestPools(frameBytes int) (pools memoryPools) {
	for id := range pools {
		// Reservations are capped at the limit, so a zero limit never blocks.
		pools[id] = &memoryPool{}
	}
	pools[framePool].limit, pools[nonRecordFramePool] = frameBytes, nil
	return pools
}
