package brokerproc

import (
	"os/exec"
	"syscall"
	"testing"
)

// StartChild starts cmd with a parent-death signal, so the kernel kills it when this process exits
// for any reason.
func StartChild(cmd *exec.Cmd) error {
	cmd.SysProcAttr = signalOnParentDeath(syscall.SIGKILL)
	return startOnLockedThread(cmd)
}

// RunScript runs a script with its output in the test's log, and fails the test if the script fails.
func RunScript(t testing.TB, path string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

// Binary returns the path of the minikafka binary under test. It builds the binary on first use
// unless BinaryEnv is set.
func Binary() (string, error) { return buildBinary() }
