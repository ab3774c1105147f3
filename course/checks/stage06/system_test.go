package stage06

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
)

func TestRealClient(t *testing.T) {
	check.AllowSlowSteps(check.Timeout)
	s := nettest.Start(t, diskBroker(t), fast)
	c := nettest.Franz(t, s.Address, kgo.ConsumeTopics("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	value := strings.Repeat("compressible ", 100)
	for range 6 {
		check.OK(t, c.ProduceSync(check.Context(t), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
	}
	for _, r := range nettest.Consume(t, c, 6) {
		check.True(t, string(r.Value) == value,
			"franz-go received a different record. Applications would process wrong data.",
			"franz-go 收到的消息与发出的不一致。应用会处理错误的数据。",
			check.Want("the value that was sent / 发出的内容"), string(r.Value))
	}
}
