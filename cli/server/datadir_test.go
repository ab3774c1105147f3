package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirFallsBackToOtherKafkaImagePaths(t *testing.T) {
	dir := t.TempDir()
	defaultDir := filepath.Join(dir, "own")
	formatted := filepath.Join(dir, "formatted")
	volume := filepath.Join(dir, "volume")
	fallbacks := [][]string{{formatted}, {filepath.Join(volume, "data"), volume}}
	find := func(mounts string) string {
		got, found := findFallbackDataDir(defaultDir, fallbacks, parseMounts(mounts))
		require.Equal(t, got != defaultDir, found)
		return got
	}
	mounts := "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n23 22 8:1 /v " + volume + " rw - ext4 /dev/sda1 rw\n"
	require.Equal(t, defaultDir, find(""))
	require.Equal(t, filepath.Join(volume, "data"), find(mounts))
	require.Equal(t, defaultDir, find(strings.Replace(mounts, volume+" rw", volume+" ro", 1)),
		"a read-only mount cannot hold data")
	require.Equal(t, defaultDir, find(mounts+"24 22 8:1 /volumes/named/_data "+defaultDir+" rw - ext4 /dev/sda1 rw\n"))
	anonymous := "24 22 8:1 /volumes/" + strings.Repeat("a", 64) + "/_data " + defaultDir + " rw - ext4 /dev/sda1 rw\n"
	require.Equal(t, filepath.Join(volume, "data"), find(mounts+anonymous))

	require.NoError(t, os.Mkdir(formatted, 0o755))
	require.Equal(t, defaultDir, find(""), "an unformatted fallback directory must be ignored")
	for _, dir := range []string{filepath.Join(volume, "data-host"), filepath.Join(formatted, "1")} {
		require.NoError(t, os.MkdirAll(dir, 0o755))
		writeFile(t, dir, metaPropertiesFile, "version=0\n")
		require.Equal(t, dir, find(mounts), "the data of another image must not be ignored")
	}
	writeFile(t, formatted, metaPropertiesFile, "version=1\n")
	require.Equal(t, formatted, find(mounts))

	require.NoError(t, os.Mkdir(defaultDir, 0o755))
	require.Equal(t, formatted, find(""))
	writeFile(t, defaultDir, metaPropertiesFile, "version=1\n")
	require.Equal(t, defaultDir, find(mounts), "a non-empty default directory must take precedence")
}

func TestVolumesOfOtherImagesReceiveData(t *testing.T) {
	for _, volume := range []string{
		"/bitnami", "/bitnami/kafka", "/bitnami/kafka/data", "/kafka", "/var/lib/kafka",
		"/var/lib/redpanda", "/var/lib/redpanda/data",
	} {
		mounts := []mount{{path: volume}}
		dir, _ := findFallbackDataDir(t.TempDir(), fallbackDataDirs(), mounts)
		require.Empty(t, unusedDataVolumes(mounts, []string{dir}), volume)
		require.Equal(t, []string{volume}, unusedDataVolumes(mounts, []string{volume + "-other"}))
	}
}

func TestMountedConfigFileIsUsedOrRejected(t *testing.T) {
	skipImageTestOnWindows(t)
	root := t.TempDir()
	write := func(dir, content string) string {
		require.NoError(t, os.MkdirAll(root+dir, 0o700))
		return writeFile(t, root+dir, "server.properties", content)
	}
	requireFound := func(want string, mounts ...mount) {
		t.Helper()
		got, err := findConfigFile(configFileCandidates(root, mounts))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	placeholder, err := os.ReadFile("../../docker/scripts/kafka.properties")
	require.NoError(t, err)
	write("/etc/kafka", string(placeholder))
	requireFound("")
	elsewhere := write("/config", "a=1")
	requireFound(elsewhere, mount{path: elsewhere})
	bitnami := write("/bitnami/kafka/config", "a=1")
	write("/opt/kafka/config/kraft", "a=1")
	requireFound(bitnami)

	write("/opt/kafka/config/kraft", "a=2")
	_, err = findConfigFile(configFileCandidates(root, nil))
	require.ErrorContains(t, err, configFileEnv)
	// Docker creates a directory if the source of a bind mount does not exist.
	require.NoError(t, os.MkdirAll(root+containerConfigFile, 0o700))
	_, err = findConfigFile(configFileCandidates(root, nil))
	require.ErrorContains(t, err, "failed to read the config file")
}

func TestDanglingLinksAreNotTakenForAbsentConfigFiles(t *testing.T) {
	skipImageTestOnWindows(t)
	for _, link := range []string{"/bitnami/kafka/config", "/bitnami/kafka/config/server.properties"} {
		root := t.TempDir()
		require.NoError(t, os.MkdirAll(filepath.Dir(root+link), 0o700))
		require.NoError(t, os.Symlink("absent", root+link))
		_, err := findConfigFile(configFileCandidates(root, nil))
		require.ErrorContains(t, err, root+link+" is a symbolic link")
	}
	root := t.TempDir()
	jaasFile := root + "/bitnami/kafka/config/kafka_jaas.conf"
	require.NoError(t, os.MkdirAll(filepath.Dir(jaasFile), 0o700))
	require.NoError(t, os.Symlink("absent", jaasFile))
	require.Equal(t, jaasFile, newImageEnv(root, nil).findBitnamiFile("kafka_jaas.conf"))
}

func TestContainerRejectsLogDirOutsideItsVolume(t *testing.T) {
	skipImageTestOnWindows(t)
	dir := t.TempDir()
	check := func(mounts ...mount) error {
		return checkDataVolumes(append(mounts, mount{path: "/"}), []string{dir}, slog.New(slog.DiscardHandler))
	}
	volume := mount{path: containerDataDir}
	require.ErrorContains(t, check(volume), "set KAFKA_LOG_DIRS="+containerDataDir)
	require.NoError(t, check(mount{path: containerDataDir, anonymous: true}))
	require.NoError(t, check(volume, mount{path: filepath.Dir(dir)}))

	tmpfs := func(root, path string) mount {
		return parseMounts("30 22 0:41 " + root + " " + path + " rw,nosuid shared:5 - tmpfs tmpfs rw,mode=777\n")[0]
	}
	require.NoError(t, check(tmpfs("/", containerDataDir)), "a tmpfs promises no persistence")
	require.Error(t, check(tmpfs("/kafka", containerDataDir)), "a directory of the host outlives the container")
	require.Error(t, check(tmpfs("/", containerDataDir), mount{path: "/bitnami/kafka"}))
	require.Error(t, check(volume, tmpfs("/", filepath.Dir(dir))), "the records would miss the volume")
	require.NoError(t, check(volume, tmpfs("/", dir)), "the user has mounted it for the records")

	writeFile(t, dir, metaPropertiesFile, "")
	require.NoError(t, check(volume), "a container that has data must restart")
}
