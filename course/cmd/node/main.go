// Command node runs one node of a three-node cluster on this computer. With the default -port, node
// N serves Kafka clients on port 9091+N and the other nodes on port 9191+N.
//
// 在本机运行三节点集群中的一个节点。默认情况下，节点 N 的 Kafka 端口是 9091+N，内部端口是 9191+N。
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"time"

	"minikafka/course/cluster"
)

// runNode is replaced by stage 9's -replicate flag.
//
// 第 9 阶段的 -replicate 参数会替换 runNode。
var runNode = cluster.Run

func main() {
	id := flag.Int("id", 1, "node ID: 1, 2 or 3")
	port := flag.Int("port", 9092, "Kafka port of node 1")
	dir := flag.String("data", "cluster-data", "parent of the nodes' directories")
	debug := flag.Bool("debug", false, "log at debug level")
	flag.Parse()
	if *debug {
		slog.SetLogLoggerLevel(slog.LevelDebug)
	}
	if err := run(*id, *port, *dir); err != nil {
		log.Fatal(err)
	}
}

func run(id, port int, dir string) (err error) {
	if id < 1 || id > 3 {
		return errors.New("-id must be 1, 2 or 3")
	}
	o := cluster.Options{
		ID: int32(id), Nodes: map[int32]string{}, Dir: fmt.Sprint(dir, "/", id), SessionTimeout: 3 * time.Second,
	}
	for i := range 3 {
		o.Nodes[int32(i+1)] = fmt.Sprint("127.0.0.1:", port+100+i)
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	if o.Kafka, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+id-1)); err != nil {
		return err
	}
	if o.Internal, err = net.Listen("tcp", o.Nodes[o.ID]); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	fmt.Println("listening on", o.Kafka.Addr())
	return runNode(ctx, o)
}
