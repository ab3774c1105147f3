package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"minikafka/course/api"
	"minikafka/course/cluster"
)

const maxNodes = 4

// The nodes are on one computer. Each serves the other nodes on its Kafka port plus internalPorts.
//
// 各节点都在本机上。节点之间通信用的端口，是它的 Kafka 端口加 internalPorts。
const internalPorts = 100

var runNode = cluster.Run // replaced by stage 9; 会被第 9 阶段替换

func init() {
	flag.Func("id", "stage 8: run as node 1 to 4, adding id-1 to all ports; needs -data", func(s string) error {
		id, err := strconv.Atoi(s)
		if err != nil || id < 1 || id > maxNodes {
			return fmt.Errorf("want 1 to %d", maxNodes)
		}
		portShift = id - 1
		serve = serveNode
		return nil
	})
}

func serveNode(ctx context.Context, listener net.Listener, a *app) (err error) {
	if *dataDir == "" {
		return errors.New("-id needs -data")
	}
	o := cluster.Options{
		ID:             int32(portShift + 1),
		Nodes:          map[int32]string{},
		Dir:            filepath.Join(*dataDir, strconv.Itoa(portShift+1)),
		Kafka:          listener,
		SessionTimeout: 3 * time.Second,
		Setup: func(ctx context.Context, n *cluster.Node) error {
			coordinator = n.Coordinator
			a.router = n.Router
			a.handlers = n.Handlers
			return a.extend(ctx)
		},
	}
	host, port := api.SplitAddress(a.address)
	for i := range maxNodes {
		o.Nodes[int32(i+1)] = net.JoinHostPort(host, strconv.Itoa(int(port)-portShift+internalPorts+i))
	}
	if o.Internal, err = listen(o.Nodes[1]); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	return runNode(ctx, o)
}
