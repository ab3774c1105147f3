package langs

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// The programs in examples/lock and `minikafka lock run` wait for the same lock and append their
// output to one file, in which no two holders may interleave.
func TestLockExamplesContendWithCLI(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	const examples = "../../../examples/lock"
	addr, dir := brokerproc.Bootstrap(t), t.TempDir()
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	out, err := exec.Command("go", "build", "-C", examples, "-o", filepath.Join(dir, "job"), ".").CombinedOutput()
	require.NoError(t, err, string(out))
	output, err := os.OpenFile(filepath.Join(dir, "output"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer func() { _ = output.Close() }()

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var contenders []*exec.Cmd
	start := func(command ...string) {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Stdout, cmd.Stderr = output, os.Stderr
		require.NoError(t, brokerproc.StartChild(cmd))
		contenders = append(contenders, cmd)
	}
	awaitWaiters := func(n int) {
		require.Eventually(t, func() bool {
			var status struct {
				Holder  *struct{}
				Waiters []struct{}
			}
			out, _ := exec.Command(binary, "lock", "show", "nightly", "-b", addr, "-o", "json").Output()
			return json.Unmarshal(out, &status) == nil && status.Holder != nil && len(status.Waiters) == n
		}, 2*time.Minute, 300*time.Millisecond)
	}
	gate := filepath.Join(dir, "gate")
	cli := []string{binary, "lock", "run", "nightly", "-b", addr, "--ttl", "1m", "--", "sh", "-c",
		`for step in 0 1 2; do echo "token $MINIKAFKA_LOCK_TOKEN: step $step"; sleep 0.3; until [ -e "$0" ]; do sleep 0.3; done; done`, gate}
	start(cli...)
	awaitWaiters(0)
	// The oldest member leads the group, so each library's assignor runs after the first holder leaves.
	for i, command := range [][]string{
		append(pythonProgram("python", examples+"/job.py").command, addr),
		append(javaProgram("java", examples+"/Job.java").command, addr),
		{filepath.Join(dir, "job"), "-broker", addr},
		cli,
	} {
		start(command...)
		awaitWaiters(i + 1)
	}
	require.NoError(t, os.WriteFile(gate, nil, 0o600))
	for _, cmd := range contenders {
		require.NoError(t, cmd.Wait(), cmd.String())
	}

	out, err = os.ReadFile(output.Name())
	require.NoError(t, err)
	steps, previous := 0, -1
	for line := range strings.Lines(string(out)) {
		var token, step int
		if _, err := fmt.Sscanf(line, "token %d: step %d", &token, &step); err != nil {
			continue // a client library's log
		}
		require.Equal(t, steps%3, step, string(out))
		require.True(t, step == 0 && token > previous || step > 0 && token == previous, string(out))
		steps, previous = steps+1, token
	}
	require.Equal(t, 3*len(contenders), steps, string(out))
}
