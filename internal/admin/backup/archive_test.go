package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/objstoretest"
)

// archive moves objects to an archive class, as a lifecycle rule does.
func (s *memStore) archive(prefix string, isRestored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, o := range s.objects {
		if strings.HasPrefix(key, prefix) {
			o.isArchived, o.isRestored = true, isRestored
			s.objects[key] = o
		}
	}
}

func TestBackupNeverDependsOnArchivedObjects(t *testing.T) {
	f := newFixture(t, 1)
	f.CreateTopic("orders", 1)
	f.produce("orders", 9)
	first := f.backUp()
	for _, c := range []struct {
		prefix     string
		isRestored bool
	}{{dataDir, false}, {dataDir, true}, {"", false}} {
		store := f.store.clone()
		store.archive(c.prefix, c.isRestored)
		next := f.create(store, smallPacks())
		require.Equal(t, first.CopiedBytes, next.CopiedBytes, c)
		entries, err := NewRepository(store).List(t.Context())
		require.NoError(t, err)
		require.Contains(t, strings.Join(next.Warnings, "\n")+entries[0].Problem, "archive storage class", c)

		v, err := NewRepository(store).Verify(t.Context(), string(first.ID), VerifyOptions{})
		require.NoError(t, err)
		require.Equal(t, c.isRestored, len(v.Damaged) == 0, c)
	}

	empty := newMemStore()
	archivesAtOnce := objstoretest.Faulty(empty, func(_ context.Context, _ *objstoretest.Call, run func() error) error {
		empty.archive(dataDir, false)
		return run()
	})
	_, err := f.tryCreate(archivesAtOnce, smallPacks())
	require.ErrorContains(t, err, "archive storage class")
}
