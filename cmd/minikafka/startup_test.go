package main

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/devtools/archtest"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

// Concurrent processes increase CPU time through shared caches and hardware threads, so the time
// budget is checked by the suite "startup", which runs alone.
var checkStartupTime = flag.Bool("startup.time", false, "check the CPU time of startup; needs an idle machine")

// Startup budgets. Run the test with -v to print the measurements.
const (
	maxStartupCPUTime = 50 * time.Millisecond // median CPU time from exec to process exit
	maxIdleRSSKiB     = 36 << 10              // leaves a margin below the footprint limit of 40 MiB
)

// testBinary returns $MINIKAFKA_TEST_BINARY if set, and otherwise builds the binary and returns its
// path.
func testBinary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("MINIKAFKA_TEST_BINARY"); path != "" {
		return path
	}
	path := filepath.Join(t.TempDir(), "minikafka")
	cmd := exec.Command("go", "build", "-o", path, ".")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	return path
}

// awaitMetadataResponse retries connecting to addr, sends a Metadata request and waits for the
// response.
func awaitMetadataResponse(t *testing.T, addr string) {
	t.Helper()
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1)
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			time.Sleep(200 * time.Microsecond)
			continue
		}
		defer func() { _ = nc.Close() }()
		require.NoError(t, nc.SetDeadline(deadline))
		_, err = nc.Write(frame)
		require.NoError(t, err)
		_, err = nc.Read(make([]byte, 8))
		require.NoError(t, err)
		return
	}
	t.Fatal("no Metadata response within 10 s")
}

// installExecutable writes a program in small pieces, as cp and package managers do.
func installExecutable(t *testing.T, path string, program []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o700)
	require.NoError(t, err)
	for piece := range slices.Chunk(program, 32<<10) {
		_, err = f.Write(piece)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
}

func rssKiB(t *testing.T, pid int) (kib int) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if n, _ := fmt.Sscanf(line, "VmRSS: %d kB", &kib); n == 1 {
			return kib
		}
	}
	t.Fatal("no VmRSS")
	return 0
}

func TestStartsFastWithLowMemoryAndShutsDownCleanly(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t) // The binary is built without the race detector, so that tier would only repeat the test.
	// The linker leaves its output in large page cache folios, which Linux maps whole. That adds up to
	// 12 MiB to the resident size of a binary that was just built, but not to that of an installed one.
	built, err := os.ReadFile(testBinary(t))
	require.NoError(t, err)
	binary := filepath.Join(t.TempDir(), "minikafka")
	installExecutable(t, binary, built)
	var latencies, cpuTimes []time.Duration
	var sizes []int
	for range 7 {
		addr, dir := testport.Addr(t), filepath.Join(t.TempDir(), "data")
		cmd := exec.Command(binary, "--data-dir", dir, "--listen", addr)
		cmd.Env = append(os.Environ(), "GOCOVERDIR="+t.TempDir())
		start := time.Now()
		require.NoError(t, cmd.Start())
		awaitMetadataResponse(t, addr)
		latencies = append(latencies, time.Since(start))
		time.Sleep(50 * time.Millisecond)
		sizes = append(sizes, rssKiB(t, cmd.Process.Pid))
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait(), "SIGTERM must cause a clean shutdown")
		cpuTimes = append(cpuTimes, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
		_, err := os.Stat(filepath.Join(dir, ".kafka_cleanshutdown"))
		require.NoError(t, err)
	}
	slices.Sort(latencies)
	slices.Sort(cpuTimes)
	slices.Sort(sizes)
	t.Logf("exec to first Metadata: median %v, worst %v; CPU time: %v; idle: %.1f MiB",
		latencies[3], latencies[6], cpuTimes[3], float64(sizes[3])/1024)
	if *checkStartupTime {
		require.Less(t, cpuTimes[3], maxStartupCPUTime)
	}
	require.Less(t, latencies[0], time.Second,
		"the fastest startup was too slow; startup is blocking on a timer or I/O")
	require.Less(t, sizes[3], maxIdleRSSKiB)
}

// Every start pays for package initialization, mostly in page faults. A start also allocates only slightly less
// than the amount that triggers the first garbage collection, which adds a tenth to its CPU time.
func TestPackageInitializationAllocatesLittle(t *testing.T) {
	testtier.NoRace(t) // The race detector changes the sizes of allocations.
	const maxBytes = 256 << 10
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.run=^$")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	trace, err := cmd.CombinedOutput()
	require.NoError(t, err, string(trace))
	var total int
	var packages string
	initLine := regexp.MustCompile(`(?m)^init ` + regexp.QuoteMeta(archtest.Module()) + `/(\S+) .* (\d+) bytes`)
	for _, match := range initLine.FindAllSubmatch(trace, -1) {
		if string(match[1]) == "cmd/minikafka" {
			continue // Its variables belong to the tests.
		}
		size, err := strconv.Atoi(string(match[2]))
		require.NoError(t, err)
		total += size
		packages += fmt.Sprintf("%s: %d bytes\n", match[1], size)
	}
	t.Logf("%stotal: %d bytes", packages, total)
	require.Positive(t, total)
	require.Less(t, total, maxBytes, "build large tables and compile regular expressions when they are first used")
}
