package langs

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// This test runs the programs in faults/, one for each language. They use the HTTP
// test API to simulate a leader change, a lost response, a loading coordinator and a one-hour clock
// advance. The clients must recover automatically.
func TestFaultInjectionExamples(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	for _, c := range []clientProgram{
		pythonProgram("confluent-kafka-python", "faults/orders_test.py"),
		{
			"kafkajs",
			[]string{"node", "--test", "faults/orders.test.js"},
			[]string{"NODE_PATH=" + filepath.Join(cacheDir(), "node/node_modules")},
		},
		javaProgram("java", "faults/OrdersTest.java"),
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			http, err := brokerproc.FreeAddr()
			require.NoError(t, err)
			b := brokerproc.Start(t, append(brokerProperties, "minikafka.http.listeners="+http,
				"minikafka.http.test.api.enable=true")...)
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, c.command[0], c.command[1:]...)
			cmd.Env = append(append(os.Environ(), c.env...), "KAFKA="+b.Addr, "HTTP=http://"+http)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, string(out))
		})
	}
}
