package ecosystem

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// The Quarkus application copies a topic in transactions with Reactive Messaging.
func TestQuarkusCopiesExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("quarkus"))
	s := newScenario(t)
	createTopics(t, s.broker.Addr, 3, "in", "out")
	t.Setenv("BROKER", s.broker.Addr)
	startProcess(t, "quarkus", javaCommand(
		t, "300m", "quarkus/quarkus-app/quarkus-run.jar", "io.quarkus.bootstrap.runner.QuarkusEntryPoint",
	)...)
	total := s.runWithBrokerCrash(sequenceProducer(t, s.broker.Addr, "in"), recordCounter(t, s.broker.Addr, "out"))
	require.Zero(t, s.consumeAndVerify(s.broker.Addr, "out", total, parseSequence).duplicates, "records copied twice")
	s.printResult(
		jarVersion(t, "quarkus/quarkus-app/lib/main", "io.quarkus.quarkus-messaging-kafka"),
		"%d records copied exactly once",
		total,
	)
}
