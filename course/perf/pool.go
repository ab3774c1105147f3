package perf

import (
	"bytes"
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/wire"
)

// ConnPool is a wire.RoundTripper that shares several connections among concurrent callers.
//
// ConnPool 是连接池，让并发的调用方共用若干条连接。
type ConnPool struct {
	idle chan wire.RoundTripper
}

// NewConnPool returns a pool of the given connections. They reconnect by themselves, like wire.Conn.
//
// NewConnPool 用给定的连接建池。这些连接和 wire.Conn 一样，会自行重连。
//
//course:task
func NewConnPool(conns ...wire.RoundTripper) *ConnPool {
	p := &ConnPool{idle: make(chan wire.RoundTripper, len(conns))}
	for _, conn := range conns {
		p.idle <- conn
	}
	return p
}

// RoundTrip sends req on an idle connection. If there is none, it waits for one or until ctx is done.
//
// RoundTrip 取一条空闲连接发送 req；没有空闲连接就等待，直到有连接归还或 ctx 结束。
//
//course:task
func (p *ConnPool) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	select {
	case conn := <-p.idle:
		defer func() { p.idle <- conn }()
		return conn.RoundTrip(ctx, req)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// MaxPooledBytes is the largest capacity that a BufferPool retains.
//
// MaxPooledBytes 是 BufferPool 会保留的缓冲区的最大容量。
const MaxPooledBytes = 1 << 20

// BufferPool reuses buffers. It is safe for concurrent use, and the zero value is ready to use.
//
// BufferPool 是缓冲区池，并发安全，零值可用。
type BufferPool struct {
	pool sync.Pool
}

// Get returns an empty buffer, reusing one from Put if possible.
//
// Get 返回一个空的缓冲区，尽量复用 Put 归还的。
//
//course:task
func (p *BufferPool) Get() *bytes.Buffer {
	if buffer, ok := p.pool.Get().(*bytes.Buffer); ok {
		return buffer
	}
	return &bytes.Buffer{}
}

// Put takes back a buffer that the caller no longer uses, unless it exceeds MaxPooledBytes.
//
// Put 收回调用方不再使用的缓冲区；容量超过 MaxPooledBytes 的直接丢弃。
//
//course:task
func (p *BufferPool) Put(buffer *bytes.Buffer) {
	if buffer.Cap() <= MaxPooledBytes {
		buffer.Reset()
		p.pool.Put(buffer)
	}
}
