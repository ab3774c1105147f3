package archtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testtier"
)

func module(t *testing.T) []Source {
	t.Helper()
	testtier.NoRace(t) // Parsing the module is slow with the race detector, and has no concurrency.
	sources, err := Load(filepath.Join("..", ".."))
	require.NoError(t, err)
	require.Greater(t, len(sources), 20, "the module's root was not found")
	return sources
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func layers(t *testing.T) Layers {
	t.Helper()
	l, err := ParseLayers(read(t, "testdata/layers.txt"))
	require.NoError(t, err)
	return l
}

func TestImportsFollowLayerPolicy(t *testing.T) {
	require.Empty(t, layers(t).Violations(module(t)))
}

func TestRestrictedLibrariesAreImportedOnlyWhereAllowed(t *testing.T) {
	require.Empty(t, LibraryViolations(module(t)))
}

func TestEveryPackageHasDocComment(t *testing.T) {
	require.Empty(t, Undocumented(module(t)))
}

func write(t *testing.T, root, path, text string) {
	t.Helper()
	path = filepath.Join(root, path)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

func TestPolicyViolationsAreReported(t *testing.T) {
	root := t.TempDir()
	write(t, root, "protocol/a.go", "package protocol\n\nimport _ \"minikafka/broker\"\n")
	write(t, root, "protocol/a_test.go", "package protocol\n\nimport _ \"minikafka/internal/vfs\"\n")
	write(
		t, root, "handlers/a.go",
		"// Package handlers serves requests.\npackage handlers\n\nimport (\n_ \"minikafka/protocol\"\n_ \"go.etcd.io/raft/v3/tracker\"\n)\n",
	)
	write(t, root, "util/a.go", "// Package util is not wanted.\npackage util\n")
	write(t, root, "nested/go.mod", "module x\n")
	write(t, root, "nested/a.go", "package nested\n\nimport _ \"minikafka/broker\"\n")
	sources, err := Load(root)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{
		"protocol/a.go: protocol may not import broker",
		"util/a.go: package util is not in the layers",
	}, layers(t).Violations(sources))
	require.Equal(t, []string{
		"handlers/a.go: handlers may not import go.etcd.io/raft/v3/tracker",
	}, LibraryViolations(sources))
	require.Equal(t, []string{"protocol"}, Undocumented(sources))
}

func TestParseLayersRejectsForwardReferences(t *testing.T) {
	_, err := ParseLayers("a : b\nb :\n")
	require.ErrorContains(t, err, "not below")
}
