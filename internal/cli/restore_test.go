package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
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
		"topic undelete orders",
	} {
		require.NotContains(t, s.runLine(line), "\nstatus", line)
	}
	require.Equal(t, "a\n", s.runLine("consume orders -o value"))

	s = startBrokerAndCLI(t, secured...)
	s.runLine("topic create orders -p 3 -c retention.ms=1h")
	require.Contains(t, s.runLine("backup restore latest"), "Restored 1 topic")
	require.Equal(t, "a\n", s.runLine("consume orders -o value"))
	require.NotContains(t, s.runLine("topic show orders"), "retention.ms")
	require.Contains(t, s.runLine("acl list"), "alice")
}
