package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Cluster is a wire.RoundTripper for one broker or several. It sends each request to the leader of
// its first partition or to the coordinator of its group. After a failure it finds that broker anew
// and sends the request again, for up to a minute, so a Produce can be written twice.
//
// Cluster 是面向一个或多个 Broker 的 wire.RoundTripper。它把请求发给其中第一个分区的 Leader，或者该组的协调器。
// 失败后会重新查找并重发，最多持续一分钟，所以一次 Produce 可能被写入两遍。
type Cluster struct {
	Seeds []string // brokers to ask for metadata; 向这些 Broker 查询元数据
	// Connect replaces wire.NewConn if it is set. Stage 6 uses it for a pool.
	// Connect 不为 nil 时取代 wire.NewConn，第 6 阶段用它接入连接池。
	Connect func(address string) wire.RoundTripper

	failures atomic.Uint32 // selects the seed; 决定使用哪个种子地址
	conns    sync.Map      // address to wire.RoundTripper; 地址到连接
	routes   sync.Map      // partition or group to address; 分区或组到地址
}

// Dial returns a Cluster for comma-separated addresses. It fails unless a broker of this course
// responds, so that a demonstration cannot succeed with another Kafka broker.
//
// Dial 为逗号分隔的若干地址返回 Cluster。应答的不是本课程的 Broker 就报错，以免演示连上别的 Kafka 却看似成功。
func Dial(ctx context.Context, addresses string) (_ *Cluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c := &Cluster{Seeds: strings.Split(addresses, ",")}
	for _, address := range c.Seeds {
		var resp kmsg.Response
		if resp, err = c.send(ctx, address, &kmsg.MetadataRequest{Version: 4}); err != nil {
			continue
		}
		if id := resp.(*kmsg.MetadataResponse).ClusterID; id == nil || *id != api.ClusterID {
			return nil, fmt.Errorf("%s is not your broker; pass -brokers with the address of yours", address)
		}
		return c, nil
	}
	return nil, fmt.Errorf("no broker responds at %s: %w", addresses, err)
}

// EnsureTopic creates a topic unless it exists, and returns its partition count.
//
// EnsureTopic 在 Topic 不存在时创建它，并返回分区数。
func (c *Client) EnsureTopic(ctx context.Context, topic string) (int32, error) {
	resp, err := c.RoundTrip(ctx, &kmsg.MetadataRequest{
		Version: 4, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}},
	})
	if err != nil {
		return 0, err
	}
	return int32(len(resp.(*kmsg.MetadataResponse).Topics[0].Partitions)), firstError(resp)
}

// Offsets returns the readable range of a partition.
//
// Offsets 返回分区的可读范围 [start, end)。
func (c *Client) Offsets(ctx context.Context, tp queue.TopicPartition) (start, end int64, err error) {
	if start, err = c.ListOffset(ctx, tp, api.Earliest); err == nil {
		end, err = c.ListOffset(ctx, tp, api.Latest)
	}
	return start, end, err
}

// retriable holds the errors that newer metadata or an election can resolve.
//
// retriable 是等元数据更新或选举结束后就可能消失的错误。
var retriable = []queue.Error{
	queue.ErrUnknownTopicOrPartition, queue.ErrLeaderNotAvailable, queue.ErrNotLeader, queue.ErrRequestTimedOut,
	queue.ErrNotEnoughReplicas, queue.ErrInvalidReplicationFactor,
	queue.ErrCoordinatorNotAvailable, queue.ErrNotCoordinator,
}

// RoundTrip implements wire.RoundTripper for the requests of Client and group.Session, which have
// one partition or none. An error code in the response is also returned as the error.
//
// RoundTrip 实现 wire.RoundTripper，只用于 Client 和 group.Session 的请求，它们至多涉及一个分区。
// 响应里的错误码也会作为 error 返回。
func (c *Cluster) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		var resp kmsg.Response
		address, err := c.locate(ctx, destination(req))
		if err == nil {
			resp, err = c.send(ctx, address, req)
		}
		var code queue.Error
		if err == nil || errors.As(err, &code) && !slices.Contains(retriable, code) {
			return resp, err
		}
		c.routes.Clear()
		c.failures.Add(1)
		if !queue.Sleep(ctx, 100*time.Millisecond) {
			return nil, fmt.Errorf("%s: %w: %w", kmsg.NameForKey(req.Key()), ctx.Err(), err)
		}
	}
}

func (c *Cluster) send(ctx context.Context, address string, req kmsg.Request) (kmsg.Response, error) {
	conn, exists := c.conns.Load(address)
	if !exists {
		conn = wire.NewConn(address)
		if c.Connect != nil {
			conn = c.Connect(address)
		}
		conn, _ = c.conns.LoadOrStore(address, conn)
	}
	resp, err := conn.(wire.RoundTripper).RoundTrip(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp, firstError(resp)
}

func (c *Cluster) locate(ctx context.Context, to any) (string, error) {
	if address, known := c.routes.Load(to); known {
		return address.(string), nil
	}
	address := c.Seeds[c.failures.Load()%uint32(len(c.Seeds))]
	switch to := to.(type) {
	case string:
		resp, err := c.send(ctx, address, &kmsg.FindCoordinatorRequest{CoordinatorKey: to})
		if err != nil {
			return "", fmt.Errorf("no coordinator (a standalone broker needs -offsets): %w", err)
		}
		found := resp.(*kmsg.FindCoordinatorResponse)
		address = net.JoinHostPort(found.Host, fmt.Sprint(found.Port))
	case queue.TopicPartition:
		resp, err := c.send(ctx, address, &kmsg.MetadataRequest{
			Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &to.Topic}},
		})
		if err != nil {
			return "", err
		}
		m := resp.(*kmsg.MetadataResponse)
		partitions := m.Topics[0].Partitions
		if to.Partition < 0 || int(to.Partition) >= len(partitions) {
			return "", fmt.Errorf("there is no partition %s: %w", to, queue.ErrInvalidPartitions)
		}
		leader := slices.IndexFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool {
			return b.NodeID == partitions[to.Partition].Leader
		})
		if leader < 0 {
			return "", queue.ErrLeaderNotAvailable
		}
		address = net.JoinHostPort(m.Brokers[leader].Host, fmt.Sprint(m.Brokers[leader].Port))
	}
	c.routes.Store(to, address)
	return address, nil
}

// destination returns a queue.TopicPartition, the name of a group, or nil if any broker will do.
//
// destination 返回 queue.TopicPartition 或组名；任何 Broker 都能处理时返回 nil。
func destination(req kmsg.Request) any {
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		return queue.TopicPartition{Topic: r.Topics[0].Topic, Partition: r.Topics[0].Partitions[0].Partition}
	case *kmsg.FetchRequest:
		return queue.TopicPartition{Topic: r.Topics[0].Topic, Partition: r.Topics[0].Partitions[0].Partition}
	case *kmsg.ListOffsetsRequest:
		return queue.TopicPartition{Topic: r.Topics[0].Topic, Partition: r.Topics[0].Partitions[0].Partition}
	}
	if group := reflect.ValueOf(req).Elem().FieldByName("Group"); group.IsValid() { // All group requests; 各种组请求
		return group.String()
	}
	return nil
}

// firstError returns the error of the response, or that of its first topic or partition.
//
// firstError 返回整个响应的错误，或其中第一个 Topic、分区的错误。
func firstError(resp kmsg.Response) error {
	var code int16
	switch r := resp.(type) {
	case *kmsg.MetadataResponse:
		if len(r.Topics) > 0 {
			code = r.Topics[0].ErrorCode
		}
	case *kmsg.ProduceResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.FetchResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.ListOffsetsResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	default: // The other responses have one code; 其余响应只有一个错误码
		code = int16(reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int())
	}
	return queue.ErrorFor(code)
}
