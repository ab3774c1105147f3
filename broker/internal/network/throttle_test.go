package network

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/security"
)

// KIP-219: the answer comes first, then nothing is handled for the time that it says.
func TestAClientOverItsQuotaIsAnsweredAndThenRests(t *testing.T) {
	for name, answer := range map[string]func(kmsg.Response) handlers.Answer{
		"now": func(resp kmsg.Response) handlers.Answer {
			return handlers.Answer{Now: resp, Wait: handlers.Throttled(resp, time.Hour)}
		},
		"later": func(resp kmsg.Response) handlers.Answer {
			return handlers.Answer{Wait: time.Minute, Later: func(context.Context) kmsg.Response { return resp }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			hands, handled := clock.NewManual(time.Unix(0, 0)), make(chan time.Time, 3)
			h := serve(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
				handled <- hands.Now()
				return answer(body.ResponseKind())
			}, func(s *ListenerGroup, _ *gate) { s.clock, s.limits.idle = hands, time.Minute })
			nc := h.dial()
			_, err := nc.Write(append(append(request(0, produceRequest()), request(1, produceRequest())...), request(2, metadataRequest())...))
			require.NoError(t, err)
			for i := range int32(3) {
				id, _ := answerOf(t, nc)
				require.Equal(t, i, id)
				require.Equal(t, int64(i)*60, (<-handled).Unix())
				hands.Advance(time.Minute)
			}
		})
	}
}

// What a client has begun to send when it is told to wait is not late because of that.
func TestARestIsLongerThanARequestMayTake(t *testing.T) {
	const frame = time.Second
	hands := clock.NewManual(time.Unix(0, 0))
	h := serve(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
		return handlers.Answer{Now: body.ResponseKind(), Wait: time.Minute}
	}, func(s *ListenerGroup, _ *gate) { s.clock, s.limits.idle, s.limits.frame = hands, time.Minute, frame })
	nc := h.dial()
	both := append(request(0, produceRequest()), request(1, produceRequest())...)
	for _, part := range [][]byte{both[:10], both[10 : len(both)-5], both[len(both)-5:]} {
		_, err := nc.Write(part)
		require.NoError(t, err)
		time.Sleep(frame / 50) // each is read by itself
	}
	id, _ := answerOf(t, nc)
	require.Zero(t, id)
	time.Sleep(frame)
	hands.Advance(time.Minute)
	id, _ = answerOf(t, nc)
	require.Equal(t, int32(1), id)
}

func TestAnAddressThatConnectsTooOftenIsTurnedAway(t *testing.T) {
	hands, quotas := clock.NewManual(time.Unix(0, 0)), security.NewQuotas(config.New(nil))
	image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.ClientQuotaRecord{Entity: []metadata.QuotaEntity{{EntityType: metadata.QuotaIP}}, QuotaKey: "connection_creation_rate", Value: 1},
	}, metadata.Position{})
	require.NoError(t, err)
	quotas.Published(image, delta)
	h := serve(t, empty, func(s *ListenerGroup, _ *gate) { s.clock, s.quotas = hands, quotas })
	for range 10 {
		nc := h.dial()
		_, err := nc.Write(request(7, metadataRequest()))
		require.NoError(t, err)
		id, _ := answerOf(t, nc)
		require.Equal(t, int32(7), id)
	}
	nc := h.dial()
	require.Eventually(t, func() bool { return hands.Pending() == 1 }, 5*time.Second, time.Millisecond, "it is closed later")
	hands.Advance(time.Second)
	requireClosed(t, nc)
	require.Equal(t, int64(1), h.srv.counts.Refused.Load())
}
