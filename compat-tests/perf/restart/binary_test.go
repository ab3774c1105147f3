package restart

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// Most of an idle node's RSS is the mapped executable. If the program can look up methods by reflection, as
// text/template does, the linker keeps all exported methods, and the node exceeds its footprint limit.
func TestLinkerRemovesUnusedMethods(t *testing.T) {
	path, err := brokerproc.Binary()
	require.NoError(t, err)
	binary, err := os.ReadFile(path)
	require.NoError(t, err)
	// Function names remain in a stripped binary, for stack traces.
	hasFunction := func(name string) bool { return bytes.Contains(binary, []byte("\x00"+name+"\x00")) }
	require.True(t, hasFunction("net/http.(*Server).Serve"), "the binary has no function names")
	require.False(t, hasFunction("net/http.(*Server).ListenAndServeTLS"),
		"unused methods are linked; find the cause with: go build -ldflags=-dumpdep 2>&1 | grep ReflectMethod")
}
