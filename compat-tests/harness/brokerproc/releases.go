package brokerproc

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// ReleasesDir returns the directory that has a subdirectory of recordings for each released commit.
func ReleasesDir() string {
	return filepath.Join(CompatTestsDir(), "features", "upgrade", "testdata", "releases")
}

// Releases returns the recorded commits, from each of which an upgrade must work.
func Releases(t testing.TB) []string {
	t.Helper()
	entries, err := os.ReadDir(ReleasesDir())
	require.NoError(t, err)
	require.NotEmpty(t, entries, "%s has no release", ReleasesDir())
	var commits []string
	for _, entry := range entries {
		commits = append(commits, entry.Name())
	}
	return commits
}

// BinaryOf returns the path of the minikafka binary of a commit. It builds the binary unless it is cached.
func BinaryOf(t testing.TB, commit string) string {
	t.Helper()
	prereq.Need(t, prereq.Commit(commit))
	return filepath.Join(CompatTestsDir(), ".cache", "commits", "minikafka-"+commit)
}
