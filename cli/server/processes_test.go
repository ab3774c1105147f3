package server

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// shownProcess is one as /proc has it, in a namespace of processes.
func shownProcess(t *testing.T, proc, id, namespace string, environ []string, line ...string) {
	dir := filepath.Join(proc, id)
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "ns"), 0o755))
	require.NoError(t, os.Symlink(namespace, filepath.Join(dir, "ns", "pid")))
	file(t, dir, "cmdline", strings.Join(line, "\x00")+"\x00")
	file(t, dir, "environ", strings.Join(environ, "\x00")+"\x00")
}

func TestServerIsStartedAndStoppedByKafkasNames(t *testing.T) {
	proc := t.TempDir()
	stop := serverStopCommand(proc)
	stop.SetArgs([]string{})
	shownProcess(t, proc, "self", "pid:[1]", nil, "kafka-server-stop")
	require.EqualError(t, stop.Execute(), "No kafka server to stop")
	broker := exec.Command("sleep", "60")
	require.NoError(t, broker.Start())
	shownProcess(t, proc, strconv.Itoa(broker.Process.Pid), "pid:[1]", nil, "kafka-server-start.sh", "server.properties")
	require.NoError(t, stop.Execute())
	require.EqualError(t, broker.Wait(), "signal: terminated")
}

func TestHealthAsksWhereTheContainersBrokerListens(t *testing.T) {
	proc := t.TempDir()
	port := func() int {
		var s serverFlags
		cmd := &cobra.Command{}
		s.register(cmd)
		require.NoError(t, s.likeContainer(cmd.Flags(), proc))
		s.inContainer()
		v, err := s.load(slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		l, err := anyListener(v)
		require.NoError(t, err)
		return int(l.Port)
	}
	shownProcess(t, proc, "self", "pid:[1]", nil, "minikafka", "health")
	shownProcess(t, proc, "5", "pid:[1]", nil, "minikafka", "health")
	shownProcess(t, proc, "6", "pid:[2]", nil, "minikafka", "container", "KAFKA_LISTENERS=PLAINTEXT://:6")
	require.Equal(t, 9092, port())
	shownProcess(t, proc, "7", "pid:[1]", []string{"KAFKA_LISTENERS=PLAINTEXT://:1", "A=b"}, "minikafka", "container", "--log-format", "json", "KAFKA_LISTENERS=PLAINTEXT://:7")
	require.Equal(t, 7, port(), "an argument")
	require.NoError(t, os.RemoveAll(filepath.Join(proc, "7")))
	shownProcess(t, proc, "8", "pid:[1]", []string{"KAFKA_LISTENERS=PLAINTEXT://:8"}, "/usr/bin/minikafka", "container")
	require.Equal(t, 8, port(), "a script exported it")
}
