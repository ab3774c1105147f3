package stage02

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

var orders = queue.TopicPartition{Topic: "orders"}

func allocatedBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

func TestFraming(t *testing.T) {
	var stream bytes.Buffer
	check.OK(t, wire.WriteFrame(&stream, []byte("hello")))
	check.OK(t, wire.WriteFrame(&stream, []byte("go")))
	check.Equal(t, stream.Bytes(), []byte("\x00\x00\x00\x05hello\x00\x00\x00\x02go"),
		"A frame is a big-endian size that excludes itself, then the payload. No Kafka client can read another format.",
		"一帧是大端的长度（不含自身）加内容。换一种格式，Kafka 客户端就读不懂。")
	for _, r := range []io.Reader{bytes.NewReader(stream.Bytes()), iotest.OneByteReader(&stream)} {
		for _, want := range []string{"hello", "go"} {
			got, err := wire.ReadFrame(r)
			check.True(t, err == nil && string(got) == want,
				"TCP is a byte stream: one Read may return part of a frame, or several frames. "+
					"Ignoring that corrupts requests.", "TCP 是字节流：一次 Read 可能只有半帧（半包），也可能有好几帧（粘包）。不处理就会读到残缺的请求。",
				check.Want("the frames hello and go, one for each call / 每次一帧，依次是 hello 和 go"), got, err)
		}
		_, err := wire.ReadFrame(r)
		check.Is(t, err, io.EOF,
			"A stream that ends between frames is a normal close. Otherwise every disconnect looks like a failure.",
			"在两帧之间结束属于正常关闭，否则每次断开都像是故障。")
	}
	for _, partial := range []string{"\x00\x00\x00\x05he", "\x00\x00\x00\x05", "\x00\x00"} {
		_, err := wire.ReadFrame(bytes.NewBufferString(partial))
		check.Is(t, err, io.ErrUnexpectedEOF,
			fmt.Sprintf("%q ends inside a frame. If it passes for a request or a normal close, data is lost.", partial),
			fmt.Sprintf("%q 在一帧中间就结束了，既不能当成完整的请求，也不能当成正常关闭，否则数据会悄悄丢失。", partial))
	}
	for _, prefix := range []string{"\x01\x00\x00\x01", "GET ", "\xff\xff\xff\xff"} {
		check.Arguments(t, "prefix=%q", prefix)
		before := allocatedBytes()
		_, err := wire.ReadFrame(bytes.NewBufferString(prefix))
		allocated := allocatedBytes() - before
		check.True(t, allocated < 4<<20,
			"ReadFrame must check the size before it allocates, or four bytes exhaust the broker's memory.",
			"ReadFrame 应先检查长度，再分配内存，否则 4 个字节就能耗尽 Broker 的内存。",
			check.Want("under 4 MiB allocated / 分配的内存少于 4 MiB"), allocated)
		check.Is(t, err, wire.ErrMalformed, "Four bytes from any client could exhaust the broker's memory.",
			"任何客户端只要发 4 个字节，就能耗尽 Broker 的内存。")
	}
}

func TestFramingLimits(t *testing.T) {
	for _, size := range []int{0, 1, wire.MaxFrameBytes} {
		check.Arguments(t, "size=%d", size)
		frame := make([]byte, 4+size)
		binary.BigEndian.PutUint32(frame, uint32(size))
		payload, err := wire.ReadFrame(bytes.NewReader(frame))
		check.Equal(t, []any{len(payload), err}, []any{size, nil},
			"Every size from 0 to MaxFrameBytes is valid. Rejecting one disconnects a correct client.",
			"从 0 到 MaxFrameBytes 的长度都合法，拒绝它会断开正常的客户端。")
	}
	check.ClearArguments()
	_, err := wire.ReadFrame(io.MultiReader(strings.NewReader("\x00\x00\x00\x05"), iotest.ErrReader(os.ErrClosed)))
	check.Is(t, err, os.ErrClosed, "ReadFrame must return the reader's error, or the cause of a failure is hidden.",
		"ReadFrame 应返回 Reader 的错误，否则查不出故障的原因。")
	_, closed := io.Pipe()
	closed.Close()
	check.Is(t, wire.WriteFrame(closed, []byte("a")), io.ErrClosedPipe,
		"A failed write must be reported, or the caller waits for the response to a request that was never sent.",
		"写入失败时应当报错，否则调用方会去等一个根本没发出的请求的响应。")

	var empty bytes.Buffer
	check.OK(t, wire.WriteFrame(&empty, nil))
	check.Equal(t, empty.Bytes(), "[0 0 0 0]", "An empty payload is a frame too. Without it, the peer waits forever.",
		"内容为空也是一帧。不写出来，对方会一直等下去。")
}

func TestDecoding(t *testing.T) {
	header := []byte("\x00\x03\x00\x04\x00\x00\x00\x07\x00\x04kcat")
	h, body, err := wire.ParseHeader(append(header, 42))
	check.OK(t, err)
	check.Equal(t, fmt.Sprintf("%v %d", h, body), "{3 4 7 kcat} [42]",
		"The header was decoded incorrectly. The request would reach the wrong handler.", "请求头解码有误。请求会被交给错误的 Handler。")
	h, _, err = wire.ParseHeader([]byte("\x00\x03\x00\x04\x00\x00\x00\x07\xff\xff"))
	check.True(t, err == nil && h.ClientID == "",
		"A null client ID is valid. Rejecting it disconnects a correct client.", "client ID 可以是 null。拒绝它会断开正常的客户端。",
		check.Want("an empty ClientID and no error / ClientID 为空，不报错"), h, err)

	h, _, err = wire.ParseHeader([]byte("\x00\x03\x00\x04\x00\x00\x00\x07\x00\x00"))
	check.True(t, err == nil && h.ClientID == "",
		"An empty client ID is valid. Rejecting it disconnects a correct client.", "client ID 可以是空串。拒绝它会断开正常的客户端。",
		check.Want("an empty ClientID and no error / ClientID 为空，不报错"), h, err)
	malformed := func(input []byte, err error) {
		t.Helper()
		check.Is(t, err, wire.ErrMalformed,
			fmt.Sprintf("The invalid input %q must be rejected, or the broker executes a damaged request.", input),
			fmt.Sprintf("不合法的输入 %q 必须被拒绝，否则 Broker 会执行残缺的请求。", input))
	}
	for n := range header {
		_, _, err := wire.ParseHeader(header[:n:n])
		malformed(header[:n], err)
	}
	negativeLength := []byte("\x00\x03\x00\x04\x00\x00\x00\x07\xff\xfe")
	_, _, err = wire.ParseHeader(negativeLength)
	malformed(negativeLength, err)
	for version := int16(1); version <= 5; version++ {
		for _, topics := range [][]kmsg.MetadataRequestTopic{nil, {}, {{Topic: new("a")}, {Topic: new("orders")}}} {
			want := kmsg.MetadataRequest{Version: version, Topics: topics, AllowAutoTopicCreation: version != 4}
			body := want.AppendTo(nil)
			check.Arguments(t, "version=%d body=%q", version, body)
			got, err := wire.ParseMetadataRequest(version, body)
			check.OK(t, err)
			check.Equal(t, got.Topics == nil, topics == nil,
				"A null array asks for all topics, and an empty array for none. "+
					"Confusing them gives clients the wrong topics.",
				"null 数组表示全部 Topic，空数组表示一个也不要。混淆两者，客户端会拿到错误的 Topic 列表。")
			check.Equal(t, got.AllowAutoTopicCreation, version != 4,
				"AllowAutoTopicCreation is wrong. Topics would be created against the client's wish, or not at all.",
				"AllowAutoTopicCreation 不对：v4 之前恒为 true，之后取决于最后一个字节。弄错了，Topic 会被误建或建不出来。")
			check.Equal(t, got.Version, version, "The result must have its Version, or the handler misreads it.",
				"结果里要填上 Version，否则 Handler 会按错误的版本处理它。")
			check.Equal(t, got.AppendTo(nil), body,
				"The topic names are wrong. Clients cannot find their topics.", "Topic 名解码有误。客户端会找不到自己的 Topic。")
			for n := range body {
				_, err := wire.ParseMetadataRequest(version, body[:n:n])
				malformed(body[:n], err)
			}
		}
	}
	check.ClearArguments()
	for _, body := range []string{"\x00\x00\x00\x01\xff\xff", "\x00\x00\x00\x01\xff\xfe", "\xff\xff\xff\xfe"} {
		_, err := wire.ParseMetadataRequest(1, []byte(body))
		malformed([]byte(body), err)
	}
}

func TestDecodingEndOfRequest(t *testing.T) {
	req, err := wire.ParseMetadataRequest(4, []byte("\x00\x00\x00\x00\x02more"))
	check.Is(t, err, nil, "Bytes after the last field are ignored. Rejecting them disconnects a client.",
		"最后一个字段之后多出的字节应当忽略。拒绝它们会断开客户端。")
	check.Equal(t, req.AllowAutoTopicCreation, true,
		"Every nonzero byte is true, not only 1. Otherwise the client's topic is not created.",
		"只要不是 0 就表示 true，不一定是 1，否则客户端要的 Topic 建不出来。")
}

func TestDecodingDoesNotTrustCount(t *testing.T) {
	before := allocatedBytes()
	_, err := wire.ParseMetadataRequest(1, []byte("\x00\x10\x00\x00"))
	allocated := allocatedBytes() - before
	check.Is(t, err, wire.ErrMalformed,
		"The body claims a million names and has none. Reject it, or the broker executes a damaged request.",
		"请求声称有一百万个名字，实际一个也没有。应当拒绝它，否则 Broker 会执行残缺的请求。")
	check.True(t, allocated < 4<<20,
		"Allocate only for names that are present, and stop at the first error. "+
			"Otherwise four bytes from any client exhaust the broker's memory.",
		"只为真正读到的名字分配内存，遇到错误就停下，否则任何客户端只要发 4 个字节，就能耗尽 Broker 的内存。",
		check.Want("under 4 MiB allocated / 分配的内存少于 4 MiB"), allocated)
}

func TestServer(t *testing.T) {
	listener := nettest.Listen(t)
	stop := nettest.Serve(t, listener, func(_ context.Context, payload []byte) (io.WriterTo, error) {
		switch string(payload) {
		case "bad":
			return nil, errors.New("bad request")
		case "silent":
			return nil, nil
		case "slow":
			time.Sleep(100 * time.Millisecond)
		}
		var reply bytes.Buffer
		return &reply, wire.WriteFrame(&reply, payload)
	})
	dial := func(requests ...string) net.Conn {
		conn, err := net.Dial("tcp", listener.Addr().String())
		check.OK(t, err)
		t.Cleanup(func() { conn.Close() })
		check.OK(t, conn.SetDeadline(time.Now().Add(check.Timeout)))
		for _, request := range requests {
			check.OK(t, wire.WriteFrame(conn, []byte(request)))
		}
		return conn
	}
	closed := func(conn net.Conn) bool {
		_, err := wire.ReadFrame(conn)
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}
	idle := dial()
	check.True(t, closed(dial("bad")),
		"A failed request must close its connection, even while another is idle. Otherwise its client waits forever.",
		"请求处理失败时应关闭该连接，而且不能被另一条空闲连接挡住，否则客户端会永远等下去。",
		check.Want("a closed connection / 连接已关闭"), "still open / 仍未关闭")
	malformed := dial()
	_, _ = io.WriteString(malformed, "\xff\xff\xff\xff")
	check.True(t, closed(malformed),
		"A failed read must close the connection, because nothing after an invalid frame can be trusted.",
		"读取失败时应关闭连接，因为不合法的帧之后的数据都不可信。",
		check.Want("a closed connection / 连接已关闭"), "still open / 仍未关闭")
	conn := dial("slow", "silent", "fast")
	for _, want := range []string{"slow", "fast"} {
		got, err := wire.ReadFrame(conn)
		check.Is(t, err, nil,
			"Serve must read the next frame after each request, also after a nil reply, and write each reply as "+
				"it is. The response to "+want+" did not arrive, so its client fails.",
			"处理完一个请求，Serve 应接着读下一帧，reply 为 nil 时也一样；reply 要原样写出。"+want+" 的响应没有到达，客户端会因此失败。")
		check.Equal(t, string(got), want,
			"Clients match responses to requests by their order. Reordering gives a caller the wrong response.",
			"客户端靠顺序对应请求和响应。顺序一乱，调用方就会拿到别人的响应。")
	}
	stop()
	check.True(t, closed(idle),
		"Shutdown must close all connections, or clients wait for a broker that is gone.",
		"退出时应关闭所有连接，否则客户端会一直等已经退出的 Broker。",
		check.Want("a closed connection / 连接已关闭"), "still open / 仍未关闭")
}

func TestServerWaitsForHandlers(t *testing.T) {
	started := make(chan struct{})
	var finished atomic.Bool
	listener := nettest.Listen(t)
	stop := nettest.Serve(t, listener, func(ctx context.Context, _ []byte) (io.WriterTo, error) {
		close(started)
		<-ctx.Done()
		time.Sleep(100 * time.Millisecond)
		finished.Store(true)
		return nil, nil
	})
	conn, err := net.Dial("tcp", listener.Addr().String())
	check.OK(t, err)
	defer conn.Close()
	check.OK(t, wire.WriteFrame(conn, []byte("append")))
	select {
	case <-started:
	case <-time.After(check.Timeout):
		check.True(t, false,
			"The request did not reach dispatch. Its client waits forever.", "请求没有交给 dispatch。客户端会永远等下去。",
			check.Want("a call of dispatch / 调用 dispatch"), "no call / 没有调用")
	}
	stop()
	check.True(t, finished.Load(),
		"Serve returned during a request. Its caller would close the logs that the handler is writing.",
		"还有请求在处理，Serve 就返回了。调用方随后会关闭 Handler 正在写的日志。",
		check.Want("Serve returns after the handler / Serve 晚于 Handler 返回"))
}

// pipeListener returns the connections in accepted, and fails once that is closed.
//
// pipeListener 返回 accepted 里的连接；它被关闭后，Accept 就会失败。
type pipeListener struct {
	net.Listener
	accepted chan net.Conn
	closed   atomic.Bool
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.accepted; ok {
		return conn, nil
	}
	return nil, nettest.ErrInjected
}

func (l *pipeListener) Close() error {
	l.closed.Store(true)
	return nil
}

type failingReply struct{}

func (failingReply) WriteTo(io.Writer) (int64, error) { return 0, nettest.ErrInjected }

func TestServerHandlesErrors(t *testing.T) {
	listener := &pipeListener{Listener: nettest.Listen(t), accepted: make(chan net.Conn, 2)}
	defer listener.Listener.Close()
	var clients [2]net.Conn
	for i := range clients {
		var server net.Conn
		clients[i], server = net.Pipe()
		check.OK(t, clients[i].SetDeadline(time.Now().Add(check.Timeout)))
		listener.accepted <- server
	}
	done := make(chan error, 1)
	go func() {
		done <- wire.Serve(t.Context(), listener,
			func(context.Context, []byte) (io.WriterTo, error) { return failingReply{}, nil })
	}()
	_, _ = io.WriteString(clients[0], "\x00\x00\x00\x01a")
	_, err := io.ReadAll(clients[0])
	check.Is(t, err, nil, "A failed write must close the connection, or the client gets the wrong response next.",
		"写入失败后应关闭连接，否则客户端接下来会收到错位的响应。")
	close(listener.accepted)
	_, err = io.ReadAll(clients[1])
	check.Is(t, err, nil, "When Accept fails, Serve must close its connections, or it never returns.",
		"Accept 失败时 Serve 应关闭所有连接，否则它永远不会返回。")
	check.Is(t, <-done, nettest.ErrInjected, "Serve must return the error of Accept, or the broker stops silently.",
		"Serve 应返回 Accept 的错误，否则 Broker 会无声无息地退出。")
	check.Eventually(t, listener.closed.Load, "Serve must close the listener, or clients connect and get no response.",
		"Serve 应关闭 listener，否则客户端连得上，却得不到响应。")
}

func TestServerEndsRequestsWhenAcceptFails(t *testing.T) {
	listener := &pipeListener{Listener: nettest.Listen(t), accepted: make(chan net.Conn, 1)}
	defer listener.Listener.Close()
	peer, server := net.Pipe()
	defer peer.Close()
	listener.accepted <- server
	go func() { _, _ = io.WriteString(peer, "\x00\x00\x00\x01a") }()
	var canceled atomic.Bool
	_ = wire.Serve(t.Context(), listener, func(ctx context.Context, _ []byte) (io.WriterTo, error) {
		close(listener.accepted)
		select {
		case <-ctx.Done():
			time.Sleep(50 * time.Millisecond)
			canceled.Store(true)
		case <-time.After(check.Timeout):
		}
		return nil, nil
	})
	check.True(t, canceled.Load(),
		"When Accept fails, Serve must also end the ctx of dispatch and wait for it to return. "+
			"Otherwise a waiting request blocks the shutdown, or writes to a closed log.",
		"Accept 失败时，Serve 同样要结束传给 dispatch 的 ctx，并等它返回，否则等待中的请求会拖住退出，或者去写已关闭的日志。",
		check.Want("dispatch is canceled and returns before Serve / dispatch 被取消，并先于 Serve 返回"))
}

func TestConn(t *testing.T) {
	ctx := check.Context(t)
	release := make(chan struct{})
	var badRequests atomic.Int32
	router := wire.NewRouter()
	wire.Handle(router, 1, 1, func(ctx context.Context, req *kmsg.MetadataRequest) (kmsg.Response, error) {
		switch *req.Topics[0].Topic {
		case "bad":
			badRequests.Add(1)
			return nil, errors.New("bad request")
		case "slow":
			select {
			case <-release:
			case <-ctx.Done():
			}
		}
		return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: req.Topics[0].Topic}}}, nil
	})
	listener := nettest.Listen(t)
	nettest.Serve(t, listener, router.Dispatch)
	conn := nettest.Client(t, listener.Addr().String())
	echo := func(ctx context.Context, name string) error {
		resp, err := conn.RoundTrip(ctx, &kmsg.MetadataRequest{
			Version: 1,
			Topics:  []kmsg.MetadataRequestTopic{{Topic: &name}},
		})
		if err == nil && *resp.(*kmsg.MetadataResponse).Topics[0].Topic != name {
			return errors.New("received the response to another request")
		}
		return err
	}
	errs := make([]error, 20)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = echo(ctx, fmt.Sprint(i)) })
	}
	wg.Wait()
	check.Is(t, errors.Join(errs...), nil,
		"Concurrent calls interfered with each other. A caller can get the response to another request.",
		"并发调用相互干扰了。调用方可能拿到别人的响应。")

	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	unblock := time.AfterFunc(check.Timeout, func() { release <- struct{}{} })
	check.Is(t, echo(short, "slow"), context.DeadlineExceeded,
		"RoundTrip must return ctx.Err() once ctx is done, or a slow broker blocks the caller.",
		"ctx 结束时应返回 ctx.Err()，否则 Broker 一慢，调用方就被卡死。")
	check.True(t, unblock.Stop(),
		"RoundTrip must not wait for the response after ctx is done, or a slow broker blocks the caller.",
		"ctx 结束后不应继续等待响应，否则 Broker 一慢，调用方就被卡住。",
		check.Want("a return as soon as ctx is done / ctx 一结束就返回"))
	close(release)
	check.Is(t, echo(ctx, "a"), nil,
		"A canceled call must disconnect, and the next must reconnect. Otherwise it reads the late response.",
		"调用被取消后应断开连接，由下一次调用重新连接，否则它会读到那个迟到的响应。")
	check.True(t, echo(ctx, "bad") != nil,
		"A closed connection is an error. Otherwise a lost request looks successful.", "连接被关闭时应返回错误，否则丢失的请求会被当成成功。")
	check.Equal(t, badRequests.Load(), 1,
		"RoundTrip must not resend. The broker may have executed the request, and would store its messages twice.",
		"RoundTrip 不能重发请求。Broker 可能已经执行过它，重发会让消息存两份。")
	check.Is(t, echo(ctx, "b"), nil,
		"The next call must reconnect after a failure, or one failure disables the client permanently.",
		"失败之后，下一次调用应重新连接，否则一次故障就会让客户端永久失效。")
}

type countingListener struct {
	net.Listener
	accepted atomic.Int32
}

func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Add(1)
	}
	return conn, err
}

func TestConnIsReused(t *testing.T) {
	var ids sync.Map
	router := wire.NewRouter()
	router.Middleware = func(next wire.Handler) wire.Handler {
		return func(ctx context.Context, h wire.Header, req kmsg.Request) (kmsg.Response, error) {
			if _, repeated := ids.LoadOrStore(h.CorrelationID, true); repeated {
				return &kmsg.ApiVersionsResponse{ErrorCode: queue.Code(queue.ErrInvalidRequest)}, nil
			}
			return next(ctx, h, req)
		}
	}
	listener := &countingListener{Listener: nettest.Listen(t)}
	stop := nettest.Serve(t, listener, router.Dispatch)
	conn := nettest.Client(t, listener.Addr().String())
	for range 3 {
		ctx, cancel := context.WithCancel(check.Context(t))
		resp, err := conn.RoundTrip(ctx, &kmsg.ApiVersionsRequest{})
		cancel()
		check.Is(t, err, nil, "Canceling the ctx of a finished call must not break the next call.",
			"取消一次已完成的调用的 ctx，不能影响下一次调用。")
		check.Equal(t, resp.(*kmsg.ApiVersionsResponse).ErrorCode, 0,
			"Each request needs a new correlation ID, or a late response passes for the current one.",
			"每个请求都要用新的 correlation ID，否则迟到的响应会被当成当前请求的。")
		time.Sleep(5 * time.Millisecond)
	}
	check.Equal(t, listener.accepted.Load(), 1, "Calls must share one connection, or each pays for a TCP handshake.",
		"多次调用应共用一条连接，否则每次都要重新握手。")
	stop()
	_, err := nettest.Client(t, "127.0.0.1:0").RoundTrip(check.Context(t), &kmsg.ApiVersionsRequest{})
	check.True(t, err != nil, "A failed connection attempt is an error, or the caller uses a nil response.",
		"连接不上时应当报错，否则调用方会拿到 nil 响应。")
}

func TestConnIsCanceledWithoutDeadline(t *testing.T) {
	// The large request does not fit in the socket's buffers.
	// 大的那个请求超出了 socket 缓冲区的容量。
	for _, size := range []int{1, 15 << 20} {
		check.Arguments(t, "a request of %d bytes to a broker that never reads", size)
		listener := nettest.Listen(t)
		giveUp := time.AfterFunc(check.Timeout, func() { listener.Close() })
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		_, err := nettest.Client(t, listener.Addr().String()).
			RoundTrip(ctx, client.ProduceRequest(orders, make([]byte, size)))
		check.True(t, giveUp.Stop() && errors.Is(err, context.Canceled),
			"A ctx can be canceled without having a deadline. That must interrupt a read or a write too, "+
				"or a stalled broker blocks the caller.",
			"ctx 可能没有 deadline，而是被直接取消。这时读和写同样要被打断，否则 Broker 一卡，调用方也跟着卡住。",
			check.Want("context.Canceled at once / 立即返回 context.Canceled"), err)
		listener.Close()
	}
}

func TestConnWaitingCallRespectsContext(t *testing.T) {
	started := make(chan bool, 2)
	listener := nettest.Listen(t)
	nettest.Serve(t, listener, func(context.Context, []byte) (io.WriterTo, error) {
		started <- true
		return nil, nil
	})
	conn := nettest.Client(t, listener.Addr().String())
	go func() { _, _ = conn.RoundTrip(t.Context(), &kmsg.ApiVersionsRequest{}) }()
	<-started
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err := conn.RoundTrip(short, &kmsg.ApiVersionsRequest{})
	check.Is(t, err, context.DeadlineExceeded,
		"A call that waits for another must return ctx.Err(), or one slow request blocks all callers.",
		"排在别的调用之后等待时，也要响应 ctx 并返回 ctx.Err()，否则一个慢请求会卡住所有调用方。")
}

func TestHandlersProduce(t *testing.T) {
	broker := nettest.Orders(t)
	valid := batch.Encode(0, check.Messages("a", "b"))
	req := client.ProduceRequest(orders, valid)
	req.Acks = 0
	resp, err := nettest.NewDirect(broker).RoundTrip(t.Context(), req)
	check.True(t, resp == nil && err == nil,
		"With acks=0 the client reads no response, so one would desynchronize it.", "acks=0 时客户端不读响应，多发一个响应会让后续响应全部错位。",
		check.Want("no response and no error / 没有响应，也不报错"), resp, err)

	req.Acks = 1
	req.Topics[0].Partitions = []kmsg.ProduceRequestTopicPartition{
		{Partition: 9, Records: valid}, {Partition: 1, Records: valid[:len(valid)-1]}, {Partition: 0, Records: valid},
	}
	resp, err = nettest.NewDirect(broker).RoundTrip(t.Context(), req)
	check.Is(t, err, nil,
		"produce must put a partition's error into its ErrorCode. Returning it closes the connection, "+
			"and the client resends the partitions that succeeded.",
		"produce 应把分区的错误写进它的 ErrorCode。直接返回错误会关闭连接，客户端会把已成功的分区也重发一遍。")
	check.Equal(t, resp.(*kmsg.ProduceResponse).Topics[0].Topic, "orders",
		"The response must name each topic, or a client cannot match it and sends the messages again.",
		"响应里要带上 Topic 名，否则客户端对不上号，会重发消息。")
	codes := map[int32]int16{}
	for _, p := range resp.(*kmsg.ProduceResponse).Topics[0].Partitions {
		codes[p.Partition] = p.ErrorCode
		check.True(t, p.ErrorCode != 0 || p.BaseOffset == 2,
			"BaseOffset is wrong. Producers would report wrong positions. Was the acks=0 batch appended?",
			"BaseOffset 不对。生产者拿到的位置会是错的。acks=0 的那个批次写入了吗？",
			check.Want("BaseOffset 2 / BaseOffset 为 2"), p.BaseOffset)
	}
	check.Equal(t, codes, "map[0:0 1:2 9:3]",
		"Each partition needs its own error code, or producers lose rejected messages and resend stored ones.",
		"每个分区要有各自的错误码，否则生产者会丢掉被拒绝的消息，或重发已写入的消息。")
}

func TestHandlersProduceMirrorsRequest(t *testing.T) {
	broker := nettest.Orders(t)
	check.OK(t, broker.CreateTopic("payments", 1))
	records := batch.Encode(0, check.Messages("a"))
	req := client.ProduceRequest(orders, records)
	req.Topics = append(req.Topics, client.ProduceRequest(queue.TopicPartition{Topic: "payments"}, records).Topics...)
	resp, err := nettest.NewDirect(broker).RoundTrip(t.Context(), req)
	check.OK(t, err)
	var entries []string
	for _, topic := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range topic.Partitions {
			entries = append(entries, fmt.Sprint(topic.Topic, "-", p.Partition))
			check.Equal(t, p.LogAppendTime, -1,
				"Create the entry with kmsg.NewProduceResponseTopicPartition, or clients date their messages to 1970.",
				"响应项要用 kmsg.NewProduceResponseTopicPartition 创建，否则客户端会把消息的时间当成 1970 年。")
		}
	}
	check.Equal(t, entries, "[orders-0 payments-0]",
		"Each partition of each topic needs one entry, or the client sends its messages again.",
		"每个 Topic 的每个分区都要有一项响应，否则客户端会重发消息。")
}

func TestHandlersProduceAcceptsOneBatch(t *testing.T) {
	req := client.ProduceRequest(orders, bytes.Repeat(batch.Encode(0, check.Messages("a")), 2))
	resp, err := nettest.NewDirect(nettest.Orders(t)).RoundTrip(t.Context(), req)
	check.OK(t, err)
	check.Is(t, queue.ErrorFor(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode), queue.ErrInvalidRecord,
		"Many small compressed batches could exhaust the broker's memory. Use appendRecords.",
		"大量很小的压缩批次就能耗尽 Broker 的内存。请使用 appendRecords。")
}

func TestHandlersFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := nettest.Orders(t)
		elapsed := func(appendTo int32) time.Duration {
			start := time.Now()
			defer time.AfterFunc(time.Second, func() {
				_, _ = broker.Append(queue.TopicPartition{Topic: "orders", Partition: appendTo}, check.Messages("a"))
			}).Stop()
			transport := nettest.NewDirect(broker)
			_, err := transport.RoundTrip(check.Context(t), client.FetchRequest(orders, 0, 5*time.Second))
			check.OK(t, err)
			return time.Since(start)
		}
		check.Equal(t, elapsed(1), "5s",
			"An empty fetch must wait exactly MaxWaitMillis, whatever other partitions do. "+
				"With less, consumers spin; with more, they time out.",
			"没有消息时应恰好等待 MaxWaitMillis，不受其他分区写入的影响。等得太短，消费者会空转；等得太久，请求会超时。")
		check.Equal(t, elapsed(0), "1s", "A new message must end the wait, or delivery is late by up to MaxWaitMillis.",
			"新消息到达时应立即响应，否则投递最多会晚 MaxWaitMillis。")
		check.Equal(t, elapsed(1), "0s",
			"Existing messages must be returned without waiting, or a consumer with a backlog catches up slowly.",
			"已有消息时不应等待，否则有积压的消费者会追得很慢。")
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := nettest.NewDirect(broker).RoundTrip(short, client.FetchRequest(orders, 1, time.Hour))
		check.Is(t, err, context.DeadlineExceeded, "A waiting fetch must return ctx.Err(), or it delays the shutdown.",
			"等待中的 fetch 应返回 ctx.Err()，否则会拖住 Broker 的退出。")
	})
}

func TestHandlersFetchRespondsWithoutMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, maxWait := range []time.Duration{0, time.Second} {
			check.Arguments(t, "maxWait=%v", maxWait)
			start := time.Now()
			transport := nettest.NewDirect(nettest.Orders(t))
			resp, err := transport.RoundTrip(check.Context(t), client.FetchRequest(orders, 0, maxWait))
			check.Equal(t, []any{time.Since(start), err}, []any{maxWait, nil},
				"fetch waits for MaxWaitMillis, and for 0 not at all. Otherwise the client's request times out.",
				"fetch 应等待 MaxWaitMillis，为 0 时不等待，否则客户端的请求会超时。")
			fetched, _ := resp.(*kmsg.FetchResponse)
			check.True(t, fetched != nil && len(fetched.Topics) == 1,
				"After the wait, fetch returns the response of readPartitions. With nil, the client waits forever.",
				"等待结束后，fetch 应返回 readPartitions 给出的响应。返回 nil 的话，客户端会永远等下去。",
				check.Want("a response without messages / 不含消息的响应"), resp)
		}
	})
}

// racingPartitions appends a message as soon as the first Read has computed its result.
//
// racingPartitions 在第一次 Read 算出结果之后，立刻追加一条消息。
type racingPartitions struct {
	api.Partitions
	once sync.Once
}

func (p *racingPartitions) Read(tp queue.TopicPartition, offset int64, limit int) ([]queue.Message, error) {
	defer p.once.Do(func() { _, _ = p.Append(context.Background(), tp, check.Messages("a"), 1) })
	return p.Partitions.Read(tp, offset, limit)
}

func TestHandlersFetchDoesNotMissWakeup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handlers := api.NewSingle(nettest.Orders(t), "localhost:9092")
		handlers.Partitions = &racingPartitions{Partitions: handlers.Partitions}
		transport := &nettest.Direct{Router: wire.NewRouter()}
		handlers.Register(transport.Router)
		start := time.Now()
		_, err := transport.RoundTrip(t.Context(), client.FetchRequest(orders, 0, 5*time.Second))
		check.Equal(t, fmt.Sprint(time.Since(start), err), "0s <nil>",
			"A message arrived between the read and the wait, and fetch missed the wakeup. Call Changed first. "+
				"Otherwise delivery is late by MaxWaitMillis.",
			"消息恰好在“读完”和“开始等待”之间到达，fetch 错过了唤醒。应先调用 Changed，否则投递会晚 MaxWaitMillis。")
	})
}

func TestProduceAndFetch(t *testing.T) {
	transport := nettest.NewDirect(nettest.Orders(t))
	transport.Fault = func(req kmsg.Request) error {
		if produce, ok := req.(*kmsg.ProduceRequest); ok {
			if h, _ := batch.ParseHeader(produce.Topics[0].Partitions[0].Records); h.BaseOffset != 0 {
				return errors.New("the batch's base offset must be 0; 批次的起始 offset 应为 0")
			}
		}
		return nil
	}
	c := client.New(transport)
	for _, want := range []int64{0, 2} {
		base, err := c.Produce(t.Context(), orders, check.Messages("a", "b"))
		check.OK(t, err)
		check.Equal(t, base, want, "Produce must return the first offset, or producers report wrong positions.",
			"Produce 应返回第一条消息的 offset，否则生产者拿到的位置是错的。")
	}
	messages, err := c.Fetch(t.Context(), orders, 2, 0)
	check.OK(t, err)
	check.Equal(t, check.Entries(messages), "[2:a 3:b]",
		"Fetch must return the messages from the offset on, or consumers skip or repeat messages.",
		"Fetch 应返回从该 offset 开始的消息，否则消费者会漏读或重复读。")
	_, err = c.Produce(t.Context(), queue.TopicPartition{Topic: "x"}, check.Messages("a"))
	check.Is(t, err, queue.ErrUnknownTopicOrPartition,
		"Produce must return the partition's ErrorCode as an error, or a rejected message is lost silently.",
		"Produce 应把分区的 ErrorCode 转成错误返回，否则被拒绝的消息会悄悄丢失。")
	_, err = c.Fetch(t.Context(), orders, 99, 0)
	check.Is(t, err, queue.ErrOffsetOutOfRange,
		"Fetch must send its offset and return the partition's ErrorCode as an error, or the consumer waits forever.",
		"Fetch 应把 offset 发给 Broker，并把分区的 ErrorCode 转成错误返回，否则消费者会永远等下去。")
}

func TestFetchSkipsStartOfBatch(t *testing.T) {
	router := wire.NewRouter()
	wire.Handle(router, 4, 4, func(context.Context, *kmsg.FetchRequest) (kmsg.Response, error) {
		partitions := []kmsg.FetchResponseTopicPartition{{
			RecordBatches: batch.Encode(3, check.Messages("a", "b", "c")),
		}}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: partitions}}}, nil
	})
	messages, err := client.New(&nettest.Direct{Router: router}).Fetch(t.Context(), orders, 5, 0)
	check.OK(t, err)
	check.Equal(t, check.Entries(messages), "[5:c]", "Messages before the requested offset would be processed twice.",
		"请求的 offset 之前的消息会被重复处理。")
}

// fixedResponse is a wire.RoundTripper for a faulty broker.
//
// fixedResponse 是一个模拟异常 Broker 的 wire.RoundTripper。
type fixedResponse struct {
	resp kmsg.Response
	err  error
}

func (f fixedResponse) RoundTrip(context.Context, kmsg.Request) (kmsg.Response, error) {
	return f.resp, f.err
}

func TestProduceAndFetchReportErrors(t *testing.T) {
	fetched := func(partitions ...kmsg.FetchResponseTopicPartition) fixedResponse {
		topics := []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: partitions}}
		return fixedResponse{resp: &kmsg.FetchResponse{Topics: topics}}
	}
	valid := batch.Encode(0, check.Messages("a"))
	corrupt := bytes.Clone(valid)
	corrupt[len(corrupt)-2] ^= 1
	for _, c := range []struct {
		transport fixedResponse
		want      error
	}{
		{fixedResponse{err: nettest.ErrInjected}, nettest.ErrInjected},
		{fixedResponse{resp: &kmsg.FetchResponse{}}, wire.ErrMalformed},
		{fetched(), wire.ErrMalformed},
		{fetched(kmsg.FetchResponseTopicPartition{RecordBatches: corrupt}), queue.ErrCorruptMessage},
		{fetched(kmsg.FetchResponseTopicPartition{RecordBatches: valid}), nil}, // Before the offset; 早于 offset
	} {
		check.Arguments(t, "response=%+v err=%v", c.transport.resp, c.transport.err)
		messages, err := client.New(c.transport).Fetch(t.Context(), orders, 1, 0)
		check.Is(t, err, c.want, "Fetch must tell a failure from an empty result, or the consumer waits forever.",
			"Fetch 必须区分失败和没有消息，否则消费者会一直等下去。")
		check.Equal(t, len(messages), 0, "Messages before the requested offset would be processed twice.",
			"请求的 offset 之前的消息会被重复处理。")
	}
	check.ClearArguments()
	withoutPartitions := &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Topic: "orders"}}}
	for transport, want := range map[fixedResponse]error{
		{err: nettest.ErrInjected}:      nettest.ErrInjected,
		{resp: &kmsg.ProduceResponse{}}: wire.ErrMalformed,
		{resp: withoutPartitions}:       wire.ErrMalformed,
	} {
		check.Arguments(t, "response=%+v err=%v", transport.resp, transport.err)
		_, err := client.New(transport).Produce(t.Context(), orders, check.Messages("a"))
		check.Is(t, err, want, "Produce must fail without an acknowledgment, or the message is lost silently.",
			"没有得到确认时 Produce 应当报错，否则消息会悄悄丢失。")
	}
}

func TestProduceAndFetchSendOnce(t *testing.T) {
	var sent []string
	c := client.New(&nettest.Direct{Fault: func(req kmsg.Request) error {
		sent = append(sent, kmsg.NameForKey(req.Key()))
		return nettest.ErrInjected
	}})
	_, _ = c.Produce(t.Context(), orders, check.Messages("a"))
	_, _ = c.Fetch(t.Context(), orders, 0, 0)
	check.Equal(t, sent, "[Produce Fetch]",
		"Produce and Fetch call RoundTrip once, even if it fails. The broker may have stored the messages already.",
		"Produce 和 Fetch 只调用一次 RoundTrip，失败了也不重发：Broker 可能已经存下了这些消息。")
}

func TestClients(t *testing.T) {
	s := nettest.Start(t, nettest.Orders(t))
	check.ClientContract(t, client.NewProducer(nettest.Client(t, s.Address), &queue.KeyHash{}),
		func(tp queue.TopicPartition) queue.Consumer {
			return client.NewConsumer(nettest.Client(t, s.Address), tp)
		})
}

func TestClientsUsePartitioner(t *testing.T) {
	c := client.New(nettest.NewDirect(nettest.Orders(t)))
	check.SendContract(t, func(p queue.Partitioner) queue.Producer { return client.NewProducer(c, p) })
}

func TestClientsReturnWholeFetch(t *testing.T) {
	c := client.New(nettest.NewDirect(nettest.Orders(t)))
	_, err := c.Produce(t.Context(), orders, check.Messages("a", "b", "c"))
	check.OK(t, err)
	messages, err := client.NewConsumer(c, orders).Poll(check.Context(t), 10)
	check.OK(t, err)
	check.Equal(t, check.Entries(messages), "[0:a 1:b 2:c]",
		"Poll returns all that it has fetched, up to limit. Otherwise a backlog is fetched again and again.",
		"拉到的消息不超过 limit 条时，Poll 应全部返回，否则积压的消息会被反复拉取。")
}

func TestClientsReportFailedAppend(t *testing.T) {
	producer := client.NewProducer(client.New(nettest.NewDirect(check.BrokenOrders(t))), &queue.KeyHash{})
	_, _, err := producer.Send(t.Context(), "orders", queue.Message{})
	check.Is(t, err, queue.ErrCorruptMessage, "Send must return the broker's error, or the message is lost silently.",
		"Send 应返回 Broker 的错误，否则消息会悄悄丢失。")
}

func TestClientsUseLongPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := nettest.NewDirect(nettest.Orders(t))
		transport.Fault = nettest.LimitRate(200)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err := client.NewConsumer(client.New(transport), orders).Poll(ctx, 1)
		check.Is(t, err, context.DeadlineExceeded,
			"Poll must repeat Fetch, with a maxWait, until ctx is done. A busy loop overloads the broker.",
			"Poll 应带着 maxWait 反复 Fetch，直到 ctx 结束。空转会压垮 Broker。")
	})
}

func TestDecompressionIsBounded(t *testing.T) {
	var bomb bytes.Buffer
	w, err := gzip.NewWriterLevel(&bomb, gzip.BestSpeed)
	check.OK(t, err)
	_, err = w.Write(make([]byte, 2*batch.MaxDecompressedBytes))
	check.OK(t, err)
	check.OK(t, w.Close())
	// Only a decoder that reads past the limit reaches the invalid bytes.
	// 只有超过上限还继续解压，才会读到末尾的无效字节。
	_, err = batch.Decompress(batch.Gzip, append(bomb.Bytes(), "invalid bytes"...))
	check.Is(t, err, queue.ErrMessageTooLarge,
		"Decompress must stop at the limit, or a small request expands until the broker runs out of memory.",
		"Decompress 必须在上限处停下，否则很小的请求就能耗尽 Broker 的内存（解压炸弹）。")
	for codec := batch.Gzip; codec <= batch.Zstd; codec++ {
		_, err := batch.Decompress(codec, []byte("invalid bytes"))
		check.Is(t, err, queue.ErrCorruptMessage,
			fmt.Sprintf("Decompress(%d) must reject invalid data, or it would be stored.", codec),
			fmt.Sprintf("Decompress(%d) 必须拒绝不合法的数据，否则它会被存下来。", codec))
	}
}

func TestDialRejectsOtherBrokers(t *testing.T) {
	router := wire.NewRouter()
	wire.Handle(router, 1, 5, func(context.Context, *kmsg.MetadataRequest) (kmsg.Response, error) {
		return &kmsg.MetadataResponse{ClusterID: new("another")}, nil
	})
	listener := nettest.Listen(t)
	nettest.Serve(t, listener, router.Dispatch)
	_, err := client.Dial(check.Context(t), listener.Addr().String())
	check.True(t, strings.Contains(fmt.Sprint(err), "not your broker"),
		"Dial must reject another Kafka broker, or a demonstration succeeds without your code.",
		"Dial 必须拒绝别的 Kafka，否则演示没用到你的代码也能成功。",
		check.Want("an error with 'not your broker' / 含有 not your broker 的错误"), err)
}
