package server

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
)

// startupWatcher is an io.Writer that cancels a server's context once the server has started.
type startupWatcher struct{ cancel func() }

func (w startupWatcher) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "Kafka Server started") {
		w.cancel()
	}
	return len(p), nil
}

// startAndStopServer returns the error with which `minikafka server` fails to start, or nil.
func startAndStopServer(t *testing.T, args ...string) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := RootCommand("dev")
	cmd.SetOut(startupWatcher{cancel})
	cmd.SetErr(io.Discard)
	cmd.SetArgs(append([]string{"server", "--listen=127.0.0.1:0", "--http=none", "--log-level=error"}, args...))
	return cmd.ExecuteContext(ctx)
}

func TestServerStartsNoNewClusterOnMissingVolume(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	for name, args := range map[string][]string{
		"record beside the config file": {"--config", writeFile(t, t.TempDir(), "server.properties", "")},
		"record in the state directory": nil,
	} {
		t.Run(name, func(t *testing.T) {
			volume := filepath.Join(t.TempDir(), "volume")
			args := append([]string{"--data-dir", filepath.Join(volume, "kafka")}, args...)
			require.NoError(t, startAndStopServer(t, args...))

			require.NoError(t, os.Rename(volume, volume+".unmounted"))
			require.ErrorContains(t, startAndStopServer(t, args...), "Mount its volume")
			require.NoDirExists(t, volume)

			require.NoError(t, os.Rename(volume+".unmounted", volume))
			require.NoError(t, startAndStopServer(t, args...))

			require.NoError(t, os.RemoveAll(volume))
			err := startAndStopServer(t, args...)
			require.Error(t, err)
			require.NoError(t, os.Remove(regexp.MustCompile(`rm '(.*)'$`).FindStringSubmatch(err.Error())[1]))
			require.NoError(t, startAndStopServer(t, args...))
		})
	}
}

func TestServerServesNoEmptyLogsFromMistypedDataDirectory(t *testing.T) {
	root := t.TempDir()
	data, mistyped := filepath.Join(root, "data"), filepath.Join(root, "dtaa")
	file := writeFile(t, t.TempDir(), "server.properties", "")
	start := func(dataDir string) error {
		return startAndStopServer(t, "--config", file, "--data-dir", dataDir,
			"--override", "metadata.log.dir="+filepath.Join(root, "metadata"))
	}
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Setenv(createTopicsEnv, "orders")
	require.NoError(t, start(data))

	require.ErrorContains(t, start(mistyped), "correct the path")
	require.NoDirExists(t, mistyped)
	require.NoError(t, start(data))
	lossReports, err := filepath.Glob(filepath.Join(data, "*.lost"))
	require.NoError(t, err)
	require.Empty(t, lossReports)

	moved := filepath.Join(root, "moved")
	require.NoError(t, os.Rename(data, moved))
	require.NoError(t, start(moved))

	// The error's command lets the node continue on a new disk, at the same path or at another one.
	require.NoError(t, os.RemoveAll(moved))
	for _, dir := range []string{moved, filepath.Join(root, "new")} {
		err := start(dir)
		require.ErrorContains(t, err, "Mount its volume")
		for _, match := range regexp.MustCompile(`'(.*?)'`).FindAllStringSubmatch(err.Error(), -1) {
			require.NoError(t, os.Remove(match[1]))
		}
		require.NoError(t, start(dir))
	}
}

// A controller that expects others may have a new disk, so it looks for them before it fails.
func TestControllerOfLargerQuorumStartsNoNewClusterOnMissingVolume(t *testing.T) {
	volume := t.TempDir()
	file := writeFile(t, t.TempDir(), "server.properties", "controller.quorum.auto.join.enable=true")
	require.NoError(t, startAndStopServer(t, "--config", file, "--data-dir", volume))
	require.NoError(t, os.RemoveAll(volume))
	err := startAndStopServer(t, "--config", file, "--data-dir", volume)
	require.ErrorIs(t, err, broker.ErrFormerClusterNotFound)
	require.ErrorContains(t, err, "Mount its volume")
	require.NoDirExists(t, volume)
}

const threeVoters = `
node.id=1
process.roles=broker,controller
controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:1
`

func TestFormatRecordsDecideWhetherEmptyDirectoriesAreFormatted(t *testing.T) {
	for name, c := range map[string]struct {
		properties, newClusterID string
		isReadOnly, inContainer  bool
		emptied                  []string
		wantError                string
		mustJoin                 bool
	}{
		"restart":            {},
		"second directory":   {emptied: []string{"b"}, wantError: "b is empty or missing"},
		"metadata directory": {emptied: []string{"m"}, wantError: "m is empty or missing"},
		"same cluster ID": {
			emptied: []string{"a", "b", "m"}, newClusterID: "old", wantError: "cluster old",
		},
		"other cluster ID": {emptied: []string{"a", "b", "m"}, newClusterID: "new"},
		"container":        {emptied: []string{"a", "b", "m"}, inContainer: true},
		"no place for records": {
			emptied: []string{"a", "b", "m"}, isReadOnly: true, wantError: "storage format",
		},
		"restart without a place":     {isReadOnly: true},
		"one new disk in a cluster":   {properties: threeVoters, emptied: []string{"b"}},
		"all data disks in a cluster": {properties: threeVoters, emptied: []string{"a", "b"}},
		"all new disks in a cluster":  {properties: threeVoters, emptied: []string{"a", "b", "m"}, mustJoin: true},
		"new disk in a cluster, no place": {
			properties: threeVoters, emptied: []string{"a", "b", "m"}, isReadOnly: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			s := serverFlags{
				config:      writeFile(t, ".", "server.properties", "log.dirs=a,b\nmetadata.log.dir=m\n"+c.properties),
				environ:     []string{"XDG_STATE_HOME=" + t.TempDir()},
				inContainer: c.inContainer,
			}
			values, _, err := s.readConfig(nil)
			require.NoError(t, err)
			records := s.formatRecords(values)
			if c.isReadOnly {
				records.places = []string{filepath.Join(s.config, "below a file")}
			}
			for _, dir := range storageDirs(values) {
				require.NoError(t, os.Mkdir(dir, 0o750))
				writeFile(t, dir, metaPropertiesFile, "")
			}
			records.save("old", slog.New(slog.DiscardHandler))
			for _, dir := range c.emptied {
				require.NoError(t, os.Rename(filepath.Join(dir, metaPropertiesFile), filepath.Join(dir, "lost+found")))
			}

			lost, err := records.check(c.newClusterID)
			if c.wantError != "" {
				require.ErrorContains(t, err, c.wantError)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.mustJoin, len(lost) > 0)
		})
	}
}

func TestFormatRecordsAreNotKeptInLogDirectory(t *testing.T) {
	volume := t.TempDir()
	s := serverFlags{
		config: writeFile(t, volume, "server.properties", ""), dataDir: volume,
		environ: []string{"XDG_STATE_HOME=" + volume},
	}
	values, _, err := s.readConfig(nil)
	require.NoError(t, err)
	require.Empty(t, s.formatRecords(values).places)
}
