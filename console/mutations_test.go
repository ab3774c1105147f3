package console_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/balance"
	"minikafka/console"
	"minikafka/internal/testutil/testtier"
)

// request sends a JSON request and returns the response as "status body".
func (s *testConsole) request(method, path, body string, header ...string) string {
	s.Helper()
	req, err := http.NewRequestWithContext(
		context.WithoutCancel(s.Context()), method, s.url+path, strings.NewReader(body),
	)
	require.NoError(s, err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(s, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(s, err)
	return fmt.Sprintf("%d %s", resp.StatusCode, strings.TrimSpace(string(text)))
}

func TestCreateProduceAndDeleteTopic(t *testing.T) {
	s := startConsole(t)
	require.Equal(t, `200 {"name":"t","partitions":2,"replicationFactor":1,"configs":{"retention.ms":"5000"}}`,
		s.request(http.MethodPost, "/api/v1/topics", `{"name":"t","partitions":2,"configs":{"retention.ms":"5000"}}`))
	require.Contains(t, s.request(http.MethodPost, "/api/v1/topics", `{"name":"t"}`),
		"409 {\"error\":\"TOPIC_ALREADY_EXISTS")
	require.Contains(t, s.request(http.MethodPost, "/api/v1/topics", `{"name":"u","replicationFactor":3}`),
		"409 {\"error\":\"INVALID_REPLICATION_FACTOR")
	created := s.request(
		http.MethodPost, "/api/v1/topics/t/messages", `{"key":"k","value":"v","headers":{"b":"2","a":"1"}}`,
	)
	require.Regexp(t, `200 {"partition":[01],"offset":0}`, created)
	var page messagesPage
	s.getJSON("/api/v1/topics/t/messages", &page)
	require.Len(t, page.Records, 1)
	require.Equal(t, "v", *page.Records[0].Value.Text)
	require.Equal(t, "a", page.Records[0].Headers[0].Name)
	require.Equal(t, `200 {"name":"t"}`, s.request(http.MethodDelete, "/api/v1/topics/t", ""))
	require.Regexp(t, `^404 `, s.request(http.MethodPost, "/api/v1/topics/t/messages", `{}`),
		"producing must not auto-create the deleted topic")
}

func TestResetGroupOffsets(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	member := s.newKafkaClient(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"))
	require.NoError(t, member.PollFetches(t.Context()).Err())
	require.NoError(t, member.CommitUncommittedOffsets(t.Context()))
	require.Contains(t, s.request(http.MethodPost, "/api/v1/groups/g/reset", `{"topic":"t","to":"oldest"}`),
		"409 {\"error\":\"group g has 1 active member")
	member.LeaveGroup()
	for _, c := range [][2]string{
		{
			`{"topic":"t","to":"1","dryRun":true}`,
			`200 {"offsets":[{"topic":"t","partition":0,"from":3,"to":1}],"done":false}`,
		},
		{`{"topic":"t","to":"1"}`, `200 {"offsets":[{"topic":"t","partition":0,"from":3,"to":1}],"done":true}`},
		{`{"topic":"t","to":"99"}`, `200 {"offsets":[{"topic":"t","partition":0,"from":1,"to":3}],"done":true}`},
		{`{"topic":"t","to":"oldest"}`, `200 {"offsets":[{"topic":"t","partition":0,"from":3,"to":0}],"done":true}`},
		{
			`{"topic":"t","to":"2999-01-01T00:00:00Z"}`,
			`200 {"offsets":[{"topic":"t","partition":0,"from":0,"to":3}],"done":true}`,
		},
		{`{"shiftBy":-2}`, `200 {"offsets":[{"topic":"t","partition":0,"from":3,"to":1}],"done":true}`},
		{
			`{"shiftBy":-2,"partitions":[0]}`,
			`200 {"offsets":[{"topic":"t","partition":0,"from":1,"to":0}],"done":true}`,
		},
		{
			`{"shiftBy":9223372036854775807}`,
			`200 {"offsets":[{"topic":"t","partition":0,"from":0,"to":3}],"done":true}`,
		},
		{
			`{"topic":"t","to":"newest","previewed":{"t":{"0":2}}}`,
			`200 {"offsets":[{"topic":"t","partition":0,"from":3,"to":2}],"done":true}`,
		},
		{
			`{"topic":"t","to":"newest","previewed":{}}`,
			`409 {"error":"the preview has no offset for t-0; preview the reset again"}`,
		},
		{`{"to":"oldest","partitions":[1]}`, `404 {"error":"topic t has no partition 1"}`},
		{`{"to":"oldest","shiftBy":1}`, `400 {"error":"an offset reset takes either a position or a shift, not both"}`},
	} {
		require.Equal(t, c[1], s.request(http.MethodPost, "/api/v1/groups/g/reset", c[0]), c[0])
	}
	require.Equal(t, `200 {"name":"g"}`, s.request(http.MethodDelete, "/api/v1/groups/g", ""))
	require.Regexp(t, `^404 `, s.request(http.MethodDelete, "/api/v1/groups/g", ""))
}

func TestMutationsRequireWriteAccessAndValidJSON(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	for _, c := range [][3]string{
		{http.MethodPost, "/api/v1/topics", `{"name":"u"}`},
		{http.MethodDelete, "/api/v1/topics/t", ""},
		{http.MethodPost, "/api/v1/topics/t/messages", `{"value":"v"}`},
		{http.MethodPost, "/api/v1/groups/g/reset", `{"topic":"t","to":"oldest"}`},
		{http.MethodPost, "/api/v1/groups/g/remove-members", `{"disconnected":true}`},
	} {
		require.Equal(t, `403 {"error":"write access denied"}`,
			s.request(c[0], c[1], c[2], "Referer", "read-only-caller"), c[1])
	}
	require.Contains(t, s.request(http.MethodPost, "/api/v1/topics", `{"name":"u"}`, "Content-Type", "text/plain"),
		"415 ")
	require.Contains(t, s.request(http.MethodPost, "/api/v1/topics", `{"nome":"u"}`),
		`400 {"error":"invalid request body: json: unknown field`)
	for body, want := range map[string]string{
		`{"name":"u","name":"v"}`:                 "duplicate object member name",
		`{"name":"u"}{"name":"v"}`:                "after top-level value",
		`{"name":"u","Name":"v"}`:                 "duplicate object member name",
		`{"name":"u","replicationFactor":40000}`:  "replicationFactor: must be .* at most 32767, but is .* 40000",
		`{"name":"u","configs":{"segment.ms":1}}`: "configs.segment.ms: must be a string, but is the JSON number",
		`["u"]`: "request body: must be an object, but is the JSON array",
	} {
		require.Regexp(t, "^400 .*"+want, s.request(http.MethodPost, "/api/v1/topics", body))
	}
	var topics struct{ Total int }
	s.getJSON("/api/v1/topics", &topics)
	require.Equal(t, 1, topics.Total)
}

// requireResponse polls, because a broker can apply a change after the controller's response.
func (s *testConsole) requireResponse(want, method, path, body string) {
	s.Helper()
	require.EventuallyWithT(s, func(c *assert.CollectT) { assert.Contains(c, s.request(method, path, body), want) },
		time.Minute, 10*time.Millisecond)
}

func TestProduceAfterTopicGrowsOrIsCreatedAgain(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	const messages = "/api/v1/topics/t/messages"
	require.Equal(t, `200 {"partition":0,"offset":0}`, s.request(http.MethodPost, messages, `{"value":"v"}`))
	require.Equal(t, `404 {"error":"topic t has no partition 2"}`,
		s.request(http.MethodPost, messages, `{"partition":2}`))
	require.Equal(t, `200 {"partitions":3}`,
		s.request(http.MethodPost, "/api/v1/topics/t/partitions", `{"partitions":3}`))
	require.Regexp(t, `^409 .*INVALID_PARTITIONS.*3`,
		s.request(http.MethodPost, "/api/v1/topics/t/partitions", `{"partitions":2}`))
	s.requireResponse(`"partition":2`, http.MethodGet, "/api/v1/topics/t", "")
	require.Equal(t, `200 {"partition":2,"offset":0}`, s.request(http.MethodPost, messages, `{"partition":2}`))
	require.Equal(t, `200 {"name":"t"}`, s.request(http.MethodDelete, "/api/v1/topics/t", ""))
	s.createTopic("t", 1)
	// The console caches metadata for a few milliseconds.
	s.requireResponse("has no partition 2", http.MethodPost, messages, `{"partition":2}`)
	require.Equal(t, `200 {"partition":0,"offset":0}`, s.request(http.MethodPost, messages, `{"value":"v"}`))
}

func TestMistakenDeletionsAreRejected(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t", Key: []byte{0, 0, 0, 7}, Value: []byte("v")})
	post := func(path, body string) string { return s.request(http.MethodPost, "/api/v1/topics/t/"+path, body) }
	require.Regexp(t, `^400 .*dryRun.* takes check`, post("delete-records?dryRun=true", `{"before":"newest"}`))
	require.Regexp(t, `^400 .*missing field`, post("messages", `{"key":{"base64":"AAAABw=="}}`))
	require.Regexp(t, `^409 .*would delete none`, post("messages", `{"key":"7","value":null}`))
	require.Equal(t, `200 {"partition":0,"offset":1}`, post("messages", `{"key":{"base64":"AAAABw=="},"value":null}`))
	require.Regexp(t, `^200 `, post("messages", `{"key":"7","value":"v"}`))
	require.Regexp(t, `^200 `, post("messages", `{"key":"7","value":null}`))
}

func TestDeleteRecordsKeepsRecordsProducedAfterDryRun(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	const path, plan = "/api/v1/topics/t/delete-records", `"offsets":[{"topic":"t","partition":0,"from":0,"to":2}]`
	require.Equal(t, `200 {`+plan+`,"done":false}`,
		s.request(http.MethodPost, path, `{"before":"newest","dryRun":true}`))
	s.produce(&kgo.Record{Topic: "t"})
	for _, body := range []string{
		`{}`, `{"before":"newest",` + plan + `}`, `{"offsets":[{"topic":"u"}]}`, `{"offsets":[{"topic":"t","to":-1}]}`,
	} {
		require.Regexp(t, `^400 `, s.request(http.MethodPost, path, body), body)
	}
	require.Len(t, s.readAllPages("/api/v1/topics/t/messages?"), 3)
	require.Equal(t, `200 {`+plan+`,"done":true}`, s.request(http.MethodPost, path, `{`+plan+`}`))
	require.Equal(t, []string{"0:2"}, s.readAllPages("/api/v1/topics/t/messages?"))
}

func TestInternalTopicsRejectDestructiveChanges(t *testing.T) {
	s := startConsole(t)
	s.createTopic("__minikafka_locks", 1)
	require.Contains(t, s.request(http.MethodGet, "/api/v1/cluster", ""),
		`"topics":0,"partitions":0,"internalTopics":1,"internalPartitions":1`)
	require.Contains(t, s.request(http.MethodGet, "/api/v1/topics", ""), `"total":0`)
	for _, c := range [][3]string{
		{http.MethodDelete, "", ""},
		{http.MethodPost, "/messages", "{}"},
		{http.MethodPost, "/partitions", `{"partitions":2}`},
		{http.MethodPost, "/delete-records", `{"before":"newest"}`},
		{http.MethodPatch, "/configs", `{"configs":{"retention.ms":"1s"}}`},
		{http.MethodPatch, "/configs", `{"configs":{"cleanup.policy":null}}`},
		{http.MethodPatch, "/configs", `{"configs":{"unclean.leader.election.enable":" TRUE"}}`},
	} {
		require.Regexp(t, `^409 .*is internal`, s.request(c[0], "/api/v1/topics/__minikafka_locks"+c[1], c[2]), c[1])
	}
	require.Regexp(t, `^200 `, s.request(http.MethodPatch, "/api/v1/topics/__minikafka_locks/configs",
		`{"configs":{"retention.ms":"-1","min.insync.replicas":"1"}}`))
	require.Regexp(t, `^409 .*is internal`,
		s.request(http.MethodPost, "/api/v1/topics", `{"name":"__consumer_offsets"}`))
}

func TestChangeConfigsExpandsUnitsAndReportsDefaults(t *testing.T) {
	s := startConsole(t, "log.retention.hours=2")
	s.createTopic("t", 1)
	const topic, broker = "/api/v1/topics/t/configs", "/api/v1/brokers/1/configs"
	require.Equal(t, `200 {"changed":["retention.ms"]}`,
		s.request(http.MethodPatch, topic, `{"configs":{"retention.ms":"1d"}}`))
	s.requireResponse(`{"name":"retention.ms","value":"86400000","source":"DYNAMIC_TOPIC_CONFIG","default":"7200000",`,
		http.MethodGet, topic, "")
	require.Regexp(t, `^409 .*retention.ms`, s.request(http.MethodPatch, topic, `{"configs":{"retention.ms":"-2"}}`))
	require.Regexp(t, `^400 .*such as 500ms`, s.request(http.MethodPatch, topic, `{"configs":{"retention.ms":"soon"}}`))
	require.Regexp(t, `^400 .*not UTF-8`, s.request(http.MethodPatch, topic, "{\"configs\":{\"a\":\"\xe9\"}}"))
	require.Regexp(t, `^200 `, s.request(http.MethodPatch, topic, `{"configs":{"retention.ms":null}}`))
	s.requireResponse(`{"name":"retention.ms","value":"7200000",`, http.MethodGet, topic, "")
	require.Regexp(t, `^400 .*unknown config log.retention.mss`,
		s.request(http.MethodPatch, broker, `{"configs":{"log.retention.mss":"1"}}`))
	require.Regexp(t, `^200 `, s.request(
		http.MethodPatch, "/api/v1/brokers/default/configs", `{"configs":{"message.max.bytes":"2MiB"}}`,
	))
	s.requireResponse(`"value":"2097152","source":"DYNAMIC_DEFAULT_BROKER_CONFIG","default":"1048588",`, http.MethodGet,
		broker, "")
}

func TestReplicationFactorChangeIsThrottledAndOutlastsRequest(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := console.Starter().StartWithSingleController(t, 2,
		"minikafka.balance.rate=1", "replica.fetch.max.bytes=2000",
		"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=2", "group.initial.rebalance.delay.ms=0")
	s := startConsoleForBroker(t, cluster.Node(1).Addr)
	s.createTopic("t", 1)
	for range 100 {
		value := make([]byte, 2000)
		_, _ = rand.Read(value)
		s.produce(&kgo.Record{Topic: "t", Value: value})
	}
	change := func() {
		require.Regexp(t, `^200 .*"done":true`,
			s.request(http.MethodPost, "/api/v1/topics/t/replication", `{"replicationFactor":2}`))
	}
	awaitStatus := func(check func(*balance.Status) bool) {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			status, err := balance.New(s.client).Status(t.Context())
			require.NoError(c, err)
			require.True(c, check(status), "%+v", status)
		}, time.Minute, 100*time.Millisecond)
	}
	change()
	awaitStatus(func(s *balance.Status) bool { return s.Throttled && s.RunningMoves == 1 && s.RateLimit == 1 })

	adm := kadm.NewClient(s.client)
	_, err := adm.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{
		Name:  "minikafka.balance.rate",
		Value: new("50000000"),
	}})
	require.NoError(t, err)
	// The next request may read the rate from either broker.
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		brokers, err := adm.DescribeBrokerConfigs(t.Context(), 1, 2)
		require.NoError(c, err)
		require.Len(c, brokers, 2)
		for _, b := range brokers {
			require.True(c, slices.ContainsFunc(b.Configs, func(config kadm.Config) bool {
				return config.Key == "minikafka.balance.rate" && config.MaybeValue() == "50000000"
			}), "broker %s", b.Name)
		}
	}, time.Minute, 100*time.Millisecond)
	change()
	awaitStatus(func(s *balance.Status) bool { return !s.Throttled && len(s.FactorChanges) == 0 })
	topics, err := adm.ListTopics(t.Context(), "t")
	require.NoError(t, err)
	require.Len(t, topics["t"].Partitions[0].ISR, 2)
}
