package brokertest

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirMayContainCommas(t *testing.T) {
	t.Parallel()
	t.Run("one broker, one directory", func(t *testing.T) {
		b := Start(t)
		b.Seed("orders", "tea")
		require.Contains(t, b.Dir, ",")
		require.DirExists(t, filepath.Join(b.Dir, "orders-0"))
	})
	t.Run("a cluster, two directories", func(t *testing.T) {
		dir := StartCluster(t, 1, "log.dirs={dir}/a,{dir}/b", "metadata.log.dir={dir}/m").Node(1).Dir
		for _, name := range []string{"a", "b", "m"} {
			require.FileExists(t, filepath.Join(dir, name, "meta.properties"))
		}
	})
}
