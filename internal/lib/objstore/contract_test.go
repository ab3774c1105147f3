package objstore_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/objstore"
	"minikafka/internal/lib/objstore/objstoretest"
)

// The suite backups3 runs the same contract against a server.
func TestDirectoryMeetsContract(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store {
		s, err := objstore.Open(filepath.Join(t.TempDir(), "new", "store"), objstore.Options{})
		require.NoError(t, err)
		return objstore.Faulty(s, func(_ context.Context, _ *objstore.Call, run func() error) error { return run() })
	})
}

func TestDirectoryThatDisappearsIsNotCreatedAgain(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store")
	s, err := objstore.Open(root, objstore.Options{})
	require.NoError(t, err)
	require.NoError(t, s.Put(t.Context(), "a/b", nil))
	require.NoError(t, os.RemoveAll(root))
	require.ErrorContains(t, s.Put(t.Context(), "a/b", nil), "check that it is mounted")
	require.NoDirExists(t, root)
}
