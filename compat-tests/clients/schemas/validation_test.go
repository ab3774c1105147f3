package schemas

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/registryspec"
	"minikafka/internal/testutil/prereq"
)

// TestSerializersPassValidation has Confluent's Python serializers register their schema and write at once, with
// librdkafka. Each format meets each strategy, each place of the ID, each codec and transactions.
func TestSerializersPassValidation(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	r, python := startRegistry(t), startPython(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Addr))
	require.NoError(t, err)
	defer client.Close()
	requests, _ := fixtures(t)
	foreign := r.register(t, "other-value", schemaInfo{Schema: `"string"`})
	invalid := [][]byte{[]byte("text"), registryspec.Frame(9999, nil), registryspec.Frame(foreign, nil)}
	cases := []struct {
		strategy, class, codec      string
		idInHeader, isTransactional bool
	}{
		{"", registryspec.TopicNameStrategy, "none", false, false},
		{"", registryspec.TopicNameStrategy, "gzip", true, true},
		{"RECORD", registryspec.RecordNameStrategy, "snappy", true, false},
		{"TOPIC_RECORD", registryspec.TopicRecordNameStrategy, "lz4", false, false},
		{"", registryspec.TopicNameStrategy, "zstd", false, true},
	}
	for _, format := range []string{"avro", "json", "protobuf"} {
		for _, c := range cases {
			request := requests[format]
			request.URL, request.Mode, request.Topic = r.url, "default", format+"."+c.codec
			request.Strategy, request.IDInHeader = c.strategy, c.idInHeader
			request.Producer = map[string]string{"bootstrap.servers": r.Addr, "compression.type": c.codec}
			if c.isTransactional {
				request.Producer["transactional.id"] = request.Topic
			}
			_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, map[string]*string{
				registryspec.ValueValidationConfig: new("true"), "confluent.value.subject.name.strategy": &c.class,
			}, request.Topic)
			require.NoError(t, err)
			_, err = python.serde(t, request)
			require.NoError(t, err, request.Topic)

			for _, value := range invalid {
				err := client.ProduceSync(t.Context(), &kgo.Record{Topic: request.Topic, Value: value}).FirstErr()
				require.ErrorIs(t, err, kerr.InvalidRecord, "%q in %s", value, request.Topic)
			}
		}
	}

	// The serializer's default strategy registers the schema under a subject that this topic does not accept.
	request := requests["avro"]
	request.URL, request.Mode, request.Topic = r.url, "default", "json.lz4"
	request.Producer = map[string]string{"bootstrap.servers": r.Addr}
	_, err = python.serde(t, request)
	require.ErrorContains(t, err, "INVALID_RECORD")
}
