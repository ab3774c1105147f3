package archtest

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A test that assembles a cluster itself has to name the controllers, or run Apache Kafka's server
// or storage tool.
func TestOnlyBrokerprocAssemblesClusters(t *testing.T) {
	assembly := regexp.MustCompile(
		`controller\.quorum\.(voters|bootstrap\.servers)=|"kafka\.Kafka"|"kafka\.tools\.StorageTool"`)
	matchesInHarness := 0
	for path, text := range repositoryFiles(t, ".go") {
		switch path = filepath.ToSlash(path); {
		case strings.Contains(path, "/compat-tests/harness/brokerproc/"):
			matchesInHarness += len(assembly.FindAllString(text, -1))
		case strings.Contains(path, "/compat-tests/"):
			assert.Empty(t, assembly.FindString(text), "%s: use brokerproc.Cluster", path)
		}
	}
	require.Positive(t, matchesInHarness, "the pattern is stale")
}
