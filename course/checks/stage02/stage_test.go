package stage02

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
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

func TestFraming(t *testing.T) {
	var stream bytes.Buffer
	check.OK(t, wire.WriteFrame(&stream, []byte("hello")))
	check.OK(t, wire.WriteFrame(&stream, []byte("go")))
	check.Equal(t, stream.Bytes(), []byte("\x00\x00\x00\x05hello\x00\x00\x00\x02go"),
		"A frame is a big-endian size that excludes itself, then the payload.", "一帧是大端的长度（不含自身）加内容。")
	for _, r := range []io.Reader{bytes.NewReader(stream.Bytes()), iotest.OneByteReader(&stream)} {
		for _, want := range []string{"hello", "go"} {
			got, err := wire.ReadFrame(r)
			check.True(t, err == nil && string(got) == want,
				"TCP is a byte stream: one Read may return part of a frame, or several frames.",
				"TCP 是字节流：一次 Read 可能只有半帧（半包），也可能有好几帧（粘包）。", got, err)
		}
		_, err := wire.ReadFrame(r)
		check.Is(t, err, io.EOF, "A stream that ends between frames is a normal close.", "在两帧之间结束属于正常关闭。")
	}
	_, err := wire.ReadFrame(bytes.NewBufferString("\x00\x00\x00\x05he"))
	check.True(t, err != nil, "Half a request would be executed.", "半个请求会被当成完整请求执行。")
	for _, prefix := range []string{"\x01\x00\x00\x01", "GET ", "\xff\xff\xff\xff"} {
		_, err := wire.ReadFrame(bytes.NewBufferString(prefix))
		check.Is(t, err, wire.ErrMalformed, "Four bytes from any client could exhaust the broker's memory.",
			"任何客户端只要发 4 个字节，就能耗尽 Broker 的内存。")
	}
}

func TestDecoding(t *testing.T) {
	header := []byte("\x00\x03\x00\x04\x00\x00\x00\x07\x00\x04kcat")
	h, body, err := wire.ParseHeader(append(header, 42))
	check.OK(t, err)
	check.Equal(t, fmt.Sprintf("%v %d", h, body), "{3 4 7 kcat} [42]",
		"The header was decoded incorrectly.", "请求头解码有误。")
	h, _, err = wire.ParseHeader([]byte("\x00\x03\x00\x04\x00\x00\x00\x07\xff\xff"))
	check.True(t, err == nil && h.ClientID == "", "A null client ID is valid.", "client ID 可以是 null。", err)

	malformed := func(err error) {
		t.Helper()
		check.Is(t, err, wire.ErrMalformed, "Invalid input must be rejected.", "不合法的输入必须被拒绝。")
	}
	for n := range header {
		_, _, err := wire.ParseHeader(header[:n:n])
		malformed(err)
	}
	for version := int16(1); version <= 5; version++ {
		for _, topics := range [][]kmsg.MetadataRequestTopic{nil, {}, {{Topic: new("a")}, {Topic: new("orders")}}} {
			want := kmsg.MetadataRequest{Version: version, Topics: topics, AllowAutoTopicCreation: version != 4}
			body := want.AppendTo(nil)
			got, err := wire.ParseMetadataRequest(version, body)
			check.OK(t, err)
			check.Equal(t, got.Topics == nil, topics == nil,
				"A null array asks for all topics, and an empty array for none.", "null 数组表示全部 Topic，空数组表示一个也不要。")
			check.Equal(t, got.AllowAutoTopicCreation, version != 4, "AllowAutoTopicCreation is wrong.",
				"AllowAutoTopicCreation 不对：v4 之前恒为 true，之后取决于最后一个字节。")
			got.Version = version
			check.Equal(t, got.AppendTo(nil), body, "The topic names are wrong.", "Topic 名解码有误。")
			for n := range body {
				_, err := wire.ParseMetadataRequest(version, body[:n:n])
				malformed(err)
			}
		}
	}
	for _, body := range []string{"\x00\x10\x00\x00", "\x00\x00\x00\x01\xff\xfe"} {
		_, err := wire.ParseMetadataRequest(1, []byte(body))
		malformed(err)
	}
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
	check.True(t, closed(dial("bad")), "A failed request must close its connection, even while another is idle.",
		"请求处理失败时应关闭该连接，而且不能被另一条空闲连接挡住。")
	conn := dial("slow", "silent", "fast")
	for _, want := range []string{"slow", "fast"} {
		got, err := wire.ReadFrame(conn)
		check.OK(t, err)
		check.Equal(t, string(got), want, "Clients match responses to requests by their order.", "客户端靠顺序对应请求和响应。")
	}
	stop()
	check.True(t, closed(idle), "Shutdown must close all connections.", "退出时应关闭所有连接。")
}

func TestServerWaitsForHandlers(t *testing.T) {
	started := make(chan struct{})
	var finished atomic.Bool
	listener := nettest.Listen(t)
	stop := nettest.Serve(t, listener, func(context.Context, []byte) (io.WriterTo, error) {
		close(started)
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
		check.True(t, false, "The request did not reach dispatch.", "请求没有交给 dispatch。")
	}
	stop()
	check.True(t, finished.Load(),
		"Serve returned during a request. Its caller would close the logs that the handler is writing.",
		"还有请求在处理，Serve 就返回了。调用方随后会关闭 Handler 正在写的日志。")
}

func TestConn(t *testing.T) {
	ctx := check.Context(t)
	release := make(chan struct{})
	router := wire.NewRouter()
	wire.Handle(router, 1, 1, func(ctx context.Context, req *kmsg.MetadataRequest) (kmsg.Response, error) {
		switch *req.Topics[0].Topic {
		case "bad":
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
	check.Is(t, errors.Join(errs...), nil, "Concurrent calls interfered with each other.", "并发调用相互干扰了。")

	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	unblock := time.AfterFunc(check.Timeout, func() { release <- struct{}{} })
	check.Is(t, echo(short, "slow"), context.DeadlineExceeded, "A slow broker would block the caller.",
		"ctx 结束时应返回 ctx.Err()，否则 Broker 一慢，调用方就被卡死。")
	check.True(t, unblock.Stop(), "RoundTrip must not wait for the response after ctx is done.", "ctx 结束后不应继续等待响应。")
	close(release)
	check.Is(t, echo(ctx, "a"), nil, "The late response to a canceled call broke the next call.",
		"被取消的请求的响应迟到了，干扰了下一次调用。")
	check.True(t, echo(ctx, "bad") != nil, "A closed connection is an error.", "连接被关闭时应返回错误。")
	check.Is(t, echo(ctx, "b"), nil, "The client must reconnect after a failure.", "失败之后，下一次调用应重新连接。")
}

// direct sends requests to a router without a network.
//
// direct 不经过网络，把请求直接交给 Router。
type direct struct{ router *wire.Router }

func newDirect(broker *queue.Broker) direct {
	router := wire.NewRouter()
	api.NewSingle(broker, "localhost:9092").Register(router)
	return direct{router}
}

func (d direct) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	reply, err := d.router.Dispatch(ctx, wire.EncodeRequest(req, 1))
	if reply == nil {
		return nil, err
	}
	var frame bytes.Buffer
	if _, err := reply.WriteTo(&frame); err != nil {
		return nil, err
	}
	return wire.DecodeResponse(req, 1, frame.Bytes()[4:])
}

func TestHandlersProduce(t *testing.T) {
	broker := nettest.Orders(t)
	valid := batch.Encode(0, check.Messages("a", "b"))
	req := client.ProduceRequest(orders, valid)
	req.Acks = 0
	resp, err := newDirect(broker).RoundTrip(t.Context(), req)
	check.True(t, resp == nil && err == nil, "With acks=0 the client reads no response, so one would desynchronize it.",
		"acks=0 时客户端不读响应，多发一个响应会让后续响应全部错位。", err)

	req.Acks = 1
	req.Topics[0].Partitions = []kmsg.ProduceRequestTopicPartition{
		{Partition: 9, Records: valid}, {Partition: 1, Records: valid[:len(valid)-1]}, {Partition: 0, Records: valid},
	}
	resp, err = newDirect(broker).RoundTrip(t.Context(), req)
	check.OK(t, err)
	codes := map[int32]int16{}
	for _, p := range resp.(*kmsg.ProduceResponse).Topics[0].Partitions {
		codes[p.Partition] = p.ErrorCode
		check.True(t, p.ErrorCode != 0 || p.BaseOffset == 2, "BaseOffset is wrong. Was the acks=0 batch appended?",
			"BaseOffset 不对。acks=0 的那个批次写入了吗？", p.BaseOffset)
	}
	check.Equal(t, codes, "map[0:0 1:2 9:3]", "Each partition needs its own error code.", "每个分区要有各自的错误码。")
}

func TestHandlersProduceAcceptsOneBatch(t *testing.T) {
	req := client.ProduceRequest(orders, bytes.Repeat(batch.Encode(0, check.Messages("a")), 2))
	resp, err := newDirect(nettest.Orders(t)).RoundTrip(t.Context(), req)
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
			_, err := newDirect(broker).RoundTrip(check.Context(t), client.FetchRequest(orders, 0, 5*time.Second))
			check.OK(t, err)
			return time.Since(start)
		}
		check.Equal(t, elapsed(1), "5s",
			"An empty fetch must wait exactly MaxWaitMillis, whatever other partitions do.",
			"没有消息时应恰好等待 MaxWaitMillis，不受其他分区写入的影响。")
		check.Equal(t, elapsed(0), "1s", "A new message must end the wait.", "新消息到达时应立即响应。")
		check.Equal(t, elapsed(1), "0s", "Existing messages must be returned without waiting.", "已有消息时不应等待。")
	})
}

func TestClients(t *testing.T) {
	s := nettest.Start(t, nettest.Orders(t))
	_, err := nettest.Client(t, s.Address).Produce(
		check.Context(t), queue.TopicPartition{Topic: "x"}, check.Messages("a"),
	)
	check.Is(t, err, queue.ErrUnknownTopicOrPartition, "A rejected write was reported as successful.",
		"被 Broker 拒绝的写入被当成了成功。")
	check.ClientContract(t, client.NewProducer(nettest.Client(t, s.Address), &queue.KeyHash{}),
		func(tp queue.TopicPartition) queue.Consumer {
			return client.NewConsumer(nettest.Client(t, s.Address), tp)
		})
}

func TestClientsSkipStartOfBatch(t *testing.T) {
	router := wire.NewRouter()
	wire.Handle(router, 4, 4, func(context.Context, *kmsg.FetchRequest) (kmsg.Response, error) {
		partitions := []kmsg.FetchResponseTopicPartition{{
			RecordBatches: batch.Encode(3, check.Messages("a", "b", "c")),
		}}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: partitions}}}, nil
	})
	messages, err := client.New(direct{router}).Fetch(t.Context(), orders, 5, 0)
	check.OK(t, err)
	check.Equal(t, check.Entries(messages), "[5:c]", "Messages before the requested offset would be processed twice.",
		"请求的 offset 之前的消息会被重复处理。")
}
