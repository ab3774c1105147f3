package batches

import (
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/protocol"
)

var (
	update    = flag.Bool("update", false, "rewrite the recorded verdicts")
	mutations = flag.Int("mutations", 10_000, "random mutations of each codec's data that are sent to Kafka")
)

const (
	testdata     = "../../../protocol/testdata/"
	verdictsFile = testdata + "kafka-" + brokerproc.KafkaVersion + "-batch-verdicts.txt.gz"
	fileHeader   = `# Written by compat-tests/conformance/batches. Columns: codec/class/detail, Apache
# Kafka's error codes for a topic that keeps the batch's codec and for one that changes it, and the batch.
`
	// recordedMutations limits the recorded random mutations for each codec and verdict.
	recordedMutations = 200
	partitions        = 32 // A request has one batch for each partition.
)

// verdict holds Kafka's error codes for a batch. Kafka parses keys, values and headers as its consumers do only if
// it changes the codec.
type verdict struct{ kept, recompressed int16 }

func TestKafkaVerdicts(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	t.Setenv("KAFKA_LOG_LEVEL", "off") // Each rejection has a stack trace.
	client := brokerproc.StartCluster(t, brokerproc.CombinedNodes(brokerproc.ApacheKafka, 1)).Client()
	kafka := oracle{t, client, map[string][16]byte{}}
	for _, codec := range []string{"producer", "uncompressed", "lz4"} {
		topic, err := kadm.NewClient(client).CreateTopic(t.Context(), partitions, 1,
			map[string]*string{"compression.type": &codec, "retention.ms": new("-1")}, codec)
		require.NoError(t, err)
		kafka.topicIDs[codec] = topic.ID
	}

	file := bytes.NewBufferString(fileHeader)
	recorded := map[string]int{}
	var sent, wronglyAccepted int
	for cases := range slices.Chunk(generateCases(t, *mutations), partitions) {
		for i, v := range kafka.verdicts(cases) {
			c := cases[i]
			sent++
			isWrongIfKept := v.kept != 0 && isAccepted(c.batch, "producer")
			isWrongIfRecompressed := v.recompressed != 0 && isAccepted(c.batch, otherCodec(c.batch))
			if isWrongIfKept || isWrongIfRecompressed {
				wronglyAccepted++
				t.Errorf("accepted %s, for which Kafka returns %v: %.200x", c.name(), v, c.batch.Body())
			}
			key := fmt.Sprint(c.batch.Codec(), c.class, v)
			recorded[key]++
			if c.class != mutationClass || recorded[key] <= recordedMutations {
				fmt.Fprintf(file, "%s %d %d %x\n", c.name(), v.kept, v.recompressed, []byte(c.batch))
			}
		}
	}
	t.Logf("Of %d batches, Mini Kafka accepts %d that Kafka rejects.", sent, wronglyAccepted)
	if *update {
		var compressed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&compressed, gzip.BestCompression) // The level is valid.
		_, _ = file.WriteTo(w)
		require.NoError(t, w.Close())
		require.NoError(t, os.WriteFile(verdictsFile, compressed.Bytes(), 0o600))
	}
}

// otherCodec returns the compression.type for verdict.recompressed, which is also the name of its topic.
func otherCodec(batch protocol.Batch) string {
	if batch.Codec() == protocol.CodecNone {
		return "lz4"
	}
	return "uncompressed"
}

// isAccepted reports whether Mini Kafka accepts the batch for a topic with otherwise default configs.
func isAccepted(batch protocol.Batch, compressionType string) bool {
	_, err := protocol.Validate(slices.Clone(batch), protocol.ValidateOptions{
		ProduceVersion: 12, MaxMessageBytes: 1_048_588, CompressionType: compressionType,
		BeforeMaxMs: math.MaxInt64, AfterMaxMs: time.Hour.Milliseconds(), NowMs: time.Now().UnixMilli(),
	})
	return err == nil
}

type oracle struct {
	t        *testing.T
	client   *kgo.Client
	topicIDs map[string][16]byte
}

func (o oracle) verdicts(cases []testCase) []verdict {
	verdicts := make([]verdict, len(cases))
	codes := map[string][]int16{"producer": o.produce("producer", cases)}
	for i, c := range cases {
		topic := otherCodec(c.batch)
		if codes[topic] == nil {
			codes[topic] = o.produce(topic, cases)
		}
		verdicts[i] = verdict{codes["producer"][i], codes[topic][i]}
	}
	return verdicts
}

// produce sends each case to its own partition, and returns the error codes.
func (o oracle) produce(topic string, cases []testCase) []int16 {
	entry := kmsg.ProduceRequestTopic{Topic: topic, TopicID: o.topicIDs[topic]}
	for i, c := range cases {
		entry.Partitions = append(entry.Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: c.batch})
	}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{entry}}
	isStarting := func(code int16) bool {
		return code == kerr.NotLeaderForPartition.Code || code == kerr.UnknownTopicOrPartition.Code ||
			code == kerr.UnknownTopicID.Code
	}
	codes := make([]int16, len(cases))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		resp, err := req.RequestWith(o.t.Context(), o.client.SeedBrokers()[0])
		require.NoError(o.t, err, "the request starts with %s", cases[0].name())
		require.Len(o.t, resp.Topics[0].Partitions, len(cases))
		for _, p := range resp.Topics[0].Partitions {
			codes[p.Partition] = p.ErrorCode
		}
		if !slices.ContainsFunc(codes, isStarting) {
			return codes
		}
		require.True(o.t, time.Now().Before(deadline), "topic %s is not ready: %v", topic, codes)
	}
}
