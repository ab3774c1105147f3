package ecosystem

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

var logBody = regexp.MustCompile(`"body":\{"stringValue":"(\d+)"\}`)

// The OpenTelemetry Collector exports logs to a topic, consumes them and writes them to a file.
func TestCollectorLosesNoLogsAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("collector"))
	s := newScenario(t)
	createTopics(t, s.broker.Addr, 3, "otlp_logs")
	addr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "logs.json")
	t.Setenv("BROKER", s.broker.Addr)
	t.Setenv("LISTEN", addr)
	t.Setenv("FILE", file)
	binary := cachePath(t, "collector/collector")
	startProcess(t, "collector", binary, "--config", "collector/collector.yaml")
	s.waitFor("collector is listening", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	send := func(n int) error {
		body := fmt.Sprintf(`{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"%d"}}]}]}]}`, n)
		resp, err := http.Post("http://"+addr+"/v1/logs", "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // the body is only read
		if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s (%w)", resp.Status, text, err)
		}
		return nil
	}
	written := func() *deliveryCounter {
		var c deliveryCounter
		text, _ := os.ReadFile(file) //nolint:errcheck // the file does not exist before the first log record
		for _, m := range logBody.FindAllSubmatch(text, -1) {
			n, err := strconv.Atoi(string(m[1]))
			require.NoError(t, err)
			c.add(n)
		}
		return &c
	}
	total := s.runWithBrokerCrash(send, func() int { return len(written().counts) })
	s.waitFor("all logs are in the file", func() bool { return len(written().missing(total)) == 0 })
	c := written()
	s.requireComplete(c, total)
	s.printResult(
		commandVersion(t, `version (\S+)`, binary, "--version"),
		"%d log records produced and consumed, %d duplicates",
		total,
		c.duplicates,
	)
}
