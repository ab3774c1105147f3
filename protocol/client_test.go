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

// peer is the other end of a client's connections: answer makes the body and header of each answer.
func peer(t *testing.T, answer func(h Header, body []byte) kmsg.Response) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		if err := ctx.Err(); err != nil { // as every dialer does
			return nil, err
		}
		ours, theirs := net.Pipe()
		go func() {
			defer func() { _ = theirs.Close() }()
			for {
				var size [4]byte
				if _, err := io.ReadFull(theirs, size[:]); err != nil {
					return
				}
				frame := make([]byte, binary.BigEndian.Uint32(size[:]))
				if _, err := io.ReadFull(theirs, frame); err != nil {
					return
				}
				h, body, err := ParseHeader(frame)
				if err != nil {
					t.Errorf("header: %v", err)
					return
				}
				resp := answer(h, body)
				if resp == nil {
					return
				}
				resp.SetVersion(h.Version)
				out := resp.AppendTo(AppendResponseHeader(make([]byte, 4), h))
				binary.BigEndian.PutUint32(out, uint32(len(out)-4))
				if _, err := theirs.Write(out); err != nil {
					return
				}
			}
		}()
		return ours, nil
	}
}

func versions(highest int16) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: 63, MinVersion: 0, MaxVersion: highest}}
	return resp
}

func TestClientSpeaksTheHighestCommonVersion(t *testing.T) {
	var seen []Header
	c := &Client{ID: "7", AskVersions: true, Dial: peer(t, func(h Header, body []byte) kmsg.Response {
		seen = append(seen, h)
		if h.Key == 18 {
			return versions(1)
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

func TestClientReadsALargeAnswerAndReusesItsMemory(t *testing.T) {
	records := strings.Repeat("x", 3<<20)
	c := &Client{Dial: peer(t, func(Header, []byte) kmsg.Response {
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

func TestClientConnectsAnewAfterAnErrorAndEndsWithItsContext(t *testing.T) {
	calls := 0
	c := &Client{Dial: peer(t, func(Header, []byte) kmsg.Response {
		if calls++; calls == 1 {
			return nil // it hangs up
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

// A follower asks thousands of times a second with one context: its end counts for all of them, and no late one ends a request
// of the next.
func TestClientWithATimeoutWatchesOneContextForManyRequests(t *testing.T) {
	connections := 0
	answer := func(Header, []byte) kmsg.Response { return kmsg.NewPtrBrokerHeartbeatResponse() }
	c := &Client{Timeout: time.Minute, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		connections++
		return peer(t, answer)(ctx, network, address)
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
	answer = func(Header, []byte) kmsg.Response { time.Sleep(time.Minute); return nil }
	_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

// A node may be out of reach for a moment, or take a connection and say nothing more (TLS). The context of a follower ends only when
// another leads.
func TestClientDoesNotConnectForEver(t *testing.T) {
	c := &Client{Timeout: 10 * time.Millisecond, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Error("it waits on")
		}
		return nil, ctx.Err()
	}}
	_, err := c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// Controllers give each other two seconds for an answer. The system may need five to find a name where the first of its name servers is down, and the
// next attempt begins with that one again.
func TestClientHasLongerToConnectEachTime(t *testing.T) {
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

// lateInterrupt is a connection on which a deadline in the past comes after the first answer.
type lateInterrupt struct {
	net.Conn
	once     sync.Once
	answered chan struct{} // closed when the first answer was read, which is one read
}

func (c *lateInterrupt) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.once.Do(func() { close(c.answered) })
	return n, err
}

func (c *lateInterrupt) SetDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		<-c.answered
		time.Sleep(10 * time.Millisecond)
	}
	return c.Conn.SetDeadline(t)
}

// A context may end in the moment in which the answer comes.
func TestRequestThatIsGivenUpTooLateDoesNotEndTheNext(t *testing.T) {
	first, giveUp := context.WithCancel(t.Context())
	answers := 0
	dial := peer(t, func(Header, []byte) kmsg.Response {
		if answers++; answers == 1 {
			giveUp()
		} else {
			time.Sleep(50 * time.Millisecond)
		}
		return kmsg.NewPtrBrokerHeartbeatResponse()
	})
	c := &Client{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return &lateInterrupt{Conn: conn, answered: make(chan struct{})}, err
	}}
	defer c.Close()
	_, err := c.Do(first, kmsg.NewPtrBrokerHeartbeatRequest())
	require.NoError(t, err)
	_, err = c.Do(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
	require.NoError(t, err)
}

// The answer about the versions may be there just when the context ends: the request that it was for fails.
func TestRequestThatIsGivenUpAfterTheVersionsFails(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	dial := peer(t, func(h Header, _ []byte) kmsg.Response {
		if h.Key != kmsg.ApiVersions.Int16() {
			return nil
		}
		giveUp()
		return versions(1)
	})
	c := &Client{AskVersions: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return &lateInterrupt{Conn: conn, answered: make(chan struct{})}, err
	}}
	defer c.Close()
	_, err := c.Do(ctx, kmsg.NewPtrBrokerHeartbeatRequest())
	require.ErrorIs(t, err, context.Canceled)
}
