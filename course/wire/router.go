package wire

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/queue"
)

// Handler handles a decoded request. A nil response sends nothing. An error closes the connection,
// so failures that the protocol can express belong in the response's error codes.
//
// Handler 处理解码后的请求。响应为 nil 表示不回复。返回 error 会断开连接，所以协议能表达的失败应写进响应的错误码。
type Handler func(ctx context.Context, h Header, req kmsg.Request) (kmsg.Response, error)

// Streamer is a response that writes its own frame. Stage 6 uses it for zero-copy fetches.
//
// Streamer 是自己写出整帧的响应，第 6 阶段用它实现零拷贝。
type Streamer interface {
	Stream(correlationID int32) io.WriterTo
}

type route struct {
	minVersion int16
	maxVersion int16
	handler    Handler
}

// Router decodes requests and selects a handler by API key. Configure it before serving.
// It supports only versions without tagged fields (KIP-482).
//
// Router 解码请求，并按 API key 选择 Handler。请在开始服务之前完成配置。
type Router struct {
	// Middleware, if set, wraps every handler. Stage 7 uses it for metrics and logs.
	// Middleware 不为 nil 时会包装每个 Handler，第 7 阶段用它记录指标和日志。
	Middleware func(Handler) Handler
	routes     map[int16]route
}

// NewRouter returns a router that handles only ApiVersions.
//
// NewRouter 返回只处理 ApiVersions 的 Router。
func NewRouter() *Router {
	r := &Router{routes: map[int16]route{}}
	Handle(r, 0, 2, func(context.Context, *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
		return r.apiVersions(), nil
	})
	return r
}

// Handle sets the handler for a range of versions of the request type R.
//
// Handle 为请求类型 R 的一段版本范围注册处理函数。
func Handle[R kmsg.Request](
	r *Router, minVersion, maxVersion int16, handle func(context.Context, R) (kmsg.Response, error),
) {
	var zero R
	handler := func(ctx context.Context, _ Header, req kmsg.Request) (kmsg.Response, error) {
		return handle(ctx, req.(R))
	}
	r.routes[zero.Key()] = route{minVersion: minVersion, maxVersion: maxVersion, handler: handler}
}

func (r *Router) apiVersions() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(r.routes)) {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{
			ApiKey: key, MinVersion: r.routes[key].minVersion, MaxVersion: r.routes[key].maxVersion,
		})
	}
	return resp
}

// Dispatch is the router's Dispatcher.
//
// Dispatch 就是传给 Serve 的 Dispatcher。
func (r *Router) Dispatch(ctx context.Context, payload []byte) (io.WriterTo, error) {
	h, body, err := ParseHeader(payload)
	if err != nil {
		return nil, err
	}
	route, known := r.routes[h.APIKey]
	if !known || h.APIVersion < route.minVersion || h.APIVersion > route.maxVersion {
		if h.APIKey != kmsg.ApiVersions.Int16() {
			return nil, fmt.Errorf("API %d version %d: %w", h.APIKey, h.APIVersion, queue.ErrUnsupportedVersion)
		}
		// A client cannot know our versions yet. Every client can parse version 0, and then retries.
		// 客户端此时还不知道我们支持哪些版本。所有客户端都能解析 v0 的响应，随后会重试。
		resp := r.apiVersions()
		resp.ErrorCode = queue.Code(queue.ErrUnsupportedVersion)
		return encodeResponse(h, resp)
	}
	req, err := decodeRequest(h, body)
	if err != nil {
		return nil, err
	}
	handler := route.handler
	if r.Middleware != nil {
		handler = r.Middleware(handler)
	}
	resp, err := handler(ctx, h, req)
	if err != nil || resp == nil {
		return nil, err
	}
	if streamer, ok := resp.(Streamer); ok {
		return streamer.Stream(h.CorrelationID), nil
	}
	resp.SetVersion(h.APIVersion)
	return encodeResponse(h, resp)
}

func decodeRequest(h Header, body []byte) (kmsg.Request, error) {
	if h.APIKey == kmsg.Metadata.Int16() {
		return ParseMetadataRequest(h.APIVersion, body)
	}
	req := kmsg.RequestForKey(h.APIKey)
	req.SetVersion(h.APIVersion)
	return req, req.ReadFrom(body)
}

func encodeResponse(h Header, resp kmsg.Response) (io.WriterTo, error) {
	frame := &bytes.Buffer{}
	return frame, WriteFrame(frame, resp.AppendTo(binary.BigEndian.AppendUint32(nil, uint32(h.CorrelationID))))
}
