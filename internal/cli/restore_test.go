package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
)

func TestRestoreReplacesUnusedTopicAndFollowsRestoredDefault(t *testing.T) {
	secured := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		retainDeletedTopics,
	}
	s := startBrokerAndCLI(t, secured...)
	t.Setenv(backupURLEnvVar, t.TempDir())
	for _, line := range []string{
		"config set log.retention.ms=2d", "topic create orders", "produce orders a",
		"acl allow alice read --topic orders", "backup create", "topic delete orders", "topic create orders -p 2",
		"topic delete orders", "topic create orders -p 2",
	} {
		require.NotContains(t, s.runLine(line), "\nstatus", line)
	}
	require.Regexp(t, "Restored 1 topic(?s:.*)because the later ones are empty", s.runLine("topic undelete orders"))
	require.Equal(t, "a\n", s.runLine("consume orders -o value"))

	s = startBrokerAndCLI(t, secured...)
	s.runLine("topic create orders -p 3 -c retention.ms=1h")
	// The lower default retention needs consent if a topic that it affects is not replaced.
	require.Contains(t, s.runLine("backup restore latest --skip-existing"), "requires --allow-data-loss")
	s.runLine("topic create __other")
	require.NotContains(t, s.runLine("produce __other a"), "status")
	require.Contains(t, s.runLine("backup restore latest"), "requires --allow-data-loss")
	require.NotContains(t, s.runLine("topic delete __other --force"), "status")
	require.Contains(t, s.runLine("backup restore latest"), "Restored 1 topic")
	require.Equal(t, "a\n", s.runLine("consume orders -o value"))
	require.NotContains(t, s.runLine("topic show orders"), "retention.ms")
	require.Contains(t, s.runLine("acl list"), "alice")
}

func TestTopicThatInterruptedRestoreHasFrozenNamesItsRemedy(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s := newTestCLI(t, b.Addr)
	b.CreateTopic("orders", 1)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer client.Close()
	state := mirrorspec.Topic{}.WithFreeze(mirrorspec.FrozenForRestore, time.Now()).Encode()[mirrorspec.TopicKey]
	change := kclient.ConfigChange{Resource: kclient.TopicResource("orders")}
	change.Ops = append(change.Ops, kclient.SetConfig(mirrorspec.TopicKey, &state))
	require.NoError(t, kclient.AlterResource(t.Context(), client, change))

	const remedy = "mirror unfreeze --topic orders"
	require.Regexp(t, "A restore or an undelete has frozen it(?s:.*)"+remedy, s.runLine("topic show orders"))
	require.Contains(t, s.runLine(remedy), "Unfroze 1 topic")
	require.NotContains(t, s.runLine("produce orders tea"), "status")
}
