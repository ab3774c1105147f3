package network

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// logBuffer collects log lines.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

type handlerFunc func(ctx context.Context, r *handlers.Request, body kmsg.Request) handlers.Result

// testServer is a loopback listener with a request handler supplied by the test.
type testServer struct {
	t     *testing.T
	group *ListenerGroup
	l     *listener
	addr  string
	log   *logBuffer
}

func startServer(t *testing.T, h handlerFunc, configure ...func(*ListenerGroup, *connectionQuotas)) *testServer {
	t.Helper()
	return startServerWithSecurity(t, nil, h, configure...)
}

// startServerWithSecurity is like startServer, with the given TLS and SASL configuration.
func startServerWithSecurity(
	t *testing.T, d *listenerSecurity, h handlerFunc, configure ...func(*ListenerGroup, *connectionQuotas),
) *testServer {
	t.Helper()
	log := &logBuffer{}
	group := &ListenerGroup{
		dispatch: Dispatch{
			Lookup: func(key int16) (handlers.API, bool) {
				req := kmsg.RequestForKey(key)
				if req == nil {
					return handlers.API{}, false
				}
				return handlers.API{Key: key, Max: req.MaxVersion(), MaxElements: 1 << 20}, true
			},
			Serve: func(ctx context.Context, _ handlers.API, r *handlers.Request, body kmsg.Request) handlers.Result {
				return h(ctx, r, body)
			},
			ResponseMemory: func(kmsg.Request) int { return 0 },
		},
		frameLimit: func(key int16) int { return int(protocol.MaxFrameBytes(key, 1<<20)) },
		timeouts:   connTimeouts{firstByte: time.Hour, idle: time.Hour, frame: time.Hour, write: time.Hour},
		pools:      newTestPools(64 << 20),
		log:        slog.New(slog.NewTextHandler(log, nil)),
	}
	group.rejections = newRejectionLog(group.log, clock.Real())
	unlimited := func() int { return 1 << 30 }
	g := newConnectionQuotas(unlimited, func(string) int { return unlimited() })
	for _, f := range configure {
		f(group, g)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l := newListener("PLAINTEXT", []net.Listener{ln}, group, g)
	l.security = d
	l.start()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		l.close(ctx)
		require.Zero(t, group.counts.Connections.Load())
		require.Zero(t, group.pools[framePool].used)
	})
	return &testServer{t, group, l, ln.Addr().String(), log}
}

func (h *testServer) dial() net.Conn {
	h.t.Helper()
	nc, err := net.Dial("tcp", h.addr)
	require.NoError(h.t, err)
	h.t.Cleanup(func() { _ = nc.Close() })
	require.NoError(h.t, nc.SetDeadline(time.Now().Add(time.Minute)))
	return nc
}

// encodeRequest returns req as a size-prefixed frame.
func encodeRequest(correlation int32, req kmsg.Request) []byte {
	b := kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation)
	return b
}

func produceRequest() kmsg.Request {
	r := kmsg.NewPtrProduceRequest()
	r.Version = 9
	return r
}

func metadataRequest() kmsg.Request {
	r := kmsg.NewPtrMetadataRequest()
	r.Version = 9
	return r
}

// readResponse reads a response frame and returns its correlation ID and the remaining bytes.
func readResponse(t *testing.T, r io.Reader) (int32, []byte) {
	t.Helper()
	var size [4]byte
	_, err := io.ReadFull(r, size[:])
	require.NoError(t, err)
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(r, b)
	require.NoError(t, err)
	return int32(binary.BigEndian.Uint32(b)), b[4:]
}

func requireClosed(t *testing.T, nc net.Conn) {
	t.Helper()
	_, err := nc.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

func emptyResponseHandler(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
	return handlers.Result{Response: body.ResponseKind()}
}

func TestOnlySmallMetadataAndFindCoordinatorRequestsAwaitElection(t *testing.T) {
	var waits, seen atomic.Int32
	nc := startServer(t, func(ctx context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		seen.Store(waits.Swap(0)) // Request quota accounting starts in the handler.
		return emptyResponseHandler(ctx, r, body)
	}, func(s *ListenerGroup, _ *connectionQuotas) {
		s.dispatch.AwaitElection = func(context.Context) { waits.Add(1) }
	}).dial()
	waited := func(req kmsg.Request) bool {
		_, err := nc.Write(encodeRequest(0, req))
		require.NoError(t, err)
		readResponse(t, nc)
		return seen.Load() > 0
	}
	topic := kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(strings.Repeat("x", 30_000))}
	large := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{topic, topic, topic}}

	require.True(t, waited(metadataRequest()))
	require.False(t, waited(large))
	require.True(t, waited(kmsg.NewPtrFindCoordinatorRequest()))
	require.False(t, waited(produceRequest()))
}

func TestResponsesAreSentInRequestOrder(t *testing.T) {
	gates := []chan struct{}{make(chan struct{}), make(chan struct{}), make(chan struct{})}
	var seen atomic.Int32
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		seen.Add(1)
		resp := body.ResponseKind()
		if i := r.CorrelationID; i%2 == 0 {
			return handlers.Result{Async: func(context.Context) kmsg.Response { <-gates[i/2]; return resp }}
		}
		return handlers.Result{Response: resp}
	})
	nc := h.dial()
	var all []byte
	for i := range int32(6) {
		all = append(all, encodeRequest(i, produceRequest())...)
	}
	_, err := nc.Write(all)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return seen.Load() == 6 }, time.Minute, time.Millisecond)
	close(gates[2])
	close(gates[1])
	close(gates[0])
	for i := range int32(6) {
		id, _ := readResponse(t, nc)
		require.Equal(t, i, id)
	}
}

func TestOnlyProduceRequestsArePipelined(t *testing.T) {
	release := make(chan struct{})
	var seen atomic.Int32
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		seen.Add(1)
		resp := body.ResponseKind()
		if r.CorrelationID < 3 {
			return handlers.Result{Async: func(context.Context) kmsg.Response { <-release; return resp }}
		}
		return handlers.Result{Response: resp}
	})
	nc := h.dial()
	for i, req := range []kmsg.Request{
		produceRequest(), produceRequest(), metadataRequest(), produceRequest(), metadataRequest(),
	} {
		_, err := nc.Write(encodeRequest(int32(i), req))
		require.NoError(t, err)
	}
	// Both Produce requests run; Metadata waits for them, and later requests wait for Metadata.
	for _, step := range []struct{ handled, awaited int32 }{{2, 2}, {3, 1}, {5, 0}} {
		require.Eventually(t, func() bool { return seen.Load() == step.handled }, time.Minute, time.Millisecond)
		time.Sleep(20 * time.Millisecond)
		require.Equal(t, step.handled, seen.Load())
		for range step.awaited {
			release <- struct{}{}
		}
	}
	for i := range int32(5) {
		id, _ := readResponse(t, nc)
		require.Equal(t, i, id)
	}
}

func TestInFlightRequestsPerConnectionAreLimited(t *testing.T) {
	release := make(chan struct{})
	var seen atomic.Int32
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		seen.Add(1)
		resp := body.ResponseKind()
		return handlers.Result{Async: func(context.Context) kmsg.Response { <-release; return resp }}
	})
	nc := h.dial()
	const n = 3 * maxInFlight
	go func() {
		for i := range int32(n) {
			_, _ = nc.Write(encodeRequest(i, produceRequest()))
		}
	}()
	assert.Eventually(t, func() bool { return seen.Load() >= maxInFlight }, time.Minute, time.Millisecond)
	time.Sleep(50 * time.Millisecond)
	assert.EqualValues(t, maxInFlight, seen.Load())
	close(release)
	for i := range int32(n) {
		id, _ := readResponse(t, nc)
		require.Equal(t, i, id)
	}
}

func TestAcksZeroSendsNoResponse(t *testing.T) {
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		if r.CorrelationID == 1 {
			return handlers.Result{}
		}
		return handlers.Result{Response: body.ResponseKind()}
	})
	nc := h.dial()
	_, err := nc.Write(append(encodeRequest(1, metadataRequest()), encodeRequest(2, metadataRequest())...))
	require.NoError(t, err)
	id, _ := readResponse(t, nc)
	require.EqualValues(t, 2, id)
}

func TestMalformedRequestClosesConnectionAndLogsOnce(t *testing.T) {
	frame := func(b ...byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }
	for name, c := range map[string]struct {
		send []byte
		log  string
	}{
		"negative size":       {[]byte{0xff, 0xff, 0xff, 0xff}, "frame of -1 bytes"},
		"no header":           {frame(0, 3, 0), "frame of 3 bytes"},
		"unknown key":         {frame(0, 99, 0, 0, 0, 0, 0, 1, 0xff, 0xff), "API key 99"},
		"unsupported version": {frame(0, 3, 0, 99, 0, 0, 0, 1, 0xff, 0xff), "version 99"},
		"malformed body": {
			frame(0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff), "Metadata v1",
		},
		"tag bomb": {
			frame(0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff, 0, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f), "ApiVersions v3",
		},
		"exceeds the API's size limit": {[]byte{0x7f, 0xff, 0xff, 0xff, 0, 3}, "limit 8388608"},
	} {
		t.Run(name, func(t *testing.T) {
			h := startServer(t, emptyResponseHandler)
			nc := h.dial()
			_, err := nc.Write(c.send)
			require.NoError(t, err)
			requireClosed(t, nc)
			require.Eventually(t, func() bool { return h.log.String() != "" }, time.Minute, time.Millisecond)
			require.Contains(t, h.log.String(), c.log)
			require.Contains(t, h.log.String(), nc.LocalAddr().String())
			require.Equal(t, 1, strings.Count(h.log.String(), "\n"))
			require.EqualValues(t, 1, h.group.counts.Rejected.Load())
		})
	}
}

func TestRequestsBeforeMalformedRequestGetResponses(t *testing.T) {
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind()
		if r.CorrelationID == 1 {
			return handlers.Result{
				Async: func(context.Context) kmsg.Response { time.Sleep(50 * time.Millisecond); return resp },
			}
		}
		return handlers.Result{Response: resp}
	})
	nc := h.dial()
	all := append(encodeRequest(1, produceRequest()), encodeRequest(2, produceRequest())...)
	_, err := nc.Write(append(all, 0xff, 0xff, 0xff, 0xff))
	require.NoError(t, err)
	for want := range int32(2) {
		id, _ := readResponse(t, nc)
		require.Equal(t, want+1, id)
	}
	requireClosed(t, nc)
}

func TestUnsupportedApiVersionsVersionGetsV0Response(t *testing.T) {
	h := startServer(t, emptyResponseHandler)
	nc := h.dial()
	_, err := nc.Write([]byte{0, 0, 0, 13, 0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0, 2, 3})
	require.NoError(t, err)
	id, body := readResponse(t, nc)
	require.EqualValues(t, 7, id)
	var resp kmsg.ApiVersionsResponse
	require.NoError(t, resp.ReadFrom(body))
	require.EqualValues(t, 35, resp.ErrorCode)
	require.Len(t, resp.ApiKeys, 1)
	require.EqualValues(t, 18, resp.ApiKeys[0].ApiKey)
}

func TestHandlerPanicClosesOnlyItsConnection(t *testing.T) {
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		switch r.CorrelationID {
		case 1:
			panic("now")
		case 2:
			return handlers.Result{Async: func(context.Context) kmsg.Response { panic("later") }}
		}
		return handlers.Result{Response: body.ResponseKind()}
	})
	bystander := h.dial()
	for i, text := range []string{"panic: now", "panic: later"} {
		nc := h.dial()
		_, err := nc.Write(encodeRequest(int32(i+1), metadataRequest()))
		require.NoError(t, err)
		requireClosed(t, nc)
		require.Eventually(t, func() bool { return strings.Contains(h.log.String(), text) }, time.Minute,
			time.Millisecond)
	}
	require.EqualValues(t, 2, h.group.counts.Panics.Load())
	require.Contains(t, h.log.String(), "conn_test.go", "the stack is logged")
	_, err := bystander.Write(encodeRequest(3, metadataRequest()))
	require.NoError(t, err)
	readResponse(t, bystander)
}

func TestFragmentedFramesAreReassembled(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var got []int
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		records := body.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records
		for _, b := range records {
			if b != byte(len(records)) {
				panic("corrupt")
			}
		}
		mu.Lock()
		defer mu.Unlock()
		got = append(got, len(records))
		return handlers.Result{Response: body.ResponseKind()}
	})
	var all []byte
	sizes := []int{1, 4000, 4096, 5000, 65000, 65500, 65536, 70000, 1 << 20, 3 << 20, 20 << 20, 17, 100_000, 9}
	for i, n := range sizes {
		req := kmsg.NewPtrProduceRequest()
		req.Version = 8
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{
			{Records: bytes.Repeat([]byte{byte(n)}, n)}}}}
		all = append(all, encodeRequest(int32(i), req)...)
	}
	for _, chunk := range []int{len(all), 777_777, 4099} {
		mu.Lock()
		got = nil
		mu.Unlock()
		nc := h.dial()
		go func() {
			for rest := all; len(rest) > 0; {
				n := min(chunk, len(rest))
				_, _ = nc.Write(rest[:n])
				rest = rest[n:]
			}
		}()
		for i := range sizes {
			id, _ := readResponse(t, nc)
			require.EqualValues(t, i, id)
		}
		mu.Lock()
		require.Equal(t, sizes, got)
		mu.Unlock()
	}
}

func TestSilentConnectionTimesOut(t *testing.T) {
	t.Parallel()
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.firstByte = 50 * time.Millisecond
	})
	requireClosed(t, h.dial())
}

func TestIncompleteFrameTimesOut(t *testing.T) {
	t.Parallel()
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.frame = 50 * time.Millisecond
	})
	slow := h.dial()
	_, err := slow.Write(encodeRequest(1, metadataRequest())[:9])
	require.NoError(t, err)
	requireClosed(t, slow)
	require.Eventually(t, func() bool { return strings.Contains(h.log.String(), errFrameTimeout.Error()) }, time.Minute,
		time.Millisecond)
}

func TestIdleTimeoutReplacesFirstByteTimeout(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.firstByte, s.timeouts.idle = 5*time.Second, 10*time.Second
		s.timeouts.frame = 50 * time.Millisecond
	})
	start := time.Now()
	idle := h.dial()
	_, err := idle.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	readResponse(t, idle)
	requireClosed(t, idle)
	require.Greater(t, time.Since(start), 7*time.Second)
}

func TestShortIdleTimeoutAppliesToNewConnection(t *testing.T) {
	t.Parallel()
	require.Equal(t, time.Second, newConnTimeouts(time.Second).firstByte)
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.firstByte, s.timeouts.idle = time.Hour, 50*time.Millisecond
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	readResponse(t, nc)
	requireClosed(t, nc)
}

// connections.max.idle.ms=-1 disables the idle timeout.
func TestNegativeMaxIdleDisablesIdleTimeout(t *testing.T) {
	h := startServer(t, emptyResponseHandler, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts = newConnTimeouts(-time.Millisecond)
	})
	nc := h.dial()
	for range 2 {
		_, err := nc.Write(encodeRequest(1, metadataRequest()))
		require.NoError(t, err)
		readResponse(t, nc)
		time.Sleep(20 * time.Millisecond)
	}
	require.Greater(t, h.group.timeouts.idle, 100*365*24*time.Hour)
	require.Equal(t, h.group.timeouts.idle, h.group.timeouts.firstByte)
}

func TestPendingResponsePreventsIdleTimeout(t *testing.T) {
	t.Parallel()
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind()
		return handlers.Result{
			Async: func(context.Context) kmsg.Response { time.Sleep(1500 * time.Millisecond); return resp },
		}
	}, func(s *ListenerGroup, _ *connectionQuotas) {
		s.timeouts.idle = 500 * time.Millisecond
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(4, metadataRequest()))
	require.NoError(t, err)
	id, _ := readResponse(t, nc)
	require.EqualValues(t, 4, id)
}

func TestConnectionClosedReportsWhichSideClosed(t *testing.T) {
	t.Parallel()
	start := func(idleTimeout time.Duration) (*testServer, <-chan bool) {
		closedByClient := make(chan bool, 1)
		return startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
			return handlers.Result{Response: body.ResponseKind()}
		}, func(s *ListenerGroup, _ *connectionQuotas) {
			s.timeouts.idle, s.timeouts.firstByte = idleTimeout, idleTimeout
			s.dispatch.ConnectionClosed = func(_ *groupcoord.Connection, byClient bool) { closedByClient <- byClient }
		}), closedByClient
	}
	h, closedByClient := start(time.Millisecond)
	h.dial()
	require.False(t, <-closedByClient, "idle timeout")

	h, closedByClient = start(time.Hour)
	connect := func() net.Conn {
		nc := h.dial()
		_, err := nc.Write(encodeRequest(1, metadataRequest()))
		require.NoError(t, err)
		readResponse(t, nc)
		return nc
	}
	require.NoError(t, connect().Close())
	require.True(t, <-closedByClient, "FIN")
	resetConn(connect())
	require.True(t, <-closedByClient, "RST")
	connect()
	h.l.close(t.Context())
	require.False(t, <-closedByClient, "shutdown")
}

func TestWriteTimeoutClosesConnection(t *testing.T) {
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind().(*kmsg.MetadataResponse)
		name := strings.Repeat("x", 30_000)
		resp.Topics = make([]kmsg.MetadataResponseTopic, 100)
		for i := range resp.Topics {
			resp.Topics[i].Topic = &name
		}
		return handlers.Result{Response: resp}
	}, func(s *ListenerGroup, _ *connectionQuotas) { s.timeouts.write = 100 * time.Millisecond })
	nc := h.dial()
	for range 10 {
		_, err := nc.Write(encodeRequest(1, metadataRequest()))
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return h.group.counts.Connections.Load() == 0 }, time.Minute,
		5*time.Millisecond)
}

func TestDeferredResponseIsCanceledOnDisconnect(t *testing.T) {
	ended := make(chan struct{})
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind()
		return handlers.Result{
			Async: func(ctx context.Context) kmsg.Response { <-ctx.Done(); close(ended); return resp },
		}
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return h.group.counts.requests.total() == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, nc.Close())
	<-ended
}

func TestShutdownCompletesInFlightRequests(t *testing.T) {
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		resp := body.ResponseKind()
		return handlers.Result{Async: func(ctx context.Context) kmsg.Response { <-ctx.Done(); return resp }}
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(5, metadataRequest()))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return h.group.counts.requests.total() == 1 }, time.Minute, time.Millisecond)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	h.l.close(ctx)
	id, _ := readResponse(t, nc)
	require.EqualValues(t, 5, id)
	requireClosed(t, nc)
}

// Clients interpret a clean close right after ApiVersions as "SASL required" and do not retry.
func TestShutdownSendsTCPResetDuringApiVersionsHandshake(t *testing.T) {
	h := startServer(t, emptyResponseHandler)
	unserved := []net.Conn{h.dial(), h.dial()}
	served := h.dial()
	for nc, req := range map[net.Conn]kmsg.Request{
		unserved[1]: kmsg.NewPtrApiVersionsRequest(),
		served:      metadataRequest(),
	} {
		_, err := nc.Write(encodeRequest(1, req))
		require.NoError(t, err)
		readResponse(t, nc)
	}
	h.l.close(t.Context())
	for _, nc := range unserved {
		_, err := nc.Read(make([]byte, 1))
		require.True(t, neterr.IsReset(err), "%v", err)
	}
	_, err := served.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

// fileRecords is a record source backed by a file range, like a segment read.
type fileRecords struct {
	f        *os.File
	from     int64
	n        int
	inMemory bool
	released *atomic.Int32
}

func (r *fileRecords) Size() int { return r.n }
func (r *fileRecords) AppendTo(dst []byte) ([]byte, error) {
	b := make([]byte, r.n)
	_, err := r.f.ReadAt(b, r.from)
	return append(dst, b...), err
}
func (r *fileRecords) FileRange() (uintptr, int64, bool) { return r.f.Fd(), r.from, !r.inMemory }
func (r *fileRecords) Release()                          { r.released.Add(1) }

func TestFetchSendsRecordsViaSendfileAndCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "segment")
	content := make([]byte, 9<<20)
	for i := range content {
		content[i] = byte(i * 7 / 3)
	}
	require.NoError(t, os.WriteFile(path, content, 0o600))
	f, err := os.Open(path)
	require.NoError(t, err)
	defer func() { _ = f.Close() }()
	var released atomic.Int32
	ranges := [][2]int{{100, 8 << 20}, {7, 1}, {1 << 20, 65536}}
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		resp := &protocol.FetchResponse{FetchResponse: body.ResponseKind().(*kmsg.FetchResponse)}
		topic := kmsg.NewFetchResponseTopic()
		for i, rg := range ranges {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition = int32(i)
			topic.Partitions = append(topic.Partitions, p)
			resp.Sources = append(resp.Sources, &fileRecords{f, int64(rg[0]), rg[1], r.CorrelationID%2 == 1, &released})
		}
		resp.Topics = append(resp.Topics, topic)
		if r.CorrelationID >= 2 {
			return handlers.Result{Async: func(context.Context) kmsg.Response { return resp }}
		}
		return handlers.Result{Response: resp}
	})
	for id := range int32(4) {
		nc := h.dial()
		req := kmsg.NewPtrFetchRequest()
		req.Version = 12
		_, err := nc.Write(encodeRequest(id, req))
		require.NoError(t, err)
		got, body := readResponse(t, nc)
		require.Equal(t, id, got)
		var resp kmsg.FetchResponse
		resp.Version = 12
		require.NoError(t, resp.ReadFrom(body[1:])) // Skip the header's tagged fields.
		for i, rg := range ranges {
			require.True(t, bytes.Equal(content[rg[0]:rg[0]+rg[1]], resp.Topics[0].Partitions[i].RecordBatches),
				"response %d, range %d", id, i)
		}
		_ = nc.Close()
	}
	require.Eventually(t, func() bool { return released.Load() == 12 }, time.Minute, time.Millisecond)
}
