// Package environment runs the quick start on hosts that differ in one respect each: the
// hosts file, the file system, the available system calls, the data path or the process.
//
// Each cell of the matrix runs in a copy of the test process with its own network and mount
// namespaces, so that it can use the default ports and replace /etc/hosts. The tests need root.
package environment

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// isolatedEnv is set in the copy of the test process that runs one cell.
const isolatedEnv = "MINIKAFKA_TEST_ISOLATED"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == filterCommand {
		fmt.Fprintln(os.Stderr, execWithFilter(os.Args[2], os.Args[3:]))
		os.Exit(127)
	}
	os.Exit(m.Run())
}

// runIsolated runs a parallel subtest in new network and mount namespaces.
func runIsolated(t *testing.T, name string, test func(*host)) {
	t.Run(name, func(t *testing.T) {
		if os.Getenv(isolatedEnv) != "" {
			test(newHost(t))
			return
		}
		t.Parallel()
		binary, err := brokerproc.Binary()
		require.NoError(t, err)
		pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
		cmd := exec.Command("unshare", "--net", "--mount", "--propagation", "private",
			os.Args[0], "-test.v", "-test.timeout", "10m", "-test.run", pattern)
		cmd.Env = append(os.Environ(), isolatedEnv+"=1", brokerproc.BinaryEnv+"="+binary)
		var out strings.Builder
		cmd.Stdout = &out
		cmd.Stderr = &out
		require.NoError(t, brokerproc.StartChild(cmd))
		if err := cmd.Wait(); err != nil || !strings.Contains(out.String(), "--- PASS: "+t.Name()+" ") {
			t.Fatalf("%v\n%s", err, out.String())
		}
	})
}
