package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReaderGetsHealthChecksThatACLsPermit(t *testing.T) {
	t.Parallel()
	super, asAlice := startWithACLs(t)
	super.run("", "topic", "create", "visible")
	super.run("", "acl", "delete", "alice", "--cluster")
	require.Eventually(t, func() bool { return strings.Contains(asAlice("acl list"), "AUTHORIZATION_FAILED") },
		time.Minute, 20*time.Millisecond)
	for _, command := range []string{"doctor", "cluster health"} {
		out := asAlice(command)
		require.Contains(t, out, "healthy as far as this user may see")
		require.Regexp(t, `note: left out .*the controller quorum.*: not permitted by the ACLs of the cluster`, out)
		require.NotRegexp(t, `FAIL|WARN|status \d`, out)
	}
	require.Regexp(t, `(?s)not safe to restart.*needs Describe on the cluster.*status 1`,
		asAlice("cluster check-restart 1 --allow-unavoidable"))
	require.NotContains(t, super.run("", "cluster", "health"), "left out")
}

func TestReaderIsToldWhatIsHidden(t *testing.T) {
	t.Parallel()
	super, asAlice := startWithACLs(t)
	super.run("", "topic", "create", "orders")
	require.NotContains(t, super.runLine("transaction list"), "left out")
	require.Contains(t, asAlice("transaction list"), "note: left out any hidden transactions: not permitted")

	super.runLine("acl delete alice describe-configs --cluster")
	require.Eventually(t, func() bool { return strings.Contains(asAlice("quota list"), "AUTHORIZATION_FAILED") },
		time.Minute, 20*time.Millisecond)
	require.Regexp(t, `(?s)  orders:.*note: left out [^\n]*the section quotas[^\n]*\n$`, asAlice("export"))
	require.Regexp(t, `(?s)^[^#]*AUTHORIZATION_FAILED.*status 1`, asAlice("export --kinds topics,quotas"))
}

func TestCommandsNameMissingAPI(t *testing.T) {
	t.Parallel()
	g := startGateway(t, eventHubsVersions())
	g.runLine("topic create orders")
	g.runLine("produce orders tea")
	require.Contains(t, g.runLine("copy orders --as other"), "the cluster does not support DescribeACLs")
	require.Regexp(t, `\nnote: left out what the clients do: [^\n]*\n$`, g.runLine("trace"))
	require.Contains(t, g.runLine("trace -o json"), `"leftOut"`)
	require.Regexp(t, `(?s)does not exist.*status 4`, g.runLine("trace --topic missing"))
	require.Regexp(t, `(?s)needs Mini Kafka.*status 1`, g.runLine("trace --events"))
}
