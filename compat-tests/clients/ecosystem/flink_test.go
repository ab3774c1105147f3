package ecosystem

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// The Flink job copies a topic and commits a transaction at each checkpoint.
func TestFlinkCopiesExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("flink"))
	s := newScenario(t)
	createTopics(t, s.broker.Addr, 3, "in", "out")
	startProcess(t, "flink", javaCommand(t, "700m", "flink/classes:flink/jars/*", "shop.Copier", s.broker.Addr)...)
	total := s.runWithBrokerCrash(sequenceProducer(t, s.broker.Addr, "in"), recordCounter(t, s.broker.Addr, "out"))
	require.Zero(t, s.consumeAndVerify(s.broker.Addr, "out", total, parseSequence).duplicates, "records copied twice")
	s.printResult(jarVersion(t, "flink/jars", "flink-runtime"), "%d records copied exactly once", total)
}
