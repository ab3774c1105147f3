// Package api serves the four Kafka APIs of stage 2: Metadata, ListOffsets, Produce and Fetch.
//
// 第 2 阶段的四个 Kafka API：Metadata、ListOffsets、Produce 和 Fetch。
package api

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Partitions is the storage behind the handlers. Its methods behave like those of queue.Broker.
// Stages 8 and 9 supply other implementations.
//
// Partitions 是 Handler 背后的存储，各方法与 queue.Broker 的同名方法一致。第 8、9 阶段会换成别的实现。
type Partitions interface {
	Append(ctx context.Context, tp queue.TopicPartition, messages []queue.Message, acks int16) (int64, error)
	Read(tp queue.TopicPartition, offset int64, limit int) ([]queue.Message, error)
	// Offsets returns the range that consumers may read. The end is the high watermark.
	// Offsets 返回消费者可读的范围，end 就是高水位。
	Offsets(tp queue.TopicPartition) (start, end int64, err error)
	Changed() <-chan struct{}
	// Log returns the leader's whole log, which can extend beyond the high watermark.
	// Log 返回 Leader 的整份日志，其末尾可能超过高水位。
	Log(tp queue.TopicPartition) (queue.Log, error)
}

// Cluster is the source of Metadata responses.
//
// Cluster 提供 Metadata 响应所需的信息。
type Cluster interface {
	Describe() Metadata
	// AutoCreateTopic creates a topic with the default number of partitions.
	// AutoCreateTopic 按默认分区数创建 Topic。
	AutoCreateTopic(ctx context.Context, name string) error
}

// Metadata tells clients which broker to contact for each partition.
//
// Metadata 告诉客户端每个分区该找哪个 Broker。
type Metadata struct {
	Brokers map[int32]string               // host:port by broker ID; key 是 Broker ID，值是 host:port
	Topics  map[string][]PartitionMetadata // indexed by partition; 切片的下标是分区号
}

// NoLeader is the leader of an unavailable partition.
//
// NoLeader 表示分区没有 Leader，暂时不可用。
const NoLeader = -1

// PartitionMetadata holds broker IDs. ISR means in-sync replicas; see stage 9.
//
// PartitionMetadata 里都是 Broker ID。ISR 是同步副本集合，见第 9 阶段。
type PartitionMetadata struct {
	Leader   int32
	Replicas []int32
	ISR      []int32
}

// Handlers holds the dependencies of the request handlers.
//
// Handlers 保存各请求处理函数的依赖。
type Handlers struct {
	Cluster    Cluster
	Partitions Partitions
	Decompress batch.Decompressor // nil selects batch.Decompress; 为 nil 时使用 batch.Decompress
}

// Register adds the handlers to router.
//
// Register 把各处理函数注册到 router。
func (h *Handlers) Register(router *wire.Router) {
	wire.Handle(router, 1, 5, h.metadata)
	wire.Handle(router, 1, 3, h.listOffsets)
	// librdkafka (kcat) silently sends uncompressed data unless it sees Produce 0 for gzip and Snappy,
	// FindCoordinator for LZ4, and Fetch 10 for zstd. The message formats of Produce 0 to 2 are rejected.
	// Without InitProducerId, franz-go turns its idempotence off, so a retry can write a duplicate.
	// librdkafka（kcat）看不到这些版本就会悄悄放弃压缩：gzip 和 Snappy 要 Produce v0，LZ4 要 FindCoordinator，
	// zstd 要 Fetch v10。Produce v0 到 v2 的旧消息格式仍会被拒绝。没有 InitProducerId，franz-go 会自动关闭幂等，所以重试可能重复。
	wire.Handle(router, 0, 7, h.produce)
	wire.Handle(router, 4, 10, h.fetch)
	wire.Handle(router, 0, 2, func(context.Context, *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
		return &kmsg.FindCoordinatorResponse{
			ErrorCode: queue.Code(queue.ErrInvalidRequest), ErrorMessage: new("groups need stage 5 and -offsets"),
		}, nil
	})
}

// ClusterID distinguishes your broker from other Kafka brokers in Metadata responses.
//
// ClusterID 出现在 Metadata 响应里，用来把你的 Broker 和别的 Kafka 区分开。
const ClusterID = "course"

// SplitAddress splits a valid host:port address into the fields that responses use.
//
// SplitAddress 把合法的 host:port 拆成响应里的两个字段。
func SplitAddress(address string) (host string, port int32) {
	host, digits, _ := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(digits, 10, 16)
	return host, int32(number)
}

func (h *Handlers) metadata(ctx context.Context, req *kmsg.MetadataRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID = new(ClusterID)
	cluster := h.Cluster.Describe()
	for _, id := range slices.Sorted(maps.Keys(cluster.Brokers)) {
		host, port := SplitAddress(cluster.Brokers[id])
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: host, Port: port})
	}
	var names []string
	for _, topic := range req.Topics {
		names = append(names, *topic.Topic)
	}
	if req.Topics == nil {
		names = slices.Sorted(maps.Keys(cluster.Topics))
	}
	for _, name := range names {
		topic := kmsg.MetadataResponseTopic{Topic: &name}
		partitions, exists := cluster.Topics[name]
		if !exists {
			var err error = queue.ErrUnknownTopicOrPartition
			if req.AllowAutoTopicCreation {
				partitions, err = h.autoCreate(ctx, name)
			}
			topic.ErrorCode = queue.Code(err)
		}
		for i, p := range partitions {
			entry := kmsg.MetadataResponseTopicPartition{
				Partition: int32(i), Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR,
			}
			if p.Leader == NoLeader {
				entry.ErrorCode = queue.Code(queue.ErrLeaderNotAvailable)
			}
			topic.Partitions = append(topic.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

func (h *Handlers) autoCreate(ctx context.Context, name string) ([]PartitionMetadata, error) {
	err := h.Cluster.AutoCreateTopic(ctx, name)
	if err != nil && !errors.Is(err, queue.ErrTopicAlreadyExists) {
		return nil, err
	}
	partitions, exists := h.Cluster.Describe().Topics[name]
	if !exists {
		return nil, queue.ErrLeaderNotAvailable // Metadata arrives later, and clients retry; 元数据稍后才到，客户端会重试
	}
	return partitions, nil
}

// The timestamps with which ListOffsets asks for the two ends of a log.
//
// ListOffsets 用这两个特殊的时间戳查询日志的末尾和开头。
const (
	Latest   = -1
	Earliest = -2
)

func (h *Handlers) listOffsets(_ context.Context, req *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, topic := range req.Topics {
		result := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			entry := kmsg.NewListOffsetsResponseTopicPartition()
			entry.Partition = p.Partition
			start, end, err := h.Partitions.Offsets(queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition})
			switch p.Timestamp {
			case Earliest:
				entry.Offset = start
			case Latest:
				entry.Offset = end
			default:
				err = queue.ErrInvalidRequest // There is no time index; 没有时间索引
			}
			entry.ErrorCode = queue.Code(err)
			result.Partitions = append(result.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, result)
	}
	return resp, nil
}
