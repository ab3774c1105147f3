package demo

import (
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/queue"
)

// countingLog counts the messages that are read from it.
//
// countingLog 统计被读取的消息数。
type countingLog struct {
	queue.MemoryLog
	read atomic.Int64
}

func (l *countingLog) Read(offset int64, limit int) ([]queue.Message, error) {
	messages, err := l.MemoryLog.Read(offset, limit)
	l.read.Add(int64(len(messages)))
	return messages, err
}

func TestConsumerFetchesBacklogOnce(t *testing.T) {
	const backlog = 2000
	p := newPrograms(t)
	log := &countingLog{}
	check.Append(t, log, slices.Repeat([]string{"order"}, backlog)...)
	broker := queue.NewBroker(func(queue.TopicPartition) (queue.Log, error) { return log, nil })
	check.OK(t, broker.CreateTopic("orders", 1))
	s, _ := grouptest.Start(t, broker, filepath.Join(t.TempDir(), "offsets"))
	for _, command := range []string{"consumer", "consumer -group billing"} {
		log.read.Store(0)
		consumer := p.start(command + " -brokers " + s.Address)
		check.Eventually(t, func() bool { return len(consumer.lines()) == backlog },
			command+" must print each message once, or orders are lost or repeated.",
			command+" 应把每条消息打印一次，否则订单会丢失或重复。")
		consumer.kill()
		check.True(t, log.read.Load() <= 2*backlog,
			"Poll must return all that it has fetched, up to limit, or a backlog is fetched again and again.",
			"Poll 应在 limit 之内返回拉到的全部消息，否则积压的数据会被反复拉取。",
			check.Want("at most twice the backlog read / 读取量不超过积压的两倍"), log.read.Load())
	}
}
