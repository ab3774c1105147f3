package logstore

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// The next try would be refused for a directory that this one formatted.
func TestFormatThatFailsHalfWaySaysWhatToEmpty(t *testing.T) {
	mem, broken := vfs.NewMem(), errors.New("broken")
	s, err := testStore(t, mem, Options{Dirs: []string{"/old"}})
	require.NoError(t, err)
	require.NoError(t, s.Close(-1))
	require.NoError(t, mem.MkdirAll("/shared", 0o755))
	require.NoError(t, WriteAtomic(mem, "/shared/notes", []byte("of somebody else")))

	failing := vfs.Faulty(mem, vfs.FailNth(vfs.OpWrite, "/b/"+metaPropertiesFile, 1, true, broken))
	_, err = testStore(t, failing, Options{Dirs: []string{"/old", "/a", "/shared", "/b"}, AllDirs: true})
	require.ErrorIs(t, err, broken)
	require.ErrorContains(t, err, "before the next try, empty /a, /b, which held nothing")
	require.ErrorContains(t, err, "before the next try, remove /shared/meta.properties")
	require.NotContains(t, err.Error(), "/old", "it may hold records")
}
