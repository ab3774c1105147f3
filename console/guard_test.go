package console_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/console"
)

func startConsoleWithAuthorizer(t *testing.T) *testConsole {
	t.Helper()
	return startConsole(t, withSchemaRegistry, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
}

// send is like request for a line such as "DELETE topics/t".
func (s *testConsole) send(line, body string, header ...string) string {
	s.Helper()
	method, path, _ := strings.Cut(line, " ")
	return s.request(method, "/api/v1/"+path, body, header...)
}

func (s *testConsole) mustSend(line, body string) {
	s.Helper()
	require.Regexp(s, "^200 ", s.send(line, body), line)
}

func (s *testConsole) commit(group, topic string, offset int64) {
	s.Helper()
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, offset, -1)
	require.NoError(s, kadm.NewClient(s.client).CommitAllOffsets(s.Context(), group, offsets))
}

// beginTransaction produces one record in a new transaction.
func (s *testConsole) beginTransaction(producer *kgo.Client, topic string) {
	s.Helper()
	require.NoError(s, producer.BeginTransaction())
	require.NoError(s, producer.ProduceSync(s.Context(), &kgo.Record{Topic: topic}).FirstErr())
}

func aclBody(permission, topic string) string {
	return fmt.Sprintf(`{"principal":"User:bob","permissionType":%q,"operation":"read","resourceType":"topic",`+
		`"resourceName":%q}`, permission, topic)
}

func TestGuardedEndpointsRefuseTheirEffects(t *testing.T) {
	t.Parallel()
	cluster := console.Starter().StartWithSingleController(t, 2, withSchemaRegistry, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"offsets.topic.replication.factor=2", "transaction.state.log.replication.factor=2")
	s := startConsoleForBroker(t, cluster.Node(1).Addr)
	s.createTopicOn("t", 1, 2)
	s.createTopicOn("single", 2)
	s.createTopic("table", 1, "cleanup.policy=compact")
	s.produce(&kgo.Record{Topic: "table", Key: []byte("1"), Value: []byte("v")})
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	s.commit("g", "t", 1)
	s.beginTransaction(s.newKafkaClient(kgo.TransactionalID("x")), "t")
	s.mustSend("POST acls", aclBody("allow", "*"))
	s.mustSend("POST acls", aclBody("deny", "t"))
	s.mustSend("POST users", `{"name":"bob","password":"secret"}`)
	s.mustSend("POST schemas/s/versions", `{"schema":"\"int\""}`)
	for id := 1; id <= 2; id++ { // A broker that has the user has also applied the ACLs.
		require.Eventually(t, func() bool {
			resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(t.Context(), s.client.Broker(id))
			return err == nil && len(resp.Results) == 1
		}, time.Minute, 10*time.Millisecond)
	}

	type request struct{ path, body string }
	requests := map[string]request{
		"DELETE /api/v1/topics/{topic}":              {"topics/t", ""},
		"POST /api/v1/topics/{topic}/delete-records": {"topics/t/delete-records", `{"before":"newest"}`},
		"PATCH /api/v1/topics/{topic}/configs":       {"topics/t/configs", `{"configs":{"retention.ms":"30"}}`},
		"PATCH /api/v1/brokers/{broker}/configs": {
			"brokers/default/configs", `{"configs":{"log.retention.ms":"30"}}`,
		},
		"POST /api/v1/topics/{topic}/replication": {"topics/t/replication", `{"replicationFactor":1}`},
		"POST /api/v1/topics/{topic}/partitions":  {"topics/table/partitions", `{"partitions":2}`},
		"POST /api/v1/topics/{topic}/generate":    {"topics/table/generate", `{"keyField":"id"}`},
		"POST /api/v1/topics/{topic}/messages":    {"topics/t/messages", `{"source":{"topic":"t","offset":2}}`},
		"POST /api/v1/topics/{topic}/redrive":     {"topics/table/redrive", `{"topic":"single"}`},
		"POST /api/v1/transactions/abort":         {"transactions/abort", `{"transactionalId":"x"}`},
		"POST /api/v1/transactions/hanging/abort": {"transactions/hanging/abort", `{"topic":"t","startOffset":2}`},
		"POST /api/v1/groups/{group}/reset":       {"groups/g/reset", `{"to":"newest"}`},
		"DELETE /api/v1/groups/{group}":           {"groups/g", ""},
		"DELETE /api/v1/schemas/{subject}":        {"schemas/s", ""},
		"DELETE /api/v1/users/{user}":             {"users/bob", ""},
		"DELETE /api/v1/acls":                     {"acls", aclBody("deny", "t")},
		"POST /api/v1/delete-topics":              {"delete-topics", `{"pattern":"t","names":["t"]}`},
		"POST /api/v1/delete-groups":              {"delete-groups", `{"pattern":"g","names":["g"]}`},
		"POST /api/v1/elections":                  {"elections", `{"topic":"single","unclean":true}`},
	}
	declared := console.DeclaredEffects()
	require.ElementsMatch(t, slices.Collect(maps.Keys(declared)), slices.Collect(maps.Keys(requests)),
		"each guarded endpoint needs a request that has effects")
	requireRefusal := func(pattern string) {
		method, _, _ := strings.Cut(pattern, " ")
		r := requests[pattern]
		// The second request would find no effects if the first had been applied.
		for _, c := range [][2]string{{"check", "200"}, {"ask", "409"}, {"check", "200"}} {
			status, text, _ := strings.Cut(s.send(method+" "+r.path+"?"+c[0]+"=true", r.body), " ")
			require.Equal(t, c[1], status, "%s: %s", pattern, text)
			var resp struct{ Effects admin.Effects }
			require.NoError(t, json.Unmarshal([]byte(text), &resp))
			require.NotEmpty(t, resp.Effects, "%s: %s", pattern, text)
			for _, e := range resp.Effects {
				require.Contains(t, declared[pattern], e.Kind, pattern)
			}
		}
	}
	const election = "POST /api/v1/elections"
	for pattern := range declared {
		if pattern != election {
			requireRefusal(pattern)
		}
	}

	cluster.StopNode(2)
	s.requireResponse(`"leader":-1`, http.MethodGet, "/api/v1/topics/single", "")
	requireRefusal(election)
	require.Regexp(t, "^409 .*single-0 is now offline too",
		s.send("POST elections", `{"topic":"single","unclean":true,"offline":[]}`))
}

// createTopicOn creates a topic with one partition on the given brokers.
func (s *testConsole) createTopicOn(topic string, brokers ...int32) {
	s.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: brokers}},
	}}
	resp, err := req.RequestWith(s.Context(), s.client)
	require.NoError(s, err)
	require.Zero(s, resp.Topics[0].ErrorCode)
}

func TestScriptNeedsConsentOnlyForSideEffects(t *testing.T) {
	t.Parallel()
	s := startConsoleWithAuthorizer(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"})
	s.mustSend("POST acls", aclBody("allow", "*"))
	s.mustSend("POST acls", aclBody("deny", "t"))
	s.commit("minikafka.lock.nightly", "t", 1)
	for _, c := range [][4]string{
		{"DELETE groups/minikafka.lock.nightly", "", "allowDataLoss", "allowWiderAccess"},
		{"PATCH topics/t/configs", `{"configs":{"retention.ms":"30"}}`, "allowDataLoss", "allowWiderAccess"},
		{"DELETE acls", aclBody("deny", "t"), "allowWiderAccess", "allowDataLoss"},
	} {
		line, body, needed, other := c[0], c[1], c[2], c[3]
		require.Regexp(t, "^409 .*requires the query parameter "+needed+"=true", s.send(line+"?"+other+"=true", body))
		s.mustSend(line+"?"+needed+"=true", body)
	}
	s.mustSend("DELETE topics/t", "")
}

func TestRoutineChangesNeedNoConsent(t *testing.T) {
	t.Parallel()
	s := startConsoleWithAuthorizer(t)
	s.createTopic("t", 1)
	s.createTopic("empty", 1)
	s.produce(&kgo.Record{Topic: "t"})
	s.commit("g", "t", 1)
	s.mustSend("POST acls", aclBody("allow", "t"))
	require.Equal(t, `200 {"effects":[]}`, s.send("POST topics?check=true", `{"name":"new"}`))
	for _, c := range [][2]string{
		{"POST topics", `{"name":"new"}`},
		{"PATCH topics/t/configs", `{"configs":{"retention.ms":"30d"}}`},
		{"PATCH topics/t/configs", `{"configs":{"retention.ms":null}}`},
		{"PATCH topics/empty/configs", `{"configs":{"retention.ms":"1h"}}`},
		{"PATCH brokers/default/configs", `{"configs":{"log.retention.ms":"30d"}}`},
		{"POST topics/empty/delete-records", `{"before":"newest"}`},
		{"DELETE topics/empty", ""},
		{"POST groups/g/reset", `{"to":"oldest"}`},
		{"POST elections", `{}`},
		{"POST topics/t/partitions", `{"partitions":2}`},
		{"DELETE acls", aclBody("allow", "t")},
	} {
		s.mustSend(c[0]+"?ask=true", c[1])
	}
}

func TestRepeatedWriteIsAppliedOnce(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	const produce, header = "POST topics/t/messages", "Idempotency-Key"
	require.Regexp(t, "^404 ", s.send(produce, `{}`, header, "a"))
	s.createTopic("t", 1)
	s.requireResponse(`"name":"t"`, http.MethodGet, "/api/v1/topics/t", "") // The console caches metadata briefly.
	for _, c := range [][2]string{{"a", "0"}, {"a", "0"}, {"b", "1"}, {"a", "0"}, {"", "2"}, {"", "3"}} {
		require.Equal(t, `200 {"partition":0,"offset":`+c[1]+`}`, s.send(produce, `{}`, header, c[0]))
	}
	for range 2 {
		require.Equal(t, `200 {"name":"t"}`, s.send("DELETE topics/t", "", header, "c"))
	}
}

func TestCreateACLRejectsRulesThatDoNothing(t *testing.T) {
	t.Parallel()
	s := startConsoleWithAuthorizer(t)
	require.Regexp(t, "^400 .*ends with a space", s.send("POST acls", aclBody("deny", "orders ")))
	require.Regexp(t, "^400 .*is a super user",
		s.send("POST acls", strings.Replace(aclBody("deny", "orders"), "bob", "ANONYMOUS", 1)))
	require.Contains(t, s.send("GET acls", ""), `"total":0`)

	mistyped := kadm.NewACLs().Topics("orders ").Deny("User:bob").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := kadm.NewClient(s.client).CreateACLs(t.Context(), mistyped)
	require.NoError(t, err)
	s.mustSend("DELETE acls", aclBody("deny", "orders "))
}
