package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConfigAwaitingRestartIsNotice(t *testing.T) {
	r := &Report{Status: Healthy}
	r.checkReloads(&Node{ID: 1, ConfigsAwaitingRestart: 2})
	require.Equal(t, Healthy, r.Status)
	require.Len(t, r.Notices, 1)
	require.Equal(t, "node 1 needs a restart to apply 2 changed configs from its config providers",
		r.Notices[0].Message)
}
