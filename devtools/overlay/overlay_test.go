package overlay

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestReplaceRequiresUniqueMatchInPackage(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"p/a.go":      {Data: []byte("shared unique")},
		"p/b.go":      {Data: []byte("shared")},
		"p/a_test.go": {Data: []byte("unique")},
		"p/sub/c.go":  {Data: []byte("unique")},
	}))
	o := New(root)
	require.ErrorContains(t, o.Replace("p", "missing", ""), "found 0 occurrences")
	require.ErrorContains(t, o.Replace("p", "shared", ""), "found 2 occurrences")
	require.NoError(t, o.Replace("p", "unique", "first"))
	require.NoError(t, o.Replace("p", "first", "second"), "changes must accumulate")

	path := filepath.Join(root, "p", "a.go")
	require.Equal(t, map[string]string{path: "shared second"}, o.files)
	onDisk, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "shared unique", string(onDisk))
}
