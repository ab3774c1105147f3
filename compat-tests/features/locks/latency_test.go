package locks

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

const latencyRuns = 30

// target starts a shell script under a lock and collects the latencies.
type target struct {
	name              string
	command           func(script string) *exec.Cmd
	acquire, handover []time.Duration
}

// measure records the time from exec to the command's first output on a free lock, and from the end
// of the holder's command to the first output of a waiter's command.
func (g *target) measure(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	require.NoError(t, syscall.Mkfifo(fifo, 0o600))
	start := time.Now()
	holder := startProcess(t, g.command("echo held; read line <"+fifo))
	holder.readLine()
	g.acquire = append(g.acquire, time.Since(start))

	waiter := startProcess(t, g.command("echo held"))
	// The waiter needs time to join. The random part avoids a fixed phase of its heartbeats.
	time.Sleep(time.Second + rand.N(500*time.Millisecond))
	start = time.Now()
	require.NoError(t, os.WriteFile(fifo, []byte("\n"), 0o600))
	waiter.readLine()
	g.handover = append(g.handover, time.Since(start))
	require.Zero(t, holder.exitStatus())
	require.Zero(t, waiter.exitStatus())
}

func freeAddr(t *testing.T) string {
	addr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	return addr
}

func TestLockLatencyVsEtcd(t *testing.T) {
	testtier.OnlyByName(t)
	install := exec.Command("../configcenters/install")
	install.Stderr = os.Stderr
	out, err := install.Output()
	require.NoError(t, err)
	bin := strings.TrimSpace(string(out))
	client := "http://" + freeAddr(t)
	peer := "http://" + freeAddr(t)
	broker := freeAddr(t)
	startProcess(t,
		exec.Command(bin+"/etcd", "--data-dir", t.TempDir(), "--listen-client-urls", client, "--advertise-client-urls",
			client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer))
	c := newCLI(t, broker)
	startProcess(t, c.command("--data-dir", t.TempDir(), "--http", freeAddr(t), "--override",
		"listeners=PLAINTEXT://"+broker))
	targets := []*target{
		{
			name:    "minikafka lock run",
			command: func(script string) *exec.Cmd { return c.command("lock", "run", "job", "--", "sh", "-c", script) },
		},
		{name: "etcdctl lock", command: func(script string) *exec.Cmd {
			return exec.Command(bin+"/etcdctl", "--endpoints", client, "lock", "job", "--", "sh", "-c", script)
		}},
	}
	for _, g := range targets {
		require.Eventually(t, func() bool { return g.command("true").Run() == nil }, testTimeout, pollInterval, g.name)
	}
	for range latencyRuns {
		for _, g := range targets {
			g.measure(t)
		}
	}
	for _, g := range targets {
		for i, samples := range [][]time.Duration{g.acquire, g.handover} {
			slices.Sort(samples)
			t.Logf("%-18s %-8s median %4d ms, p90 %4d ms, max %4d ms", g.name, []string{"acquire", "handover"}[i],
				samples[latencyRuns/2].Milliseconds(), samples[latencyRuns*9/10].Milliseconds(),
				samples[latencyRuns-1].Milliseconds())
		}
	}
	require.LessOrEqual(t, targets[0].acquire[latencyRuns/2], 100*time.Millisecond)
	require.LessOrEqual(t, targets[0].handover[latencyRuns/2], 500*time.Millisecond)
}
