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

// newCluster is a metadata log that admits every directory.
type newCluster struct{}

func (newCluster) Admit(string) ([]UUID, error) { return nil, nil }
func (newCluster) Format(string, UUID) error    { return nil }

// The new metadata log names the directory's id as its voter, and the next try draws another id.
func TestFormatThatFailsHalfWaySaysToRemoveItsMetadataLog(t *testing.T) {
	for _, fails := range []string{"/shared", "/b"} {
		mem := vfs.NewMem()
		require.NoError(t, mem.MkdirAll("/shared", 0o755))
		require.NoError(t, WriteAtomic(mem, "/shared/notes", []byte("of somebody else")))
		failing := vfs.Faulty(mem, vfs.FailNth(vfs.OpWrite, fails+"/"+metaPropertiesFile, 1, true, errors.New("broken")))
		_, err := testStore(t, failing, Options{Dirs: []string{"/shared", "/b"}, MetadataDir: "/shared", Metadata: newCluster{}, AllDirs: true})
		require.ErrorContains(t, err, "before the next try, remove /shared/__cluster_metadata-0, which this one made", fails)
	}
}
