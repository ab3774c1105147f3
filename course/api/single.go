package api

import (
	"context"

	"minikafka/course/queue"
)

// SingleBrokerID is the ID of a broker that runs without a cluster.
//
// SingleBrokerID 是单机 Broker 的 ID。
const SingleBrokerID = 1

// DefaultPartitions is the partition count of an automatically created topic.
//
// DefaultPartitions 是自动创建的 Topic 的分区数。
const DefaultPartitions = 3

// single presents a queue.Broker as a cluster of one.
//
// single 把 queue.Broker 包装成只有一个节点的集群。
type single struct {
	*queue.Broker
	address string
}

// NewSingle returns the handlers of a standalone broker that clients reach at address.
//
// NewSingle 返回单机 Broker 的 Handlers，address 是客户端连接的地址。
func NewSingle(broker *queue.Broker, address string) *Handlers {
	s := single{Broker: broker, address: address}
	return &Handlers{Cluster: s, Partitions: s}
}

func (s single) Append(_ context.Context, tp queue.TopicPartition, messages []queue.Message, _ int16) (int64, error) {
	return s.Broker.Append(tp, messages)
}

func (s single) AutoCreateTopic(_ context.Context, name string) error {
	return s.CreateTopic(name, DefaultPartitions)
}

func (s single) Describe() Metadata {
	m := Metadata{Brokers: map[int32]string{SingleBrokerID: s.address}, Topics: map[string][]PartitionMetadata{}}
	self := []int32{SingleBrokerID}
	for name, count := range s.Topics() {
		for range count {
			m.Topics[name] = append(m.Topics[name], PartitionMetadata{
				Leader:   SingleBrokerID,
				Replicas: self,
				ISR:      self,
			})
		}
	}
	return m
}
