package environment

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// bootstrap is the address that the README gives.
const bootstrap = "localhost:9092"

// startMarker separates the broker's runs in its log.
const startMarker = "--- starting the broker"

// host is the machine of one cell. By default it runs `minikafka` without a command, in an empty
// directory.
type host struct {
	*brokerproc.Cluster
	t      *testing.T
	broker *brokerproc.Broker

	workDir string
	dataDir string
	flags   []string
	// adjust, if set, modifies the broker's command.
	adjust func(*exec.Cmd)
	// stopSignal stops the broker.
	stopSignal syscall.Signal
	// expectedError, if set, is the text of the only ERROR lines that the broker may log.
	expectedError string
	// removalMayFail accepts a renamed directory of a deleted topic if the broker has warned about it.
	removalMayFail bool
}

func newHost(t *testing.T) *host {
	h := &host{t: t, workDir: t.TempDir(), stopSignal: syscall.SIGTERM}
	h.dataDir = filepath.Join(h.workDir, "minikafka-data")
	h.flags = []string{"--log-level", "info"}
	// The short delays save time; they select no other code path.
	h.override("group.initial.rebalance.delay.ms=0", "log.segment.delete.delay.ms=100", "log.cleaner.backoff.ms=100")
	// Other tests can delay an fsync on the shared disk, and a stalled directory is logged as an error.
	h.override("log.dir.failure.timeout.ms=600000")
	h.broker = &brokerproc.Broker{ID: 1, Addr: bootstrap, Dir: t.TempDir(), Timeout: 2 * time.Minute}
	h.broker.BeforeStart = func(cmd *exec.Cmd) {
		cmd.Args = slices.Concat(cmd.Args[:len(h.broker.Wrapper)+1], h.flags)
		cmd.Dir = h.workDir
		fmt.Fprintln(cmd.Stdout, startMarker)
		if h.adjust != nil {
			h.adjust(cmd)
		}
	}
	h.Cluster = brokerproc.ClusterOf(t, h.broker)
	t.Cleanup(func() {
		_ = h.broker.Kill()
		if t.Failed() {
			t.Logf("broker log:\n%s", h.broker.Log())
		}
	})
	h.run("", "ip", "link", "set", "lo", "up")
	h.setHosts("127.0.0.1", "::1")
	return h
}

func (h *host) override(configs ...string) {
	for _, config := range configs {
		h.flags = append(h.flags, "--override", config)
	}
}

// setDataDir passes --data-dir. A relative path starts at the working directory.
func (h *host) setDataDir(path string) {
	h.flags = append(h.flags, "--data-dir", path)
	if h.dataDir = path; !filepath.IsAbs(path) {
		h.dataDir = filepath.Join(h.workDir, path)
	}
}

// setHosts replaces /etc/hosts with one that resolves localhost to the addresses.
func (h *host) setHosts(addresses ...string) {
	path := filepath.Join(h.broker.Dir, "hosts")
	_, err := os.Stat(path)
	require.NoError(h.t, os.WriteFile(path, []byte(strings.Join(addresses, " localhost\n")+" localhost\n"), 0o644))
	if err != nil {
		h.run("", "mount", "--bind", path, "/etc/hosts")
	}
}

// run runs a command that must succeed, and returns its standard output.
func (h *host) run(input string, args ...string) string {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(h.t, err, "%v: %s%s", args, out, stderr.String())
	return string(out)
}

// minikafka runs a client command with its default broker address.
func (h *host) minikafka(input string, args ...string) string {
	h.t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(h.t, err)
	return h.run(input, slices.Concat(h.CLIWrapper, []string{binary}, args)...)
}

func (h *host) kcat(input string, args ...string) string {
	h.t.Helper()
	// By default, kcat waits only five seconds for metadata.
	command := []string{"kcat", "-b", bootstrap, "-q", "-m", "60", "-X", "fetch.wait.max.ms=10"}
	return h.run(input, append(command, args...)...)
}

func (h *host) start() {
	h.t.Helper()
	require.NoError(h.t, h.broker.Run())
	h.minikafka("", "health", "--wait", "1m")
}

// stop requires a clean shutdown.
func (h *host) stop() {
	h.t.Helper()
	require.NoError(h.t, h.broker.Signal(h.stopSignal))
	status, err := h.broker.Wait()
	require.NoError(h.t, err)
	require.Zero(h.t, status)
	require.FileExists(h.t, filepath.Join(h.dataDir, ".kafka_cleanshutdown"))
}

// awaitLog waits until the broker has logged text.
func (h *host) awaitLog(text string) {
	h.t.Helper()
	h.Await("a log line", func(context.Context) error {
		if !strings.Contains(h.broker.Log(), text) {
			return fmt.Errorf("the log does not contain %q", text)
		}
		return nil
	})
}

// largeValue is big enough for sendfile and, after a few records, for preallocation.
func largeValue(i int) []byte { return bytes.Repeat([]byte{'a' + byte(i%26)}, 512<<10) }

// produceLarge writes count large records to partition 0 with franz-go.
func (h *host) produceLarge(topic string, count int) {
	h.t.Helper()
	client := h.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(time.Minute))
	defer client.Close()
	for i := range count {
		record := &kgo.Record{Topic: topic, Value: largeValue(i)}
		require.NoError(h.t, client.ProduceSync(h.t.Context(), record).FirstErr())
	}
}

// consumeLarge requires that franz-go's group reads the records [from, to) next, and commits them.
func (h *host) consumeLarge(topic string, from, to int) {
	h.t.Helper()
	client := h.Client(kgo.ConsumeTopics(topic), kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit())
	defer client.Close()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	for i := from; i < to; {
		fetches := client.PollRecords(ctx, 1)
		require.NoError(h.t, fetches.Err())
		for _, record := range fetches.Records() {
			require.EqualValues(h.t, i, record.Offset)
			require.True(h.t, bytes.Equal(largeValue(i), record.Value), "record %d differs", i)
			require.NoError(h.t, client.CommitRecords(ctx, record))
			i++
		}
	}
}

// roundTripWithSarama writes a record to partition 0 and reads it back.
func (h *host) roundTripWithSarama(topic, value string) {
	h.t.Helper()
	producer, err := sarama.NewSyncProducer(h.Seeds, nil)
	require.NoError(h.t, err)
	defer producer.Close()
	_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	require.NoError(h.t, err)
	consumer, err := sarama.NewConsumer(h.Seeds, nil)
	require.NoError(h.t, err)
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, offset)
	require.NoError(h.t, err)
	defer partition.Close()
	select {
	case message := <-partition.Messages():
		require.Equal(h.t, value, string(message.Value))
	case <-time.After(time.Minute):
		h.t.Fatal("sarama received no record")
	}
}

// awaitRemoval waits until no directory of a deleted topic remains.
func (h *host) awaitRemoval(topic string) {
	h.t.Helper()
	h.Await("the removal of the files", func(context.Context) error {
		entries, err := os.ReadDir(h.dataDir)
		for _, e := range entries {
			excused := h.removalMayFail && strings.HasSuffix(e.Name(), "-delete") &&
				strings.Contains(h.broker.Log(), "failed to remove deleted log files")
			if strings.HasPrefix(e.Name(), topic+"-") && !excused {
				return fmt.Errorf("%s remains", e.Name())
			}
		}
		return err
	})
}

// runQuickStart runs the scenario of every cell: the quick start with four clients, a consumer
// group, a topic deletion, a restart and a crash. It calls extra, if set, before the restart.
func (h *host) runQuickStart(extra func()) {
	h.start()
	h.minikafka("hello\n", "produce", "greetings")
	require.Contains(h.t, h.minikafka("", "consume", "greetings"), `"value":"hello"`)
	h.kcat("kcat\n", "-t", "greetings", "-P")
	h.roundTripWithSarama("greetings", "sarama")
	h.produceLarge("orders", 4)
	h.consumeLarge("orders", 0, 2)
	h.kcat("old\n", "-t", "scratch", "-P")
	h.minikafka("", "topic", "delete", "scratch")
	h.awaitRemoval("scratch")
	if extra != nil {
		extra()
	}
	h.stop()

	h.start()
	h.consumeLarge("orders", 2, 3)
	h.kcat("new\n", "-t", "scratch", "-P")
	require.NoError(h.t, h.broker.Kill())

	h.start()
	h.consumeLarge("orders", 3, 4)
	require.Equal(h.t, "hello\nkcat\nsarama\n", h.kcat("", "-t", "greetings", "-C", "-e"))
	require.Equal(h.t, "new\n", h.kcat("", "-t", "scratch", "-C", "-e"))
	h.stop()
	for line := range strings.Lines(h.broker.Log()) {
		expected := h.expectedError != "" && strings.Contains(line, h.expectedError)
		require.False(h.t, strings.Contains(line, "level=ERROR") && !expected, line)
	}
}
