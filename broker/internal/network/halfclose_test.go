package network

import (
	"bytes"
	"context"
	"net"
	"runtime"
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

// A Fetch may wait for 24 days, so a disconnect must be detected during the wait, whatever unread
// data the client sent first.
func TestDisconnectIsDetectedWhileResponseIsPending(t *testing.T) {
	request := encodeRequest(2, metadataRequest())
	cases := map[string][]byte{"no further data": nil, "half a request": request[:10]}
	if runtime.GOOS == "linux" { // Elsewhere, peerState cannot detect a disconnect behind unread data.
		cases["another request"] = request
		cases["more than one read buffer"] = bytes.Repeat(request, 1000)
		cases["garbage"] = []byte{0xff, 0xff, 0xff, 0xff}
	}
	for name, trailing := range cases {
		for closeMode, linger := range map[string]int{"closed": -1, "reset": 0} {
			t.Run(name+", "+closeMode, func(t *testing.T) {
				h := startServer(t, delayedFetchHandler(time.Hour))
				nc := h.dial()
				require.NoError(t, nc.(*net.TCPConn).SetLinger(linger))
				_, err := nc.Write(encodeRequest(1, fetchRequest()))
				require.NoError(t, err)
				require.Eventually(t, func() bool { return h.group.counts.requests.total() == 1 }, time.Minute,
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
