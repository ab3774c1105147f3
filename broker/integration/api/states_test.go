package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testcluster"
)

// startReaders writes three records and a marker to each partition of orders. The group done commits all records,
// and the group stuck only the first of each partition.
func startReaders(t *testing.T, newClient func(...kgo.Opt) *kgo.Client, partitions int32) {
	producer := newClient(kgo.TransactionalID("shop"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, producer.BeginTransaction())
	for i := range 3 * partitions {
		record := &kgo.Record{Topic: "orders", Partition: i % partitions}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))

	for group, offset := range map[string]int64{"done": 2, "stuck": 0} {
		consumer := newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		pollRecords(t, consumer, int(3*partitions))
		for partition := range partitions {
			record := &kgo.Record{Topic: "orders", Partition: partition, Offset: offset, LeaderEpoch: -1}
			require.NoError(t, consumer.CommitRecords(t.Context(), record))
		}
	}
}

// awaitSummary waits until the summary, as of a time after the snapshot, matches each pattern.
func awaitSummary(t *testing.T, client *kgo.Client, after time.Duration, patterns ...string) (text string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		s, err := kclient.ReadActivity(t.Context(), client)
		require.NoError(c, err)
		s.Now = s.Now.Add(after)
		summary := explain.Analyze(s).Summarize(explain.Selector{Topic: "orders"})
		text = fmt.Sprint(summary.Details(), summary.Gaps)
		for _, pattern := range patterns {
			require.Regexp(c, pattern, text)
		}
		require.Empty(c, summary.Findings)
	}, time.Minute, 50*time.Millisecond)
	return text
}

const (
	doneLine  = `done +caught up `
	stuckLine = `stuck +not moving +%d records wait( from offset 1)?, the oldest`
)

func namedClients(t *testing.T, f testcluster.Fixtures) func(...kgo.Opt) *kgo.Client {
	return func(opts ...kgo.Opt) *kgo.Client { return newNamedClient(t, f, "app", opts...) }
}

func TestStatesHoldOnThreeNodes(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3, enableActivity)
	nodes.CreateTopic("orders", 3)
	// The nodes' clocks cannot order consumers that start within a second, so these need client IDs of their own.
	clients := 0
	startReaders(t, func(opts ...kgo.Opt) *kgo.Client {
		clients++
		return newNamedClient(t, nodes.Fixtures, fmt.Sprint("app", clients), opts...)
	}, 3)
	reader := newNamedClient(t, nodes.Node(1).Fixtures, "reader")
	awaitSummary(t, reader, time.Minute, doneLine, `done .*fetched 9 records`, fmt.Sprintf(stuckLine, 6))

	nodes.StopNode(3)
	text := awaitSummary(t, reader, time.Minute, "broker 3 is missing")
	require.NotRegexp(t, `stuck +caught up|done +not moving|nobody reads`, text)
}

func TestStatesHoldAfterRestart(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 1, enableActivity, "offsets.topic.replication.factor=1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
	nodes.CreateTopic("orders", 1)
	startReaders(t, namedClients(t, nodes.Fixtures), 1)
	nodes.StopNode(1)
	nodes.StartNode(1)
	reader := newNamedClient(t, nodes.Node(1).Fixtures, "reader")
	text := awaitSummary(t, reader, time.Minute, doneLine, fmt.Sprintf(stuckLine, 2))
	require.NotRegexp(t, `received nothing|has not been sent`, text)
}

func TestStatesHoldAfterHistoryOverflows(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, enableActivity)
	b.CreateTopic("orders", 1)
	b.CreateTopic("noise", 1)
	startReaders(t, namedClients(t, b.Fixtures), 1)

	// Each timestamp is a separate event of the readers' own client ID.
	send := requesterWithClientID(t, b.Addr, "app")
	for timestamp := range int64(3500) {
		entry := kmsg.NewListOffsetsRequestTopicPartition()
		entry.Timestamp = timestamp
		req := kmsg.NewPtrListOffsetsRequest()
		req.Version = 4
		req.Topics = []kmsg.ListOffsetsRequestTopic{
			{Topic: "noise", Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry}},
		}
		send(req)
	}
	reader := newNamedClient(t, b.Fixtures, "reader")
	text := awaitSummary(t, reader, time.Minute, "may have been evicted", doneLine, fmt.Sprintf(stuckLine, 2))
	require.NotRegexp(t, `received nothing|has not been sent`, text)
}

func TestStatesHoldForRestrictedReader(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties(enableActivity, "super.users=User:node",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	connect := func(user string, opts ...kgo.Opt) *kgo.Client {
		opts = append(opts, kgo.RequestRetries(20), kgo.MetadataMinAge(10*time.Millisecond))
		return newSASLClient(t, b.Addr, plainMechanism(user, user+"-secret"), opts...)
	}
	admin := kadm.NewClient(connect("node"))
	_, err := admin.CreateTopics(t.Context(), 1, 1, nil, "orders", "salaries")
	require.NoError(t, err)
	offsets := kadm.Offsets{"salaries": {0: {Topic: "salaries", LeaderEpoch: -1}}}
	require.NoError(t, admin.CommitAllOffsets(t.Context(), "stuck", offsets))
	startReaders(t, func(opts ...kgo.Opt) *kgo.Client { return connect("node", opts...) }, 1)
	granted := []*kadm.ACLBuilder{kadm.NewACLs().Topics("orders").Groups("stuck"), kadm.NewACLs().Clusters()}
	for _, acls := range granted {
		acls.Allow("User:alice").Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)
		_, err = admin.CreateACLs(t.Context(), acls)
		require.NoError(t, err)
	}

	alice := connect("alice")
	text := awaitSummary(t, alice, time.Minute, fmt.Sprintf(stuckLine, 2), "that you may not describe")
	require.NotRegexp(t, `done|no known group`, text)
	s, err := kclient.ReadActivity(t.Context(), alice)
	require.NoError(t, err)
	require.NotRegexp(t, `salaries|done`, toJSON(t, s))
}
