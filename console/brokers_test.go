package console

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin/connect"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/internal/testutil/testcluster"
)

// Starter starts brokers that run the background tasks and skip fsync. It is exported for package web_test.
func Starter() testcluster.Starter {
	return testcluster.Starter{NewTasks: brokertasks.New, SchemaRegistry: brokerregistry.New, SkipFsync: true}
}

// StartBroker starts a broker whose coordinators' topics have 3 partitions instead of 50.
func StartBroker(t *testing.T, properties ...string) *testcluster.Broker {
	t.Helper()
	return Starter().Start(t, append([]string{
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"share.coordinator.state.topic.num.partitions=3",
	}, properties...)...)
}

// ConnectClient returns the client of the Kafka Connect worker at url.
func ConnectClient(t *testing.T, url string) *connect.Client {
	t.Helper()
	client, err := connect.New(map[string]string{connect.URLProperty: url})
	require.NoError(t, err)
	return client
}
