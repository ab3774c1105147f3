package records

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

func start(t *testing.T, properties ...string) *brokerproc.Cluster {
	return brokerproc.ClusterOf(t, brokerproc.Start(t, properties...))
}

// run returns the standard output of a command that must succeed.
func run(t *testing.T, c *brokerproc.Cluster, line string, args ...string) string {
	t.Helper()
	cmd, stderr := c.CLI(append(strings.Fields(line), args...)...), new(strings.Builder)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s", line, stderr)
	return string(out)
}

// seedOrders writes records with unordered timestamps, some of them tombstones. It returns them as JSON lines.
func seedOrders(t *testing.T, c *brokerproc.Cluster, count int) []byte {
	run(t, c, "topic create orders -p 3")
	client, rng, now := c.Client(kgo.RecordDeliveryTimeout(0)), rand.New(rand.NewPCG(1, 2)), time.Now()
	records := make([]*kgo.Record, count)
	var lines []byte
	for i := range records {
		r := &kgo.Record{
			Topic: "orders", Key: fmt.Append(nil, "o-", rng.IntN(count/3)),
			Timestamp: now.Add(-time.Duration(rng.IntN(1e7)) * time.Millisecond),
			Headers:   []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}},
		}
		value := "null"
		if rng.IntN(20) > 0 {
			status := []string{`"open"`, `"paid"`, `"r\u00e9serv\u00e9"`, `"réservé"`, `null`}[rng.IntN(5)]
			total := fmt.Sprintf("%d.%02d", rng.Int64N(2e13)-5e12, rng.IntN(100))
			r.Value = fmt.Appendf(nil, `{"status":%s,"total":%s}`, status, total)
			value = fmt.Sprintf(`{"status":%s,"total":"%s"}`, status, total) // DuckDB reads a number as a double.
		}
		records[i] = r
		lines = fmt.Appendf(lines, `{"n":%d,"key":"%s","ms":%d,"value":%q}`+"\n",
			i, r.Key, r.Timestamp.UnixMilli(), value)
	}
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
	return lines
}

func TestQueryResultsEqualThoseOfDuckDB(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.DuckDB)
	c, file := start(t), filepath.Join(t.TempDir(), "orders.jsonl")
	count := testtier.Size{CI: 20_000, Endurance: 1_000_000}.Get(t)
	require.NoError(t, os.WriteFile(file, seedOrders(t, c, count), 0o600))
	const sums = `count(*), sum((value->>'total')::DECIMAL(38,2))`
	for flags, query := range map[string]string{
		"--sum total": `SELECT ` + sums + ` FROM orders`,
		"--count-by status --sum total": `SELECT value->>'status', ` + sums + `
			FROM orders GROUP BY 1 ORDER BY 2 DESC, 1`,
		"--count-by @key": `SELECT key, count(*) FROM orders GROUP BY 1 ORDER BY 2 DESC, 1`,
		"--count-by @time:15m --sort time": `SELECT strftime(epoch_ms(ms - ms % 900000), '%Y-%m-%dT%H:%M:%SZ'),
			count(*) FROM orders GROUP BY 1 ORDER BY 1`,
		"--latest-per-key --field status=open --sum total": `SELECT ` + sums + ` FROM
			(SELECT arg_max(value, n) AS value FROM orders GROUP BY key) WHERE (value->>'status') = 'open'`,
		"--sort time --select @time": `SELECT strftime(epoch_ms(ms), '%Y-%m-%dT%H:%M:%S.%gZ') FROM orders ORDER BY ms`,
	} {
		want, err := exec.CommandContext(t.Context(), "duckdb", "-list", "-separator", ",", "-noheader",
			"-nullvalue", "", "-c", "CREATE VIEW orders AS FROM read_json('"+file+"'); "+query).CombinedOutput()
		require.NoError(t, err, "%s", want)
		_, got, _ := strings.Cut(run(t, c, "consume orders -o csv "+flags), "\n")
		require.NotEmpty(t, got)
		require.True(t, string(want) == got, "%s: got %.300s, want %.300s", flags, got, want)
	}
}

// TestCopyThroughApacheKafka gives Apache Kafka the registry of a third broker.
func TestCopyThroughApacheKafka(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.Kafka)
	withRegistry := func() (*brokerproc.Cluster, string) {
		addr := brokerproc.MustFreeAddr(t)
		return start(t, "minikafka.schema.registry.listeners="+addr), "http://" + addr
	}
	first, _ := withRegistry()
	last, _ := withRegistry()
	_, registry := withRegistry()
	kafka := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1))
	seedOrders(t, first, 3000)
	topics := "orders"
	for _, schema := range [][2]string{
		{"json", `{"type":"object"}`},
		{"protobuf", `syntax = "proto3"; message Order { int32 total = 1; }`},
		{"avro", `{"type":"record","name":"Order","fields":[{"name":"total","type":"int"}]}`},
	} {
		name, file := schema[0], filepath.Join(t.TempDir(), "schema")
		require.NoError(t, os.WriteFile(file, []byte(schema[1]), 0o600))
		run(t, first, "schema register "+name+"-value", file)
		run(t, first, "topic create -c cleanup.policy=compact "+name)
		run(t, first, `produce `+name+` {"total":7} -k k --schema `+name+"-value")
		topics += " " + name
	}

	toKafka := "copy " + topics + " --to " + kafka.Addr() + " --to-registry " + registry
	run(t, first, toKafka+" -n 1000")
	require.Contains(t, run(t, first, toKafka), "Copied 2002 records of orders")
	run(t, last, "copy "+topics+" --from "+kafka.Addr()+" --from-registry "+registry)
	require.Contains(t, run(t, kafka, "topic show avro"), "cleanup.policy=compact")
	for _, flags := range []string{
		"--select @topic,@partition,@offset,@time,@key,@value,@header:n",
		"--latest-per-key --count-by @topic,status --sum total", "--sort time -o csv",
	} {
		line := "consume " + topics + " " + flags
		want := run(t, first, line)
		require.Equal(t, want, run(t, kafka, line+" --schema-registry "+registry))
		require.Equal(t, want, run(t, last, line))
	}

	// A forecast needs only Kafka's APIs.
	run(t, kafka, "produce forecast a b c")
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr()))
	require.NoError(t, err)
	defer client.Close()
	var offsets kadm.Offsets
	offsets.AddOffset("forecast", 0, 1, -1)
	require.Eventually(t, func() bool { // The coordinator's topic is created first.
		return kadm.NewClient(client).CommitAllOffsets(t.Context(), "billing", offsets) == nil
	}, 2*time.Minute, 100*time.Millisecond)
	// A forecast omits what an overloaded broker does not return in time.
	shown := ""
	for deadline := time.Now().Add(time.Minute); !strings.Contains(shown, "7 days") && time.Now().Before(deadline); {
		shown = run(t, kafka, "group show billing")
	}
	require.Regexp(t, `billing in forecast: lag 2, no members\n.*record is \d+ \w+ old.\n.*retention.ms .* 7 days`, shown)
}

func TestCopyContinuesAfterKill(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.CI)
	for _, victim := range []string{"copy", "source", "destination"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			from, to := start(t), start(t)
			seedOrders(t, from, 3000)
			// These are more than copy reads ahead.
			padding := slices.Repeat([]byte("x"), 500_000)
			client := from.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.ProducerBatchCompression(kgo.NoCompression()))
			for range 80 {
				r := &kgo.Record{Topic: "orders", Value: padding}
				require.NoError(t, client.ProduceSync(t.Context(), r).FirstErr())
			}
			run(t, to, "topic create orders -p 3")
			line := "copy orders -X delivery.timeout.ms=5000 --from " + from.Addr()
			cmd, output := to.CLI(strings.Fields(line+" --rate 200")...), new(bytes.Buffer)
			cmd.Stdout, cmd.Stderr = output, output
			require.NoError(t, brokerproc.StartChild(cmd))
			reader := to.Client(kgo.ConsumeTopics("orders"))
			to.Await("the first copy", func(ctx context.Context) error { return reader.PollRecords(ctx, 1).Err() })
			reader.Close()

			if broker := map[string]*brokerproc.Cluster{"source": from, "destination": to}[victim]; broker == nil {
				require.NoError(t, cmd.Process.Kill())
				require.Error(t, cmd.Wait())
			} else {
				require.NoError(t, broker.Kill())
				require.Error(t, cmd.Wait())
				require.NoError(t, broker.Run())
				requireTrueCount(t, output.String(), strings.Count(run(t, to, `consume orders -f \n`), "\n"))
				require.Contains(t, output.String(), "\n"+victim+": ")
				require.Equal(t, 3, cmd.ProcessState.ExitCode(), output)
			}
			require.Contains(t, run(t, to, line), "already there")
			const everyPart = `consume orders -f %p,%o,%T,%k,%S,%h\n`
			require.Equal(t, run(t, from, everyPart), run(t, to, everyPart))
		})
	}
}

func requireTrueCount(t *testing.T, output string, stored int) {
	t.Helper()
	match := regexp.MustCompile(`Copied (\d+) record[^;\n]*(?:; (\d+) more)?`).FindStringSubmatch(output)
	require.NotNil(t, match, output)
	copied, _ := strconv.Atoi(match[1])
	unacknowledged, _ := strconv.Atoi(match[2]) // It is 0 if absent.
	require.True(t, copied <= stored && stored <= copied+unacknowledged, "%d stored, but: %s", stored, output)
	require.Contains(t, output, "To continue, run the command again")
}
