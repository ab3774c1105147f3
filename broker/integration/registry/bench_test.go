package registry

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker/brokerregistry"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testport"
)

// typicalSchema returns a record of about 1 KB.
func typicalSchema(n int) string {
	fields := make([]string, 16)
	for i := range fields {
		fields[i] = fmt.Sprintf(`{"name":"field%d","type":["null","string"],"default":null}`, i)
	}
	return record(fmt.Sprint("R", n), fields...)
}

// BenchmarkLookupByID measures lookups over HTTP on the leader. The clients run in the same process, so with
// -cpu 1 the rate is a lower bound for one core of the broker.
func BenchmarkLookupByID(b *testing.B) {
	c := newClient(b, starter().Start(b, enabled))
	const schemas = 100
	for n := range schemas {
		c.register(fmt.Sprint("s", n), request(typicalSchema(n)))
	}
	b.SetParallelism(8)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(c.url, "http://"))
		if err != nil {
			b.Error(err)
			return
		}
		defer func() { _ = conn.Close() }()
		for reader, n := bufio.NewReader(conn), 0; pb.Next(); n++ {
			_, _ = fmt.Fprintf(conn, "GET /schemas/ids/%d HTTP/1.1\r\nHost: localhost\r\n\r\n", 1+n%schemas)
			resp, err := http.ReadResponse(reader, nil)
			if err != nil || resp.StatusCode != http.StatusOK {
				b.Errorf("response %v, error %v", resp, err)
				return
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "lookups/s")
}

// BenchmarkLoad50000Versions measures the time from the start of a broker to its first lookup. Each version has its
// own batch, as in the log of a real registry.
func BenchmarkLoad50000Versions(b *testing.B) {
	const versions = 50_000
	dir := b.TempDir()
	seeding := starter().StartIn(b, dir)
	seeding.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	records := make([]*kgo.Record, versions)
	for n := range records {
		subject, version := fmt.Sprint("topic-", n/5, "-value"), 1+n%5
		records[n] = &kgo.Record{
			Topic: topics.Schemas, Key: []byte(schemaKey(subject, version)),
			Value: []byte(schemaValue(subject, version, n+1, typicalSchema(n))),
		}
	}
	producer := newKafkaClient(b, seeding.Addr, kgo.ProducerBatchMaxBytes(2000), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(b, producer.ProduceSync(b.Context(), records...).FirstErr())
	producer.Close()
	require.NoError(b, seeding.Stop(context.Background()))
	for b.Loop() {
		starter := testcluster.WithoutTasks()
		starter.SchemaRegistry = brokerregistry.New
		node := starter.StartIn(b, dir, enabled)
		newClient(b, node).ok(fmt.Sprint("GET /schemas/ids/", versions), "")
		b.StopTimer()
		require.NoError(b, node.Stop(context.Background()))
		b.StartTimer()
	}
}

// BenchmarkFirstRegistration measures the time from starting the binary MINIKAFKA_TEST_BINARY, with an empty data
// directory, until it has registered a schema.
func BenchmarkFirstRegistration(b *testing.B) {
	binary := os.Getenv("MINIKAFKA_TEST_BINARY")
	require.NotEmpty(b, binary, "set MINIKAFKA_TEST_BINARY to the path of the minikafka binary")
	address := testport.Addr(b)
	c := client{t: b, url: "http://" + address, http: http.DefaultClient}
	for b.Loop() {
		cmd := exec.CommandContext(b.Context(), binary, "server", "--data-dir", b.TempDir(), "--http", "none",
			"--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override",
			"advertised.listeners=PLAINTEXT://127.0.0.1:0",
			"--override", "minikafka.schema.registry.listeners="+address)
		require.NoError(b, cmd.Start())
		for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
			r := c.try("POST /subjects/s/versions", request(typicalSchema(1)))
			if r.status == http.StatusOK {
				break
			}
			require.True(b, time.Now().Before(deadline), r.body)
		}
		b.StopTimer()
		require.NoError(b, cmd.Process.Kill())
		_ = cmd.Wait() // It reports the signal.
		b.StartTimer()
	}
}
