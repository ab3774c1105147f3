package brokertest_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker/brokerregistry"
	"minikafka/brokertest"
)

func TestSeedEncodesAndRecordsDecodeWithSchemas(t *testing.T) {
	t.Parallel()
	b := brokertest.Options{SchemaRegistry: brokerregistry.New}.Start(t)
	for _, c := range []struct{ subject, registration, payload string }{
		{
			"avro",
			`{"schema": "{\"type\":\"record\",\"name\":\"O\",\"fields\":[{\"name\":\"item\",\"type\":\"string\"}]}"}`,
			"\x00\x00\x00\x00\x01\x06tea",
		},
		{
			"protobuf",
			`{"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message O { string item = 1; }"}`,
			"\x00\x00\x00\x00\x02\x00\x0a\x03tea",
		},
		{
			"json",
			`{"schemaType": "JSON", "schema": "{\"type\":\"object\",\"required\":[\"item\"]}"}`,
			"\x00\x00\x00\x00\x03" + `{"item":"tea"}`,
		},
	} {
		resp, err := http.Post(b.SchemaRegistryURL()+"/subjects/"+c.subject+"/versions", "application/json",
			strings.NewReader(c.registration))
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)

		b.Reset() // It soft-deletes the subject.
		const unknownID = "\x00\x00\x00\x00\x63"
		b.SeedEncoded("", c.subject, keyed("orders", unknownID, `{"item": "tea"}`))
		record := b.DecodedRecords("orders")[0]
		require.Equal(t, c.payload, string(record.Value))
		require.JSONEq(t, `{"item": "tea"}`, string(record.ValueJSON))
		require.Nil(t, record.KeyJSON)
	}

	b.SeedRecords(&kgo.Record{
		Topic: "headers", Value: []byte("\x06tea"),
		Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: []byte{0, 0, 0, 0, 1}}},
	})
	require.JSONEq(t, `{"item": "tea"}`, string(b.DecodedRecords("headers")[0].ValueJSON))

	seed := func(subject string) string {
		return fatalMessageOf(t, func(t testing.TB) { b.For(t).SeedEncoded("", subject, keyed("orders", "", "{}")) })
	}
	require.Contains(t, seed("avro"), "item")
	require.Contains(t, seed("typo"), "the registry has no such schema")
}

func TestLongIsNotDecodedWithSchemaOfAnotherTopic(t *testing.T) {
	t.Parallel()
	b := brokertest.Options{SchemaRegistry: brokerregistry.New}.Start(t)
	resp, err := http.Post(b.SchemaRegistryURL()+"/subjects/customers-key/versions", "application/json",
		strings.NewReader(`{"schema": "\"string\""}`))
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	const key = "\x00\x00\x00\x00\x01\x04ab"
	b.SeedRecords(keyed("customers", key, ""), keyed("orders", key, ""))
	require.JSONEq(t, `"ab"`, string(b.DecodedRecords("customers")[0].KeyJSON))
	require.Nil(t, b.DecodedRecords("orders")[0].KeyJSON)

	letterFrom := func(topic string) *kgo.Record {
		header := kgo.RecordHeader{Key: "kafka_dlt-original-topic", Value: []byte(topic)}
		return &kgo.Record{Topic: "customers-dlt", Key: []byte(key), Headers: []kgo.RecordHeader{header}}
	}
	b.SeedRecords(letterFrom("customers"), letterFrom("orders"), keyed("customers-dlt", key, ""))
	letters := b.DecodedRecords("customers-dlt")
	require.JSONEq(t, `"ab"`, string(letters[0].KeyJSON))
	require.Nil(t, letters[1].KeyJSON)
	require.Nil(t, letters[2].KeyJSON, "the name of a topic is no evidence")

	b.SeedRecords(keyed("totals", "a", key), keyed("failed", "a", key),
		keyed("failed", "b", "\x00\x00\x00\x00\x01\x02a"))
	require.Nil(t, b.DecodedRecords("totals")[0].ValueJSON)
	require.JSONEq(t, `"ab"`, string(b.DecodedRecords("failed")[0].ValueJSON), "the next record has that schema")
}

func TestSeedDoesNotWriteThroughSchemaRule(t *testing.T) {
	t.Parallel()
	b := brokertest.Options{SchemaRegistry: brokerregistry.New}.Start(t)
	for _, mode := range []string{"READ", "WRITEREAD"} {
		body := `{"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"r","type":"ENCRYPT","mode":"` + mode + `"}]}}`
		resp, err := http.Post(b.SchemaRegistryURL()+"/subjects/"+mode+"/versions", "application/json",
			strings.NewReader(body))
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
	}
	message := fatalMessageOf(t, func(t testing.TB) { b.For(t).SeedEncoded("", "WRITEREAD", keyed("orders", "", "1")) })
	require.Contains(t, message, `its rule "r" of type "ENCRYPT"`)
	b.SeedEncoded("", "READ", keyed("orders", "", "2"))
	require.Len(t, b.DecodedRecords("orders"), 1)
}
