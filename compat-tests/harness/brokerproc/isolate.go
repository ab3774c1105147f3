package brokerproc

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// Isolation is the set of namespaces in which [Isolate] runs a test.
type Isolation int

const (
	// PrivateNetwork has only a loopback interface. It keeps fixed ports apart from other tests.
	PrivateNetwork Isolation = iota
	// PrivateNetworkAndMounts also keeps the test's mounts from being copied into the namespace of
	// another test, where they would outlive an unmount.
	PrivateNetworkAndMounts
	// Sandbox is harness/sandbox, in which a test may start a container engine.
	Sandbox
)

func (i Isolation) wrapper() []string {
	withLoopback := []string{"sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	switch i {
	case PrivateNetwork:
		return append([]string{"unshare", "--net"}, withLoopback...)
	case PrivateNetworkAndMounts:
		return append([]string{"unshare", "--net", "--mount", "--propagation", "private"}, withLoopback...)
	default:
		return []string{filepath.Join(CompatTestsDir(), "harness", "sandbox")}
	}
}

// isolatedEnv holds the name of the test that an isolated process runs.
const isolatedEnv = "MINIKAFKA_TEST_IN_NAMESPACE"

// Isolate reports whether the test runs in its own namespaces. If not, Isolate has run the test in
// an isolated copy of this process, and the caller must return. The copy has no network uplink, so
// the caller must call prereq.Need first. Isolate needs root.
func Isolate(t *testing.T, isolation Isolation) bool {
	t.Helper()
	if os.Getenv(isolatedEnv) == t.Name() {
		return true
	}
	prereq.Need(t, prereq.Root)
	binary, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	// The last value of a flag wins. The log file belongs to the parent, for Go's test cache.
	overrides := []string{"-test.run=" + patternFor(t), "-test.count=1", "-test.v=true", "-test.testlogfile="}
	args := slices.Concat(isolation.wrapper(), os.Args, overrides)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), isolatedEnv+"="+t.Name(), BinaryEnv+"="+binary)
	var out strings.Builder
	cmd.Stdout = io.MultiWriter(&out, t.Output())
	cmd.Stderr = cmd.Stdout
	cmd.WaitDelay = defaultStopTimeout                     // A daemon may have inherited the pipe.
	cmd.SysProcAttr = signalOnParentDeath(syscall.SIGTERM) // The sandbox cleans up on SIGTERM.
	if err := startOnLockedThread(cmd); err != nil {
		t.Fatal(err)
	}
	err = cmd.Wait()
	switch {
	case !cmd.ProcessState.Success():
		t.Fatalf("the isolated test failed: %v", err)
	case strings.Contains(out.String(), "--- SKIP: "+t.Name()+" "):
		t.SkipNow()
	case !strings.Contains(out.String(), "--- PASS: "+t.Name()+" "):
		t.Fatal("the isolated process did not run the test")
	}
	return false
}

// patternFor returns a -run pattern for only this test. It keeps the selection of its subtests.
func patternFor(t *testing.T) string {
	var parts []string
	for name := range strings.SplitSeq(t.Name(), "/") {
		parts = append(parts, "^"+regexp.QuoteMeta(name)+"$")
	}
	if selected := strings.Split(testtier.RunPattern(), "/"); len(selected) > len(parts) {
		parts = append(parts, selected[len(parts):]...)
	}
	return strings.Join(parts, "/")
}
