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

// delayedByTest is a response that comes when the test calls run.
type delayedByTest struct {
	run   func(look func() kmsg.Response)
	begun chan struct{}
	ended chan struct{}
	over  bool // a look has panicked
}

func newDelayedByTest() *delayedByTest {
	return &delayedByTest{begun: make(chan struct{}), ended: make(chan struct{})}
}

func (d *delayedByTest) Begin(run func(look func() kmsg.Response)) {
	d.run = run
	close(d.begun)
}

func (d *delayedByTest) End() {
	close(d.ended)
	if d.over {
		return
	}
	d.run(func() kmsg.Response { return clusterNamed("ended") })
}

func clusterNamed(name string) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID = &name
	return resp
}

// serveDelayed has sent a request, number 7, whose answer is delayed.
func serveDelayed(t *testing.T) (*harness, *delayedByTest, net.Conn) {
	t.Helper()
	d := newDelayedByTest()
	h := serve(t, func(context.Context, *handlers.Request, kmsg.Request) handlers.Answer {
		return handlers.Answer{Delayed: d}
	})
	nc := h.dial()
	_, err := nc.Write(request(7, metadataRequest()))
	require.NoError(t, err)
	<-d.begun
	return h, d, nc
}

func TestDelayedAnswerComesFromAnyGoroutine(t *testing.T) {
	_, d, nc := serveDelayed(t)
	d.run(func() kmsg.Response { return nil }) // not yet
	d.run(func() kmsg.Response { return clusterNamed("now") })
	id, body := answerOf(t, nc)
	require.EqualValues(t, 7, id)
	require.Contains(t, string(body), "now")
}

// A producer's goroutine completes the fetches of consumers: none of them may hold it up by not reading.
func TestPeerThatDoesNotReadHoldsUpNobodyWhoCompletesItsAnswer(t *testing.T) {
	_, d, nc := serveDelayed(t)
	completed := make(chan struct{})
	go func() {
		defer close(completed)
		d.run(func() kmsg.Response { return clusterNamed(strings.Repeat("x", 64<<20)) })
	}()
	select {
	case <-completed:
	case <-time.After(8 * time.Second): // the write itself gives up after ten
		t.Fatal("the goroutine that completed the answer waits for its reader")
	}
	n, err := io.CopyN(io.Discard, nc, 64<<20)
	require.NoError(t, err)
	require.EqualValues(t, 64<<20, n)
}

func TestDelayedAnswerThatPanicsEndsItsOwnConnection(t *testing.T) {
	h, d, nc := serveDelayed(t)
	d.over = true
	d.run(func() kmsg.Response { panic("in a look") })
	requireClosed(t, nc)
	require.Eventually(t, func() bool { return strings.Contains(h.log.String(), "panic: in a look") }, 5*time.Second, time.Millisecond)
	<-d.ended
}

func TestDelayedAnswerEndsWithItsConnection(t *testing.T) {
	_, d, nc := serveDelayed(t)
	require.NoError(t, nc.Close())
	select {
	case <-d.ended:
	case <-time.After(5 * time.Second):
		t.Fatal("nobody told the waiting answer that its peer has left")
	}
}
