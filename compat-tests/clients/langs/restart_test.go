package langs

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// franzWorkerEnv makes the test binary run as a franz-go worker with the role "read", which a test can kill.
const franzWorkerEnv = "LANGS_FRANZ_WORKER"

func TestMain(m *testing.M) {
	if os.Getenv(franzWorkerEnv) != "" {
		runFranzWorker()
		return
	}
	os.Exit(m.Run())
}

func runFranzWorker() {
	args := map[string]string{}
	for _, arg := range os.Args[2:] {
		key, value, _ := strings.Cut(arg, "=")
		args[key] = value
	}
	timeout, err := time.ParseDuration(args["timeout"] + "ms")
	if err != nil {
		log.Fatal(err)
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(args["bootstrap"]), kgo.ConsumerGroup(args["group"]), kgo.ConsumeTopics(args["topic"]),
		kgo.SessionTimeout(timeout), kgo.RebalanceTimeout(timeout),
	}
	if args["protocol"] == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		log.Fatal(err)
	}
	runFranzConsumer(context.Background(), cl, func(fields ...any) { fmt.Println(fields...) })
}

// The session and rebalance timeouts exceed testTimeout, so only the disconnect timeout can remove the killed
// member. With -v, the test prints the time from each start of a process to its first record.
func TestRestartedConsumerResumesBeforeSessionTimeout(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	timeoutMs := strconv.FormatInt((5 * time.Minute).Milliseconds(), 10)
	b := brokerproc.Start(t,
		// --expire-disconnected-members sets these two.
		"minikafka.group.disconnect.timeout.ms=1000", "group.consumer.assignment.interval.ms=0",
		"group.consumer.session.timeout.ms="+timeoutMs, "group.consumer.max.session.timeout.ms="+timeoutMs)
	executable, err := os.Executable()
	require.NoError(t, err)
	franz := clientProgram{"franz-go", []string{executable}, []string{franzWorkerEnv + "=1"}}
	for _, c := range []struct {
		clientProgram
		protocol string
	}{
		{java, "classic"}, {java, "consumer"},
		{confluent, "classic"}, {confluent, "consumer"},
		{franz, "classic"}, {franz, "consumer"},
		{kafkajs, "classic"},
	} {
		t.Run(c.name+"-"+c.protocol, func(t *testing.T) {
			cl := newFranzClient(t, b.Addr)
			name := createUniqueTopic(t, cl, 1)
			consumeAndKill := func() time.Duration {
				require.NoError(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: name}).FirstErr())
				start := time.Now()
				w := c.startWorker(t, c.name, "read",
					"bootstrap="+b.Addr, "topic="+name, "group="+name, "protocol="+c.protocol, "timeout="+timeoutMs)
				defer w.kill()
				require.Eventually(t, func() bool { return len(w.events("got")) > 0 }, testTimeout, 10*time.Millisecond)
				require.Empty(t, w.events("error"))
				return time.Since(start)
			}
			first := consumeAndKill()
			resumed := consumeAndKill()
			t.Logf("%s, %s protocol: resumed in %.1f s (first start: %.1f s)",
				c.name, c.protocol, resumed.Seconds(), first.Seconds())
			groups, err := kadm.NewClient(cl).ListGroupsByType(t.Context(), []string{c.protocol})
			require.NoError(t, err)
			require.Contains(t, groups, name, "the client has used another protocol")
		})
	}
}
