// Command broker runs your broker. Later stages add files to this directory, and each file adds
// flags that enable its stage. An unfinished stage therefore does not break the others.
//
// 你的 Broker。后续阶段会往这个目录里添加文件，每个文件带来自己的开关；没做完的阶段只要不打开，就不影响其他阶段。
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"

	"minikafka/course/api"
	"minikafka/course/client"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// app holds the parts of the broker that stages extend.
//
// app 保存 Broker 中可由各阶段扩展的部分。
type app struct {
	address  string
	broker   *queue.Broker // nil in a cluster; 集群模式下为 nil
	handlers *api.Handlers
	router   *wire.Router
	client   *client.Client // of this broker and its cluster; 访问本 Broker 及其所在的集群
}

// extensions holds a setup function for each installed stage, indexed by stage.
//
// extensions 保存已添加的各阶段的初始化函数，下标是阶段号。
var extensions [11]func(context.Context, *app) error

// serve is replaced by stage 8 for a node of a cluster.
//
// 作为集群节点运行时，第 8 阶段会替换 serve。
var serve = serveStandalone

// portShift is the node's ID minus 1 in a cluster, and otherwise 0.
//
// 在集群里，portShift 是节点 ID 减 1；单机时为 0。
var portShift int

func main() {
	address := flag.String("listen", "127.0.0.1:9092", "address for Kafka clients")
	debug := flag.Bool("debug", false, "log at debug level")
	flag.Parse()
	if *debug {
		slog.SetLogLoggerLevel(slog.LevelDebug)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	listener, err := listen(*address)
	if err == nil {
		err = serve(ctx, listener, &app{address: listener.Addr().String()})
	}
	if err != nil {
		log.Fatal(err)
	}
}

// listen adds portShift to the port, so that all nodes of a cluster can take the same flags.
//
// listen 会给端口加上 portShift，这样集群的各个节点可以使用相同的参数。
func listen(address string) (net.Listener, error) {
	addr, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, err
	}
	addr.Port += portShift
	listener, err := net.Listen("tcp", addr.String())
	if err != nil {
		return nil, fmt.Errorf("your broker did NOT start; stop the program on this port or choose another: %w", err)
	}
	return listener, nil
}

func serveStandalone(ctx context.Context, listener net.Listener, a *app) error {
	a.router = wire.NewRouter()
	a.useBroker(queue.NewMemoryBroker())
	if err := a.extend(ctx); err != nil {
		return err
	}
	return wire.Serve(ctx, listener, a.router.Dispatch)
}

func (a *app) useBroker(broker *queue.Broker) {
	a.broker = broker
	a.handlers = api.NewSingle(broker, a.address)
	a.handlers.Register(a.router)
}

func (a *app) extend(ctx context.Context) error {
	a.client = client.New(&client.Cluster{Seeds: []string{a.address}})
	for _, extend := range extensions {
		if extend == nil {
			continue
		}
		if err := extend(ctx, a); err != nil {
			return err
		}
	}
	fmt.Println("listening on", a.address)
	return nil
}
