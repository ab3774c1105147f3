package replication

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
)

// A recalled leader reports its real directory, so its followers see a healthy peer.
func TestRepairIsSuspendedWhenHealthyLookingLeaderKeepsFailing(t *testing.T) {
	for name, c := range map[string]struct {
		leaderEpoch int32
		age         time.Duration
		suspended   bool
	}{
		"persistent failure": {5, repairFailureTimeout, true},
		"recent failure":     {5, -time.Hour, false},
		"previous leader":    {4, repairFailureTimeout, false},
		"due for a retry":    {5, repairRetryInterval, false},
	} {
		p := &Partition{clock: clock.Real(), logger: slog.New(slog.DiscardHandler)}
		p.role.Store(&replicaRole{leaderEpoch: 5, hasHealthyPeer: true})
		p.repairFailure.Store(&repairFailure{leaderEpoch: c.leaderEpoch, since: p.now().Add(-c.age)})
		require.Equal(t, c.suspended, p.blockRepairWithoutHealthyPeer(), name)
	}
}
