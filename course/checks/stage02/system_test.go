package stage02

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/queue"
)

// compressible is long enough for a client to compress it.
//
// compressible 足够长，客户端会真的压缩它。
var compressible = strings.Repeat(`{"customer":"alice"}`, 10)

func TestRealClientFranz(t *testing.T) {
	check.AllowSlowSteps(check.Timeout)
	// By default, franz-go uses Snappy and asks for idempotence.
	// franz-go 默认使用 Snappy，并尝试开启幂等。
	for name, options := range map[string][]kgo.Opt{
		"default": nil,
		"gzip":    {kgo.ProducerBatchCompression(kgo.GzipCompression())},
		"lz4":     {kgo.ProducerBatchCompression(kgo.Lz4Compression())},
		"zstd":    {kgo.ProducerBatchCompression(kgo.ZstdCompression())},
	} {
		s := nettest.Start(t, nettest.Orders(t))
		sent := &kgo.Record{Topic: "orders", Value: []byte(compressible), Headers: []kgo.RecordHeader{{Key: "trace"}}}
		check.Is(t, nettest.Franz(t, s.Address, options...).ProduceSync(check.Context(t), sent).FirstErr(), nil,
			"franz-go's ProduceSync must succeed, or applications cannot write. Options: "+name,
			"franz-go 的 ProduceSync 应当成功，否则应用无法写入。配置："+name)
		got := nettest.Consume(t, nettest.Franz(t, s.Address, kgo.ConsumeTopics("orders")), 1)[0]
		check.Equal(t, []any{got.Value, got.Headers}, []any{sent.Value, sent.Headers},
			"franz-go received a different record. Applications would process wrong data.",
			"franz-go 收到的消息与发出的不一致。应用会处理错误的数据。")
	}
}

func TestRealClientSarama(t *testing.T) {
	check.AllowSlowSteps(check.Timeout)
	brokers := []string{nettest.Start(t, queue.NewMemoryBroker()).Address}
	succeeds := func(call string, err error) {
		t.Helper()
		check.Is(t, err, nil, "sarama's "+call+" must succeed with default options, or applications cannot use it.",
			"sarama 的 "+call+" 在默认配置下应当成功，否则应用无法使用它。")
	}
	producer, err := sarama.NewSyncProducer(brokers, nil)
	succeeds("NewSyncProducer", err)
	defer producer.Close()
	partition, offset, err := producer.SendMessage(
		&sarama.ProducerMessage{Topic: "new", Value: sarama.StringEncoder(compressible)})
	succeeds("SendMessage", err)
	consumer, err := sarama.NewConsumer(brokers, nil)
	succeeds("NewConsumer", err)
	defer consumer.Close()
	reader, err := consumer.ConsumePartition("new", partition, offset)
	succeeds("ConsumePartition", err)
	defer reader.Close()
	select {
	case m := <-reader.Messages():
		check.Equal(t, string(m.Value), compressible,
			"sarama received a different record. Applications would process wrong data.",
			"sarama 收到的消息与发出的不一致。应用会处理错误的数据。")
	case <-time.After(check.Limit()):
		succeeds("Messages", context.DeadlineExceeded)
	}
}
