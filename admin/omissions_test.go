package admin

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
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

func TestUnsupportedOffsetsAreUnknown(t *testing.T) {
	t.Parallel()
	fetched := kadm.OffsetResponses{"orders": {0: {Err: kerr.UnsupportedVersion}}}
	require.ErrorIs(t, visitConsumerOffsets("billing", fetched, nil), kerr.UnsupportedVersion)
}

func TestCopyKeepsConfigsWhoseAbsenceDeletesRecords(t *testing.T) {
	t.Parallel()
	rejection := func(message string) kadm.CreateTopicResponse {
		return kadm.CreateTopicResponse{Err: kerr.InvalidConfig, ErrMessage: message}
	}
	require.True(t, isDispensable("message.timestamp.after.max.ms", rejection("Unknown topic config name: x")))
	require.False(t, isDispensable("max.message.bytes", rejection("The value must be at most 8 MB")))
	require.False(t, isDispensable("retention.ms", rejection("Infinite retention is not supported")))
	require.False(t, isDispensable("cleanup.policy", rejection("Compaction is not supported in this tier")))
}

func TestTransactionWithUnknownIDIsFaultOnlyIfOld(t *testing.T) {
	t.Parallel()
	for age, isNote := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		var f Finding
		open := openTransaction{LastTimestamp: time.Now().Add(-age).UnixMilli()}
		open.explainUnknownID(&f, kerr.TransactionalIDAuthorizationFailed)
		require.Equal(t, isNote, f.IsNote, age)
	}
}

func TestRestartIsUnsafeWithoutItsEvidence(t *testing.T) {
	t.Parallel()
	withVoter := func(id int32) health.Quorum {
		return health.Quorum{Leader: -1, IsLeftOut: true, Voters: []health.Replica{{ID: id}}}
	}
	isSafe := func(s health.Snapshot) bool {
		s.Brokers, s.Nodes = []health.Broker{{ID: 1}}, []health.Node{{ID: 1}}
		return health.CheckRestart(&s, 1, health.RestartOptions{AllowUnavoidable: true}).Safe
	}
	require.True(t, isSafe(health.Snapshot{Quorum: withVoter(2)}))
	require.False(t, isSafe(health.Snapshot{Quorum: withVoter(1)}))
	require.False(t, isSafe(health.Snapshot{Quorum: withVoter(2), IsMinISRLeftOut: true}))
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
