package console_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/console"
	"minikafka/internal/testutil/testcluster"
)

// resend copies a record of the topic "from" to the topic "to" with the given JSON members, and returns the copy.
func (s *testConsole) resend(original *kgo.Record, members string) *kgo.Record {
	s.Helper()
	original.Topic = "from"
	s.produce(original)
	body := fmt.Sprintf(`{"source":{"topic":"from","partition":0,"offset":%d}%s}`, original.Offset, members)
	var offset int64
	response := s.request(http.MethodPost, "/api/v1/topics/to/messages", body)
	_, err := fmt.Sscanf(response, `200 {"partition":0,"offset":%d}`, &offset)
	require.NoError(s, err, response)
	start := map[string]map[int32]kgo.Offset{"to": {0: kgo.NewOffset().At(offset)}}
	fetches := s.newKafkaClient(kgo.ConsumePartitions(start)).PollRecords(s.Context(), 1)
	require.NoError(s, fetches.Err())
	return fetches.Records()[0]
}

func TestResendKeepsBytesThatWereNotEdited(t *testing.T) {
	t.Parallel()
	s := startConsole(t, "message.max.bytes=4000000")
	s.client = s.newKafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(4<<20))
	s.createTopic("from", 1)
	s.createTopic("to", 1)
	headers := []kgo.RecordHeader{
		{Key: "b", Value: []byte{0xff, 0}}, {Key: "a"}, {Key: "b", Value: []byte{}}, {Key: "\xfe", Value: []byte("x")},
	}
	for _, original := range []*kgo.Record{
		{Key: []byte{0, 0xff}, Value: []byte("12345678901234567890\r\n"), Headers: slices.Repeat(headers, 20)},
		{Key: []byte{}},
		{Value: []byte{}},
		{Value: []byte(strings.Repeat("x", 3<<20))},
	} {
		copied := s.resend(original, "")
		require.Equal(t, original.Key, copied.Key)
		require.Equal(t, original.Value, copied.Value)
		require.True(t, slices.EqualFunc(original.Headers, copied.Headers, func(a, b kgo.RecordHeader) bool {
			return a.Key == b.Key && string(a.Value) == string(b.Value) && (a.Value == nil) == (b.Value == nil)
		}))
	}

	original := kgo.Record{Key: []byte{0xff}, Value: []byte("v"), Headers: headers}
	copied := s.resend(new(original), `,"value":null,"headers":[]`)
	require.Equal(t, original.Key, copied.Key)
	require.Nil(t, copied.Value)
	require.Empty(t, copied.Headers)
	copied = s.resend(new(original), `,"key":{"base64":""},"headers":[{"name":"b","value":{"base64":"/wA="}},`+
		`{"name":"a","value":null},{"name":"b","value":""}]`)
	require.Equal(t, []byte{}, copied.Key)
	require.Equal(t, original.Value, copied.Value)
	require.Equal(t, headers[:3], copied.Headers)

	s.request(http.MethodPost, "/api/v1/topics/from/delete-records", `{"before":"1"}`)
	for _, c := range [][2]string{
		{`{"source":{"topic":"from","offset":0}}`, `404 {"error":"from-0 has no readable record at offset 0"}`},
		{`{"source":{"topic":"from","partition":1}}`, `404 {"error":"from-1 has no readable record`},
		{`{"source":{"topic":"none"}}`, `404 {"error":"topic \"none\" does not exist"}`},
		{`{"value":{"base64":"AP8"}}`, `illegal base64 data at input byte 0; use the standard alphabet and padding`},
		{`{"headers":[{"id":"a"}]}`, `400 {"error":"invalid request body`},
		{`{"source":{"topic":"from","offset":2},"value":"1","valueSchema":{}}`, `value: the original has no schema`},
	} {
		require.Contains(t, s.request(http.MethodPost, "/api/v1/topics/to/messages", c[0]), c[1])
	}
}

func TestResendEncodesEditedValueWithOriginalSchema(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("from", 1)
	s.createTopic("to", 1)
	const messages = `syntax = "proto3"; message A { string s = 1; } message B { int64 n = 1; %s }`
	for _, field := range []string{"", "bool added = 2;"} {
		body := fmt.Sprintf(`{"type":"protobuf","schema":%q}`, fmt.Sprintf(messages, field))
		s.requireResponse("200 ", http.MethodPost, "/api/v1/schemas/from-value/versions", body)
	}
	require.Equal(t, `200 {"example":"{\"n\":0,\"added\":false}"}`,
		s.request(http.MethodGet, "/api/v1/schemas/from-value/example?message=B", ""))

	const prefix, edit = "\x00\x00\x00\x00\x01\x02\x02", `,"value":"{\"n\":2}","valueSchema":{}` // Schema 1, message B.
	copied := s.resend(&kgo.Record{Key: []byte(prefix + "\x08\x01"), Value: []byte(prefix + "\x08\x01")}, edit)
	require.Equal(t, prefix+"\x08\x01", string(copied.Key))
	require.Equal(t, prefix+"\x08\x02", string(copied.Value))

	headers := []kgo.RecordHeader{{Key: "__key_schema_id", Value: []byte(prefix)}}
	copied = s.resend(&kgo.Record{Key: []byte("\x08\x01"), Headers: headers}, strings.ReplaceAll(edit, "value", "key"))
	require.Equal(t, "\x08\x02", string(copied.Key))
	require.Equal(t, headers, copied.Headers)

	require.Regexp(t, `^400 {"error":"value: failed to encode with schema 1: .*added`,
		s.request(http.MethodPost, "/api/v1/topics/to/messages",
			`{"source":{"topic":"from"},"value":"{\"added\":true}","valueSchema":{}}`))
}

func TestResendKeepsPartitionUnlessKeyOrTopicChanges(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("prices", 7)
	s.createTopic("copies", 7)
	// murmur2 maps the key a to partition 5 and b to 6. librdkafka maps both to 4.
	s.requireResponse("200 ", http.MethodPost, "/api/v1/topics/prices/messages",
		`{"key":"a","value":"1","partition":4}`)
	for _, c := range []struct {
		topic, members string
		want           int
	}{
		{"prices", `"value":null`, 4},
		{"prices", `"key":"a","value":"2"`, 4},
		{"prices", `"key":"b"`, 6},
		{"prices", `"partition":1`, 1},
		{"copies", `"value":"2"`, 5},
	} {
		body := `{"source":{"topic":"prices","partition":4,"offset":0},` + c.members + `}`
		require.Contains(t, s.request(http.MethodPost, "/api/v1/topics/"+c.topic+"/messages", body),
			fmt.Sprintf(`200 {"partition":%d,`, c.want), body)
	}
}

func TestProduceTakesBatchOrRawBody(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("t", 1)
	const post, path = http.MethodPost, "/api/v1/topics/t/messages"
	s.requireResponse("200 ", post, "/api/v1/schemas/n/versions", `{"type":"avro","schema":"\"int\""}`)
	for _, c := range [][3]string{
		{"", `[{"value":{"id":12345678901234567890}}]`, `200 {"records":[{"partition":0,"offset":0}]}`},
		{"", "{\"key\":1,\"value\":null}\n\n{\"value\":{\"subject\":\"n\",\"json\":3}}", `"offset":2}]}`},
		{"", `[{"value":"a"},{"key":"b"}]`, `400 {"error":"record 2: invalid JSON record: missing field`},
		{"", `[{"value":"a"},{"value":"x","valueSchema":{"subject":"n"}}]`, `400 {"error":"record 2: value: `},
		{"", `{"value":"a","timestampMs":5}`, `409 {"error":"its timestamp`},
		{"", "{\"value\":\"K\xf6ln\"}", "not UTF-8"},
		{"?raw=true&key=k&header=h=1", `{"value": "whole"}`, `200 {"partition":0,"offset":3}`},
	} {
		require.Contains(t, s.request(post, path+c[0], c[1]), c[2])
	}
	require.Regexp(t, "^415 ", s.request(post, path+"?raw=true", "x", "Content-Type", "text/plain", "Origin", "null"))
	require.Regexp(t, "^415 ", s.request(post, path+"?raw=true", "x", "Content-Encoding", "gzip"))
	require.Regexp(t, "^200 ", s.request(post, path+"?raw=true", "\xff", "Content-Type", "text/plain"))

	var got []string
	for consumer := s.newKafkaClient(kgo.ConsumeTopics("t")); len(got) < 5; {
		fetches := consumer.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			got = append(got, fmt.Sprintf("%s %s %d", r.Key, r.Value, len(r.Headers)))
		}
	}
	require.Equal(t, []string{
		` {"id":12345678901234567890} 0`, "1  0", " \x00\x00\x00\x00\x01\x06 0", `k {"value": "whole"} 1`, " \xff 0",
	}, got)
}

func TestProduceDoesNotCallRecordRejectedThatMayBeStored(t *testing.T) {
	t.Parallel()
	b := console.StartBroker(t)
	s := startConsoleForBroker(t, b.Addr)
	s.createTopic("t", 1)
	const post, path = http.MethodPost, "/api/v1/topics/t/messages"
	for _, body := range []string{`{"value":"a"}`, `[{"value":"a"},{"value":"b"}]`} {
		b.InjectFault(testcluster.Fault{API: "Produce", Error: "UNKNOWN_SERVER_ERROR", After: true, Times: 1})
		require.Contains(t, s.request(post, path, body), `"outcomeUnknown":true`)

		b.InjectFault(testcluster.Fault{API: "Produce", Error: "INVALID_RECORD", Times: 1})
		response := s.request(post, path, body)
		require.Regexp(t, "^409 .*INVALID_RECORD", response)
		require.NotContains(t, response, "outcomeUnknown")
	}
}

func TestProduceDoesNotRepeatBatchThatIsPartlyStored(t *testing.T) {
	t.Parallel()
	b := console.StartBroker(t)
	s := startConsoleForBroker(t, b.Addr)
	s.createTopic("t", 2)
	b.InjectFault(testcluster.Fault{API: "Produce", Error: "INVALID_RECORD", Partition: new(int32(1)), Times: 1})
	const body = `[{"value":"a","partition":0},{"value":"b","partition":1}]`
	for range 2 {
		require.Regexp(t, `^409 .*"INVALID_RECORD: .*; stored 1 record \(1\)"`,
			s.request(http.MethodPost, "/api/v1/topics/t/messages", body, "Idempotency-Key", "k"))
	}
}

func TestProduceTakesBasicAuthentication(t *testing.T) {
	t.Parallel()
	s, _ := startSecuredConsole(t)
	s.createTopic("t", 1)
	post := func(credentials string, headers ...string) string {
		headers = append(headers, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(credentials)))
		return s.request(http.MethodPost, "/api/v1/topics/t/messages", `{"value":"v"}`, headers...)
	}
	_, admin := s.logIn("admin", "root")
	for offset := range 12 { // A session for each request would evict that of the browser.
		require.Equal(t, fmt.Sprintf(`200 {"partition":0,"offset":%d}`, offset), post("admin:root"))
	}
	require.Regexp(t, "^401 .*invalid username", post("admin:wrong"))
	require.Regexp(t, "^401 .*log in", post("admin:root", "Sec-Fetch-Site", "same-origin"))
	require.Regexp(t, "^200 ",
		s.request(http.MethodPost, "/api/v1/users", `{"name":"alice","password":"secret"}`, "Cookie", admin))
	require.Regexp(t, "^40[34] ", post("alice:secret"), "her ACLs apply")
}

func TestGenerateUsesTopicSubject(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("t", 1)
	const post, path = http.MethodPost, "/api/v1/topics/t/generate"
	require.Regexp(t, `^200 {"count":0,"subject":"","first":"{\\"id\\":1,.*@example.com`,
		s.request(post, path, `{"dryRun":true}`))
	s.requireResponse("200 ", post, "/api/v1/schemas/t-value/versions",
		`{"type":"protobuf","schema":"syntax = 'proto3'; message M { int64 id = 1; }"}`)
	require.Equal(t, `200 {"count":3,"subject":"t-value","first":"{\"id\":1}"}`,
		s.request(post, path, `{"count":3,"keyField":"id"}`))
	require.Regexp(t, "^400 .*no key field", s.request(post, path, `{"keyField":"sku"}`))
	require.Regexp(t, "^400 .*count must", s.request(post, path, `{"count":10001}`))
	require.Equal(t, `200 {"partition":0,"offset":3}`, s.request(post, "/api/v1/topics/t/messages", `{}`))
}

func TestProduceDoesNotWriteThroughSchemaRule(t *testing.T) {
	t.Parallel()
	b := console.StartBroker(t, withSchemaRegistry)
	s := startConsoleForBroker(t, b.Addr)
	s.createTopic("from", 1)
	s.createTopic("to", 1)
	const registration = `{"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"r","type":"CEL","mode":"WRITE"}]}}`
	resp, err := http.Post(b.SchemaRegistryURL()+"/subjects/to-value/versions", "application/json",
		strings.NewReader(registration))
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())

	const stored = "\x00\x00\x00\x00\x01\x02"
	require.Equal(t, stored, string(s.resend(&kgo.Record{Value: []byte(stored)}, `,"key":"edited"`).Value))
	s.mustSend("GET schemas/to-value/example", "")
	for _, c := range [][2]string{
		{"messages", `{"value":"2","valueSchema":{"subject":"to-value"}}`},
		{"messages", `{"value":{"subject":"to-value","json":2}}`},
		{"messages", `{"source":{"topic":"from"},"value":"2","valueSchema":{}}`},
		{"messages?raw=true&subject=to-value", `2`},
		{"generate", `{}`},
	} {
		require.Regexp(t, `^400 .*its rule \\"r\\" of type`, s.send("POST topics/to/"+c[0], c[1]), c[1])
	}
	require.Equal(t, `200 {"partition":0,"offset":1}`, s.send("POST topics/to/messages", `{}`))
}

func TestResendOfUncommittedRecordNeedsConsent(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("from", 1)
	s.createTopic("to", 1)
	producer := s.newKafkaClient(kgo.TransactionalID("x"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		s.beginTransaction(producer, "from")
		require.NoError(t, producer.EndTransaction(t.Context(), end))
	}
	s.beginTransaction(producer, "from") // It waits for the markers, which have the offsets 1 and 3.
	source := func(offset int) string { return fmt.Sprintf(`{"source":{"topic":"from","offset":%d}}`, offset) }

	for body, state := range map[string]string{
		source(2): "aborted", source(4): "open", `[{"value":"a"},{"value":"b","transaction":"unknown"}]`: "unknown",
	} {
		require.Regexp(t, `^409 .*transaction is `+state+`.*yes=true.*"disruption"`,
			s.send("POST topics/to/messages", body))
	}
	require.Equal(t, `200 {"partition":0,"offset":0}`, s.send("POST topics/to/messages", source(0)))
	require.Equal(t, `200 {"partition":0,"offset":1}`, s.send("POST topics/to/messages?yes=true", source(2)))
}

func TestProduceDropsTimestampOnlyWithConsent(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1, "message.timestamp.type=LogAppendTime")
	const body = `[{"value":"a"},{"value":"b","timestampMs":5},{"value":"c","timestampMs":6}]`
	response := s.send("POST topics/t/messages?yes=true", body)
	require.Regexp(t, `^409 {"error":"record 2: .*lose their timestamps.*allowDataLoss=true"`, response)
	require.NotContains(t, response, "record 3")
	require.Equal(t, `200 {"partition":0,"offset":0}`, s.send("POST topics/t/messages", `{"value":"a"}`))
	s.mustSend("POST topics/t/messages?allowDataLoss=true", body)
}

func TestGenerateOnServerNeedsConsentIfTopicIsInUse(t *testing.T) {
	t.Parallel()
	server := console.Starter()
	server.IsServer = true
	s := startConsoleForBroker(t, server.Start(t).Addr)
	s.createTopic("t", 1)
	s.createTopic("unread", 1)
	s.commit("billing", "t", 0)
	require.Regexp(t, `^409 .*group billing consumes topic t.*yes=true`, s.send("POST topics/t/generate", `{}`))
	s.mustSend("POST topics/t/generate", `{"dryRun":true}`)
	require.Equal(t, `200 {"partition":0,"offset":0}`, s.send("POST topics/t/messages", `{}`))
	s.mustSend("POST topics/t/generate?yes=true", `{}`)
	s.mustSend("POST topics/unread/generate", `{}`)
}
