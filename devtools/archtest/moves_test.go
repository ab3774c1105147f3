package archtest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheExecutorMovesReplicas(t *testing.T) {
	require.Empty(t, ReplicaMoveViolations(module(t)))
}

func TestReplicaMovesOutsideTheExecutorAreReported(t *testing.T) {
	const code = `package p

func f(req *kmsg.AlterPartitionAssignmentsRequest) {
	_ = kmsg.NewPtrAlterPartitionAssignmentsRequest()
	_ = &kmsg.AlterPartitionAssignmentsRequest{}
	_, _ = adm.AlterPartitionAssignments(ctx, nil)
	_ = "leader.replication.throttled.rate"
	_ = config.FollowerReplicationThrottledReplicas.Name()
	_ = config.Get(v, config.LeaderReplicationThrottledRate)
	_ = "raise leader.replication.throttled.rate"
}
`
	root := t.TempDir()
	for _, path := range []string{
		"internal/web/a.go", "internal/web/a_test.go", "internal/admin/balance/a.go", "internal/cli/kafkatools/a.go",
	} {
		write(t, root, path, code)
	}
	sources, err := Load(root)
	require.NoError(t, err)
	require.Equal(t, []string{
		"internal/web/a.go:4: only internal/admin/balance may reassign partitions",
		"internal/web/a.go:5: only internal/admin/balance may reassign partitions",
		"internal/web/a.go:6: only internal/admin/balance may reassign partitions",
		"internal/web/a.go:7: only internal/admin/balance may set replication throttles",
		"internal/web/a.go:8: only internal/admin/balance may set replication throttles",
	}, ReplicaMoveViolations(sources))
}
