package network

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

// largeMetadata is a whole request that needs a large buffer.
func largeMetadata() []byte {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	for range 100 {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(string(make([]byte, 1000)))})
	}
	return request(7, req)
}

// Two peers hold all memory. Another one's large request must not wait until they are cut.
func TestThoseWhoHoldMemoryInVainMakeRoomForOthers(t *testing.T) {
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 11
	begun := make([]byte, 100<<10)
	copy(begun, []byte{0x00, 0x80, 0x00, 0x00, 0, 0, 0, 8}) // 8 MiB of Produce
	const unread = 8
	unreadRequest := largeMetadata()
	unreadRequest[11] = unread // its correlation id
	for name, sent := range map[string][]byte{
		"a request that does not go on":             begun,
		"a request behind one that waits for years": append(request(1, fetch), largeMetadata()...),
		"a request whose answer is not read":        unreadRequest,
	} {
		t.Run(name, func(t *testing.T) {
			h := serve(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Answer {
				if body.Key() == fetch.Key() {
					return handlers.Answer{Later: func(ctx context.Context) kmsg.Response { <-ctx.Done(); return nil }}
				}
				resp := body.ResponseKind()
				if r.CorrelationID == unread {
					resp.(*kmsg.MetadataResponse).ClusterID = kmsg.StringPtr(string(make([]byte, 32<<20)))
				}
				return handlers.Answer{Now: resp}
			}, func(s *ListenerGroup, _ *gate) {
				s.pools[framePool].limit, s.limits.frame, s.unread.limit = 2*largeBuffer, 8*time.Second, 1<<30
			})
			holders := []net.Conn{h.dial(), h.dial()}
			for _, nc := range holders {
				_, err := nc.Write(sent)
				require.NoError(t, err)
			}
			require.Eventually(t, func() bool {
				h.srv.pools[framePool].mu.Lock()
				defer h.srv.pools[framePool].mu.Unlock()
				return h.srv.pools[framePool].used == 2*largeBuffer
			},
				5*time.Second, time.Millisecond)
			other := h.dial()
			_, err := other.Write(largeMetadata())
			require.NoError(t, err)
			answerOf(t, other)
			require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "others need the memory") }, 5*time.Second, time.Millisecond)
			require.Eventually(t, func() bool { return h.srv.counts.Connections.Load() == 2 }, 5*time.Second, time.Millisecond, "one was enough")
		})
	}
}

// TestVeryLargeRequestsWithoutRecordsWaitForOneAnother, and nobody else for them.
func TestVeryLargeRequestsWithoutRecordsWaitForOneAnother(t *testing.T) {
	h := serve(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
		return handlers.Answer{Now: body.ResponseKind()}
	}, func(s *ListenerGroup, _ *gate) { s.pools[nonRecordFramePool] = &budget{limit: 4 * largeBuffer} })
	require.NoError(t, reserveBytes(t.Context(), h.srv.pools[nonRecordFramePool], 4*largeBuffer, time.Second))
	long := kmsg.StringPtr(string(make([]byte, 1000)))
	produce, metadata := kmsg.NewPtrProduceRequest(), kmsg.NewPtrMetadataRequest()
	produce.Version, produce.Acks, metadata.Version = 9, 1, 9
	produce.Topics = []kmsg.ProduceRequestTopic{{Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 2*largeBuffer)}}}}
	for range 2000 {
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: long})
	}
	waits := h.dial()
	_, err := waits.Write(request(1, metadata))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		h.srv.pools[nonRecordFramePool].mu.Lock()
		defer h.srv.pools[nonRecordFramePool].mu.Unlock()
		return len(h.srv.pools[nonRecordFramePool].waiters) == 1
	}, 5*time.Second, time.Millisecond)
	for _, frame := range [][]byte{request(2, produce), largeMetadata()} {
		other := h.dial()
		_, err := other.Write(frame)
		require.NoError(t, err)
		answerOf(t, other)
	}
	releaseBytes(h.srv.pools[nonRecordFramePool], 4*largeBuffer)
	answerOf(t, waits)
}

// Who sends, and what is in work, is not given up, however many wait.
func TestMemoryInUseIsNotTakenAway(t *testing.T) {
	now := time.Now()
	b := &budget{limit: 4}
	shares := map[string]*share{}
	for name, idleSince := range map[string]time.Time{
		"sends": now.Add(-inVain / 2), "in work": {}, "idle": now.Add(-inVain), "idle for long": now.Add(-2 * inVain),
	} {
		s := &share{giveUp: func(error) { shares[name].exceeds = true }}
		shares[name] = s
		require.NoError(t, b.enlarge(t.Context(), s, 1, time.Second))
		b.idleSince(s, idleSince, 0)
	}
	require.Empty(t, b.takeAway(now), "nobody waits")
	b.waiters = []*budgetWaiter{{share: &share{}, more: 1}}
	for range 2 { // the second time it is on its way
		for _, giveUp := range b.takeAway(now) {
			giveUp(nil)
		}
		require.True(t, shares["idle for long"].exceeds)
		require.False(t, shares["idle"].exceeds)
	}
	b.waiters[0].more = 4
	require.Len(t, b.takeAway(now), 1)
	require.Empty(t, b.takeAway(now))
}

// TestWhoWaitsInTurnIsServed: after a restart a thousand clients ask for all topics, and the last one waits for all others.
func TestWhoWaitsInTurnIsServed(t *testing.T) {
	const timeout = time.Second
	synctest.Test(t, func(t *testing.T) {
		b := &budget{limit: 1, inTurn: true}
		served := make(chan error)
		for range 100 {
			go func() {
				err := reserveBytes(t.Context(), b, 1, timeout)
				if err == nil {
					time.Sleep(timeout / 2)
					releaseBytes(b, 1)
				}
				served <- err
			}()
		}
		for range 100 {
			require.NoError(t, <-served)
		}
		require.NoError(t, reserveBytes(t.Context(), b, 1, timeout))
		require.ErrorIs(t, reserveBytes(t.Context(), b, 1, timeout), errNoMemory, "nobody was given anything")
	})
}

// reserveBytes reserves n bytes that cannot be evicted.
func reserveBytes(ctx context.Context, pool *budget, n int, timeout time.Duration) error {
	return pool.enlarge(ctx, &share{}, n, timeout)
}

// releaseBytes undoes reserveBytes.
func releaseBytes(pool *budget, n int) { pool.giveBack(&share{bytes: min(n, pool.limit)}) }

// newTestPools returns pools in which all frames share frameBytes and nothing else is limited.
func newTestPools(frameBytes int) (pools memoryPools) {
	for id := range pools {
		pools[id] = &budget{} // Reservations are capped at the limit, so a zero limit never blocks.
	}
	pools[framePool].limit, pools[nonRecordFramePool] = frameBytes, nil
	return pools
}
