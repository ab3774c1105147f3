package brokertest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestOnlyTemporaryDirectoryIsNotDurable(t *testing.T) {
	t.Parallel()
	require.False(t, Start(t).IsDurable())
	require.False(t, StartCluster(t, 1, "log.dirs={dir}/a,{dir}/b").Node(1).IsDurable())

	require.True(t, Options{Fsync: true}.Start(t).IsDurable())
	require.True(t, StartIn(t, t.TempDir()).IsDurable())
	require.True(t, Start(t, "log.dirs="+config.EscapePath(t.TempDir())).IsDurable())
}
