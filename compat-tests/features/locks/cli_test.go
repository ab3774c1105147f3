// Package locks tests `minikafka lock` with real processes: signals and process groups, ACLs, faults
// of holders and brokers, and latency compared with etcd.
package locks

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	testTimeout  = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// cli runs minikafka commands with additional environment variables.
type cli struct {
	t   *testing.T
	env []string
}

func newCLI(t *testing.T, brokers ...string) cli {
	return cli{t, []string{"MINIKAFKA_BROKERS=" + strings.Join(brokers, ",")}}
}

func (c cli) command(args ...string) *exec.Cmd {
	binary, err := brokerproc.Binary()
	require.NoError(c.t, err)
	cmd := exec.CommandContext(c.t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), c.env...)
	return cmd
}

// run returns a command's output, followed by its exit status.
func (c cli) run(args ...string) string {
	cmd := c.command(args...)
	out, _ := cmd.CombinedOutput()
	return fmt.Sprintf("%sstatus %d", out, cmd.ProcessState.ExitCode())
}

// awaitOutput repeats a command until the result of run matches pattern.
func (c cli) awaitOutput(pattern string, args ...string) {
	c.t.Helper()
	for deadline := time.Now().Add(testTimeout); ; time.Sleep(pollInterval) {
		out := c.run(args...)
		if regexp.MustCompile(pattern).MatchString(out) {
			return
		}
		require.True(c.t, time.Now().Before(deadline), "%v does not print %q:\n%s", args, pattern, out)
	}
}

// awaitWaiters waits until the lock "job" has a holder and n waiters.
func (c cli) awaitWaiters(n int) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		var status struct {
			Holder  *struct{}
			Waiters []struct{}
		}
		out, _ := c.command("lock", "show", "job", "-o", "json").Output()
		return json.Unmarshal(out, &status) == nil && status.Holder != nil && len(status.Waiters) == n
	}, testTimeout, pollInterval)
}

// process is a running command whose output is read line by line.
type process struct {
	*exec.Cmd
	t      *testing.T
	stdout *bufio.Reader
	stderr bytes.Buffer
}

func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	p := &process{Cmd: cmd, t: t, stdout: bufio.NewReader(r)}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = w, &p.stderr, time.Second
	require.NoError(t, brokerproc.StartChild(cmd))
	require.NoError(t, w.Close())
	require.NoError(t, r.SetReadDeadline(time.Now().Add(2*testTimeout)))
	t.Cleanup(func() { _, _, _ = cmd.Process.Kill(), cmd.Wait(), r.Close() })
	return p
}

// startScript runs a shell script under the lock "job".
func (c cli) startScript(script string, flags ...string) *process {
	return startProcess(
		c.t,
		c.command(slices.Concat(
			[]string{"lock", "run", "job", "--ttl", "5m"}, flags, []string{"--", "sh", "-c", script},
		)...),
	)
}

func (p *process) readLine() string {
	p.t.Helper()
	line, err := p.stdout.ReadString('\n')
	require.NoError(p.t, err)
	return strings.TrimSpace(line)
}

func (p *process) exitStatus() int {
	_ = p.Wait()
	return p.ProcessState.ExitCode()
}

// awaitExit waits until the process with the given decimal ID is gone or is a zombie.
func awaitExit(t *testing.T, pid string) {
	t.Helper()
	_, err := strconv.Atoi(pid)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return err != nil || bytes.Contains(stat, []byte(") Z "))
	}, testTimeout, pollInterval)
}

// caughtSignals returns the mask of the signals that a process catches or ignores.
func caughtSignals(t *testing.T, pid int) (mask uint64) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(`Sig(?:Cgt|Ign):\s*(\w+)`).FindAllSubmatch(status, -1) {
		bits, err := strconv.ParseUint(string(match[1]), 16, 64)
		require.NoError(t, err)
		mask |= bits
	}
	return mask
}

func TestRunForwardsSignalsAndReleasesLock(t *testing.T) {
	t.Parallel()
	c := newCLI(t, brokerproc.Start(t).Addr)
	follower := startProcess(t, c.command("lock", "show", "job", "--follow"))
	require.Equal(t, "Lock job is free.", follower.readLine())
	holder := c.startScript(`trap '' TERM; sleep 600 & trap 'exit 9' TERM; echo $! $MINIKAFKA_LOCK_TOKEN; wait`,
		"--value", "a:80")
	descendant, token, _ := strings.Cut(holder.readLine(), " ")
	require.Regexp(t, `^Lock job is held by minikafka-\S+-\d+ on 127.0.0.1 with token `+token+` and value "a:80"\.$`,
		follower.readLine())
	require.Equal(t, "Lock job is held with token "+token+".\nstatus 0", c.run("lock", "check", "job", token))
	for _, wait := range []string{"0", "100ms"} {
		require.Regexp(t, "held by another contender\nstatus 75",
			c.run("lock", "run", "job", "--wait", wait, "--", "true"))
	}

	interrupted := c.startScript("echo started")
	c.awaitWaiters(1)
	require.NoError(t, interrupted.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 128+int(syscall.SIGTERM), interrupted.exitStatus())
	c.awaitWaiters(0)

	successor := c.startScript("echo $((MINIKAFKA_LOCK_TOKEN > " + token + "))")
	require.NoError(t, holder.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 9, holder.exitStatus())
	awaitExit(t, descendant)
	require.Equal(t, "1", successor.readLine(), "the successor's token must be higher")
}

func TestProcessGroupDiesWithLockRun(t *testing.T) {
	t.Parallel()
	c := newCLI(t, brokerproc.Start(t).Addr)
	holder := c.startScript(`trap '' USR1; sleep 600 & trap 'echo forwarded' USR1; echo $!; wait; wait`)
	descendant := holder.readLine()
	// Forwarding shows that lock run has finished setting up the process group.
	require.NoError(t, holder.Process.Signal(syscall.SIGUSR1))
	require.Equal(t, "forwarded", holder.readLine())
	// A stopped lock run would let the lock expire while the command continues.
	for _, sig := range []syscall.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU} {
		require.NotZero(t, caughtSignals(t, holder.Process.Pid)&(1<<(sig-1)), "%v is not caught", sig)
	}
	require.NoError(t, holder.Process.Kill())
	awaitExit(t, descendant)
}

func TestBreakTerminatesThenKillsCommand(t *testing.T) {
	t.Parallel()
	c := newCLI(t, brokerproc.Start(t).Addr)
	holder := c.startScript(`trap 'echo terminated' TERM; echo $$ $MINIKAFKA_LOCK_TOKEN; while :; do sleep 1; done`,
		"--ttl", "40s")
	pid, token, _ := strings.Cut(holder.readLine(), " ")
	require.Regexp(t, "token "+token+".\nDry run: the lock was not revoked.\nstatus 0",
		c.run("lock", "break", "job", "--dry-run"))
	require.Regexp(t, "held with token "+token+", not 7\nstatus 5", c.run("lock", "break", "job", "--token", "7"))
	require.Regexp(t, "Revoked the lock.\nstatus 0", c.run("lock", "break", "job"))
	require.Equal(t, "terminated", holder.readLine())
	require.Equal(t, 76, holder.exitStatus())
	require.Contains(t, holder.stderr.String(), "lock lost: the lock was broken")
	awaitExit(t, pid)
}
