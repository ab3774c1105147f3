package admin

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testcluster"
)

func TestOmitRecordsOnlyDeclinedRequests(t *testing.T) {
	t.Parallel()
	c := NewCluster(nil)
	for _, err := range []error{nil, context.DeadlineExceeded, kerr.NotController, errors.New("EOF")} {
		require.False(t, c.Omit("the quorum", err), err)
	}
	require.Empty(t, c.Gaps())

	require.True(t, c.Omit("the sizes", fmt.Errorf("wrapped: %w", kerr.ClusterAuthorizationFailed)))
	require.True(t, c.Omit("the quorum", kerr.ClusterAuthorizationFailed))
	require.True(t, c.Omit("the producers", &kclient.UnsupportedError{API: "DescribeProducers"}))
	require.Empty(t, c.Gaps().Messages())
	require.False(t, c.Gaps().OmitEntries())
	text, err := c.Gaps().EncodeJSON(struct{}{})
	require.NoError(t, err)
	require.JSONEq(t, `{"leftOut": ["left out the producers: the cluster does not support DescribeProducers; `+
		`the quorum, the sizes: not permitted by the ACLs of the cluster"]}`, string(text))
}

func TestHealthLeavesOutOnlyDeclinedQuorum(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(t)
	for code, want := range map[string]health.Status{
		"UNSUPPORTED_VERSION": health.Healthy, "NOT_CONTROLLER": health.Unhealthy,
	} {
		remove := b.InjectFault(testcluster.Fault{API: "DescribeQuorum", Error: code})
		c := newHealthClient(t, b.Addr)
		r := health.Evaluate(c.standardSnapshot(t.Context(), c.raw.SeedBrokers()[0]))
		require.Equal(t, want, r.Status, code)
		require.Equal(t, want == health.Healthy, len(c.Gaps().Omissions()) > 0, code)
		remove()
	}
}

func TestPlainTextRemovesOnlyHTML(t *testing.T) {
	t.Parallel()
	for documentation, want := range map[string]string{
		"Use <code>listeners</code>.<p>See <a href=\"#x\">this</a>.</p>": "Use listeners. See this.",
		"One of:<ul><li><b>a</b></li><li>b &amp; c</li></ul>":            "One of: a b & c",
		"Use listener.name.<listener>.x if a < b":                        "Use listener.name.<listener>.x if a < b",
	} {
		require.Equal(t, want, plainText(documentation))
	}
}
