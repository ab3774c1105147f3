package nettest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Direct is a wire.RoundTripper that calls a router without a network, so it works with synctest.
//
// Direct 不经过网络，直接调用 Router，所以可以和 synctest 一起用。
type Direct struct {
	Router *wire.Router
	// Fault, if set, runs before each request, and fails it by returning an error.
	// 如果设置了 Fault，它会在每个请求之前运行；它返回错误，请求就失败。
	Fault func(kmsg.Request) error
}

// NewDirect returns a Direct for a standalone broker.
//
// NewDirect 返回一个连到单机 Broker 的 Direct。
func NewDirect(broker *queue.Broker) *Direct {
	router := wire.NewRouter()
	api.NewSingle(broker, "localhost:9092").Register(router)
	return &Direct{Router: router}
}

// RoundTrip implements wire.RoundTripper.
//
// RoundTrip 实现 wire.RoundTripper。
func (d *Direct) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if d.Fault != nil {
		if err := d.Fault(req); err != nil {
			return nil, err
		}
	}
	reply, err := d.Router.Dispatch(ctx, wire.EncodeRequest(req, 1))
	if reply == nil {
		return nil, err
	}
	var frame bytes.Buffer
	if _, err := reply.WriteTo(&frame); err != nil {
		return nil, err
	}
	return wire.DecodeResponse(req, 1, frame.Bytes()[4:])
}

// ErrInjected is the error of a request that a test has made fail.
//
// ErrInjected 是被测试故意弄失败的请求返回的错误。
var ErrInjected = errors.New("injected network failure")

// FailEachRequest calls attempt with a Fault that fails only the first request, then with one that
// fails only the second, and so on, until an attempt sends fewer requests. The function failed returns
// the name of the request that has failed, or "".
//
// FailEachRequest 反复调用 attempt：第一次只让第一个请求失败，第二次只让第二个失败，直到请求数不够为止。
// failed 返回已失败的请求的名字，没有则返回 ""。
func FailEachRequest(attempt func(fault func(kmsg.Request) error, failed func() string)) {
	for n := int32(1); n < 200; n++ {
		var count atomic.Int32
		var name string
		attempt(func(req kmsg.Request) error {
			if count.Add(1) != n {
				return nil
			}
			name = kmsg.NameForKey(req.Key())
			return ErrInjected
		}, func() string { return name })
		if name == "" {
			return
		}
	}
}

// ErrBusyLoop is the error of LimitRate.
//
// ErrBusyLoop 是 LimitRate 返回的错误。
var ErrBusyLoop = errors.New("too many requests in one second; 一秒内的请求太多")

// LimitRate returns a Fault that fails the requests beyond a number in one second.
//
// LimitRate 返回一个 Fault：一秒内超出这个数目的请求都会失败。
func LimitRate(perSecond int) func(kmsg.Request) error {
	var mu sync.Mutex
	counts := map[int64]int{}
	return func(kmsg.Request) error {
		mu.Lock()
		defer mu.Unlock()
		second := time.Now().Unix()
		if counts[second]++; counts[second] > perSecond {
			return ErrBusyLoop
		}
		return nil
	}
}
