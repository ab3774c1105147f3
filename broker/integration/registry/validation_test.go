package registry

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/health"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

const (
	validatesValues = "confluent.value.schema.validation=true"
	valueStrategy   = "confluent.value.subject.name.strategy="
)

func withID(id int) []byte { return registryspec.Frame(id, []byte("payload")) }

func batchOf(t testing.TB, o protocol.BuilderOptions, records ...kgo.Record) []byte {
	var b protocol.Builder
	b.Reset(o)
	for i := range records {
		var headers []protocol.RecordHeader
		for _, h := range records[i].Headers {
			headers = append(headers, protocol.RecordHeader{Key: h.Key, Value: h.Value})
		}
		b.Append(time.Now().UnixMilli(), records[i].Key, records[i].Value, headers)
	}
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	return batch
}

// batchSender sends batches to one partition of a topic, over one connection and without retries.
type batchSender struct {
	t         testing.TB
	leader    *kgo.Broker
	topic     kadm.TopicDetail
	partition int32
}

func newBatchSender(t testing.TB, c *kgo.Client, topic string, partition int32) batchSender {
	details, err := kadm.NewClient(c).ListTopics(t.Context(), topic)
	require.NoError(t, err)
	return batchSender{t, c.Broker(int(details[topic].Partitions[partition].Leader)), details[topic], partition}
}

func (s batchSender) sendOnce(batch []byte) kmsg.ProduceResponseTopicPartition {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(hangTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: s.topic.Topic, TopicID: s.topic.ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: s.partition, Records: batch}},
	}}
	resp, err := req.RequestWith(s.t.Context(), s.leader)
	require.NoError(s.t, err)
	return resp.Topics[0].Partitions[0]
}

// send repeats a batch after a retriable error, as producers do.
func (s batchSender) send(batch []byte) kmsg.ProduceResponseTopicPartition {
	for deadline := time.Now().Add(hangTimeout); ; time.Sleep(pollPeriod) {
		result := s.sendOnce(batch)
		if !kerr.IsRetriable(kerr.ErrorForCode(result.ErrorCode)) || time.Now().After(deadline) {
			return result
		}
	}
}

// accepts reports whether the topic stores a value. It must otherwise respond with INVALID_RECORD.
func (s batchSender) accepts(value []byte) bool {
	result := s.send(batchOf(s.t, protocol.NoProducer(), kgo.Record{Value: value}))
	require.Contains(s.t, []int16{0, kerr.InvalidRecord.Code}, result.ErrorCode)
	return result.ErrorCode == 0
}

func TestValidationNamesEachBadRecordAndStoresNothing(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, enabled)
	b.CreateTopic("orders", 1, validatesValues, "confluent.key.schema.validation=true")
	c, orders := newClient(t, b), newBatchSender(t, newKafkaClient(t, b.Addr), "orders", 0)
	require.False(t, orders.accepts(withID(1)), "the registry has no topic yet")
	value, key := c.register("orders-value", numbered(1)), c.register("orders-key", numbered(2))
	other := c.register("other-value", numbered(3))
	guidOf := func(subject string) []kgo.RecordHeader {
		guid := uuid.MustParse(decodeVersion(c.ok("GET /subjects/"+subject+"/versions/1", "")).GUID)
		return []kgo.RecordHeader{{Key: registryspec.ValueSchemaHeader, Value: registryspec.FrameGUID(guid[:])}}
	}
	valid := []kgo.Record{
		{Key: withID(key), Value: withID(value)},
		{Key: withID(key)},
		{Value: []byte("payload"), Headers: guidOf("orders-value")},
		{Value: []byte{}, Headers: []kgo.RecordHeader{{Key: registryspec.ValueSchemaHeader, Value: withID(value)[:5]}}},
		{Value: append(withID(value), make([]byte, 100_000)...)},
	}
	invalid := []kgo.Record{
		{Value: []byte("plain text")},
		{Value: []byte{}},
		{Value: withID(99)},
		{Value: withID(other)},
		{Key: withID(value), Value: withID(value)},
		{Value: withID(value), Headers: guidOf("other-value")},
	}
	reasons := []string{
		"The value has no schema ID, but confluent.value.schema.validation requires a schema of the subject",
		"The value has no schema ID", "The value has the schema ID 99,", "The value has the schema ID 3,",
		"The key has the schema ID 1, but confluent.key.schema.validation requires a schema of the subject orders-key",
		"The value has the schema GUID ",
	}
	for codec := protocol.CodecNone; codec <= protocol.CodecZstd; codec++ {
		options := protocol.NoProducer()
		options.Codec = codec
		result := orders.send(batchOf(t, options, slices.Concat(valid, invalid)...))
		require.Equal(t, kerr.InvalidRecord.Code, result.ErrorCode)
		require.Len(t, result.ErrorRecords, len(invalid))
		for i, e := range result.ErrorRecords {
			require.EqualValues(t, len(valid)+i, e.RelativeOffset)
			require.Contains(t, *e.ErrorMessage, reasons[i])
		}
		result = orders.send(batchOf(t, options, valid...))
		require.Zero(t, result.ErrorCode)
		require.EqualValues(t, int(codec)*len(valid), result.BaseOffset)
	}

	c.ok("DELETE /subjects/orders-value", "")
	require.True(t, orders.accepts(withID(value)), "consumers can still read a soft-deleted schema")
	c.ok("DELETE /subjects/orders-value?permanent=true", "")
	eventually(t, func(c *assert.CollectT) { assert.False(c, orders.accepts(withID(value))) })
}

func TestValidationDoesNotBlameNewSchemaForAnotherRecordsTimestamp(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, enabled)
	b.CreateTopic("orders", 1, validatesValues)
	c, orders := newClient(t, b), newBatchSender(t, newKafkaClient(t, b.Addr), "orders", 0)
	c.ok("PUT /config", `{"compatibility":"NONE"}`)
	known := withID(c.register("orders-value", numbered(1)))
	require.True(t, orders.accepts(known))

	var builder protocol.Builder
	builder.Reset(protocol.NoProducer())
	builder.Append(time.Now().UnixMilli(), nil, withID(c.register("orders-value", numbered(2))), nil)
	builder.Append(time.Now().AddDate(1, 0, 0).UnixMilli(), nil, known, nil)
	batch, err := builder.AppendTo(nil)
	require.NoError(t, err)
	result := orders.send(batch)
	require.Equal(t, kerr.InvalidTimestamp.Code, result.ErrorCode)
	require.Len(t, result.ErrorRecords, 1)
	require.EqualValues(t, 1, result.ErrorRecords[0].RelativeOffset)
}

func TestValidatedTopicDegradesHealthAfterRestartWithoutRegistry(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := starter().StartIn(t, dir, enabled)
	b.CreateTopic("orders", 1, validatesValues)
	b.CreateTopic("events", 1, registryspec.ValueValidationConfig+"=false")
	value := withID(newClient(t, b).register("orders-value", numbered(1)))
	require.Empty(t, registryProblems(t, newKafkaClient(t, b.Addr)))
	require.NoError(t, b.Stop(t.Context()))

	kafka := newKafkaClient(t, starter().StartIn(t, dir).Addr)
	orders := newBatchSender(t, kafka, "orders", 0)
	result := orders.sendOnce(batchOf(t, protocol.NoProducer(), kgo.Record{Value: value}))
	require.Equal(t, kerr.NotEnoughReplicas.Code, result.ErrorCode)
	require.Contains(t, *result.ErrorMessage, registryspec.ErrDisabled.Error())
	require.Contains(t, registryProblems(t, kafka)[health.RegistryDegraded],
		"the topic orders, which validates schemas, rejects records (topics affected: 1)")

	unset := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: registryspec.ValueValidationConfig}}
	_, err := kadm.NewClient(kafka).AlterTopicConfigs(t.Context(), unset, "orders")
	require.NoError(t, err)
	require.True(t, orders.accepts(value))
	require.Empty(t, registryProblems(t, kafka))
}

func TestValidationFollowsStrategiesContextsAndAliases(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, enabled)
	c, kafka := newClient(t, b), newKafkaClient(t, b.Addr)
	proto := request(`syntax = "proto3"; package p; message A {} message B {}`, `"schemaType":"PROTOBUF"`)
	titled := request(`{"title":"Titled","type":"object"}`, `"schemaType":"JSON"`)
	ids := map[string]int{}
	for _, s := range [][2]string{
		{"R1", numbered(1)}, {"misnamed", numbered(2)}, {"p.B", proto}, {"Titled", titled}, {"both-R3", numbered(3)},
		{"both-R0", numbered(4)}, {"other-R5", numbered(5)}, {"named-value", numbered(6)}, {"target", numbered(7)},
	} {
		ids[s[0]] = c.register(s[0], s[1])
	}
	c.ok("PUT /config/aliased-value", `{"alias":"target"}`)
	// Each context has its own IDs, so these are those of R1 and of misnamed in the default context.
	require.Equal(t, 1, c.register(":.staging:staged-value", numbered(8)))
	require.Equal(t, 2, c.register(":.staging:named-value", numbered(9)))

	for _, topic := range []struct{ name, config, accepted string }{
		{"record", valueStrategy + registryspec.RecordNameStrategy, "R1 p.B Titled"},
		{"both", valueStrategy + registryspec.TopicRecordNameStrategy, "both-R3"},
		{"aliased", valueStrategy + registryspec.TopicNameStrategy, "target"},
		{"staged", "confluent.schema.validation.context.name=default", "R1"},
		{"named", "confluent.schema.validation.context.name=.staging", "misnamed"},
	} {
		b.CreateTopic(topic.name, 1, validatesValues, topic.config)
		sender := newBatchSender(t, kafka, topic.name, 0)
		var accepted []string
		for subject, id := range ids {
			if sender.accepts(withID(id)) {
				accepted = append(accepted, subject)
			}
		}
		require.ElementsMatch(t, strings.Fields(topic.accepted), accepted, topic.name)
	}
}

func TestValidationIsRefusedWhereItWouldStopAllWrites(t *testing.T) {
	t.Parallel()
	configs := map[string]*string{registryspec.ValueValidationConfig: new("true")}
	enable := []kadm.AlterConfig{{Name: registryspec.ValueValidationConfig, Value: new("true")}}
	alter := func(adm *kadm.Client, topic string) string {
		altered, err := adm.AlterTopicConfigs(t.Context(), enable, topic)
		require.NoError(t, err)
		return altered[0].ErrMessage
	}

	disabled := starter().Start(t)
	adm := kadm.NewClient(newKafkaClient(t, disabled.Addr))
	created, err := adm.CreateTopic(t.Context(), 1, 1, configs, "orders")
	require.ErrorIs(t, err, kerr.InvalidConfig)
	require.Contains(t, created.ErrMessage, "minikafka.schema.registry.listeners")
	disabled.CreateTopic("plain", 1)
	require.Contains(t, alter(adm, "plain"), "no built-in schema registry")
	described, err := adm.DescribeTopicConfigs(t.Context(), "plain")
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprint(described[0].Configs), "confluent")

	b := starter().Start(t, enabled)
	newClient(t, b).register("s", numbered(1))
	b.CreateTopic("dlq.tasks", 1, "errors.deadletterqueue.group.enable=true")
	b.CreateTopic("plain", 1)
	kafka := newKafkaClient(t, b.Addr)
	adm = kadm.NewClient(kafka)
	require.Contains(t, alter(adm, topics.Schemas), "it holds the schemas")
	require.Contains(t, alter(adm, "dlq.tasks"), "a dead-letter topic must accept any record")
	plain := newBatchSender(t, kafka, "plain", 0)
	require.True(t, plain.accepts([]byte("text")))
	require.Empty(t, alter(adm, "plain"))
	eventually(t, func(c *assert.CollectT) { assert.False(c, plain.accepts([]byte("text"))) })
}

func TestValidationSeesSchemasOfOtherNodesAndKeepsOrderInOutage(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	cluster := starter().StartCluster(t, 3, enabled, "offsets.topic.replication.factor=1")
	first := newClient(t, cluster.Node(1)).register("orders-value", numbered(0))
	registryNode := leaderOf(t, cluster, 1, 1)
	node := registryNode%3 + 1
	kafka := newKafkaClient(t, cluster.Node(node).Addr)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "orders", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(node)}}},
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: registryspec.ValueValidationConfig, Value: new("true")},
		},
	}}
	_, err := create.RequestWith(t.Context(), kafka)
	require.NoError(t, err)
	var orders batchSender
	eventually(t, func(c *assert.CollectT) {
		orders = newBatchSender(t, newKafkaClient(t, cluster.Node(node).Addr), "orders", 0)
		assert.Len(c, orders.topic.Partitions, 1)
	})

	c := newClient(t, cluster.Node(node%3+1))
	c.ok("PUT /config", `{"compatibility":"NONE"}`)
	for n := 1; n <= 5; n++ {
		require.False(t, orders.accepts(withID(first+n)))
		require.Equal(t, first+n, c.register("orders-value", numbered(n)))
		require.True(t, orders.accepts(withID(first+n)), "a refusal is not remembered")
	}

	unblock := cluster.BlockBrokerPort(registryNode)
	require.True(t, orders.accepts(withID(first)), "a known schema needs no registry")
	require.False(t, orders.accepts([]byte("text")))
	numberedBatch := func(sequence int32, id int) []byte {
		return batchOf(t, protocol.BuilderOptions{ProducerID: 7, BaseSequence: sequence}, kgo.Record{Value: withID(id)})
	}
	batches := [][]byte{numberedBatch(0, first+6), numberedBatch(1, first)}
	for _, batch := range batches {
		result := orders.sendOnce(batch)
		require.Equal(t, kerr.NotEnoughReplicas.Code, result.ErrorCode)
		require.Contains(t, *result.ErrorMessage, "the schema registry is unavailable")
	}
	unblock()
	require.Equal(t, first+6, c.register("orders-value", numbered(6)))
	for i, batch := range batches {
		result := orders.send(batch)
		require.Zero(t, result.ErrorCode)
		require.EqualValues(t, 6+i, result.BaseOffset)
	}
}

// BenchmarkValidation writes the same uncompressed records to a topic with validation and to one without, in turns,
// and reports the ratio of their throughputs. The broker does not sync, and "batches" takes the client's work away, so
// that validation has the largest possible share. Each iteration writes 4 MB.
func BenchmarkValidation(b *testing.B) {
	const turnBytes, batchBytes = 2 << 20, 256 << 10
	for _, size := range []int{100, 1000} {
		node := starter().Start(b, enabled)
		node.CreateTopic("plain", 1)
		node.CreateTopic("validated", 1, validatesValues)
		id := newClient(b, node).register("validated-value", numbered(1))
		value := registryspec.Frame(id, bytes.Repeat([]byte("x"), size-5))
		kafka := newKafkaClient(b, node.Addr, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))

		b.Run(fmt.Sprintf("producer/%dB", size), func(b *testing.B) {
			compareTopics(b, turnBytes, func(topic string) {
				promise := kgo.AbortingFirstErrPromise(kafka)
				for range turnBytes / size {
					kafka.Produce(b.Context(), &kgo.Record{Topic: topic, Value: value}, promise.Promise())
				}
				require.NoError(b, promise.Err())
			})
		})
		b.Run(fmt.Sprintf("batches/%dB", size), func(b *testing.B) {
			records := make([]kgo.Record, batchBytes/size)
			for i := range records {
				records[i].Value = value
			}
			batch := batchOf(b, protocol.NoProducer(), records...)
			senders := map[string]batchSender{
				"plain": newBatchSender(b, kafka, "plain", 0), "validated": newBatchSender(b, kafka, "validated", 0),
			}
			compareTopics(b, turnBytes, func(topic string) {
				for range turnBytes / batchBytes {
					require.Zero(b, senders[topic].send(batch).ErrorCode)
				}
			})
		})
	}
}

// compareTopics reports the median throughput of write for each topic, and their ratio.
func compareTopics(b *testing.B, turnBytes int, write func(topic string)) {
	names := []string{"plain", "validated"}
	times := map[string][]time.Duration{}
	for b.Loop() {
		for _, topic := range names {
			start := time.Now()
			write(topic)
			times[topic] = append(times[topic], time.Since(start))
		}
		slices.Reverse(names)
	}
	rates := map[string]float64{}
	for topic, all := range times {
		slices.Sort(all)
		rates[topic] = float64(turnBytes) / 1e6 / all[len(all)/2].Seconds()
		b.ReportMetric(rates[topic], topic+"-MB/s")
	}
	b.ReportMetric(rates["validated"]/rates["plain"], "ratio")
}
