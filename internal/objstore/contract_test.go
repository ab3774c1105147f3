package objstore_test

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/objstore"
	"minikafka/internal/objstore/objstoretest"
)

// The suite backup-s3 runs the same contract against a server.
func TestDirectoryMeetsContract(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store {
		s, err := objstore.Open(filepath.Join(t.TempDir(), "new", "store"), objstore.Options{})
		require.NoError(t, err)
		return objstore.Faulty(s, func(_ context.Context, _ *objstore.Call, run func() error) error { return run() })
	})
}
