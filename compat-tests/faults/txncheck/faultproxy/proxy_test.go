package faultproxy

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakeBroker records EndTxn requests and responds with PRODUCER_FENCED.
type fakeBroker struct {
	l   net.Listener
	mu  sync.Mutex
	got []string
}

func newFakeBroker(t *testing.T) *fakeBroker {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	f := &fakeBroker{l: l}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go f.serve(conn)
		}
	}()
	return f
}

func (f *fakeBroker) serve(conn net.Conn) {
	defer conn.Close()
	for {
		frame, err := readFrame(conn)
		if err != nil {
			return
		}
		r, err := parseRequest(frame)
		if err != nil {
			return
		}
		f.mu.Lock()
		f.got = append(f.got, r.String())
		f.mu.Unlock()
		body := (&kmsg.EndTxnResponse{Version: 5, ErrorCode: 90}).AppendTo([]byte{0})
		resp := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
		_, _ = conn.Write(append(append(resp, frame[8:12]...), body...))
	}
}

func (f *fakeBroker) requests() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.got...)
}

// endTxnFrame returns an encoded EndTxn request for a transactional ID.
func endTxnFrame(id string) []byte {
	req := &kmsg.EndTxnRequest{Version: 5, TransactionalID: id, ProducerID: 7, ProducerEpoch: 1, Commit: true}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 42)
}

func endTxnString(id string) string { return "EndTxn v5 " + id + " producer=7/1 commit=true" }

type faultLog struct {
	mu   sync.Mutex
	done []string
}

func (l *faultLog) entries() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.done...)
}

func startProxy(t *testing.T, rule Rule, o Options) (*fakeBroker, *Proxy, *Plan, *faultLog) {
	f := newFakeBroker(t)
	p, err := Listen()
	require.NoError(t, err)
	t.Cleanup(p.Close)
	rule.Key = kmsg.EndTxn
	plan, l := NewPlan(1, 200*time.Millisecond, rule), &faultLog{}
	plan.SetEnabled(true)
	o.Backend, o.Plan = f.l.Addr().String(), plan
	o.Log = func(r *Request, v Fault, _ time.Time, outcome string) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.done = append(l.done, v.Action.String()+" "+r.String()+": "+outcome)
	}
	p.Serve(o)
	return f, p, plan, l
}

// sendEndTxn sends a request on a new connection and returns the error from reading the response.
func sendEndTxn(t *testing.T, p *Proxy, id string) error {
	conn, err := net.Dial("tcp", p.Addr)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Write(endTxnFrame(id))
	require.NoError(t, err)
	frame, err := readFrame(conn)
	if err == nil {
		require.EqualValues(t, 42, binary.BigEndian.Uint32(frame[4:]))
	}
	return err
}

func requireEventuallyEqual(t *testing.T, want []string, get func() []string) {
	t.Helper()
	require.Eventually(t, func() bool { return len(get()) >= len(want) }, time.Minute, 5*time.Millisecond, "%v",
		get())
	require.Equal(t, want, get())
}

func TestProxyForwardsUnmatchedRequests(t *testing.T) {
	// The rule does not match v5.
	f, p, _, _ := startProxy(t, Rule{MinVersion: 6, DropRequest: 1}, Options{})
	require.NoError(t, sendEndTxn(t, p, "a"))
	require.NoError(t, sendEndTxn(t, p, "b"))
	require.Equal(t, []string{endTxnString("a"), endTxnString("b")}, f.requests())
}

func TestAbandonedRequestIsDeliveredOutOfOrder(t *testing.T) {
	held, release := context.WithCancel(t.Context())
	defer release()
	f, p, plan, l := startProxy(t, Rule{Abandon: 1}, Options{Hold: func() { <-held.Done() }})
	require.ErrorIs(t, sendEndTxn(t, p, "late"), io.EOF)
	plan.SetEnabled(false)
	require.NoError(t, sendEndTxn(t, p, "next"))
	release()
	requireEventuallyEqual(t, []string{endTxnString("next"), endTxnString("late")}, f.requests)
	requireEventuallyEqual(t, []string{"abandon " + endTxnString("late") + ": PRODUCER_FENCED"}, l.entries)
	require.Zero(t, p.PendingFaults())
}

func TestAbandonedRequestIsRedeliveredAfterBrokerDisconnect(t *testing.T) {
	f, p, plan, l := startProxy(t, Rule{Abandon: 1}, Options{})
	conn, err := net.Dial("tcp", p.Addr)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write(endTxnFrame("late"))
	require.NoError(t, err)
	_, err = readFrame(conn)
	require.Error(t, err)
	plan.SetEnabled(false)
	// The broker is up, so delivery is direct. The redelivery path is invoked below.
	requireEventuallyEqual(t, []string{endTxnString("late")}, f.requests)
	p.pendingFaults.Add(1)
	p.wg.Go(func() {
		(&proxyConn{p: p}).handleLostResponse(inflightRequest{
			&Request{Key: 26, Version: 5, frame: endTxnFrame("lost")},
			Fault{Action: Abandon},
			time.Now(),
		})
	})
	requireEventuallyEqual(t, []string{endTxnString("late"), endTxnString("lost")}, f.requests)
	require.Eventually(t, func() bool { return p.PendingFaults() == 0 }, time.Minute, time.Millisecond, "%v",
		l.entries())
}

func TestReplayDeliversRequestTwice(t *testing.T) {
	f, p, _, l := startProxy(t, Rule{Replay: 1}, Options{})
	require.NoError(t, sendEndTxn(t, p, "twice"))
	requireEventuallyEqual(t, []string{endTxnString("twice"), endTxnString("twice")}, f.requests)
	requireEventuallyEqual(t, []string{"replay " + endTxnString("twice") + ": PRODUCER_FENCED"}, l.entries)
}

func TestDelayedRequestIsDeliveredAfterClientDisconnect(t *testing.T) {
	f, p, _, _ := startProxy(t, Rule{Delay: 1}, Options{})
	conn, err := net.Dial("tcp", p.Addr)
	require.NoError(t, err)
	_, err = conn.Write(endTxnFrame("gone"))
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	requireEventuallyEqual(t, []string{endTxnString("gone")}, f.requests)
	require.NoError(t, sendEndTxn(t, p, "there")) // A client that waits gets its response.
}

func TestDropRequestDisconnectsBeforeDelivery(t *testing.T) {
	f, p, plan, _ := startProxy(t, Rule{DropRequest: 1}, Options{})
	require.ErrorIs(t, sendEndTxn(t, p, "never"), io.EOF)
	plan.SetEnabled(false)
	require.NoError(t, sendEndTxn(t, p, "next"))
	require.Equal(t, []string{endTxnString("next")}, f.requests())
}

func TestDropResponseDisconnectsAfterDelivery(t *testing.T) {
	f, p, _, _ := startProxy(t, Rule{DropResponse: 1}, Options{})
	require.ErrorIs(t, sendEndTxn(t, p, "no-response"), io.EOF)
	require.Equal(t, []string{endTxnString("no-response")}, f.requests())
}

func TestRewriteModifiesRequest(t *testing.T) {
	f, p, _, _ := startProxy(t, Rule{}, Options{Rewrite: func(r kmsg.Request) bool {
		req, ok := r.(*kmsg.EndTxnRequest)
		if ok {
			req.TransactionalID += "-changed"
		}
		return ok
	}})
	require.NoError(t, sendEndTxn(t, p, "a"))
	require.Equal(t, []string{endTxnString("a-changed")}, f.requests())
}

func TestProxyCloseDisconnectsClients(t *testing.T) {
	_, p, _, _ := startProxy(t, Rule{}, Options{})
	conn, err := net.Dial("tcp", p.Addr)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write(endTxnFrame("a"))
	require.NoError(t, err)
	_, err = readFrame(conn)
	require.NoError(t, err)
	p.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = readFrame(conn)
	require.True(t, err != nil && !errors.Is(err, net.ErrClosed), "%v", err)
}
