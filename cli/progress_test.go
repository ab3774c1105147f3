package cli

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/restore"
)

func TestRestoreProgressNamesPhaseAndRetriedError(t *testing.T) {
	t.Parallel()
	for want, progress := range map[string]*restore.Progress{
		"":                            nil,
		"creating: 1 of 3 partitions": {Phase: restore.Creating, Partitions: 1, TotalPartitions: 3},
		"copying: 10 B of 20 B, 0 of 1 partition; retrying: no leader": {
			Phase: restore.Copying, Bytes: 10, TotalBytes: 20, TotalPartitions: 1, Retrying: errors.New("no leader"),
		},
	} {
		require.Equal(t, want, formatRestoreProgress(progress))
	}
}

// writeHook is a writer that calls a function with each write.
type writeHook func(text string)

func (h writeHook) Write(p []byte) (int, error) {
	h(string(p))
	return len(p), nil
}

func TestConsumeFollowReportsThatItWaitsForTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker))
	require.NoError(t, err)
	defer client.Close()
	var printed string
	createTopic := writeHook(func(text string) {
		printed += text
		s.run("", "topic", "create", "orders", "-p", "2")
	})
	c := &recordSelection{follow: true}
	c.session = &session{Cluster: admin.NewCluster(client), ctx: t.Context(), stderr: createTopic}
	topic, err := c.awaitTopic("orders")
	require.NoError(t, err)
	require.Len(t, topic.Partitions, 2)
	require.Equal(t, "waiting for topic orders, which does not exist yet\n", printed)
}
