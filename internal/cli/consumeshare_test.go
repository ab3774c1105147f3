package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConsumeShareGroupAcknowledgesPrintedRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "tasks")
	s.run("a\nb\nc\nd\n", "produce", "tasks")
	consume := func(args ...string) string {
		return s.run("", append([]string{"consume", "tasks", "--share-group", "workers", "-o", "value"}, args...)...)
	}
	require.Equal(t, "a\n", consume("-n", "1", "--from-beginning"))
	require.Equal(t, "b\n", consume("-n", "1", "--ack", "release"))
	require.Equal(t, "b\n", consume("-n", "1", "--ack", "reject"))
	require.Equal(t, "c\nd\n", consume("-n", "2"))

	require.Contains(t, consume("--ack", "renew"), "invalid --ack renew")
	require.Contains(t, consume("--ack", "reject", "--key", "k"), "requires --allow-data-loss")
	require.Contains(t, consume("--group", "other"), "--group cannot be combined with --share-group")
	require.Contains(t, consume("--offset", "3"), "--offset must be earliest or latest")
	require.Contains(t, s.run("", "consume", "tasks", "--ack", "reject"), "--ack requires --share-group")
	require.Contains(t, s.run("", "consume", "tasks", "--group", "billing", "-n", "1"), `"value":"a"`)
	require.Contains(t, s.run("", "consume", "tasks", "--share-group", "billing"), "not a share group")
	require.Contains(t, s.run("", "consume", "tasks", "--group", "workers"), "workers is a share group")
}

func TestReleaseDoesNotUseUpDeliveryAttempts(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("a\n", "produce", "tasks")
	const line = "consume tasks --share-group workers --from-beginning -o value "
	require.Regexp(t, `(?s)^a\nstopped because.*status 1`, s.runLine(line+"--ack release"))
	require.Equal(t, "a\n", s.runLine(line+"-n 1"))
}
