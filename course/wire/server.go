package wire

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
)

// Dispatcher handles the payload of one request frame. The reply writes a complete frame, and is
// nil if the request has no response.
//
// Dispatcher 处理一个请求帧的内容。reply 会写出完整的一帧；请求不需要响应时，reply 为 nil。
type Dispatcher func(ctx context.Context, payload []byte) (reply io.WriterTo, err error)

// Serve accepts connections and passes their frames to dispatch.
//   - Connections are served concurrently. On each, replies are written in request order, with
//     reply.WriteTo(conn).
//   - An error in reading, dispatching or writing closes only that connection.
//   - When ctx is done, Serve closes the listener and all connections, waits for its goroutines and
//     returns nil. If Accept fails for another reason, it does the same but returns the error.
//
// Serve 接受连接，把每一帧交给 dispatch。
//   - 各连接并发处理；同一连接上按请求顺序用 reply.WriteTo(conn) 写回响应。
//   - 读、处理或写出错时，只关闭出错的那条连接。
//   - ctx 结束时关闭 listener 和所有连接，等自己启动的 goroutine 退出后返回 nil。
//     Accept 因其他原因失败时同样收尾，但返回该错误。
//
//course:task
func Serve(ctx context.Context, listener net.Listener, dispatch Dispatcher) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer listener.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { listener.Close() }) // Interrupts Accept; 打断 Accept
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil // Accept failed because of the shutdown; 正在退出，Accept 失败是正常的
			}
			return err
		}
		wg.Go(func() {
			defer conn.Close()
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			defer stop()
			err := serveConn(ctx, conn, dispatch)
			slog.Debug("connection closed", "remote", conn.RemoteAddr(), "error", err)
		})
	}
}

// serveConn handles one request at a time, which keeps the responses in order.
//
// serveConn 逐个处理请求，响应自然保持顺序。
//
//course:solution
func serveConn(ctx context.Context, conn net.Conn, dispatch Dispatcher) error {
	for {
		payload, err := ReadFrame(conn)
		if err != nil {
			return err
		}
		reply, err := dispatch(ctx, payload)
		if err != nil {
			return err
		}
		if reply == nil {
			continue
		}
		if _, err := reply.WriteTo(conn); err != nil {
			return err
		}
	}
}
