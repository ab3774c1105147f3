package admin

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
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
	require.JSONEq(t, `{"leftOut": [
		"left out the producers: the cluster does not support DescribeProducers",
		"left out the quorum, the sizes: not permitted by the ACLs of the cluster"]}`, string(text))
}
