package network

import (
	"context"
	"io"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// unresponsiveController blocks every request until its context is done.
type unresponsiveController struct{ received chan struct{} }

func (a *unresponsiveController) Request(ctx context.Context, _ kmsg.Request) (kmsg.Response, error) {
	a.received <- struct{}{}
	<-ctx.Done()
	return nil, ctx.Err()
}

// A request for 50,000 topics takes most of the request pool, so it must leave that pool while it
// waits for the controller.
func TestRequestWaitingForControllerDoesNotBlockOtherRequests(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	unresponsive := &unresponsiveController{make(chan struct{}, 1)}
	tracking := &memoryTrackingController{Controller: unresponsive, pool: &memoryPool{limit: requestPoolBytes}}
	refused := make(chan error, 1)
	h := startServer(t, func(ctx context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		if create, ok := body.(*kmsg.CreateTopicsRequest); ok {
			if _, err := tracking.Request(ctx, create); ctx.Err() == nil {
				refused <- err
			}
		}
		return handlers.Result{Response: body.ResponseKind()}
	}, func(group *ListenerGroup, _ *connectionQuotas) { group.pools[requestPool].limit = requestPoolBytes })

	create, metadataReq := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrMetadataRequest()
	create.Version, metadataReq.Version = 7, 9
	for i := range 50_000 {
		name := strconv.Itoa(i)
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name})
		metadataReq.Topics = append(metadataReq.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	blocked := h.dial()
	_, err := blocked.Write(encodeRequest(1, create))
	require.NoError(t, err)
	<-unresponsive.received

	other := h.dial()
	_, err = other.Write(encodeRequest(2, metadataReq))
	require.NoError(t, err)
	id, _ := readResponse(t, other)
	require.EqualValues(t, 2, id)

	_, err = other.Write(encodeRequest(3, create))
	require.NoError(t, err)
	require.ErrorIs(t, <-refused, controller.ErrTimedOut, "the controller wait pool must be limited too")
	require.NoError(t, blocked.Close())
}

// A response may be far smaller than estimated, as when a client is authorized for none of 10,000
// topics.
func TestOversizedResponseBufferIsFlushedAndCountsTowardMemoryLimit(t *testing.T) {
	serverConn, peer := net.Pipe()
	u := &slowReaderTracker{limit: largeBufferBytes}
	a := newResponseQueue(t.Context(), newResponseWriter(serverConn, time.Minute), func(error) {
		_ = serverConn.Close()
	})
	a.slowReaders, a.memory.sizeHint = u, largeBufferBytes
	ended := make(chan error, 1)
	go func() {
		ended <- a.add(protocol.Header{Key: int16(kmsg.Metadata)}, handlers.Result{
			Response: kmsg.NewPtrMetadataResponse(),
		})
	}()
	require.Eventually(t, func() bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		return u.bytes == largeBufferBytes
	}, time.Minute, time.Millisecond)
	require.NoError(t, peer.Close())
	require.Error(t, <-ended)
}

// Memory held for an unresponsive coordinator must be released before other requests time out
// waiting for it.
func TestCoordinatorTimeoutReleasesRequestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serverConn, peer := net.Pipe()
		defer func() { _ = peer.Close() }()
		a := newResponseQueue(t.Context(), newResponseWriter(serverConn, time.Minute), func(error) {})
		a.slowReaders = &slowReaderTracker{limit: largeBufferBytes}
		pool := &memoryPool{limit: requestPoolBytes}
		allocation, err := allocateFromPool(t.Context(), pool, requestPoolBytes, time.Second)
		require.NoError(t, err)
		a.memory = requestMemory{request: allocation, retainRequest: true, sizeHint: largeBufferBytes}
		require.NoError(t,
			a.add(protocol.Header{Key: int16(kmsg.DescribeGroups)},
				handlers.Result{Async: func(ctx context.Context) kmsg.Response {
					<-ctx.Done()
					return kmsg.NewPtrDescribeGroupsResponse()
				}}))
		require.NoError(t, reserveBytes(t.Context(), pool, 1, frameTimeout))
		_, err = io.ReadFull(peer, make([]byte, frameSizeBytes))
		require.NoError(t, err)
	})
}

// Small responses are not tracked while they wait for a slow reader, so they must not pin a large
// buffer.
func TestSmallResponseReleasesOversizedBuffer(t *testing.T) {
	w := &pendingResponse{memory: requestMemory{sizeHint: largeBufferBytes}}
	w.encode(kmsg.NewPtrDescribeGroupsResponse(), new(networkTimer))
	require.LessOrEqual(t, cap(w.pooled), smallBufferBytes)
	require.Len(t, w.parts[0].Bytes, len(w.pooled))
}

// With two CPUs, the limiter has a single permit.
func TestLargeResponsesAreBuiltSequentiallyUnlessStalled(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	started := make(chan time.Time, 2)
	h := startServer(t, func(ctx context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		started <- time.Now()
		if r.CorrelationID == 1 {
			<-ctx.Done()
		}
		return handlers.Result{Response: body.ResponseKind()}
	}, func(group *ListenerGroup, _ *connectionQuotas) {
		group.responseLimiter, group.pools[responsePool].limit = newLargeFrameLimiter(2), responsePoolBytes
		group.dispatch.ResponseMemory = func(kmsg.Request) int { return largeBufferBytes }
	})
	stuck, other, sent := h.dial(), h.dial(), time.Now()
	_, err := stuck.Write(encodeRequest(1, kmsg.NewPtrMetadataRequest()))
	require.NoError(t, err)
	<-started
	_, err = other.Write(encodeRequest(2, kmsg.NewPtrMetadataRequest()))
	require.NoError(t, err)
	id, _ := readResponse(t, other)
	require.EqualValues(t, 2, id)
	require.GreaterOrEqual(t, (<-started).Sub(sent), slowPeerTimeout)
}

func TestMemberResponsesWaitForMemoryInBoundedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newMemoryPools(defaultRequestMemory, nil)[memberResponsePool]
		grow := func(m *requestMemory) error { return m.responseReservation(pool).Grow(t.Context(), 2*pool.limit) }
		var first requestMemory
		require.NoError(t, grow(&first))
		results := make(chan error)
		for range maxWaitingMemberResponses {
			go func() {
				var m requestMemory
				err := grow(&m)
				m.release()
				results <- err
			}()
		}
		synctest.Wait()
		require.ErrorIs(t, grow(new(requestMemory)), errMemoryTimeout)
		first.release()
		for range maxWaitingMemberResponses {
			require.NoError(t, <-results)
		}
		require.Zero(t, pool.used)
	})
}
