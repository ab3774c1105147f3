package ecosystem

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// Two clusters mirror each other's topic with exactly-once support, and one of them is killed.
func TestMirrorMakerCopiesExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("mirrormaker"))
	s := newScenario(t)
	west, east := s.broker.Addr, startBroker(t).Addr
	createTopics(t, west, 3, "orders")
	createTopics(t, east, 3, "prices")
	t.Setenv("WEST", west)
	t.Setenv("EAST", east)
	startProcess(t, "mirrormaker", javaCommand(
		t, "400m", "connect/*", "org.apache.kafka.connect.mirror.MirrorMaker", "connect/mirror.properties",
	)...)
	order, price := sequenceProducer(t, west, "orders"), sequenceProducer(t, east, "prices")
	orders, prices := recordCounter(t, east, "west.orders"), recordCounter(t, west, "east.prices")
	total := s.runWithBrokerCrash(
		func(n int) error { return errors.Join(order(n), price(n)) },
		func() int { return min(orders(), prices()) },
	)
	require.Zero(t, s.consumeAndVerify(east, "west.orders", total, parseSequence).duplicates, "orders copied twice")
	require.Zero(t, s.consumeAndVerify(west, "east.prices", total, parseSequence).duplicates, "prices copied twice")
	require.Greater(t, orders(), total,
		"the end offset must include transaction markers; otherwise exactly-once support is off")
	s.printResult(jarVersion(t, "connect", "connect-mirror"), "%d records copied each way exactly once", total)
}
