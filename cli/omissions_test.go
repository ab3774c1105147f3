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
