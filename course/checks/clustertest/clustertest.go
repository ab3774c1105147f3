// Package clustertest runs three of your nodes in one process and injects faults.
//
// 在一个进程里运行你的三个节点，并注入故障。
package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/cluster"
	"minikafka/course/wire"
)

// Cluster is a cluster of nodes 1, 2 and 3. Restart(4) adds a fourth.
//
// Cluster 是由节点 1、2、3 组成的集群，Restart(4) 可以加入第四个。
type Cluster struct {
	t    *testing.T
	run  func(context.Context, cluster.Options) error
	dirs [5]string
	stop [5]func()

	mu       sync.Mutex
	kafka    [5]string
	internal [5]string // empty while the node is stopped; 节点停止期间为空
	nodes    [5]*cluster.Node
	isolated int32
}

// Attempts limits how often a test repeats a step that a stall of the computer has spoiled.
//
// 机器卡顿会让会话意外过期。Attempts 是测试因此重做同一个步骤的次数上限。
const Attempts = 4

// Start starts the nodes and creates the topic "orders", with one partition placed first on each.
//
// Start 启动各节点，并创建 Topic "orders"，它的三个分区的优先副本各在一个节点上。
func Start(t *testing.T, run func(context.Context, cluster.Options) error) *Cluster {
	check.AllowSlowSteps(13 * time.Second) // A failover takes about 5 s; 一次故障转移大约要 5 秒
	for attempt := 1; ; attempt++ {
		c := start(t, run)
		preferred := map[int32]bool{}
		for _, p := range Partitions(c.metadata(1, &kmsg.MetadataRequest{Version: 1})) {
			preferred[p.Replicas[0]] = true
		}
		if len(preferred) == 3 {
			return c
		}
		// A broker may have been fenced for a moment while the topic was created.
		// 创建 Topic 的那一刻，可能恰好有 Broker 被短暂隔离。
		check.True(t, attempt < Attempts, "Each broker should lead one partition, or a partition is unavailable.",
			"每个 Broker 应各担任一个分区的 Leader，否则有分区不可用。", check.Want("three different leaders / 三个不同的 Leader"))
		for id := int32(1); id <= 3; id++ {
			c.Kill(id)
		}
	}
}

func start(t *testing.T, run func(context.Context, cluster.Options) error) *Cluster {
	c := &Cluster{t: t, run: run}
	c.dirs[4] = t.TempDir()
	for id := int32(1); id <= 3; id++ {
		c.dirs[id] = t.TempDir()
		c.Restart(id)
	}
	c.Await(1, func(m *kmsg.MetadataResponse) bool { return len(m.Brokers) == 3 },
		"Not all three brokers registered, so the cluster cannot form.", "三个 Broker 没有全部注册成功，集群无法组成。")
	create := &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
	for id := int32(1); id <= 3; id++ {
		check.Eventually(t, func() bool { return len(Partitions(c.metadata(id, create))) == 3 },
			"A new topic did not reach every broker, so some clients cannot find it.",
			"新建的 Topic 没有同步到每个 Broker，有的客户端会找不到它。")
	}
	return c
}

// Restart starts a stopped node with its old data, on new ports.
//
// Restart 用原有的数据和新的端口启动一个已停止的节点。
func (c *Cluster) Restart(id int32) {
	o := cluster.Options{
		ID:             id,
		Nodes:          map[int32]string{1: "node1", 2: "node2", 3: "node3", 4: "node4"},
		Dir:            c.dirs[id],
		Kafka:          nettest.Listen(c.t),
		Internal:       nettest.Listen(c.t),
		Transport:      link{cluster: c, from: id},
		SessionTimeout: 2 * time.Second,
		Setup: func(_ context.Context, n *cluster.Node) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.nodes[id] = n
			return nil
		},
	}
	c.mu.Lock()
	c.kafka[id] = o.Kafka.Addr().String()
	c.internal[id] = o.Internal.Addr().String()
	c.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	reportExit := check.WatchExit(c.t, fmt.Sprint("Run of node ", id))
	go func() {
		err := c.run(ctx, o)
		if ctx.Err() == nil {
			reportExit(err)
			o.Kafka.Close() // Waiting clients fail at once; 让等待中的客户端立即失败
			o.Internal.Close()
		}
		done <- err
	}()
	wait := sync.OnceValue(func() error { return <-done })
	c.stop[id] = func() {
		cancel()
		check.Is(c.t, wait(), nil, "A node must run until it is stopped and then return nil, or it cannot restart.",
			"节点应一直运行到被停止，然后返回 nil，否则它无法正常重启。")
	}
	c.t.Cleanup(c.stop[id])
}

// Kill disconnects and stops a node. The others find out only through timeouts.
//
// Kill 断开并停止一个节点，其他节点只能靠超时发现。
func (c *Cluster) Kill(id int32) {
	c.mu.Lock()
	c.internal[id] = ""
	c.mu.Unlock()
	c.stop[id]()
}

// Isolate disconnects a node from the other nodes, but not from clients. Isolate(0) heals.
//
// Isolate 切断一个节点与其他节点之间的网络，客户端仍能连上它。Isolate(0) 恢复网络。
func (c *Cluster) Isolate(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isolated = id
}

type link struct {
	cluster *Cluster
	from    int32
}

func (l link) RoundTrip(req *http.Request) (*http.Response, error) {
	var to int32
	if _, err := fmt.Sscanf(req.URL.Host, "node%d", &to); err != nil {
		return nil, err
	}
	c := l.cluster
	c.mu.Lock()
	address := c.internal[to]
	down := address == "" || c.internal[l.from] == "" || (l.from == c.isolated) != (to == c.isolated)
	c.mu.Unlock()
	if down {
		return nil, errors.New("network is unreachable")
	}
	req = req.Clone(req.Context())
	req.URL.Host = address
	return http.DefaultTransport.RoundTrip(req)
}

// Address returns the Kafka address of a node.
//
// Address 返回节点的 Kafka 地址。
func (c *Cluster) Address(id int32) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kafka[id]
}

// Node returns a node that has started to serve.
//
// Node 返回一个已经开始服务的节点。
func (c *Cluster) Node(id int32) *cluster.Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

// Franz returns a franz-go client that discovers the cluster through a node.
//
// Franz 返回一个 franz-go 客户端，它通过指定的节点发现集群。
func (c *Cluster) Franz(id int32, options ...kgo.Opt) *kgo.Client {
	// The shorter intervals only let the client notice an election sooner.
	// 缩短这两个间隔，只是为了让客户端更快发现选举的结果。
	options = append(options, kgo.FetchMaxWait(100*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond))
	return nettest.Franz(c.t, c.Address(id), append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func (c *Cluster) metadata(id int32, req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	conn := wire.NewConn(c.Address(id))
	defer conn.Close()
	resp, err := conn.RoundTrip(check.Context(c.t), req)
	check.OK(c.t, err)
	return resp.(*kmsg.MetadataResponse)
}

// Await waits until the metadata of a node satisfies condition, and returns that metadata.
//
// Await 等到节点的元数据满足 condition，并返回这份元数据。
func (c *Cluster) Await(
	id int32, condition func(*kmsg.MetadataResponse) bool, en, zh string,
) (m *kmsg.MetadataResponse) {
	c.t.Helper()
	check.Eventually(c.t, func() bool {
		m = c.metadata(id, &kmsg.MetadataRequest{Version: 1})
		return condition(m)
	}, en, zh)
	return m
}

// Partitions returns the partitions of the topic "orders".
//
// Partitions 返回 Topic "orders" 的各个分区。
func Partitions(m *kmsg.MetadataResponse) []kmsg.MetadataResponseTopicPartition {
	for _, topic := range m.Topics {
		if *topic.Topic == "orders" {
			return topic.Partitions
		}
	}
	return nil
}
