package ecosystem

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/testutil/prereq"
)

// The Spring Boot application creates two topics and copies one to the other in transactions.
func TestSpringCopiesExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("spring"))
	s := newScenario(t)
	t.Setenv("BROKER", s.broker.Addr)
	startProcess(t, "spring", javaCommand(
		t, "300m", "spring/classes:spring/jars/*", "shop.Copier",
		"--spring.config.location=spring/application.properties",
	)...)
	admin := kadm.NewClient(newClient(t, s.broker.Addr))
	s.waitFor("application has created its topics", func() bool {
		topics, err := admin.ListTopics(t.Context())
		return err == nil && len(topics["in"].Partitions) == 3 && len(topics["out"].Partitions) == 3
	})
	total := s.runWithBrokerCrash(sequenceProducer(t, s.broker.Addr, "in"), recordCounter(t, s.broker.Addr, "out"))
	require.Zero(t, s.consumeAndVerify(s.broker.Addr, "out", total, parseSequence).duplicates, "records copied twice")
	s.printResult(jarVersion(t, "spring/jars", "spring-kafka"), "%d records copied exactly once", total)
}
