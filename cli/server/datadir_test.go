package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirFallsBackToOtherKafkaImagePaths(t *testing.T) {
	dir := t.TempDir()
	defaultDir, formatted, volume := filepath.Join(dir, "own"), filepath.Join(dir, "formatted"), filepath.Join(dir, "volume")
	fallbacks := [][]string{{formatted}, {filepath.Join(volume, "data"), volume}}
	find := func(mounts string) string {
		got, found := findFallbackDataDir(defaultDir, fallbacks, mounts)
		require.Equal(t, got != defaultDir, found)
		return got
	}
	mounts := "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n23 22 8:1 /v " + volume + " rw - ext4 /dev/sda1 rw\n"
	require.Equal(t, defaultDir, find(""))
	require.Equal(t, filepath.Join(volume, "data"), find(mounts))

	require.NoError(t, os.Mkdir(formatted, 0o755))
	require.Equal(t, defaultDir, find(""), "an unformatted fallback directory must be ignored")
	writeFile(t, formatted, metaPropertiesFile, "version=1\n")
	require.Equal(t, formatted, find(mounts))

	require.NoError(t, os.Mkdir(defaultDir, 0o755))
	require.Equal(t, formatted, find(""))
	writeFile(t, defaultDir, metaPropertiesFile, "version=1\n")
	require.Equal(t, defaultDir, find(mounts), "a non-empty default directory must take precedence")
}
