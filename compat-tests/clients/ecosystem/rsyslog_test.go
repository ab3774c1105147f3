package ecosystem

import (
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// rsyslog receives messages over TCP and produces them with omkafka.
func TestRsyslogLosesNoMessagesAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("rsyslog"))
	s := newScenario(t)
	createTopics(t, s.broker.Addr, 3, "logs")
	addr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	_, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	t.Setenv("BROKER", s.broker.Addr)
	t.Setenv("PORT", port)
	config, err := filepath.Abs("rsyslog/rsyslog.conf")
	require.NoError(t, err)
	startProcess(t, "rsyslogd", "rsyslogd", "-n", "-f", config, "-i", filepath.Join(t.TempDir(), "pid"))
	var conn net.Conn
	s.waitFor("rsyslog is listening", func() bool { conn, err = net.Dial("tcp", addr); return err == nil })
	defer conn.Close() //nolint:errcheck // delivery is verified before the close
	send := func(n int) error {
		_, err := fmt.Fprintf(conn, "<13>%s host orders: %d\n", time.Now().Format(time.Stamp), n)
		return err
	}
	total := s.runWithBrokerCrash(send, recordCounter(t, s.broker.Addr, "logs"))
	c := s.consumeAndVerify(s.broker.Addr, "logs", total, parseSequence)
	s.printResult(
		commandVersion(t, `rsyslogd +(\S+)`, "rsyslogd", "-v"),
		"%d messages produced, %d duplicates",
		total,
		c.duplicates,
	)
}
