package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVolumeOfAnotherImageIsUsed(t *testing.T) {
	dir := t.TempDir()
	own, formatted, volume := filepath.Join(dir, "own"), filepath.Join(dir, "formatted"), filepath.Join(dir, "volume")
	others := [][]string{{formatted}, {filepath.Join(volume, "data"), volume}}
	find := func(mounts string) string {
		got, found := dataOfOthers(own, others, mounts)
		require.Equal(t, got != own, found)
		return got
	}
	mounts := "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n23 22 8:1 /v " + volume + " rw - ext4 /dev/sda1 rw\n"
	require.Equal(t, own, find(""))
	require.Equal(t, filepath.Join(volume, "data"), find(mounts))

	require.NoError(t, os.Mkdir(formatted, 0o755))
	require.Equal(t, own, find(""), "it is not formatted")
	file(t, formatted, metaProperties, "version=1\n")
	require.Equal(t, formatted, find(mounts))

	require.NoError(t, os.Mkdir(own, 0o755))
	require.Equal(t, formatted, find(""))
	file(t, own, metaProperties, "version=1\n")
	require.Equal(t, own, find(mounts), "the broker has data where it keeps them")
}
