package stage08

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/clustertest"
	"minikafka/course/checks/nettest"
	"minikafka/course/cluster"
)

func TestCluster(t *testing.T) {
	c := clustertest.Start(t, cluster.Run)
	producer := c.Franz(2)
	for p := range int32(3) {
		check.OK(
			t,
			producer.ProduceSync(check.Context(t), &kgo.Record{Topic: "orders", Partition: p, Value: []byte("a")}).
				FirstErr(),
		)
	}
	c.Kill(3)
	c.Await(2, func(m *kmsg.MetadataResponse) bool { return len(m.Brokers) == 2 },
		"A dead broker is still advertised. Clients keep trying it.", "已宕机的 Broker 仍然出现在元数据里。客户端还会去连它。")
	c.Restart(3)
	c.Await(2, func(m *kmsg.MetadataResponse) bool {
		leaders := map[int32]bool{}
		for _, p := range clustertest.Partitions(m) {
			leaders[p.Leader] = true
		}
		return leaders[1] && leaders[2] && leaders[3]
	}, "Each broker should lead one partition, or a partition is unavailable.", "每个 Broker 应各担任一个分区的 Leader，否则有分区不可用。")
	consumer := c.Franz(2, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	nettest.Consume(t, consumer, 3)
	check.OK(t, consumer.CommitUncommittedOffsets(check.Context(t)))
}
