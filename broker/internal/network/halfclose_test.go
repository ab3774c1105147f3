package network

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

// fetchRequest is one that the handlers of these tests answer late.
func fetchRequest() kmsg.Request {
	r := kmsg.NewPtrFetchRequest()
	r.Version = 12
	return r
}

// answeredAfter answers each Fetch after a while and all else at once.
func answeredAfter(d time.Duration) handlerFunc {
	return func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
		resp := body.ResponseKind()
		if body.Key() != kmsg.Fetch.Int16() {
			return handlers.Answer{Now: resp}
		}
		return handlers.Answer{Later: func(ctx context.Context) kmsg.Response {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
			return resp
		}}
	}
}

// As Apache Kafka: a client that sends no more may still want its answers.
func TestClientThatClosesItsSendingSideGetsAllItsAnswers(t *testing.T) {
	for name, end := range map[string][]byte{"between requests": nil, "within a request": request(0, metadataRequest())[:10]} {
		t.Run(name, func(t *testing.T) {
			h := serve(t, answeredAfter(50*time.Millisecond)) // long enough to be asked whether the client is still there
			nc := h.dial()
			const n = 20
			var all []byte
			for i := range int32(n) {
				all = append(all, request(i, fetchRequest())...)
			}
			_, err := nc.Write(append(all, end...))
			require.NoError(t, err)
			require.NoError(t, nc.(*net.TCPConn).CloseWrite())
			for i := range int32(n) {
				id, _ := answerOf(t, nc)
				require.Equal(t, i, id)
			}
			_, err = nc.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

// A Fetch may wait for 24 days. A client that has hung up does not, whatever else it has sent before.
func TestHangUpEndsAConnectionWhoseAnswersAreAwaited(t *testing.T) {
	for name, behind := range map[string][]byte{
		"nothing else asked": nil, "another request": request(2, metadataRequest()), "half a request": request(2, metadataRequest())[:10],
		"more than is read at once": bytes.Repeat(request(2, metadataRequest()), 1000), "garbage": {0xff, 0xff, 0xff, 0xff},
	} {
		for how, linger := range map[string]int{"closed": -1, "reset": 0} {
			t.Run(name+", "+how, func(t *testing.T) {
				h := serve(t, answeredAfter(time.Hour))
				nc := h.dial()
				require.NoError(t, nc.(*net.TCPConn).SetLinger(linger))
				_, err := nc.Write(request(1, fetchRequest()))
				require.NoError(t, err)
				require.Eventually(t, func() bool { return h.srv.counts.requests.total() == 1 }, 10*time.Second, time.Millisecond)
				_, err = nc.Write(behind)
				require.NoError(t, err)
				require.NoError(t, nc.Close())
				require.Eventually(t, func() bool { return h.srv.counts.Connections.Load() == 0 }, 15*time.Second, time.Millisecond)
			})
		}
	}
}

// What a closed sending side is asked ahead is a part of the answer: one that has not hung up waits on.
func TestClientThatStillListensIsNotCutWhileItWaits(t *testing.T) {
	h := serve(t, answeredAfter(time.Hour))
	nc := h.dial()
	_, err := nc.Write(request(1, fetchRequest()))
	require.NoError(t, err)
	require.NoError(t, nc.(*net.TCPConn).CloseWrite())
	require.NoError(t, nc.SetReadDeadline(time.Now().Add(300*time.Millisecond)))
	_, err = io.Copy(io.Discard, nc)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.EqualValues(t, 1, h.srv.counts.Connections.Load())
}
