//go:build langs

package langs

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/brokerproc"
)

// TestProgramsMeetTrouble runs the tests of docs/guides/fault-injection.md, in each language with what it has for tests: by HTTP they ask the broker
// for a leader that moves, a lost answer, a coordinator that loads, and an hour that passes; the clients go on by themselves.
func TestProgramsMeetTrouble(t *testing.T) {
	t.Parallel()
	for _, c := range []client{
		python("confluent-kafka-python", "faults/orders_test.py"),
		{"kafkajs", []string{"node", "--test", "faults/orders.test.js"}, []string{"NODE_PATH=" + filepath.Join(cache(), "node/node_modules")}},
		jvm("java", "faults/OrdersTest.java"),
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			http, err := brokerproc.FreeAddr()
			require.NoError(t, err)
			b := brokerproc.Start(t, append(properties, "minikafka.http.listeners="+http, "minikafka.http.faults=true")...)
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			cmd := exec.CommandContext(ctx, c.command[0], c.command[1:]...)
			cmd.Env = append(append(os.Environ(), c.env...), "KAFKA="+b.Addr, "HTTP=http://"+http)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, string(out))
		})
	}
}
