package admin

import (
	"context"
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
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/brokermetrics"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/sharestats"
	"minikafka/internal/testutil/testcluster"
)

// A consumer accepts one record, rejects one into a missing dead-letter topic, and lets the lock of
// the third expire once.
func TestShareDeliveryAppearsInMetricsDiagnosticsAndHealth(t *testing.T) {
	t.Parallel()
	starter := testcluster.WithoutTasksOrFsync()
	starter.Metrics = brokermetrics.New
	b := starter.Start(t, "minikafka.http.listeners=127.0.0.1:0",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	b.CreateTopic("queue", 1)
	b.Seed("queue", "good", "bad", "slow")
	cluster := newHealthClient(t, b.Addr)
	client := cluster.raw
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.missing")},
		},
	}}}).RequestWith(ctx, client)
	require.NoError(t, err)
	consumer, err := kgo.NewClient(
		kgo.SeedBrokers(b.Addr),
		kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("queue"),
		kgo.FetchMaxWait(50*time.Millisecond),
	)
	require.NoError(t, err)
	defer consumer.Close()
	records := consumer.PollFetches(ctx).Records()
	require.Len(t, records, 3)
	records[0].Ack(kgo.AckAccept)
	records[1].Ack(kgo.AckReject)
	require.NoError(t, consumer.FlushAcks(ctx))
	b.Clock().Advance(31 * time.Second)

	want := []sharestats.Partition{{
		Topic:              "queue",
		StartOffset:        1,
		EndOffset:          3,
		MaxRecordLocks:     2000,
		AwaitingDeadLetter: 1,
		Acquired:           1,
		Accepted:           1,
		Rejected:           1,
		Redelivered:        1,
		LockExpired:        1,
		Faults:             []sharestats.Fault{sharestats.DeadLetterFailed, sharestats.LockExpired},
	}}
	requireDelivery := func() {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			delivery, err := cluster.ShareDelivery(ctx, "workers")
			require.NoError(t, err)
			for i := range delivery.Partitions {
				p := &delivery.Partitions[i]
				require.WithinRange(t, time.UnixMilli(p.CountedSinceMs), time.Now().Add(-time.Hour), time.Now())
				p.CountedSinceMs = 0
			}
			require.Equal(t, want, delivery.Partitions)
			require.Equal(t, "dlq.missing", delivery.Configs["errors.deadletterqueue.topic.name"])
		}, time.Minute, 10*time.Millisecond)
	}
	requireDelivery()
	require.Subset(t, scrapeLines(t, b), []string{
		"kafka_server_sharesessioncache_sharesessionscount 1",
		`kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Reject"} 1`,
		`kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total{group="workers",topic="queue",partition="0"} 1`,
		`minikafka_share_acquired_records{group="workers",topic="queue",partition="0"} 1`,
		"minikafka_share_delivered_records_total 4", "minikafka_share_redelivered_records_total 1",
		"minikafka_share_dead_letter_dropped_records_total 0",
	})
	findings, err := cluster.diagnoseShareGroup(ctx, &GroupDetail{
		Group:   Group{Name: "workers", Type: "share"},
		Members: []Member{{}},
	})
	require.NoError(t, err)
	require.Len(t, findings, 2)
	require.Equal(t, []string{
		"Writes to the dead-letter topic failed in queue-0", "Acquisition locks expired in queue-0",
	}, []string{findings[0].Problem, findings[1].Problem})
	report, err := cluster.Health(ctx)
	require.NoError(t, err)
	require.True(t,
		slices.ContainsFunc(report.Problems, func(p health.Problem) bool {
			return strings.Contains(p.Message, "dlq.missing does not exist")
		}),
		report.Problems)

	// The statistics omit topics that the client may not describe.
	_, err = kadm.NewClient(client).CreateACLs(
		ctx,
		kadm.NewACLs().Topics("queue").Allow("User:other").Operations(kadm.OpDescribe).
			ResourcePatternType(kadm.ACLPatternLiteral),
	)
	require.NoError(t, err)
	want = []sharestats.Partition{}
	requireDelivery()
}

func TestDiagnoseShareGroupReportsMissingStateTopic(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(
		t, "share.coordinator.state.topic.replication.factor=3", "offsets.topic.num.partitions=1",
	)
	b.CreateTopic("queue", 1)
	cluster := newHealthClient(t, b.Addr)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ShareGroup("workers"), kgo.ConsumeTopics("queue"))
	require.NoError(t, err)
	defer consumer.Close()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		g, err := cluster.Group(t.Context(), "workers")
		require.NoError(c, err)
		findings, err := cluster.diagnoseShareGroup(t.Context(), g)
		require.NoError(c, err)
		require.Len(c, findings, 1)
		require.Equal(c, "No partitions are assigned", findings[0].Problem)
		require.Contains(c, findings[0].Cause, "cannot create the internal topic __share_group_state")
	}, time.Minute, 10*time.Millisecond)
}

func scrapeLines(t *testing.T, b *testcluster.Broker) []string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.HTTPAddress()+"/metrics", nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return strings.Split(string(text), "\n")
}

func TestDiagnoseShareDeliveryDistinguishesBlockedFromBusyPartitions(t *testing.T) {
	findings := diagnoseShareDelivery([]sharestats.Partition{
		{Topic: "busy", EndOffset: 2000, MaxRecordLocks: 2000, Acquired: 1500},
		{Topic: "blocked", EndOffset: 2000, MaxRecordLocks: 2000, Acquired: 1},
		{Topic: "idle", StartOffset: 5000, EndOffset: 5000, MaxRecordLocks: 2000},
	})
	require.Len(t, findings, 1)
	require.Equal(t, "Unfinished records block delivery in blocked-0", findings[0].Problem)
}
