package network

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/testutil/clocktest"
)

// KIP-219: the response is sent first, then the connection is muted for the throttle time.
func TestThrottledConnectionIsMutedAfterResponse(t *testing.T) {
	for name, makeResult := range map[string]func(kmsg.Response) handlers.Result{
		"now": func(resp kmsg.Response) handlers.Result {
			return handlers.Result{Response: resp, Throttle: handlers.ApplyThrottleTime(resp, time.Hour)}
		},
		"later": func(resp kmsg.Response) handlers.Result {
			return handlers.Result{Throttle: time.Minute, Async: func(context.Context) kmsg.Response { return resp }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			manualClock, handled := clocktest.NewManual(time.Unix(0, 0)), make(chan time.Time, 3)
			h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
				handled <- manualClock.Now()
				return makeResult(body.ResponseKind())
			}, func(s *ListenerGroup, _ *connectionQuotas) { s.clock, s.timeouts.idle = manualClock, time.Minute })
			nc := h.dial()
			_, err := nc.Write(append(append(encodeRequest(0, produceRequest()), encodeRequest(1, produceRequest())...),
				encodeRequest(2, metadataRequest())...))
			require.NoError(t, err)
			for i := range int32(3) {
				id, _ := readResponse(t, nc)
				require.Equal(t, i, id)
				require.Equal(t, int64(i)*60, (<-handled).Unix())
				manualClock.Advance(time.Minute)
			}
		})
	}
}

// A partially received request must not time out because the connection is throttled.
func TestThrottleTimeDoesNotCountTowardFrameTimeout(t *testing.T) {
	t.Parallel()
	const frame = time.Second
	manualClock := clocktest.NewManual(time.Unix(0, 0))
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		return handlers.Result{Response: body.ResponseKind(), Throttle: time.Minute}
	}, func(s *ListenerGroup, _ *connectionQuotas) {
		s.clock, s.timeouts.idle, s.timeouts.frame = manualClock, time.Minute, frame
	})
	nc := h.dial()
	both := append(encodeRequest(0, produceRequest()), encodeRequest(1, produceRequest())...)
	for _, part := range [][]byte{both[:10], both[10 : len(both)-5], both[len(both)-5:]} {
		_, err := nc.Write(part)
		require.NoError(t, err)
		time.Sleep(frame / 50) // Make each part arrive in a separate read.
	}
	id, _ := readResponse(t, nc)
	require.Zero(t, id)
	time.Sleep(frame)
	manualClock.Advance(time.Minute)
	id, _ = readResponse(t, nc)
	require.Equal(t, int32(1), id)
}

func TestConnectionCreationRateQuotaRejectsConnections(t *testing.T) {
	manualClock, quotas := clocktest.NewManual(time.Unix(0, 0)), security.NewQuotas(config.New(nil))
	image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.ClientQuotaRecord{
			Entity:   []metadata.QuotaEntity{{EntityType: metadata.QuotaIP}},
			QuotaKey: "connection_creation_rate",
			Value:    1,
		},
	}, metadata.Position{})
	require.NoError(t, err)
	quotas.OnMetadataUpdate(image, delta)
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.clock, s.quotas = manualClock, quotas
	})
	for range 10 {
		nc := h.dial()
		_, err := nc.Write(encodeRequest(7, metadataRequest()))
		require.NoError(t, err)
		id, _ := readResponse(t, nc)
		require.Equal(t, int32(7), id)
	}
	nc := h.dial()
	require.Eventually(t, func() bool { return manualClock.Pending() == 1 }, time.Minute, time.Millisecond,
		"the close must be delayed")
	manualClock.Advance(time.Second)
	requireClosed(t, nc)
	require.Equal(t, int64(1), h.group.counts.Refused.Load())
}

func TestResponseTimeIsPassedToNextMeteredRequest(t *testing.T) {
	times := make(chan time.Duration, 1)
	h := startServer(t, func(_ context.Context, r *handlers.Request, req kmsg.Request) handlers.Result {
		times <- r.NetworkTime
		return handlers.Result{Response: req.ResponseKind(), Metered: r.CorrelationID == 2}
	})
	nc := h.dial()
	// Only the second request has a quota. The exempt third one must not discard the time of its response.
	for i, wantTime := range []bool{false, false, true, true} {
		_, err := nc.Write(encodeRequest(int32(i+1), &kmsg.MetadataRequest{}))
		require.NoError(t, err)
		readResponse(t, nc)
		require.Equal(t, wantTime, <-times > 0, "request %d", i+1)
	}
}
