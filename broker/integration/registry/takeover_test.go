package registry

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/broker/brokerregistry"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// node is a single broker that a test restarts with other properties.
type node struct {
	*testcluster.Broker
	client
	t     *testing.T
	dir   string
	kafka *kgo.Client
}

func startNode(t *testing.T, properties ...string) *node {
	t.Parallel()
	n := &node{t: t, dir: t.TempDir()}
	n.start(properties...)
	return n
}

func (n *node) start(properties ...string) {
	n.Broker = starter().StartIn(n.t, n.dir, append(properties, "log.cleaner.backoff.ms=20")...)
	n.client, n.kafka = newClient(n.t, n.Broker), newKafkaClient(n.t, n.Addr, kgo.ProducerLinger(0))
}

func (n *node) stop() {
	n.kafka.Close()
	require.NoError(n.t, n.Stop(context.Background()))
}

func (n *node) restart(properties ...string) {
	n.stop()
	n.start(properties...)
}

// produce appends a record to the registry's topic. An empty value is a tombstone.
func (n *node) produce(key, value string) error {
	r := &kgo.Record{Topic: topics.Schemas, Key: []byte(key)}
	if value != "" {
		r.Value = []byte(value)
	}
	return n.kafka.ProduceSync(n.t.Context(), r).FirstErr()
}

// seed appends pairs of a key and a value.
func (n *node) seed(pairs ...string) {
	for i := 0; i < len(pairs); i += 2 {
		require.NoError(n.t, n.produce(pairs[i], pairs[i+1]))
	}
}

// readLog returns the records of the registry's topic as "key=value".
func (n *node) readLog() (records []string) {
	ends, err := kadm.NewClient(n.kafka).ListEndOffsets(n.t.Context(), topics.Schemas)
	require.NoError(n.t, err)
	consumer := newKafkaClient(n.t, n.Addr, kgo.ConsumeTopics(topics.Schemas))
	defer consumer.Close()
	for next := int64(0); next < ends[topics.Schemas][0].Offset; {
		for _, r := range consumer.PollFetches(n.t.Context()).Records() {
			records, next = append(records, string(r.Key)+"="+string(r.Value)), r.Offset+1
		}
	}
	return records
}

// compact waits until the log has no tombstone and no record that contains gone. The registry must be enabled.
func (n *node) compact(gone string) {
	require.NoError(n.t,
		setTopicConfigs(n.t, n.kafka, "segment.ms=1", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0"))
	eventually(n.t, func(c *assert.CollectT) {
		n.ok("PUT /mode/roll", `{"mode":"READWRITE"}`)
		for _, r := range n.readLog() {
			isClaim := strings.Contains(r, "minikafka.claim") // Its random topic ID can contain any text.
			remains := !isClaim && strings.Contains(r, gone)
			assert.False(c, strings.HasSuffix(r, "=") || remains, r)
		}
	})
}

func schemaKey(subject string, version int) string {
	return fmt.Sprintf(`{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, subject, version)
}

func schemaValue(subject string, version, id int, schema string, members ...string) string {
	return request(schema, append(members, fmt.Sprintf(`"subject":%q,"version":%d,"id":%d`, subject, version, id))...)
}

func TestDisabledRegistryOpensNoPortAndLeavesTheTopicOrdinary(t *testing.T) {
	t.Parallel()
	properties := config.DevDefaults(t.TempDir())
	properties["listeners"] = "PLAINTEXT://127.0.0.1:0"
	delete(properties, "advertised.listeners")
	values, _, err := config.Load(config.Sources{Defaults: properties})
	require.NoError(t, err)
	var ports atomic.Int32
	listen := func(network, address string) (net.Listener, error) {
		ports.Add(1)
		return net.Listen(network, address)
	}
	b, err := broker.New(broker.Options{Config: values, Listen: listen, SchemaRegistry: brokerregistry.New})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	defer func() { require.NoError(t, b.Stop(context.Background())) }()
	require.EqualValues(t, 1, ports.Load())
	require.Empty(t, b.SchemaRegistryURL())

	kafka := newKafkaClient(t, b.Endpoints()[0].Address(), kgo.AllowAutoTopicCreation())
	require.Contains(t, overKafka(t, kafka).try("POST /subjects/s/versions", numbered(1)).body,
		registryspec.ErrDisabled.Error())
	admin := kadm.NewClient(kafka)
	listed, err := admin.ListTopicsWithInternal(t.Context())
	require.NoError(t, err)
	require.Empty(t, listed)

	require.NoError(t, kafka.ProduceSync(t.Context(), &kgo.Record{Topic: topics.Schemas}).FirstErr())
	require.False(t, describeTopic(t, b.Endpoints()[0].Address()).IsInternal)
	require.NoError(t, setTopicConfigs(t, kafka, "cleanup.policy=compact"))
	require.NoError(t, setTopicConfigs(t, kafka, "cleanup.policy=delete"))
	_, err = admin.DeleteTopic(t.Context(), topics.Schemas)
	require.NoError(t, err)
}

func TestOnlyAValidChangeCreatesTheTopic(t *testing.T) {
	n := startNode(t, enabled)
	n.expect("GET /subjects", "", `[]`)
	n.fails(40403, "GET /schemas/ids/1", "")
	n.fails(42201, "POST /subjects/s/versions", request(`"none"`))
	n.fails(40401, "DELETE /subjects/s", "")
	n.ok("POST /compatibility/subjects/s/versions", numbered(1))
	n.ok("DELETE /config", "")
	creating := newKafkaClient(t, n.Addr, kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(1))
	require.Error(t, creating.ProduceSync(t.Context(), &kgo.Record{Topic: topics.Schemas}).FirstErr())
	require.Equal(t, kerr.UnknownTopicOrPartition.Code, describeTopic(t, n.Addr).ErrorCode)

	n.register("s", numbered(1))
	require.False(t, describeTopic(t, n.Addr).IsInternal, "MirrorMaker skips internal topics")
	require.Contains(t, n.readLog(), schemaKey("s", 1)+`={"subject":"s","version":1,"id":1,"schema":`+
		quote(record("R1"))+`,"deleted":false}`)
	admin := kadm.NewClient(n.kafka)
	_, err := admin.DeleteTopic(t.Context(), topics.Schemas)
	require.ErrorIs(t, err, kerr.PolicyViolation)
	grown, err := admin.CreatePartitions(t.Context(), 1, topics.Schemas)
	require.NoError(t, err)
	require.ErrorIs(t, grown[topics.Schemas].Err, kerr.PolicyViolation)
	require.ErrorIs(t, setTopicConfigs(t, n.kafka, "cleanup.policy=compact,delete"), kerr.PolicyViolation)
	require.NoError(t, setTopicConfigs(t, n.kafka, "segment.ms=60000"))
	require.ErrorIs(t, n.produce("k", "v"), kerr.PolicyViolation)
	n.restart(enabled)
	require.ErrorIs(t, n.produce("k", "v"), kerr.PolicyViolation)
}

func TestTakeoverKeepsIDsAndTextAndDeletesEveryKeyForm(t *testing.T) {
	n := startNode(t)
	n.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	spaced := `{ "name": "Old", "type": "record", "fields": [] }`
	n.seed(
		`{"keytype":"SCHEMA","subject":"doomed","version":1,"magic":1,"seq":0,"node":2}`,
		schemaValue("doomed", 1, 40, record("Secret")),
		`{"subject":"doomed","version":1,"magic":0,"keytype":"SCHEMA"}`, schemaValue("doomed", 1, 40, record("Secret")),
		`{"keytype":"NOOP","magic":0}`, "",
		schemaKey("kept", 3), schemaValue("kept", 3, 7, spaced, `"future":{"x":1}`, `"ts":5`),
		// A write of Redpanda that has lost a race.
		`{"keytype":"SCHEMA","subject":"loser","version":1,"magic":1,"seq":3,"node":1}`,
		schemaValue("loser", 1, 7, record("Loser")),
		schemaKey("broken", 1), schemaValue("broken", 1, 8, `{"type":"unknown"}`),
		schemaKey("soft", 1), schemaValue("soft", 1, 9, record("Soft")),
		`{"keytype":"DELETE_SUBJECT","subject":"soft","magic":0}`, `{"subject":"soft","version":1}`,
		schemaKey("unversioned", 1), schemaValue("unversioned", 1, 9, record("Soft")),
		`{"keytype":"DELETE_SUBJECT","subject":"unversioned","magic":0,"seq":9,"node":0}`, `{"subject":"unversioned"}`,
		schemaKey("cleared", 1), schemaValue("cleared", 1, 10, record("Secret2"), `"deleted":true`),
		`{"keytype":"CLEAR_SUBJECT","subject":"cleared","magic":0}`, `{"subject":"cleared"}`,
		// The other registry has deleted only one of two forms.
		`{"magic":1,"keytype":"SCHEMA","subject":":.x:half","version":1}`,
		schemaValue(":.x:half", 1, 5, record("Secret3")),
		schemaKey(":.x:half", 1), "",
		`{"keytype":"CONFIG","subject":null,"magic":0}`, `{"compatibilityLevel":"FULL","future":1}`,
		`{"keytype":"EXPORTER","name":"e","magic":0}`, `{}`,
	)
	n.restart(enabled)
	require.ErrorIs(t, n.produce("k", "v"), kerr.PolicyViolation)
	check := func() {
		require.Equal(t, spaced, n.ok("GET /schemas/ids/7/schema", ""))
		require.Equal(t, record("Soft"), n.ok("GET /schemas/ids/9/schema", ""))
		n.fails(40403, "GET /schemas/ids/10", "")
		n.fails(40403, "GET /schemas/ids/5?subject=:.x:", "")
		n.expect("GET /config", "", `{"compatibilityLevel":"FULL","future":1}`)
		require.Equal(t, 8, n.register("broken", request(`{"type":"unknown"}`)), "producers continue")
	}
	check()
	n.expect("GET /subjects", "", `["broken","doomed","kept"]`)
	require.Equal(t, 7, n.register("kept", request(record("Old"))))
	require.Len(t, n.readLog(), 16, "the registry has written without a change")
	require.Equal(t, 7, n.register("other", request(record("Old"))))

	n.purge("doomed")
	n.ok("DELETE /subjects/kept/versions/3", "")
	n.compact("Secret")
	require.Contains(t, strings.Join(n.readLog(), "\n"), `"deleted":true,"future":{"x":1}}`)
	n.stop()
	// The IDs must also follow from the log alone, as they do in a copy.
	n.start()
	forgetIssuedIDs(t, n.kafka)
	n.restart(enabled)
	check()
	n.fails(40403, "GET /schemas/ids/40", "")
	n.fails(40401, "GET /subjects/doomed/versions?deleted=true", "")
	require.Equal(t, 41, n.register("new", numbered(1)))
	require.Equal(t, 6, n.register(":.x:new", numbered(1)))
	configs, err := kadm.NewClient(n.kafka).DescribeTopicConfigs(t.Context(), topics.Schemas)
	require.NoError(t, err)
	for _, c := range configs[0].Configs {
		if c.Key == "flush.messages" { // The topic's own value also holds if the brokers stop flushing.
			require.Equal(t, "1", c.MaybeValue())
			require.Equal(t, kmsg.ConfigSourceDynamicTopicConfig, c.Source)
		}
	}
}

func forgetIssuedIDs(t *testing.T, c *kgo.Client) {
	resp, err := kadm.NewClient(c).AlterBrokerConfigs(t.Context(),
		[]kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: config.SchemaRegistryIDsKey}})
	require.NoError(t, err)
	require.NoError(t, resp[0].Err)
}

func TestRegistryFollowsAnotherOneUntilThatStops(t *testing.T) {
	n := startNode(t, enabled)
	n.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	joined := make(chan struct{}, 1)
	other := newKafkaClient(t, n.Addr, kgo.ConsumerGroup("schema-registry"), kgo.ConsumeTopics(topics.Schemas),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined <- struct{}{} }))
	<-joined
	for id := 1; id <= 2; id++ {
		n.seed(schemaKey("s", id), schemaValue("s", id, id, record(fmt.Sprint("R", id))))
		require.Equal(t, id, n.register("s", numbered(id)))
	}
	require.Contains(t, n.fails(42205, "POST /subjects/t/versions", numbered(3)), "group schema-registry")
	n.expect("GET /mode", "", `{"mode":"READONLY"}`)
	eventually(t, func(c *assert.CollectT) {
		assert.Contains(c, registryProblems(t, n.kafka)[health.RegistryDegraded], "another registry")
	})
	other.Close()
	require.Equal(t, 3, n.register("t", numbered(3)))
	require.ErrorIs(t, n.produce("k", "v"), kerr.PolicyViolation)
	eventually(t, func(c *assert.CollectT) { assert.Empty(c, registryProblems(t, n.kafka)) })
}

func TestUnsuitableTopicIsReadOnlyUntilRepaired(t *testing.T) {
	n := startNode(t, enabled)
	n.CreateTopic(topics.Schemas, 2, "cleanup.policy=compact")
	require.Contains(t, n.fails(42205, "POST /subjects/s/versions", numbered(1)), "2 partitions")
	_, err := kadm.NewClient(n.kafka).DeleteTopic(t.Context(), topics.Schemas)
	require.NoError(t, err)

	n.CreateTopic(topics.Schemas, 1)
	require.Contains(t, n.fails(42205, "POST /subjects/s/versions", numbered(1)), "cleanup.policy")
	n.seed(schemaKey("s", 1), schemaValue("s", 1, 1, record("R1")), schemaKey("s", 2), `{"id":2,"schema":`)
	require.NoError(t, setTopicConfigs(t, n.kafka, "cleanup.policy=compact"))
	n.ok("GET /schemas/ids/1", "")
	for _, r := range []response{n.try("POST /subjects/t/versions", numbered(3)), n.try("GET /schemas/ids/2", "")} {
		require.Equal(t, 50001, r.code(), r.body)
		require.Contains(t, r.body, "offset 1")
	}
	require.Equal(t, 50001, n.try("GET /subjects/s/versions/2", "").code())
	n.seed(schemaKey("s", 2), schemaValue("s", 2, 2, record("R2")))
	require.Equal(t, 3, n.register("t", numbered(3)))
}

func TestIDsAreNotReusedAfterTheTopicIsDeleted(t *testing.T) {
	n := startNode(t, enabled)
	n.register("s", numbered(1))
	require.Equal(t, 2, n.register("t", numbered(2)))
	n.restart()
	_, err := kadm.NewClient(n.kafka).DeleteTopic(t.Context(), topics.Schemas)
	require.NoError(t, err)
	// The legacy API replaces all configs that its caller can see.
	replaced, err := kadm.NewClient(n.kafka).AlterBrokerConfigsState(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, replaced[0].Err)
	n.restart(enabled)
	require.Equal(t, 50001, n.try("GET /schemas/ids/2", "").code())
	require.Equal(t, 3, n.register("s", numbered(3)))
	require.Equal(t, 3, n.register(":.new:s", numbered(3)))
	n.restart(enabled)
	require.Equal(t, 4, n.register("t", numbered(4)), "a restart skips no ID")
}

// loseTopic deletes the registry's topic.
func (n *node) loseTopic() {
	n.restart()
	_, err := kadm.NewClient(n.kafka).DeleteTopic(n.t.Context(), topics.Schemas)
	require.NoError(n.t, err)
	n.restart(enabled)
}

// awaitProblem waits until the registry is degraded with a message that contains text, or healthy if text is empty.
func (n *node) awaitProblem(text string) {
	eventually(n.t, func(c *assert.CollectT) {
		problems := registryProblems(n.t, n.kafka)
		assert.Equal(c, text == "", len(problems) == 0, problems)
		assert.Contains(c, problems[health.RegistryDegraded], text)
	})
}

func TestLossIsReportedUntilTheSchemasAreImportedOrItIsAccepted(t *testing.T) {
	testtier.Require(t, testtier.CI)
	n := startNode(t, enabled)
	n.register("a", numbered(1))
	n.register("b", numbered(2))
	n.loseTopic()
	n.awaitProblem("lost schemas")
	for _, path := range []string{"/subjects", "/schemas", "/subjects/a/versions/1", "/schemas/ids/1"} {
		r := n.try("GET "+path, "")
		require.Equal(t, 50001, r.code(), path)
		require.Contains(t, r.body, "restore _schemas")
	}
	n.expect("GET /subjects?deleted=true", "", `[]`)
	n.fails(40401, "POST /subjects/a", numbered(1))

	require.Equal(t, 3, n.register("c", numbered(3)))
	n.ok("DELETE /subjects/c", "")
	n.fails(40401, "GET /subjects/c/versions", "")
	n.restart(enabled)
	n.awaitProblem("lost schemas")
	n.ok("PUT /mode?force=true", `{"mode":"IMPORT"}`)
	n.register("b", request(record("R2"), `"id":2`))
	require.Equal(t, 50001, n.try("GET /subjects/a/versions", "").code())
	n.register("a", request(record("R1"), `"id":1`))
	n.fails(40401, "GET /subjects/none/versions", "")
	n.awaitProblem("")

	n.loseTopic()
	n.awaitProblem("lost schemas")
	n.ok("POST /minikafka/accept-loss", "")
	n.restart(enabled)
	n.expect("GET /subjects", "", `[]`)
	n.awaitProblem("")
	require.Equal(t, 50001, n.try("GET /schemas/ids/3", "").code())
	require.Equal(t, 4, n.register("d", numbered(4)))
}

func TestImportGivesADeletedIDOnlyToItsSchema(t *testing.T) {
	n := startNode(t, enabled)
	for id := 1; id <= 2; id++ {
		n.register(fmt.Sprint(":.x:s", id), numbered(id))
		n.purge(fmt.Sprint(":.x:s", id))
	}
	n.compact("R1")
	n.restart(enabled)
	n.ok("PUT /mode", `{"mode":"IMPORT"}`)
	other := request(`"int"`, `"id":1`)
	require.Contains(t, n.fails(42205, "POST /subjects/:.x:t/versions", other), "permanently deleted")
	n.register("t", other)
	n.register(":.x:t", request(`{ "name": "R2", "type": "record", "fields": [] }`, `"id":2`))
	n.ok("POST /subjects/:.x:u/versions?force=true", other)
}

func TestSeveralSchemasUnderOneIDAreReported(t *testing.T) {
	n := startNode(t)
	n.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	n.seed(schemaKey("a", 1), schemaValue("a", 1, 1, `"string"`), schemaKey("b", 1), schemaValue("b", 1, 1, `"bytes"`))
	n.restart(enabled)
	n.awaitProblem("several schemas under the ID 1")
	n.ok("DELETE /subjects/a", "")
	require.Equal(t, `"string"`, n.ok("GET /schemas/ids/1/schema", ""))
	n.purge("b")
	n.awaitProblem("")
}

func TestTakeoverRecordsIDsWithoutAChange(t *testing.T) {
	n := startNode(t)
	n.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	n.seed(schemaKey("s", 1), schemaValue("s", 1, 500, record("R1")))
	n.restart(enabled)
	eventually(t, func(c *assert.CollectT) {
		configs, err := kclient.DescribeResource(t.Context(), n.kafka, kclient.ConfigQuery{
			Resource: kclient.DefaultBrokerResource(), Keys: []string{config.SchemaRegistryIDsKey},
		})
		assert.NoError(c, err)
		assert.Contains(c, configs.Values()[config.SchemaRegistryIDsKey], `"highestId":500`)
	})
	configs, err := kclient.DescribeResource(t.Context(), n.kafka,
		kclient.ConfigQuery{Resource: kclient.DefaultBrokerResource()})
	require.NoError(t, err)
	require.NotContains(t, configs.Values(), config.SchemaRegistryIDsKey)
}

func TestStrictRegistryNeverSkipsCorruptRecord(t *testing.T) {
	testtier.Require(t, testtier.CI) // The requests wait for their timeouts.
	n := startNode(t, enabled)
	require.Equal(t, 1, n.register("s", numbered(1)))
	n.register("t", numbered(2))
	require.NoError(t, setTopicConfigs(t, n.kafka, "segment.ms=1"))
	time.Sleep(2 * time.Millisecond) // The next timestamp must exceed segment.ms.
	n.register("u", numbered(3))
	n.stop()
	path := filepath.Join(n.dir, topics.Schemas+"-0", "00000000000000000000.log")
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(data), "R1", "R9", 1)), 0o600))

	n.start(enabled, "minikafka.sole.replica.strict.enable=true")
	responses := make(chan response)
	requests := []string{"GET /subjects", "GET /schemas/ids/1", "POST /subjects/v/versions"}
	for _, request := range requests {
		go func() { responses <- n.try(request, numbered(4)) }()
	}
	for range requests {
		r := <-responses
		require.GreaterOrEqual(t, r.status, http.StatusInternalServerError, r.body)
	}
	eventually(t, func(c *assert.CollectT) {
		assert.Contains(c, registryProblems(t, n.kafka), health.RegistryUnavailable)
	})
}

func TestResetDeletesSubjectsButNotIDs(t *testing.T) {
	n := startNode(t, enabled, "minikafka.http.listeners=127.0.0.1:0", "minikafka.http.test.api.enable=true")
	api := client{t: t, url: "http://" + n.HTTPAddress(), http: n.http}
	n.register("s", numbered(1))
	n.ok("PUT /config/s", `{"compatibility":"NONE"}`)
	n.register("s", numbered(2))
	n.ok("PUT /mode", `{"mode":"READONLY"}`)
	require.Contains(t, api.ok("GET /metrics", ""), `minikafka_schema_registry_requests_total{status="2xx"} 4`)
	require.Contains(t, api.ok("GET /metrics", ""), "minikafka_schema_registry_versions 2")

	require.Equal(t, response{status: http.StatusNoContent}, api.try("POST /reset", ""))
	n.expect("GET /subjects", "", `[]`)
	n.ok("GET /schemas/ids/2", "")
	n.fails(40408, "GET /config/s", "")
	require.Equal(t, 1, n.register("s", numbered(1)))
	require.Equal(t, 3, n.register("other", numbered(3)))
}
