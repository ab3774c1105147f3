package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/console"
	"minikafka/internal/diagnosis/explain"
	"minikafka/records/recordwriter"
)

// awaitDiagnostics polls the diagnostics of the resource at path until they contain all substrings.
func (s *testConsole) awaitDiagnostics(path string, substrings ...string) {
	s.Helper()
	var last string
	seen := assert.Eventually(s, func() bool {
		var found explain.Summary
		s.getJSON(path+"/diagnostics", &found)
		last = fmt.Sprintf("%s\nfindings: %q", found, found.Findings)
		for _, w := range substrings {
			if !strings.Contains(last, w) {
				return false
			}
		}
		return true
	}, 20*time.Second, 10*time.Millisecond)
	require.True(s, seen, "%s: expected %q in diagnostics, got %s", path, substrings, last)
}

func TestDiagnosticsReportProducerOfOpenTransaction(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.awaitDiagnostics("/api/v1/topics/t", "[]")
	s.produce(&kgo.Record{Topic: "t"})
	p := s.newKafkaClient(kgo.TransactionalID("payments-3"))
	require.NoError(t, p.BeginTransaction())
	require.NoError(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	s.awaitDiagnostics("/api/v1/topics/t",
		"t-0: consumers with isolation.level=read_committed are blocked at offset 1, 1 behind the high watermark",
		"payments-3", "transaction.timeout.ms")
	require.NoError(t, p.EndTransaction(t.Context(), kgo.TryCommit))
	s.awaitDiagnostics("/api/v1/topics/t", "[]")
}

func TestDiagnosticsReportMemberBlockingRebalance(t *testing.T) {
	for name, protocol := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		t.Run(name, func(t *testing.T) {
			s := startConsole(
				t, "group.consumer.heartbeat.interval.ms=100", "group.consumer.min.heartbeat.interval.ms=100",
			)
			s.createTopic("t", 2)
			s.produce(&kgo.Record{Topic: "t"})
			member := func(id string) *kgo.Client {
				return s.newKafkaClient(
					append([]kgo.Opt{kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ClientID(id),
						kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(100 * time.Millisecond)}, protocol...)...)
			}
			slow := member("slow")
			// The consumer now blocks rebalances, as if it were processing the record slowly.
			require.NoError(t, slow.PollFetches(t.Context()).Err())
			member("waiting")
			s.awaitDiagnostics("/api/v1/groups/g", "slow on 127.0.0.1", "max.poll.interval.ms")
			slow.AllowRebalance()
			s.awaitDiagnostics("/api/v1/groups/g", "g  behind")
		})
	}
}

func TestDiagnosticsReportEmptyGroupAndOutOfRangeOffset(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	admin := kadm.NewClient(s.client)
	require.NoError(t, admin.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"t": {0: {
		Topic:       "t",
		At:          1,
		LeaderEpoch: -1,
	}}}))
	s.awaitDiagnostics("/api/v1/groups/g", "up to 2 records wait", "no members")
	_, err := admin.DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: 2}}})
	require.NoError(t, err)
	s.awaitDiagnostics("/api/v1/groups/g", "t-0: committed offset 1 is out of range", "log start offset is 2",
		"auto.offset.reset")
}

func TestDiagnosticsReportOfflineBroker(t *testing.T) {
	t.Parallel()
	nodes := console.Starter().StartWithSingleController(t, 2)
	s := startConsoleForBroker(t, nodes.Node(1).Addr)
	s.createTopic("unreplicated", 2) // Each broker hosts one partition.
	two := "2"
	_, err := kadm.NewClient(s.client).CreateTopic(
		t.Context(), 1, 2, map[string]*string{"min.insync.replicas": &two}, "replicated",
	)
	require.NoError(t, err)
	s.awaitDiagnostics("/api/v1/topics/replicated", "[]")
	nodes.KillNode(2)
	s.awaitDiagnostics("/api/v1/topics/unreplicated", "has no leader", "Offline brokers: 2", "Restart broker 2")
	var statuses []int
	for _, partition := range []string{"0", "1"} {
		status, _ := s.get("/api/v1/topics/unreplicated/messages?partition=" + partition)
		statuses = append(statuses, status)
	}
	require.Contains(t, statuses, http.StatusServiceUnavailable, "an offline partition must not look empty")
	s.awaitDiagnostics("/api/v1/topics/replicated", "replicated-0 rejects produce requests with acks=all",
		"min.insync.replicas is 2. Out-of-sync replicas: 2")
}

func TestSampleStatesFactsAndProduceWarnsBeforeCausingThem(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("orders", 4)
	s.requireResponse("200", "POST", "/api/v1/schemas/orders-value/versions", fmt.Sprintf(`{"schema":%q}`, orderSchema))
	keys := strings.Fields("a b c d e f g h")
	for _, key := range keys {
		partition := int32(recordwriter.CRC32Partition([]byte(key), 4))
		s.produce(&kgo.Record{Topic: "orders", Partition: partition, Key: []byte(key), Value: []byte(encodedOrder)})
	}
	const sample, messages = "/api/v1/topics/orders/sample", "/api/v1/topics/orders/messages"
	require.Contains(t, s.request("GET", sample, ""), `"items":[]`)

	// A sample omits what it cannot read in time, so these requests are repeated on a busy host.
	s.requireResponse("but the subject orders-value exists", "POST", messages, `{"value":"tea","warn":true}`)
	s.requireResponse("(CRC-32)", "POST", messages, `{"key":"a","value":null,"warn":true}`)
	for _, key := range keys {
		s.requireResponse("200", "POST", messages, fmt.Sprintf(`{"key":%q,"value":"tea"}`, key))
	}
	s.requireResponse("Keys in more than one partition", "GET", sample, "")
	s.requireResponse("Values without a schema ID", "GET", sample, "")
	require.Contains(t, s.request("GET", "/api/v1/topics/missing/sample", ""), "404")
}
