package ecosystem

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// The aiokafka program runs an idempotent producer and a transactional consume-transform-produce
// loop.
func TestAiokafkaCopiesExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("aiokafka"))
	s := newScenario(t)
	createTopics(t, s.broker.Addr, 3, "in", "out")
	p := startProcess(t, "aiokafka", cachePath(t, "aiokafka/bin/python"), "aiokafka/main.py", s.broker.Addr)
	send := func(n int) error {
		_, err := fmt.Fprintln(p.stdin, n)
		return err
	}
	total := s.runWithBrokerCrash(send, recordCounter(t, s.broker.Addr, "out"))
	require.Zero(t, s.consumeAndVerify(s.broker.Addr, "in", total, parseSequence).duplicates, "records written twice")
	require.Zero(t, s.consumeAndVerify(s.broker.Addr, "out", total, parseSequence).duplicates, "records copied twice")
	s.printResult(p.findInOutput(`aiokafka (\S+)`), "%d records written and copied exactly once", total)
}
