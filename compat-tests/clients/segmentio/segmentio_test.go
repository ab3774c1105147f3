// Package segmentio tests the broker with the unmodified segmentio/kafka-go client.
package segmentio

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/clients/sample"
	"minikafka/compat-tests/harness/brokerproc"
)

const testTimeout = 60 * time.Second

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func newClient(addr string) *kafka.Client {
	return &kafka.Client{Addr: kafka.TCP(addr), Timeout: 20 * time.Second}
}

// createTopic creates a uniquely named topic and waits until ListOffsets succeeds for every
// partition.
func createTopic(t *testing.T, addr string, partitions int, configs ...kafka.ConfigEntry) string {
	t.Helper()
	topic := sample.Topic(t)
	resp, err := newClient(addr).CreateTopics(testContext(t), &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: topic, NumPartitions: partitions, ReplicationFactor: -1, ConfigEntries: configs}}})
	require.NoError(t, err)
	require.NoError(t, resp.Errors[topic])
	require.Eventually(t, func() bool {
		for p := range partitions {
			conn, err := kafka.DialLeader(testContext(t), "tcp", addr, topic, p)
			if err != nil {
				return false
			}
			_, err = conn.ReadLastOffset()
			_ = conn.Close()
			if err != nil {
				return false
			}
		}
		return true
	}, testTimeout, 10*time.Millisecond)
	return topic
}

func toMessage(r sample.Record) kafka.Message {
	m := kafka.Message{Key: r.Key, Value: r.Value, Time: r.Time}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, kafka.Header{Key: h.Key, Value: h.Value})
	}
	return m
}

// consume reads n records from a partition after positioning the reader with seek.
func consume(t *testing.T, addr, topic string, partition, n int, seek func(*kafka.Reader) error) []kafka.Message {
	t.Helper()
	r := kafka.NewReader(kafka.ReaderConfig{
		Brokers:   []string{addr},
		Topic:     topic,
		Partition: partition,
		MaxBytes:  8 << 20,
		MaxWait:   100 * time.Millisecond,
	})
	defer r.Close()
	require.NoError(t, seek(r))
	var out []kafka.Message
	for range n {
		m, err := r.ReadMessage(testContext(t))
		require.NoError(t, err)
		out = append(out, m)
	}
	return out
}

func seekTo(offset int64) func(*kafka.Reader) error {
	return func(r *kafka.Reader) error { return r.SetOffset(offset) }
}

func TestProduceConsumeRoundTrip(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	for _, codec := range []kafka.Compression{0, kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd} {
		t.Run(codec.String(), func(t *testing.T) {
			topic := createTopic(t, addr, 1)
			w := &kafka.Writer{
				Addr:         kafka.TCP(addr),
				Topic:        topic,
				Compression:  codec,
				RequiredAcks: kafka.RequireAll,
				BatchTimeout: 5 * time.Millisecond,
				BatchBytes:   1_040_000,
			}
			defer w.Close()
			want := sample.Records()
			for i, r := range want { // kafka-go encodes nil keys and values as null.
				require.NoError(t, w.WriteMessages(testContext(t), toMessage(r)), "record %d", i)
			}
			var got []sample.Record
			for i, m := range consume(t, addr, topic, 0, len(want), seekTo(kafka.FirstOffset)) {
				require.EqualValues(t, i, m.Offset)
				r := sample.Record{Key: m.Key, Value: m.Value, Time: m.Time}
				for _, h := range m.Headers {
					r.Headers = append(r.Headers, sample.Header{Key: h.Key, Value: h.Value})
				}
				got = append(got, r)
			}
			sample.RequireEqual(t, want, got, false)
		})
	}
}

func TestConsumeFromOffsetOrTimestamp(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	topic := createTopic(t, addr, 1)
	w := &kafka.Writer{
		Addr:         kafka.TCP(addr),
		Topic:        topic,
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: 5 * time.Millisecond,
	}
	defer w.Close()
	var messages []kafka.Message
	for i := range 200 {
		messages = append(messages, kafka.Message{
			Value: []byte("x"),
			Time:  sample.BaseTimestamp.Add(time.Duration(i) * sample.TimestampStep),
		})
	}
	require.NoError(t, w.WriteMessages(testContext(t), messages...))
	require.EqualValues(t, 0, consume(t, addr, topic, 0, 200, seekTo(kafka.FirstOffset))[0].Offset)
	require.EqualValues(t, 150, consume(t, addr, topic, 0, 50, seekTo(150))[0].Offset)
	byTime := func(r *kafka.Reader) error {
		return r.SetOffsetAt(testContext(t), sample.BaseTimestamp.Add(60*sample.TimestampStep))
	}
	require.EqualValues(t, 60, consume(t, addr, topic, 0, 140, byTime)[0].Offset)
}

// kafka.Conn produces and fetches with older API versions than the rest of kafka-go.
func TestConnProducesAndFetchesWithOldAPIVersions(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	topic := createTopic(t, addr, 2)
	for p := range 2 {
		conn, err := kafka.DialLeader(testContext(t), "tcp", addr, topic, p)
		require.NoError(t, err)
		for range 3 {
			_, err = conn.WriteMessages(
				kafka.Message{Key: []byte("k"), Value: []byte("a")}, kafka.Message{Value: []byte("b")},
			)
			require.NoError(t, err)
		}
		first, last, err := conn.ReadOffsets()
		require.NoError(t, err)
		require.EqualValues(t, 0, first)
		require.EqualValues(t, 6, last)
		_, err = conn.Seek(4, kafka.SeekAbsolute)
		require.NoError(t, err)
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(testTimeout)))
		batch := conn.ReadBatch(1, 1<<20)
		m, err := batch.ReadMessage()
		require.NoError(t, err)
		require.EqualValues(t, 4, m.Offset)
		require.Equal(t, "a", string(m.Value))
		require.NoError(t, batch.Close())
		parts, err := conn.ReadPartitions(topic)
		require.NoError(t, err)
		require.Len(t, parts, 2)
		require.NoError(t, conn.Close())
	}
}

func TestTopicAdminAPIs(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	ctx, cl := testContext(t), newClient(addr)
	topic := createTopic(t, addr, 1, kafka.ConfigEntry{ConfigName: "retention.ms", ConfigValue: "60000"})
	duplicate, err := cl.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic:             topic,
		NumPartitions:     1,
		ReplicationFactor: -1,
	}}})
	require.NoError(t, err)
	require.ErrorIs(t, duplicate.Errors[topic], kafka.TopicAlreadyExists)
	value := func(key string) string {
		resp, err := cl.DescribeConfigs(ctx,
			&kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{{
				ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{key}}}})
		require.NoError(t, err)
		require.NoError(t, resp.Resources[0].Error)
		return resp.Resources[0].ConfigEntries[0].ConfigValue
	}
	require.Equal(t, "60000", value("retention.ms"))
	altered, err := cl.AlterConfigs(ctx, &kafka.AlterConfigsRequest{Resources: []kafka.AlterConfigRequestResource{{
		ResourceType: kafka.ResourceTypeTopic,
		ResourceName: topic,
		Configs:      []kafka.AlterConfigRequestConfig{{Name: "retention.ms", Value: "70000"}},
	}}})
	require.NoError(t, err)
	require.Len(t, altered.Errors, 1)
	for _, err := range altered.Errors {
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return value("retention.ms") == "70000" }, testTimeout, 10*time.Millisecond)
	changed, err := cl.IncrementalAlterConfigs(ctx,
		&kafka.IncrementalAlterConfigsRequest{Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{{
				Name:            "flush.ms",
				Value:           "77",
				ConfigOperation: kafka.ConfigOperationSet,
			}}}}})
	require.NoError(t, err)
	require.NoError(t, changed.Resources[0].Error)
	require.Eventually(t, func() bool { return value("flush.ms") == "77" }, testTimeout, 10*time.Millisecond)
	grown, err := cl.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{{
		Name:  topic,
		Count: 3,
	}}})
	require.NoError(t, err)
	require.NoError(t, grown.Errors[topic])
	require.Eventually(t, func() bool {
		meta, err := cl.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic}})
		return err == nil && len(meta.Topics[0].Partitions) == 3
	}, testTimeout, 10*time.Millisecond) // kafka-go caches metadata for 6 s.
	deleted, err := cl.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	require.NoError(t, err)
	require.NoError(t, deleted.Errors[topic])
}

// Applications typically call Brokers and Controller first on a new kafka.Conn.
func TestConnDiscoversBrokersAndController(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	conn, err := kafka.DialContext(testContext(t), "tcp", addr)
	require.NoError(t, err)
	defer conn.Close()
	brokers, err := conn.Brokers()
	require.NoError(t, err)
	require.Len(t, brokers, brokerproc.NodeCount(t))
	controller, err := conn.Controller()
	require.NoError(t, err)
	host, _, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	require.Equal(t, host, controller.Host)
	versions, err := conn.ApiVersions()
	require.NoError(t, err)
	require.NotEmpty(t, versions)
}
