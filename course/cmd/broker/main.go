// Command broker runs your single-node broker. Later stages add files to this directory, and each
// file adds a flag that enables its stage. An unfinished stage therefore does not break the others.
//
// 单机版 Broker。后续阶段会往这个目录里添加文件，每个文件带来一个开关；没做完的阶段只要不打开，就不影响其他阶段。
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
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// app holds the parts of the broker that stages extend.
//
// app 保存 Broker 中可由各阶段扩展的部分。
type app struct {
	address  string
	broker   *queue.Broker
	handlers *api.Handlers
	router   *wire.Router
}

// extensions holds a setup function for each installed stage, indexed by stage.
//
// extensions 保存已添加的各阶段的初始化函数，下标是阶段号。
var extensions [8]func(context.Context, *app) error

func (a *app) useBroker(broker *queue.Broker) {
	a.broker = broker
	a.handlers = api.NewSingle(broker, a.address)
	a.handlers.Register(a.router)
}

func main() {
	listen := flag.String("listen", "127.0.0.1:9092", "address for Kafka clients")
	debug := flag.Bool("debug", false, "log at debug level")
	flag.Parse()
	if *debug {
		slog.SetLogLoggerLevel(slog.LevelDebug)
	}
	if err := run(*listen); err != nil {
		log.Fatal(err)
	}
}

func run(listen string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	a := &app{address: listener.Addr().String(), router: wire.NewRouter()}
	a.useBroker(queue.NewMemoryBroker())
	for _, extend := range extensions {
		if extend == nil {
			continue
		}
		if err := extend(ctx, a); err != nil {
			return err
		}
	}
	fmt.Println("listening on", a.address)
	return wire.Serve(ctx, listener, a.router.Dispatch)
}
