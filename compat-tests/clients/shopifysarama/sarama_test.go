// Package shopifysarama tests Shopify's sarama 1.38.1, the last release under that module path, with
// its default settings. It sends request versions that Kafka 4.0 removed (KIP-896), so these tests
// always start Mini Kafka.
package shopifysarama

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/Shopify/sarama"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

func TestAdminCreatesListsAndDeletesTopics(t *testing.T) {
	t.Parallel()
	admin, err := sarama.NewClusterAdmin([]string{brokerproc.Start(t).Addr}, sarama.NewConfig())
	require.NoError(t, err)
	defer admin.Close()
	configs := map[string]*string{"retention.ms": new("60000")}
	detail := &sarama.TopicDetail{NumPartitions: 3, ReplicationFactor: 1, ConfigEntries: configs}
	require.NoError(t, admin.CreateTopic("orders", detail, false))

	topics, err := admin.ListTopics()
	require.NoError(t, err)
	require.EqualValues(t, 3, topics["orders"].NumPartitions)
	require.Equal(t, configs["retention.ms"], topics["orders"].ConfigEntries["retention.ms"])
	require.NotContains(t, topics["orders"].ConfigEntries, "cleanup.policy", "sarama omits defaults")

	require.NoError(t, admin.DeleteTopic("orders"))
	topics, err = admin.ListTopics()
	require.NoError(t, err)
	require.NotContains(t, topics, "orders")
}

// member is a sarama.ConsumerGroupHandler that marks and collects a number of records.
type member struct {
	// claimed is called once the partition's start offset is resolved.
	claimed func()
	want    int
	values  []string
}

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	m.claimed()
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if m.values = append(m.values, string(message.Value)); len(m.values) == m.want {
			break
		}
	}
	return nil
}

func TestGroupResumesFromCommittedOffsets(t *testing.T) {
	t.Parallel()
	broker := brokerproc.Start(t)
	addrs := []string{broker.Addr}
	produce := func(from, to int) error {
		producer, err := sarama.NewSyncProducer(addrs, nil)
		if err != nil {
			return err
		}
		defer producer.Close()
		for i := from; i <= to && err == nil; i++ {
			value := sarama.StringEncoder(strconv.Itoa(i))
			_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: "orders", Value: value})
		}
		return err
	}
	consume := func(m *member) []string {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		group, err := sarama.NewConsumerGroup(addrs, "billing", sarama.NewConfig())
		require.NoError(t, err)
		require.NoError(t, group.Consume(ctx, []string{"orders"}, m))
		require.NoError(t, group.Close())
		return m.values
	}
	require.NoError(t, produce(0, 0))

	// By default a new group starts at the end, so without a commit the second member reads nothing.
	var produceErr error
	first := consume(&member{want: 2, claimed: func() { produceErr = produce(1, 5) }})
	require.NoError(t, produceErr)
	require.Equal(t, []string{"1", "2"}, first)
	require.NoError(t, broker.Stop())
	require.NoError(t, broker.Run())
	require.Equal(t, []string{"3", "4", "5"}, consume(&member{want: 3, claimed: func() {}}))
	require.NotContains(t, broker.Log(), "unsupported version")
}

func TestLogNamesRemovedVersionAndRemedy(t *testing.T) {
	t.Parallel()
	broker := brokerproc.Start(t)
	config := sarama.NewConfig()
	config.ClientID = "outdated"
	config.Version = sarama.V0_10_0_0
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer([]string{broker.Addr}, config)
	require.NoError(t, err)
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: "orders"})
	require.ErrorContains(t, err, "EOF")
	require.NoError(t, broker.Stop())
	require.Regexp(t, `Produce request has unsupported version 2 .*upgrade the client.* clientId=outdated`,
		broker.Log())
}
