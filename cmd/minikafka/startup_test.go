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

var startupReference = flag.String("startup.reference", "",
	"path of the minikafka executable with which BenchmarkStartupVsReference compares")

const (
	maxIdleRSSKiB = 40 << 10 // The footprint limit.
	// maxStartupRatio limits the CPU time of a start, relative to that of the reference build.
	maxStartupRatio = 1.2
)

// testBinary returns $MINIKAFKA_TEST_BINARY if set, and otherwise builds the binary and returns its
// path.
func testBinary(t testing.TB) string {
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
func awaitMetadataResponse(t testing.TB, addr string) {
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
func installExecutable(t testing.TB, path string, program []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o700)
	require.NoError(t, err)
	for piece := range slices.Chunk(program, 32<<10) {
		_, err = f.Write(piece)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
}

func rssKiB(t testing.TB, pid int) (kib int) {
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

// installCopy returns the path of a copy of a program.
// The linker leaves its output in large page cache folios, which Linux maps whole. That adds up to
// 12 MiB to the resident size of a binary that was just built, but not to that of an installed one.
func installCopy(t testing.TB, path string) string {
	t.Helper()
	program, err := os.ReadFile(path)
	require.NoError(t, err)
	installed := filepath.Join(t.TempDir(), "minikafka")
	installExecutable(t, installed, program)
	return installed
}

// startAndStop runs a broker on a new directory until it has served a request. It returns the idle
// resident size, and the CPU time from exec to exit.
func startAndStop(t testing.TB, binary string) (idleKiB int, cpu time.Duration) {
	t.Helper()
	addr, dir := testport.Addr(t), filepath.Join(t.TempDir(), "data")
	cmd := exec.CommandContext(t.Context(), binary, "--data-dir", dir, "--listen", addr)
	cmd.Env = append(os.Environ(), "GOCOVERDIR="+t.TempDir())
	require.NoError(t, cmd.Start())
	awaitMetadataResponse(t, addr)
	time.Sleep(50 * time.Millisecond)
	idleKiB = rssKiB(t, cmd.Process.Pid)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait(), "SIGTERM must cause a clean shutdown")
	require.FileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
	return idleKiB, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// The limit is that of the release binary, which only the release check supplies. Most of the resident size is the
// mapped executable, and a development build maps about 1 MiB more of it.
func TestStartsWithLowMemoryAndShutsDownCleanly(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t) // The binary is built without the race detector, so that tier would only repeat the test.
	binary := installCopy(t, testBinary(t))
	sizes := make([]int, 7)
	for i := range sizes {
		sizes[i], _ = startAndStop(t, binary)
	}
	slices.Sort(sizes)
	median := sizes[len(sizes)/2]
	t.Logf("idle: %.1f MiB", float64(median)/1024)
	require.Less(t, median, maxIdleRSSKiB)
}

// `make bench NAME=startup` runs this. The two builds alternate, so that load affects both equally.
func BenchmarkStartupVsReference(b *testing.B) {
	if *startupReference == "" {
		b.Skip("runs only with -startup.reference")
	}
	ours, reference := installCopy(b, testBinary(b)), installCopy(b, *startupReference)
	var ratios []float64
	for b.Loop() {
		_, ourCPU := startAndStop(b, ours)
		_, referenceCPU := startAndStop(b, reference)
		ratios = append(ratios, ourCPU.Seconds()/referenceCPU.Seconds())
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	b.ReportMetric(0, "ns/op") // Hides the time of a pair, which includes the idle waits.
	b.ReportMetric(median, "cpu/reference-cpu")
	require.LessOrEqual(b, median, maxStartupRatio, "CPU time of a start, relative to %s", *startupReference)
}

// Every start pays for package initialization, mostly in page faults. A start also allocates only slightly less
// than the amount that triggers the first garbage collection, which adds a tenth to its CPU time.
func TestPackageInitializationAllocatesLittle(t *testing.T) {
	if testtier.RaceEnabled {
		t.Skip("the race detector changes allocations")
	}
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
