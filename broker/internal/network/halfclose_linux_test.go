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

// fetchRequest returns an empty Fetch request, which delayedFetchHandler delays.
func fetchRequest() kmsg.Request {
	r := kmsg.NewPtrFetchRequest()
	r.Version = 12
	return r
}

// delayedFetchHandler returns a handler that responds to Fetch after d, and to other requests
// immediately.
func delayedFetchHandler(d time.Duration) handlerFunc {
	return func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind()
		if body.Key() != kmsg.Fetch.Int16() {
			return handlers.Result{Response: resp}
		}
		return handlers.Result{Async: func(ctx context.Context) kmsg.Response {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
			return resp
		}}
	}
}

// As with Apache Kafka, a client that half-closes its connection still receives its responses.
func TestHalfClosedClientReceivesAllResponses(t *testing.T) {
	t.Parallel()
	for name, trailing := range map[string][]byte{
		"between requests": nil,
		"within a request": encodeRequest(0, metadataRequest())[:10],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// Long enough to trigger the disconnect probe.
			h := startServer(t, delayedFetchHandler(50*time.Millisecond))
			nc := h.dial()
			const n = 20
			var all []byte
			for i := range int32(n) {
				all = append(all, encodeRequest(i, fetchRequest())...)
			}
			_, err := nc.Write(append(all, trailing...))
			require.NoError(t, err)
			require.NoError(t, nc.(*net.TCPConn).CloseWrite())
			for i := range int32(n) {
				id, _ := readResponse(t, nc)
				require.Equal(t, i, id)
			}
			_, err = nc.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

// A Fetch may wait for 24 days, so a disconnect must be detected during the wait, whatever unread
// data the client sent first.
func TestDisconnectIsDetectedWhileResponseIsPending(t *testing.T) {
	for name, trailing := range map[string][]byte{
		"no further data":           nil,
		"another request":           encodeRequest(2, metadataRequest()),
		"half a request":            encodeRequest(2, metadataRequest())[:10],
		"more than one read buffer": bytes.Repeat(encodeRequest(2, metadataRequest()), 1000),
		"garbage":                   {0xff, 0xff, 0xff, 0xff},
	} {
		for closeMode, linger := range map[string]int{"closed": -1, "reset": 0} {
			t.Run(name+", "+closeMode, func(t *testing.T) {
				h := startServer(t, delayedFetchHandler(time.Hour))
				nc := h.dial()
				require.NoError(t, nc.(*net.TCPConn).SetLinger(linger))
				_, err := nc.Write(encodeRequest(1, fetchRequest()))
				require.NoError(t, err)
				require.Eventually(t, func() bool { return h.group.counts.requests.total() == 1 }, 10*time.Second,
					time.Millisecond)
				_, err = nc.Write(trailing)
				require.NoError(t, err)
				require.NoError(t, nc.Close())
				require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 0 }, 15*time.Second,
					time.Millisecond)
			})
		}
	}
}

// The probe byte is part of the response, so a half-closed client stays connected after receiving
// it.
func TestHalfClosedConnectionStaysOpenWhileResponseIsPending(t *testing.T) {
	h := startServer(t, delayedFetchHandler(time.Hour))
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, fetchRequest()))
	require.NoError(t, err)
	require.NoError(t, nc.(*net.TCPConn).CloseWrite())
	require.NoError(t, nc.SetReadDeadline(time.Now().Add(300*time.Millisecond)))
	_, err = io.Copy(io.Discard, nc)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.EqualValues(t, 1, h.group.counts.Connections.Load())
}
