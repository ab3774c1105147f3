package langs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/prereq"
)

const shareDeliveryLimit = 3

func TestShareConsumersAcknowledgeRecords(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	for _, c := range []shareScenario{
		{program: javaShare, mode: "implicit", acquire: "batch_optimized"},
		{program: javaShare, mode: "explicit", acquire: "batch_optimized", renews: true},
		{program: javaShare, mode: "explicit", acquire: "record_limit", renews: true},
		{program: confluent, mode: "implicit", acquire: "batch_optimized"},
		{program: confluent, mode: "explicit", acquire: "batch_optimized"},
	} {
		t.Run(c.program.name+"-"+c.mode+"-"+c.acquire, c.run)
	}
}

// shareScenario runs two share consumers and compares their events with the expected ones.
type shareScenario struct {
	program       clientProgram
	mode, acquire string // share.acknowledgement.mode and share.acquire.mode
	renews        bool   // Whether the worker renews the locks of "slow" records.

	name                string // Name of the topic and of the group.
	client              *kgo.Client
	workers             []*worker
	events, deadLetters []string // Expected.
}

func (s *shareScenario) run(t *testing.T) {
	cluster := startClusterParallel(t)
	s.client = newFranzClient(t, cluster.addr)
	s.name = createUniqueTopic(t, s.client, 2)
	s.configureGroup(t)
	s.produce(t, s.client, "plain")
	transactional := newFranzClient(t, cluster.addr, kgo.TransactionalID(s.name))
	require.NoError(t, transactional.BeginTransaction())
	s.produce(t, transactional, "transactional")
	require.NoError(t, transactional.EndTransaction(t.Context(), kgo.TryCommit))
	for i := range 2 {
		s.workers = append(s.workers, s.program.startWorker(t, fmt.Sprint(s.program.name, i), "share",
			"bootstrap="+cluster.addr, "topic="+s.name, "group="+s.name, "mode="+s.mode, "acquire="+s.acquire))
	}
	s.awaitCompletion(t)

	cluster.killAndRestartCoordinator(t, s.name)
	s.produce(t, s.client, "restarted")
	s.awaitCompletion(t)
	for _, w := range s.workers {
		w.stop()
	}
	require.Equal(t, slices.Sorted(slices.Values(s.events)), s.observedEvents())
	require.ElementsMatch(t, s.deadLetters, s.readDeadLetters(t, cluster.addr))
}

func (s *shareScenario) configureGroup(t *testing.T) {
	_, err := kadm.NewClient(s.client).CreateTopic(
		t.Context(), 1, -1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq."+s.name,
	)
	require.NoError(t, err)
	setGroupConfigs(t, s.client, s.name, map[string]string{
		"share.auto.offset.reset":                   "earliest",
		"share.delivery.count.limit":                fmt.Sprint(shareDeliveryLimit),
		"errors.deadletterqueue.topic.name":         "dlq." + s.name,
		"errors.deadletterqueue.copy.record.enable": "true",
	})
}

func setGroupConfigs(t *testing.T, client *kgo.Client, group string, configs map[string]string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
	}
	for name, value := range configs {
		resource.Configs = append(resource.Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode)
}

// produce writes records of every kind and adds their expected events and dead letters.
func (s *shareScenario) produce(t *testing.T, client *kgo.Client, phase string) {
	var records []*kgo.Record
	for i := range 100 {
		kind, events := "good", []string{"accept"}
		switch {
		case s.mode == "implicit":
		case i%20 == 1:
			kind, events = "bad", []string{"reject"}
		case i%20 == 5:
			kind, events = "flaky", []string{"release", "accept"}
		case i%50 == 6:
			kind, events = "poison", slices.Repeat([]string{"release"}, shareDeliveryLimit)
		case i%20 == 9 && s.renews:
			kind, events = "slow", []string{"renew", "accept"}
		}
		value := fmt.Sprintf("%s-%s-%d", kind, phase, i)
		records = append(records, &kgo.Record{Topic: s.name, Key: []byte(value), Value: []byte(value)})
		for _, event := range events {
			s.events = append(s.events, event+" "+value)
		}
		if !slices.Contains(events, "accept") {
			s.deadLetters = append(s.deadLetters, value)
		}
	}
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
}

func (s *shareScenario) observedEvents() (events []string) {
	for _, w := range s.workers {
		events = slices.Concat(events, w.events("accept"), w.events("release"), w.events("reject"), w.events("renew"))
	}
	slices.Sort(events)
	return events
}

// awaitCompletion waits until all events have occurred and the share coordinator reports no lag.
func (s *shareScenario) awaitCompletion(t *testing.T) {
	require.Eventually(t, func() bool {
		if len(s.observedEvents()) < len(s.events) {
			return false
		}
		resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
			GroupID: s.name,
		}}}).RequestWith(t.Context(), s.client)
		return err == nil &&
			len(resp.Groups[0].Topics) == 1 &&
			!slices.ContainsFunc(resp.Groups[0].Topics[0].Partitions,
				func(p kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) bool {
					return p.ErrorCode != 0 || p.Lag != 0
				})
	}, testTimeout, 100*time.Millisecond, "share group %s did not process all records", s.name)
}

func (s *shareScenario) readDeadLetters(t *testing.T, addr string) (values []string) {
	client := newFranzClient(t, addr, kgo.ConsumeTopics("dlq."+s.name))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for end := sumEndOffsets(t, client, "dlq."+s.name); int64(len(values)) < end; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		require.NoError(t, ctx.Err(), "dead letters so far: %s", strings.Join(values, " "))
	}
	return values
}
