package wire

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RoundTripper sends a request, in the version set on it, and returns the response.
//
// RoundTripper 按请求上设置的版本发送它，并返回响应。
type RoundTripper interface {
	RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
}

// Conn is a RoundTripper that uses one TCP connection at a time.
//
// Conn 是同一时刻只用一条 TCP 连接的 RoundTripper。
type Conn struct {
	address string
	// busy is a mutex that can be used in a select statement: send to lock, receive to unlock.
	// busy 是可以放进 select 的互斥锁：发送即加锁，接收即解锁。它保护下面两个字段。
	busy          chan struct{}
	conn          net.Conn // nil while disconnected; 未连接时为 nil
	correlationID int32
}

// NewConn returns a Conn that connects to address on first use.
//
// NewConn 返回的 Conn 在第一次使用时才连接 address。
func NewConn(address string) *Conn {
	return &Conn{address: address, busy: make(chan struct{}, 1)}
}

// RoundTrip connects if necessary, sends req with a new correlation ID and returns the response.
// It is safe for concurrent use, and returns ctx.Err() as soon as ctx is done. It never resends a
// request, but a failed or canceled call must not affect later calls. See EncodeRequest and
// DecodeResponse.
//
// RoundTrip 按需建立连接，用新的 correlation ID 发送 req 并返回响应。可以并发调用；ctx 一结束就返回 ctx.Err()。
// 它不重发请求，但一次失败或取消不能影响之后的调用。编解码用 EncodeRequest 和 DecodeResponse。
//
//course:task
func (c *Conn) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	select {
	case c.busy <- struct{}{}:
		defer func() { <-c.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	resp, err := c.exchange(ctx, req)
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		// The response may still arrive, and the next call would read it.
		// 响应可能迟到，被下一次调用读到。
		c.disconnect()
		return nil, err
	}
	return resp, nil
}

//course:solution
func (c *Conn) exchange(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.conn == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.address)
		if err != nil {
			return nil, err
		}
		c.conn = conn
	}
	conn := c.conn
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	c.correlationID++
	if err := WriteFrame(conn, EncodeRequest(req, c.correlationID)); err != nil {
		return nil, err
	}
	payload, err := ReadFrame(conn)
	if err != nil {
		return nil, err
	}
	return DecodeResponse(req, c.correlationID, payload)
}

// Close waits for the current call and closes the connection.
//
// Close 等当前的调用结束，再关闭连接。
func (c *Conn) Close() {
	c.busy <- struct{}{}
	defer func() { <-c.busy }()
	c.disconnect()
}

func (c *Conn) disconnect() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// EncodeRequest returns the payload of a request frame, without the size prefix.
//
// EncodeRequest 返回请求帧的内容，不含长度前缀。
func EncodeRequest(req kmsg.Request, correlationID int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("course")).AppendRequest(nil, req, correlationID)[4:]
}

// DecodeResponse decodes the payload of a response frame and checks its correlation ID.
//
// DecodeResponse 解码响应帧的内容，并核对 correlation ID。
func DecodeResponse(req kmsg.Request, correlationID int32, payload []byte) (kmsg.Response, error) {
	if len(payload) < 4 || int32(binary.BigEndian.Uint32(payload)) != correlationID {
		return nil, fmt.Errorf("%w: not the response to request %d", ErrMalformed, correlationID)
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(payload[4:])
}
