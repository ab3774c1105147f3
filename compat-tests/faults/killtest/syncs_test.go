package killtest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// startTraced runs a command of minikafka that listens on port 9092. countSyncs returns the number of sync calls
// that the process has completed.
func startTraced(t *testing.T, command string) (_ *brokerproc.Broker, countSyncs func() int) {
	b := &brokerproc.Broker{ID: 1, Addr: "127.0.0.1:9092", Dir: t.TempDir()}
	trace := filepath.Join(b.Dir, "trace")
	b.Wrapper = []string{"strace", "-D", "-f", "--seccomp-bpf", "-o", trace, "-e", "trace=fsync,fdatasync,syncfs"}
	b.Env = []string{"TMPDIR=" + b.Dir}
	if command == "container" {
		b.Env = append(b.Env, "KAFKA_LOG_DIRS="+filepath.Join(b.Dir, "data"))
	}
	stdin, keepOpen, err := os.Pipe() // A fixture exits when its stdin closes.
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = stdin.Close(), keepOpen.Close() })
	b.BeforeStart = func(cmd *exec.Cmd) {
		cmd.Args = slices.Concat(cmd.Args[:len(b.Wrapper)+1], strings.Fields(command))
		cmd.Dir, cmd.Stdin = b.Dir, stdin
	}
	require.NoError(t, b.Run())
	t.Cleanup(func() { _ = b.Kill() })
	return b, func() int {
		calls, err := os.ReadFile(trace)
		require.NoError(t, err)
		return strings.Count(string(calls), "= 0\n")
	}
}

func TestEachAcknowledgmentFollowsASyncUnlessDataIsTemporary(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	const records, fixture = 30, "dev --fixture --listen 127.0.0.1:9092"
	for name, c := range map[string]struct {
		command        string
		topicConfigs   map[string]*string
		syncsPerRecord int
	}{
		"dev":                      {"dev", nil, 1},
		"dev with three nodes":     {"dev --nodes 3", nil, 2}, // The third replica may still be outside the ISR.
		"dev with a time limit":    {"dev --override log.flush.interval.ms=60000", nil, 1},
		"container":                {"container", nil, 1},
		"fixture with a directory": {fixture + " --data-dir data", nil, 1},
		"fixture with a config":    {fixture + " --override log.flush.interval.messages=1", nil, 1},
		"fixture with a topic":     {fixture, map[string]*string{"flush.messages": new("1")}, 1},
		"fixture":                  {fixture + " --schema-registry", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b, countSyncs := startTraced(t, c.command)
			client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ProducerLinger(0))
			require.NoError(t, err)
			defer client.Close()
			brokerproc.Await(t, time.Minute, "the topic", func(ctx context.Context) error {
				_, err := kadm.NewClient(client).CreateTopic(ctx, 1, -1, c.topicConfigs, topic)
				return err
			})
			for i := range records {
				before := countSyncs()
				require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
				require.GreaterOrEqual(t, countSyncs()-before, c.syncsPerRecord, "record %d", i)
			}
			require.Equal(t, c.syncsPerRecord == 0, countSyncs() == 0)
		})
	}
}
