package network

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

// fakeDelayedOp is a delayed operation that the test completes by calling run.
type fakeDelayedOp struct {
	run      func(tryComplete func() kmsg.Response)
	started  chan struct{}
	ended    chan struct{}
	panicked bool // A completion attempt has panicked.
}

func newFakeDelayedOp() *fakeDelayedOp {
	return &fakeDelayedOp{started: make(chan struct{}), ended: make(chan struct{})}
}

func (d *fakeDelayedOp) Start(run func(tryComplete func() kmsg.Response)) {
	d.run = run
	close(d.started)
}

func (d *fakeDelayedOp) ForceComplete() {
	close(d.ended)
	if d.panicked {
		return
	}
	d.run(func() kmsg.Response { return responseWithClusterID("ended") })
}

func responseWithClusterID(name string) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID = &name
	return resp
}

// startDelayedRequest starts a server and sends a request with correlation ID 7 whose response is
// delayed.
func startDelayedRequest(t *testing.T) (*testServer, *fakeDelayedOp, net.Conn) {
	t.Helper()
	d := newFakeDelayedOp()
	h := startServer(t, func(context.Context, *handlers.Request, kmsg.Request) handlers.Result {
		return handlers.Result{Delayed: d}
	}, func(g *ListenerGroup, _ *connectionQuotas) { g.timeouts.write = 2 * time.Minute })
	nc := h.dial()
	_, err := nc.Write(encodeRequest(7, metadataRequest()))
	require.NoError(t, err)
	<-d.started
	return h, d, nc
}

func TestDelayedResponseCompletesFromAnyGoroutine(t *testing.T) {
	_, d, nc := startDelayedRequest(t)
	d.run(func() kmsg.Response { return nil }) // The operation cannot complete yet.
	d.run(func() kmsg.Response { return responseWithClusterID("now") })
	id, body := readResponse(t, nc)
	require.EqualValues(t, 7, id)
	require.Contains(t, string(body), "now")
}

// A producer's goroutine completes the delayed fetches of consumers, so a consumer that does not
// read must not block it.
func TestSlowReaderDoesNotBlockDelayedResponseCompletion(t *testing.T) {
	_, d, nc := startDelayedRequest(t)
	completed := make(chan struct{})
	go func() {
		defer close(completed)
		d.run(func() kmsg.Response { return largeMetadataResponse(64 << 20) })
	}()
	select {
	case <-completed:
	case <-time.After(time.Minute): // Shorter than the write timeout.
		t.Fatal("completing goroutine blocked on a slow reader")
	}
	require.NoError(t, nc.SetDeadline(time.Now().Add(time.Minute)))
	n, err := io.CopyN(io.Discard, nc, 64<<20)
	require.NoError(t, err)
	require.EqualValues(t, 64<<20, n)
}

func TestDelayedResponsePanicClosesItsConnection(t *testing.T) {
	h, d, nc := startDelayedRequest(t)
	d.panicked = true
	d.run(func() kmsg.Response { panic("in tryComplete") })
	requireClosed(t, nc)
	require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "panic: in tryComplete") },
		time.Minute, time.Millisecond)
	<-d.ended
}

func TestDelayedResponseIsCanceledOnDisconnect(t *testing.T) {
	_, d, nc := startDelayedRequest(t)
	require.NoError(t, nc.Close())
	select {
	case <-d.ended:
	case <-time.After(time.Minute):
		t.Fatal("delayed operation was not ended after the client disconnected")
	}
}
