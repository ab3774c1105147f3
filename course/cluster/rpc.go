package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/course/queue"
)

// Nodes talk to each other in JSON over HTTP, so that you can inspect them with curl. Kafka uses
// its own protocol for this too.
//
// 节点之间用 HTTP 和 JSON 通信，方便用 curl 观察。Kafka 在这里也使用自己的协议。

// rpcTimeout bounds a call, including the wait for a Raft commit.
//
// rpcTimeout 是一次调用的超时，包括等待 Raft 提交的时间。
const rpcTimeout = 2 * time.Second

type envelope[T any] struct {
	Result T
	Code   int16
}

// HandleRPC serves a method on mux.
//
// HandleRPC 在 mux 上注册一个方法。
func HandleRPC[Req, Resp any](mux *http.ServeMux, method string, handle func(context.Context, Req) (Resp, error)) {
	mux.HandleFunc("POST /"+method, func(w http.ResponseWriter, r *http.Request) {
		var req Req
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		resp, err := handle(r.Context(), req)
		_ = json.NewEncoder(w).Encode(envelope[Resp]{Result: resp, Code: queue.Code(err)}) // The caller notices; 由调用方处理
	})
}

// Peers sends requests to the nodes of the cluster. It implements ControllerAPI.
//
// Peers 向集群中的节点发送请求，实现了 ControllerAPI。
type Peers struct {
	addresses  map[int32]string
	http       *http.Client
	controller atomic.Int32 // index of the last known active controller; 上次找到的活跃 Controller 的下标
}

// NewPeers returns a client for the nodes in o.
//
// NewPeers 返回访问 o 中各节点的客户端。
func NewPeers(o Options) *Peers {
	return &Peers{addresses: o.Nodes, http: &http.Client{Transport: o.Transport, Timeout: rpcTimeout}}
}

// Call calls a method on one node.
//
// Call 调用某个节点上的方法。
func Call[Resp any](ctx context.Context, p *Peers, node int32, method string, req any) (Resp, error) {
	var e envelope[Resp]
	body, err := json.Marshal(req)
	if err != nil {
		return e.Result, err
	}
	url := "http://" + p.addresses[node] + "/" + method
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return e.Result, err
	}
	response, err := p.http.Do(request)
	if err != nil {
		return e.Result, err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&e); err != nil {
		return e.Result, fmt.Errorf("invalid response from %s: %w", url, err)
	}
	return e.Result, queue.ErrorFor(e.Code)
}

// CallController tries each node until one responds as the active controller.
//
// CallController 逐个尝试各节点，直到找到活跃的 Controller。
func CallController[Resp any](ctx context.Context, p *Peers, method string, req any) (resp Resp, err error) {
	nodes := slices.Sorted(maps.Keys(p.addresses))
	first := int(p.controller.Load())
	for attempt := range nodes {
		i := (first + attempt) % len(nodes)
		resp, err = Call[Resp](ctx, p, nodes[i], method, req)
		code := queue.Error(queue.Code(err))
		if code != queue.ErrNotController && code != queue.ErrUnknownServerError {
			p.controller.Store(int32(i))
			return resp, err
		}
	}
	return resp, fmt.Errorf("no active controller: %w: %w", queue.ErrLeaderNotAvailable, err)
}

// Register implements ControllerAPI.
//
// Register 实现 ControllerAPI。
func (p *Peers) Register(ctx context.Context, id int32, address string) (int, error) {
	return CallController[int](ctx, p, "register", Broker{ID: id, Address: address})
}

// Heartbeat implements ControllerAPI.
//
// Heartbeat 实现 ControllerAPI。
func (p *Peers) Heartbeat(ctx context.Context, id int32, epoch int) error {
	_, err := CallController[any](ctx, p, "heartbeat", Broker{ID: id, Epoch: epoch})
	return err
}

// Records implements ControllerAPI.
//
// Records 实现 ControllerAPI。
func (p *Peers) Records(ctx context.Context, from int) ([]Record, error) {
	return CallController[[]Record](ctx, p, "records", from)
}

type createTopicRequest struct {
	Name       string
	Partitions int32
	Replicas   int
}

func (c *Controller) handleRPCs(mux *http.ServeMux) {
	HandleRPC(mux, "register", func(ctx context.Context, b Broker) (int, error) {
		return c.Register(ctx, time.Now(), b.ID, b.Address)
	})
	HandleRPC(mux, "heartbeat", func(ctx context.Context, b Broker) (any, error) {
		return nil, c.Heartbeat(ctx, time.Now(), b.ID, b.Epoch)
	})
	HandleRPC(mux, "records", func(_ context.Context, from int) ([]Record, error) {
		if !c.log.Active() {
			return nil, queue.ErrNotController
		}
		return c.log.Read(from), nil
	})
	HandleRPC(mux, "create-topic", func(ctx context.Context, req createTopicRequest) (any, error) {
		return nil, c.CreateTopic(ctx, req.Name, req.Partitions, req.Replicas)
	})
}
