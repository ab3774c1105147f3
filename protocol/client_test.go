package protocol

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakePeerDialer returns a dial function for an in-memory peer that calls handle for each request.
func fakePeerDialer(
	t *testing.T, handle func(h Header, body []byte) kmsg.Response,
) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		if err := ctx.Err(); err != nil { // Real dialers also fail on a canceled context.
			return nil, err
		}
		clientConn, serverConn := net.Pipe()
		go func() {
			defer func() { _ = serverConn.Close() }()
			for {
				var size [4]byte
				if _, err := io.ReadFull(serverConn, size[:]); err != nil {
					return
				}
				frame := make([]byte, binary.BigEndian.Uint32(size[:]))
				if _, err := io.ReadFull(serverConn, frame); err != nil {
					return
				}
				h, body, err := ParseHeader(frame)
				if err != nil {
					t.Errorf("header: %v", err)
					return
				}
				resp := handle(h, body)
				if resp == nil {
					return
				}
				resp.SetVersion(h.Version)
				out := resp.AppendTo(AppendResponseHeader(make([]byte, 4), h))
				binary.BigEndian.PutUint32(out, uint32(len(out)-4))
				if _, err := serverConn.Write(out); err != nil {
					return
				}
			}
		}()
		return clientConn, nil
	}
}

func apiVersionsResponse(highest int16) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: 63, MinVersion: 0, MaxVersion: highest}}
	return resp
}

func TestClientNegotiatesHighestCommonVersion(t *testing.T) {
	var seen []Header
	c := &Client{ID: "7", NegotiateVersions: true, Dial: fakePeerDialer(t, func(h Header, body []byte) kmsg.Response {
		seen = append(seen, h)
		if h.Key == 18 {
			return apiVersionsResponse(1)
		}
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.Version = h.Version
		if err := req.ReadFrom(body); err != nil || req.BrokerID != 5 {
			t.Errorf("broker %d: %v", req.BrokerID, err)
		}
		resp := kmsg.NewPtrBrokerHeartbeatResponse()
		resp.IsCaughtUp = true
		return resp
	})}
	defer c.Close()
	for range 2 {
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.Version, req.BrokerID = 2, 5
		resp, err := c.Do(t.Context(), req)
		require.NoError(t, err)
		require.True(t, resp.(*kmsg.BrokerHeartbeatResponse).IsCaughtUp)
	}
	require.Equal(t, []Header{{18, 3, 1, "7"}, {63, 1, 2, "7"}, {63, 1, 3, "7"}}, seen)
	_, err := c.Do(t.Context(), kmsg.NewPtrAlterPartitionRequest())
	require.ErrorIs(t, err, ErrNoCommonVersion)
}

func TestClientReusesBufferForLargeResponses(t *testing.T) {
	records := strings.Repeat("x", 3<<20)
	c := &Client{Dial: fakePeerDialer(t, func(Header, []byte) kmsg.Response {
		resp := kmsg.NewPtrFetchSnapshotResponse()
		p := kmsg.NewFetchSnapshotResponseTopicPartition()
		p.Bytes = []byte(records)
		resp.Topics = []kmsg.FetchSnapshotResponseTopic{{Partitions: []kmsg.FetchSnapshotResponseTopicPartition{p}}}
		return resp
	})}
	defer c.Close()
	var first *byte
	for range 3 {
		resp, err := c.Do(t.Context(), kmsg.NewPtrFetchSnapshotRequest())
		require.NoError(t, err)
		got := resp.(*kmsg.FetchSnapshotResponse).Topics[0].Partitions[0].Bytes
		require.True(t, records == string(got))
		if first != nil {
			require.Same(t, first, &got[0])
		}
		first = &got[0]
	}
}

func TestClientReconnectsAfterErrorAndHonorsCancellation(t *testing.T) {
	calls := 0
	c := &Client{Dial: fakePeerDialer(t, func(Header, []byte) kmsg.Response {
		if calls++; calls == 1 {
			return nil // The peer closes the connection.
		}
		if calls == 3 {
			time.Sleep(time.Minute)
		}
		return kmsg.NewPtrBrokerHeartbeatResponse()
	})}
	defer c.Close()
	_, err := c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, io.EOF)
	_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.NoError(t, err)
	ctx, cancel := context.WithCancelCause(t.Context())
	time.AfterFunc(10*time.Millisecond, func() { cancel(context.DeadlineExceeded) })
	_, err = c.Do(ctx, kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// A replica fetcher sends thousands of requests per second with one context. Canceling that context
// must fail its requests without affecting requests that use a later context.
func TestClientWithTimeoutReusesContextAcrossRequests(t *testing.T) {
	connections := 0
	handle := func(Header, []byte) kmsg.Response { return kmsg.NewPtrBrokerHeartbeatResponse() }
	c := &Client{Timeout: time.Minute, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		connections++
		return fakePeerDialer(t, handle)(ctx, network, address)
	}}
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	for range 3 {
		_, err := c.Do(ctx, kmsg.NewPtrBrokerHeartbeatRequest())
		require.NoError(t, err)
	}
	require.Equal(t, 1, connections)
	cancel()
	_, err := c.Do(ctx, kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.Canceled)
	for range 3 {
		_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
		require.NoError(t, err)
	}
	c.Timeout = 10 * time.Millisecond
	c.Close()
	handle = func(Header, []byte) kmsg.Response { time.Sleep(time.Minute); return nil }
	_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

// A peer may be unreachable or stall in the TLS handshake. The dial needs its own timeout, because
// a replica fetcher's context lasts until the leader changes.
func TestClientDialTimesOut(t *testing.T) {
	c := &Client{Timeout: 10 * time.Millisecond, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Error("dial did not time out")
		}
		return nil, ctx.Err()
	}}
	_, err := c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// Controllers use a 2 s request timeout, but every DNS lookup can take 5 s if the first name server
// is down.
func TestClientDialTimeoutDoublesOnRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{Timeout: 2 * time.Second, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-time.After(5 * time.Second):
				return nil, io.EOF
			}
		}}
		for _, want := range []error{context.DeadlineExceeded, context.DeadlineExceeded, io.EOF} {
			_, err := c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
			require.ErrorIs(t, err, want)
		}
	})
}

// delayedDeadlineConn delays setting an expired deadline until after the first response has been
// read.
type delayedDeadlineConn struct {
	net.Conn
	once sync.Once
	// Closed after the first Read, which returns the entire first response.
	responseRead chan struct{}
}

func (c *delayedDeadlineConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.once.Do(func() { close(c.responseRead) })
	return n, err
}

func (c *delayedDeadlineConn) SetDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		<-c.responseRead
		time.Sleep(10 * time.Millisecond)
	}
	return c.Conn.SetDeadline(t)
}

// Context cancellation can race with the arrival of the response.
func TestClientLateCancellationDoesNotFailNextRequest(t *testing.T) {
	first, cancel := context.WithCancel(t.Context())
	responses := 0
	dial := fakePeerDialer(t, func(Header, []byte) kmsg.Response {
		if responses++; responses == 1 {
			cancel()
		} else {
			time.Sleep(50 * time.Millisecond)
		}
		return kmsg.NewPtrBrokerHeartbeatResponse()
	})
	c := &Client{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return &delayedDeadlineConn{Conn: conn, responseRead: make(chan struct{})}, err
	}}
	defer c.Close()
	_, err := c.Do(first, kmsg.NewPtrBrokerHeartbeatRequest())
	require.NoError(t, err)
	_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.NoError(t, err)
}

// If the context is canceled just as the ApiVersions response arrives, the original request must
// fail.
func TestClientRequestFailsIfCanceledDuringVersionNegotiation(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	dial := fakePeerDialer(t, func(h Header, _ []byte) kmsg.Response {
		if h.Key != kmsg.ApiVersions.Int16() {
			return nil
		}
		cancel()
		return apiVersionsResponse(1)
	})
	c := &Client{NegotiateVersions: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return &delayedDeadlineConn{Conn: conn, responseRead: make(chan struct{})}, err
	}}
	defer c.Close()
	_, err := c.Do(ctx, kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.Canceled)
}
