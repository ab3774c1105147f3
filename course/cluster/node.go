package cluster

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/course/api"
	"minikafka/course/group"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Options configures a node, which is a broker and a potential controller.
//
// Options 是节点的配置。每个节点都是 Broker，也可能成为 Controller。
type Options struct {
	ID             int32
	Nodes          map[int32]string // internal address of every node, by ID from 1; 各节点的内部地址，ID 从 1 开始
	Dir            string           // an existing directory; 已存在的目录
	Kafka          net.Listener
	Internal       net.Listener
	Transport      http.RoundTripper // may be nil, and tests use it to partition the network; 可为 nil，测试用它模拟网络分区
	SessionTimeout time.Duration
	// Setup, if set, runs before the node serves. The broker command adds the other stages in it.
	// Setup 不为 nil 时，在节点开始服务之前运行。broker 命令在这里接入其他阶段。
	Setup func(context.Context, *Node) error
}

// Storage holds the partitions of a node.
//
// Storage 保存一个节点上的分区。
type Storage interface {
	api.Partitions
	// Publish adopts the roles in a new image.
	// Publish 按新的 Image 切换各分区的角色。
	Publish(*Image)
}

// Node connects the parts of a node.
//
// Node 把节点的各个部分组装起来。
type Node struct {
	Options
	Peers             *Peers
	Mux               *http.ServeMux // serves Internal; 处理 Internal 上的请求
	Controller        *Controller
	Storage           Storage
	ReplicationFactor int

	// Run sets these.
	// 以下字段由 Run 填写。
	Router      *wire.Router
	Handlers    *api.Handlers
	Coordinator *group.Coordinator

	image atomic.Pointer[Image]
}

// Run serves until ctx is done. It then stops without notifying the controller, as in a crash.
//
// Run 持续服务到 ctx 结束。退出时不通知 Controller，效果与崩溃相同。
func (n *Node) Run(ctx context.Context) error {
	n.image.Store(&Image{})
	n.Router = wire.NewRouter()
	n.Handlers = &api.Handlers{Cluster: n, Partitions: clientPartitions{n.Storage}}
	n.Handlers.Register(n.Router)
	n.Coordinator = group.NewCoordinator(n.ID, n.locateCoordinator, offsetStore{n})
	n.Coordinator.Register(n.Router)
	HandleRPC(n.Mux, "offsets", offsetStore{n}.loadPartition)
	n.Controller.handleRPCs(n.Mux)
	agent := &Agent{ID: n.ID, Address: n.Kafka.Addr().String(), Controller: n.Peers, Publish: func(im *Image) {
		n.Storage.Publish(im)
		n.image.Store(im)
	}}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if n.Setup != nil {
		if err := n.Setup(ctx, n); err != nil {
			return err
		}
	}
	server := &http.Server{Handler: n.Mux, BaseContext: func(net.Listener) context.Context { return ctx }}
	defer server.Close()
	wg.Go(func() { _ = server.Serve(n.Internal) }) // It ends with server.Close; server.Close 之后返回
	wg.Go(func() { n.Coordinator.Run(ctx) })
	wg.Go(func() {
		for queue.Sleep(ctx, 100*time.Millisecond) {
			if err := agent.Sync(ctx); err != nil {
				slog.Debug("failed to sync with the controller", "node", n.ID, "error", err)
			}
		}
	})
	wg.Go(func() {
		for queue.Sleep(ctx, 100*time.Millisecond) {
			_ = n.Controller.ExpireSessions(ctx, time.Now()) // Fails unless active; 只有活跃的才会成功
		}
	})
	return wire.Serve(ctx, n.Kafka, n.Router.Dispatch)
}

// Image returns the node's current metadata.
//
// Image 返回本节点当前的元数据。
func (n *Node) Image() *Image { return n.image.Load() }

// Describe implements api.Cluster.
//
// Describe 实现 api.Cluster。
func (n *Node) Describe() api.Metadata { return n.image.Load().Describe() }

// AutoCreateTopic implements api.Cluster.
//
// AutoCreateTopic 实现 api.Cluster。
func (n *Node) AutoCreateTopic(ctx context.Context, name string) error {
	req := createTopicRequest{Name: name, Partitions: api.DefaultPartitions, Replicas: n.ReplicationFactor}
	_, err := CallController[any](ctx, n.Peers, "create-topic", req)
	return err
}

func (n *Node) locateCoordinator(ctx context.Context, name string) (int32, string, error) {
	image := n.image.Load()
	if image.PartitionCount(OffsetsTopic) == 0 {
		_ = n.AutoCreateTopic(ctx, OffsetsTopic) // The client retries until the topic exists; 客户端会重试，直到 Topic 出现
	}
	b, err := image.Coordinator(name)
	return b.ID, b.Address, err
}
