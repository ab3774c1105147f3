package schemas

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/prereq"
)

const (
	nestedMessage = "shop.plain.Event.Order"
	order         = `{"id":7,"item":"thé","customer":{"name":"Ada"},"tags":["a","b"]}`
	avroCustomer  = `{"type": "record", "name": "Customer", "namespace": "shop", "fields": [{"name": "name", "type": "string"}]}`
	jsonCustomer  = `{"type": "object", "properties": {"name": {"type": "string"}}, "required": ["name"]}`
	avroOrderWith = `{"name": "Order", "namespace": "shop", "type": "record", "doc": "An order", "fields": [
		{"name": "id", "type": "int"}, {"name": "item", "type": {"type": "string"}, "default": ""},
		{"name": "customer", "type": %s}, {"name": "tags", "type": {"type": "array", "items": "string"}}]}`
	jsonOrderWith = `{"$schema": "http://json-schema.org/draft-07/schema#", "title": "Order", "type": "object",
		"properties": {"id": {"type": "integer", "minimum": 0}, "item": {"type": "string"}, "customer": %s,
		"tags": {"type": "array", "items": {"type": "string"}}}, "additionalProperties": false}`
)

// fixtures returns a request without and with a reference for each format, by name,
// and the referenced schemas by subject.
func fixtures(t *testing.T) (_ map[string]serdeRequest, referenced map[string]schemaInfo) {
	referenced = map[string]schemaInfo{}
	refer := func(typ schemaformat.Type, name, text string) []reference {
		referenced[name] = schemaInfo{Type: typ, Schema: text}
		return []reference{{Name: name, Subject: name, Version: 1}}
	}
	requests := map[string]serdeRequest{
		"avro": {Type: schemaformat.Avro, Schema: fmt.Sprintf(avroOrderWith, avroCustomer)},
		"avro-reference": {
			Type: schemaformat.Avro, Schema: fmt.Sprintf(avroOrderWith, `"shop.Customer"`),
			References: refer(schemaformat.Avro, "shop.Customer", avroCustomer),
		},
		"json": {Type: schemaformat.JSON, Schema: fmt.Sprintf(jsonOrderWith, jsonCustomer)},
		"json-reference": {
			Type: schemaformat.JSON, Schema: fmt.Sprintf(jsonOrderWith, `{"$ref": "customer.json"}`),
			References: refer(schemaformat.JSON, "customer.json", jsonCustomer),
		},
		"protobuf": {
			Type: schemaformat.Protobuf, Schema: readTestdata(t, "order.proto"),
			Descriptors: compileProto(t, "order.proto"), Message: nestedMessage,
			Value: []byte(strings.TrimSuffix(order, "}") +
				`,"item_counts":{"tea":2},"created_at":"2030-01-31T09:30:00Z",` +
				`"due":{"year":2030,"month":2,"day":1},"state":"PAID"}`),
		},
		"protobuf-reference": {
			Type: schemaformat.Protobuf, Schema: readTestdata(t, "order_with_reference.proto"),
			Descriptors: compileProto(t, "order_with_reference.proto"), Message: "shop.referencing.Order",
			References: refer(schemaformat.Protobuf, "customer.proto", readTestdata(t, "customer.proto")),
		},
	}
	for name, request := range requests {
		if request.Value == nil {
			request.Value = []byte(order)
			requests[name] = request
		}
	}
	return requests, referenced
}

// library is a client library. If derivesSchema is set, it infers Avro and JSON schemas from values.
type library struct {
	name string
	*worker
	derivesSchema bool
}

func startPython(t *testing.T) *worker {
	return startWorker(t, installed("python/bin/python"), "python/worker.py")
}

// exchange is a registry with the libraries that write and read its records.
type exchange struct {
	*registry
	libraries []library
}

// TestSerializersExchangeRecords has each library write each format in each mode, and has all
// libraries and package format read the record from a topic.
func TestSerializersExchangeRecords(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	e := exchange{startRegistry(t), []library{
		{"python", startPython(t), false},
		{"javascript", startWorker(t, "node", "node/worker.js"), true},
		{"go", startWorker(t, installed("golang/worker"), "confluent"), true},
		{"franz-go", startWorker(t, installed("golang/worker"), "franz"), false},
	}}
	requests, referenced := fixtures(t)
	for subject, schema := range referenced {
		e.register(t, subject, schema)
	}
	for name, request := range requests {
		request.URL = e.url
		for _, writer := range e.libraries {
			t.Run(name+"/"+writer.name, func(t *testing.T) {
				request.Topic = name + "." + writer.name
				e.testWriter(t, writer, request)
			})
		}
		t.Run(name+"/format", func(t *testing.T) {
			request.Topic = name + ".format"
			e.checkReaders(t, request, e.encode(t, e.registerText(t, request), request.Value, request.Message))
		})
		t.Run(name+"/generated", func(t *testing.T) {
			request.Topic = name + ".generated"
			e.checkGenerated(t, request)
		})
	}
	// The libraries send the referenced file as a descriptor or in their own printed form.
	var versions []int
	require.NoError(t, e.send(t.Context(), http.MethodGet, versionsPath("customer.proto"), nil, &versions))
	require.Equal(t, []int{1}, versions)
}

// checkGenerated has all libraries read records of minikafka produce --generate.
func (e exchange) checkGenerated(t *testing.T, request serdeRequest) {
	const count = 5
	id := e.registerText(t, request)
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	output, err := exec.CommandContext(t.Context(), binary, "produce", request.Topic, "-b", e.Addr, "--generate",
		"-n", fmt.Sprint(count), "--seed", "7", "--message", request.Message).CombinedOutput()
	require.NoError(t, err, "%s", output)
	client, err := kgo.NewClient(kgo.SeedBrokers(e.Addr), kgo.ConsumeTopics(request.Topic))
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	decode := func(record []byte) string {
		text, err := e.schemaByID(t, id).Decode(record[5:], 1<<20)
		require.NoError(t, err)
		return string(text)
	}
	for range count {
		fetches := client.PollRecords(ctx, 1)
		require.NoError(t, fetches.Err())
		request.Value, request.Data = nil, fetches.Records()[0].Value
		require.Equal(t, id, schemaID(request.Data))
		for _, reader := range e.libraries {
			if response, err := reader.serde(t, request); assert.NoError(t, err, "reader %s", reader.name) {
				// The readers omit the zero values of Protobuf.
				read := e.encode(t, id, response.Value, request.Message)
				assert.JSONEq(t, decode(request.Data), decode(read), "reader %s", reader.name)
			}
		}
	}
}

func (e exchange) registerText(t *testing.T, request serdeRequest) int {
	schema := schemaInfo{Type: request.Type, Schema: request.Schema, References: request.References}
	return e.register(t, request.Topic+"-value", schema)
}

func (e exchange) testWriter(t *testing.T, writer library, request serdeRequest) {
	write := func(request serdeRequest, mode string) []byte {
		t.Helper()
		request.Mode = mode
		response, err := writer.serde(t, request)
		require.NoError(t, err, "mode %s", mode)
		return response.Data
	}
	lookup := request
	lookup.Mode = "lookup"
	_, err := writer.serde(t, lookup)
	require.ErrorContains(t, err, "not found", "without auto-registration, an unknown subject is an error")

	registered := write(request, "default")
	e.checkReaders(t, request, registered)
	require.Equal(t, schemaID(registered), schemaID(write(request, "default")), "registration is idempotent")
	require.Equal(t, schemaID(registered), schemaID(write(request, "lookup")))

	// An operator registers the file, and the application only uses it.
	request.Topic += ".managed"
	id := e.registerText(t, request)
	// With use.latest.version, the Python library looks for the message only at the top level.
	if writer.name != "python" || request.Message != nestedMessage {
		latest := write(request, "latest")
		require.Equal(t, id, schemaID(latest))
		e.checkReaders(t, request, latest)
	}
	if request.Type == schemaformat.Protobuf || !writer.derivesSchema {
		require.Equal(t, id, schemaID(write(request, "lookup")), "the library's form of the schema has the file's ID")
		require.Equal(t, id, schemaID(registered))
	}
}

func (e exchange) checkReaders(t *testing.T, request serdeRequest, record []byte) {
	t.Helper()
	want := string(request.Value)
	request.Value, request.Data = nil, e.produceAndConsume(t, request.Topic, record)
	for _, reader := range e.libraries {
		if response, err := reader.serde(t, request); assert.NoError(t, err, "reader %s", reader.name) {
			assert.JSONEq(t, want, string(response.Value), "reader %s", reader.name)
		}
	}
	decoded, err := e.schemaByID(t, schemaID(request.Data)).Decode(request.Data[5:], 1<<20)
	require.NoError(t, err)
	assert.JSONEq(t, want, string(decoded), "package format")
}

func (r *registry) produceAndConsume(t *testing.T, topic string, value []byte) []byte {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Addr), kgo.AllowAutoTopicCreation())
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr())
	client.AddConsumeTopics(topic)
	fetches := client.PollRecords(ctx, 1)
	require.NoError(t, fetches.Err())
	return fetches.Records()[0].Value
}

func TestPythonReadsEncodedLogicalTypes(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	r, python := startRegistry(t), startPython(t)
	for i, c := range []struct{ typ, value, python string }{
		{`"type":"bytes","logicalType":"decimal","precision":30,"scale":2`, `-12345678901234567890.50`,
			`"-12345678901234567890.50"`},
		{`"type":"fixed","name":"F","size":8,"logicalType":"decimal","precision":9,"scale":3`, `-1.28`, `"-1.280"`},
		{`"type":"int","logicalType":"date"`, `"1969-07-20"`, ""},
		{`"type":"long","logicalType":"time-micros"`, `"23:59:59.000001"`, ""},
		{`"type":"long","logicalType":"timestamp-millis"`, `"1969-07-20T22:17:40.5+02:00"`,
			`"1969-07-20 20:17:40.500000+00:00"`},
		{`"type":"long","logicalType":"local-timestamp-micros"`, `"2030-01-31T09:30:00"`, `"2030-01-31 09:30:00"`},
		{`"type":"bytes"`, `"a\u00ff"`, `"b'a\\xff'"`}, // at the top level, bytes have no length
	} {
		schema := "{" + c.typ + "}"
		if strings.Contains(c.typ, "logicalType") {
			schema = `["null",` + schema + `]`
		}
		topic := fmt.Sprint("logical", i)
		record := r.encode(t, r.register(t, topic+"-value", schemaInfo{Schema: schema}), []byte(c.value), "")
		response, err := python.serde(t, serdeRequest{URL: r.url, Topic: topic, Type: schemaformat.Avro, Data: record})
		require.NoError(t, err)
		assert.Equal(t, json.RawMessage(cmp.Or(c.python, c.value)), response.Value, c.typ)
	}
}

// The client caches the response to a registration, and its deserializer uses that cache.
func TestPythonWritesAndReadsWithOneClient(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	r, python := startRegistry(t), startPython(t)
	requests, referenced := fixtures(t)
	for subject, schema := range referenced {
		r.register(t, subject, schema)
	}
	for name, request := range requests {
		request.URL, request.Topic, request.Mode, request.ReadBack = r.url, name, "default", true
		response, err := python.serde(t, request)
		require.NoError(t, err, name)
		require.JSONEq(t, string(request.Value), string(response.Value), name)
	}
}

func TestPythonPutsGUIDInRecordHeader(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	r, python := startRegistry(t), startPython(t)
	for _, mode := range []string{"default", "lookup", "latest"} {
		request := serdeRequest{
			URL: r.url, Topic: "t", Type: schemaformat.Avro, Mode: mode, IDInHeader: true,
			Schema: avroCustomer, Value: []byte(`{"name":"Ada Lovelace"}`), // The library needs at least 6 bytes.
		}
		written, err := python.serde(t, request)
		require.NoError(t, err, mode)
		require.Len(t, written.Headers["__value_schema_id"], 1+16, "a magic byte and the GUID")
		request.Data, request.Headers = written.Data, written.Headers
		read, err := python.serde(t, request)
		require.NoError(t, err, mode)
		require.JSONEq(t, string(request.Value), string(read.Value), mode)
	}
}

func TestProtobufTextAndProtocDescriptorGetOneID(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	r := startRegistry(t)
	for _, name := range []string{"order.proto", "legacy.proto"} {
		var set descriptorpb.FileDescriptorSet
		require.NoError(t, proto.Unmarshal(compileProto(t, name), &set))
		descriptor, err := proto.Marshal(set.GetFile()[len(set.GetFile())-1])
		require.NoError(t, err)
		forms := []string{readTestdata(t, name), base64.StdEncoding.EncodeToString(descriptor)}
		// Each context has its own IDs, so each form is registered first once.
		for first := range forms {
			subject := fmt.Sprintf(":.first%d:%s", first, name)
			id := r.register(t, subject, schemaInfo{Type: schemaformat.Protobuf, Schema: forms[first]})
			second := schemaInfo{Type: schemaformat.Protobuf, Schema: forms[1-first]}
			assert.Equal(t, id, r.register(t, subject, second), "%s in the same subject", subject)
			assert.Equal(t, id, r.register(t, subject+"-other", second), "%s in another subject", subject)
		}
	}
}
