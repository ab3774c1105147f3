package backups3

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// partitions is the partition count of the topic in testPerformance.
const partitions = 8

var compareRates = flag.Bool("rclone", false, "compare the rates in testPerformance with those of rclone")

// The targets of backup and restore.
const (
	minShareOfRclone = 0.7
	maxRSS           = 128 << 20
)

// megabytes returns the size of the topic.
func megabytes(t *testing.T) int { return testtier.Size{CI: 150, Endurance: 1000}.Get(t) }

type measurement struct {
	elapsed, cpu time.Duration
	peakRSS      int64
}

func measure(t *testing.T, name string, cmd *exec.Cmd) measurement {
	syscall.Sync() // The writeback of the previous step must not slow this one.
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	start := time.Now()
	require.NoError(t, cmd.Start())
	// The peak in the exit status would include this process's memory at the time of the fork.
	done := make(chan error)
	go func() { done <- cmd.Wait() }()
	var m measurement
	for m.elapsed == 0 {
		select {
		case err := <-done:
			require.NoError(t, err, out.String())
			m.elapsed = time.Since(start)
		case <-time.After(10 * time.Millisecond):
			m.peakRSS = max(m.peakRSS, readPeakRSS(cmd.Process.Pid))
		}
	}
	m.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	t.Logf("%-16s %6.2f s  %5.0f MB/s  %5.2f CPU-s  peak RSS %3d MiB", name, m.elapsed.Seconds(),
		float64(megabytes(t))/m.elapsed.Seconds(), m.cpu.Seconds(), m.peakRSS>>20)
	return m
}

// readPeakRSS returns the peak resident set size of a process in bytes, or 0 once it has exited.
func readPeakRSS(pid int) (kilobytes int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes << 10
}

func rclone(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "rclone", append(args, "--config=", "--s3-no-check-bucket")...)
	cmd.Env = append(cmd.Environ(), "AWS_CA_BUNDLE=", "RCLONE_S3_PROVIDER=SeaweedFS",
		"RCLONE_S3_ENDPOINT=http://"+serverAddr,
		"RCLONE_S3_ACCESS_KEY_ID="+writer().id, "RCLONE_S3_SECRET_ACCESS_KEY="+writer().secret)
	return cmd
}

// testPerformance checks the memory of the commands. It compares a backup with rclone's upload of the topic's
// segments, and a restore with its download.
func testPerformance(t *testing.T) {
	source, target, store := startSite(t), startSite(t), newURL()
	source.createTopic("orders", partitions)
	source.produce("orders", partitions, megabytes(t)*1_000_000)
	if *compareRates {
		// The first upload to a new server takes over 10 s longer than later ones.
		measure(t, "warm-up", source.command(writer(), "backup", "create", "--url", newURL()))
	}

	create := measure(t, "backup create", source.command(writer(), "backup", "create", "--url", store))
	restore := measure(t, "backup restore", target.command(reader(), "backup", "restore", "latest", "--url", store))
	verify := measure(t, "backup verify", source.command(reader(), "backup", "verify", "latest", "--url", store))
	assert.LessOrEqual(t, max(create.peakRSS, restore.peakRSS, verify.peakRSS), int64(maxRSS))
	if !*compareRates {
		return
	}

	remote := fmt.Sprintf(":s3:%s/rclone-%d", bucket, time.Now().UnixNano())
	upload := measure(t, "rclone upload",
		rclone(t, "copy", filepath.Join(source.broker.Dir, "data"), remote, "--include=orders-*/*.log"))
	download := measure(t, "rclone download", rclone(t, "copy", remote, t.TempDir()))
	for name, share := range map[string]float64{
		"backup":  upload.elapsed.Seconds() / create.elapsed.Seconds(),
		"restore": download.elapsed.Seconds() / restore.elapsed.Seconds(),
	} {
		t.Logf("%s runs at %.0f %% of the rate of rclone; the target is %.0f %%", name, 100*share, 100*minShareOfRclone)
	}
}
