package brokerproc

import (
	"os/exec"
	"syscall"
)

// StartChild starts cmd with a parent-death signal, so the kernel kills it when this process exits
// for any reason.
func StartChild(cmd *exec.Cmd) error {
	cmd.SysProcAttr = signalOnParentDeath(syscall.SIGKILL)
	return startOnLockedThread(cmd)
}

// Binary returns the path of the minikafka binary under test. It builds the binary on first use
// unless BinaryEnv is set.
func Binary() (string, error) { return buildBinary() }
