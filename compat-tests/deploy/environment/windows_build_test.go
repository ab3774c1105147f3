package environment

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// TestWindowsBuild runs the server and the client commands under wine. packaging/test.sh runs it with
// minikafka.exe as the binary under test.
func TestWindowsBuild(t *testing.T) {
	testtier.OnlyByName(t)
	require.Equal(t, ".exe", filepath.Ext(os.Getenv(brokerproc.BinaryEnv)), "run packaging/test.sh windows")
	runIsolated(t, "wine", func(h *host) {
		h.t.Setenv("WINEPREFIX", h.t.TempDir())
		h.t.Setenv("WINEDEBUG", "-all")
		h.t.Setenv("WINEDLLOVERRIDES", "mscoree,mshtml=") // Do not offer to install Mono and Gecko.
		// wine's background processes inherit the output of the command that starts them, so it must not
		// be a pipe.
		h.t.Cleanup(func() { _ = exec.Command("sh", "-c", "wineserver -k; wineserver -w").Run() })
		require.NoError(h.t, exec.Command("sh", "-c", "wineserver -p && wineboot -i").Run())
		h.addProcessPrng()
		h.broker.Wrapper = []string{"wine"}
		h.CLIWrapper = h.broker.Wrapper
		h.stopSignal = syscall.SIGINT // wine delivers it as Ctrl-C.
		h.removalMayFail = true       // Go's os.RemoveAll fails under wine 8.0.

		other, err := net.Listen("tcp", "127.0.0.1:9092")
		require.NoError(h.t, err)
		h.requireStartupFailure(busyPortAdvice)
		require.NoError(h.t, other.Close())
		h.runQuickStart(nil)
	})
}

// addProcessPrng supplies the random number function that Go's runtime needs and wine 8.0 lacks, as a
// DLL that only forwards to RtlGenRandom.
func (h *host) addProcessPrng() {
	dll := filepath.Join(os.Getenv("WINEPREFIX"), "drive_c/windows/system32/bcryptprimitives.dll")
	if _, err := os.Stat(dll); err == nil {
		return
	}
	definition := filepath.Join(h.t.TempDir(), "exports.def")
	const exports = "LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n"
	require.NoError(h.t, os.WriteFile(definition, []byte(exports), 0o644))
	h.run("", "ld", "-m", "i386pep", "--shared", "-e", "0", definition, "-o", dll)
}
