package txncheck

import (
	"minikafka/compat-tests/harness/brokerproc"
)

// Broker controls the broker or cluster under test.
type Broker interface {
	Addr() string // Addr returns the bootstrap addresses as a comma-separated host:port list.
	Run() error   // Run starts the broker and waits until it responds.
	Kill() error  // Kill terminates the broker with SIGKILL.
	Stop() error  // Stop shuts the broker down with SIGTERM.
	// Running reports whether the process is alive.
	Running() bool
}

// miniKafkaBroker adapts a minikafka process to Broker.
type miniKafkaBroker struct{ *brokerproc.Broker }

// NewMiniKafka configures, but does not start, a minikafka broker in dir with the given advertised
// address.
func NewMiniKafka(dir, advertised string) (Broker, error) {
	b, err := brokerproc.New(dir, append(brokerProperties(), "advertised.listeners=PLAINTEXT://"+advertised)...)
	return miniKafkaBroker{b}, err
}

func (o miniKafkaBroker) Addr() string { return o.Broker.Addr }

// brokerProperties returns the configs for both implementations: small segments, short group
// timeouts and frequent compaction.
func brokerProperties() []string {
	return []string{
		"log.segment.bytes=1048576", "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000",
		"group.consumer.min.session.timeout.ms=1000", "group.consumer.session.timeout.ms=3000",
		"group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=300",
		"transaction.state.log.segment.bytes=1048576", "offsets.topic.segment.bytes=1048576",
		"log.cleaner.backoff.ms=1000", "log.cleaner.min.cleanable.ratio=0.1",
		"offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5", "auto.create.topics.enable=false",
	}
}
