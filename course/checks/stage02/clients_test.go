package stage02

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// compressible is long enough for a client to compress it.
//
// compressible 足够长，客户端会真的压缩它。
var compressible = strings.Repeat(`{"customer":"alice"}`, 10)

func TestRealClientFranz(t *testing.T) {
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
			"franz-go received a different record.", "franz-go 收到的消息与发出的不一致。")
	}
}

func TestRealClientSarama(t *testing.T) {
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
		check.Equal(t, string(m.Value), compressible, "sarama received a different record.", "sarama 收到的消息与发出的不一致。")
	case <-time.After(check.Timeout):
		succeeds("Messages", context.DeadlineExceeded)
	}
}

func TestDecompressionIsBounded(t *testing.T) {
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	_, err := w.Write(make([]byte, 2*batch.MaxDecompressedBytes))
	check.OK(t, err)
	check.OK(t, w.Close())
	// Only a decoder that reads past the limit reaches the invalid bytes.
	// 只有超过上限还继续解压，才会读到末尾的无效字节。
	_, err = batch.Decompress(batch.Gzip, append(bomb.Bytes(), "invalid bytes"...))
	check.Is(t, err, queue.ErrMessageTooLarge,
		"Decompress must stop at the limit, or a small request expands until the broker runs out of memory.",
		"Decompress 必须在上限处停下，否则很小的请求就能耗尽 Broker 的内存（解压炸弹）。")
	for codec := batch.Gzip; codec <= batch.Zstd; codec++ {
		_, err := batch.Decompress(codec, []byte("invalid bytes"))
		check.Is(t, err, queue.ErrCorruptMessage,
			fmt.Sprintf("Decompress(%d) must reject invalid data, or it would be stored.", codec),
			fmt.Sprintf("Decompress(%d) 必须拒绝不合法的数据，否则它会被存下来。", codec))
	}
}

func TestDialRejectsOtherBrokers(t *testing.T) {
	router := wire.NewRouter()
	wire.Handle(router, 1, 5, func(context.Context, *kmsg.MetadataRequest) (kmsg.Response, error) {
		return &kmsg.MetadataResponse{ClusterID: new("another")}, nil
	})
	listener := nettest.Listen(t)
	nettest.Serve(t, listener, router.Dispatch)
	_, err := client.Dial(check.Context(t), listener.Addr().String())
	check.True(t, strings.Contains(fmt.Sprint(err), "not your broker"),
		"Dial must reject another Kafka broker, or a demonstration succeeds without your code.",
		"Dial 必须拒绝别的 Kafka，否则演示没用到你的代码也能成功。", err)
}
