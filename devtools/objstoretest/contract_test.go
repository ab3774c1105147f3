package objstoretest_test

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/objstoretest"
	"minikafka/internal/lib/objstore"
)

// The suite backups3 runs the same contract against a server.
func TestDirectoryMeetsContract(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store {
		s, err := objstore.Open(filepath.Join(t.TempDir(), "new", "store"), objstore.Options{})
		require.NoError(t, err)
		noFault := func(_ context.Context, _ *objstoretest.Call, run func() error) error { return run() }
		return objstoretest.Faulty(s, noFault)
	})
}
