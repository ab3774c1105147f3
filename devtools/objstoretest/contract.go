// Package objstoretest holds the contract test that every objstore.Store must pass, and a store
// that injects faults.
package objstoretest

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/objstore"
)

// Run tests the contract of objstore.Store. open returns an empty store.
func Run(t *testing.T, open func(*testing.T) objstore.Store) {
	for name, test := range map[string]func(*testing.T, objstore.Store){
		"ranges":        testRanges,
		"atomic writes": testAtomicWrites,
		"listing":       testListing,
		"invalid keys":  testInvalidKeys,
		"cancellation":  testCancellation,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

func testRanges(t *testing.T, s objstore.Store) {
	_, err := s.Get(t.Context(), "a/b", 0, 1)
	require.ErrorIs(t, err, objstore.ErrNotExist)
	for _, text := range []string{"0123456789", "abc", ""} {
		require.NoError(t, s.Put(t.Context(), "a/b", []byte(text)))
		for _, r := range [][2]int{{0, 1}, {0, 3}, {0, 1 << 30}, {2, 1}, {2, 100}, {3, 1}, {10, 1}, {11, 5}} {
			data, err := s.Get(t.Context(), "a/b", int64(r[0]), int64(r[1]))
			require.NoError(t, err, "%q %v", text, r)
			require.Equal(t, text[min(r[0], len(text)):min(r[0]+r[1], len(text))], string(data), "%q %v", text, r)
		}
	}
	for range 2 {
		require.NoError(t, s.Delete(t.Context(), "a/b"))
	}
	_, err = s.Get(t.Context(), "a/b", 0, 1)
	require.ErrorIs(t, err, objstore.ErrNotExist)
}

func testAtomicWrites(t *testing.T, s objstore.Store) {
	const size, rounds = 256 << 10, 10
	require.NoError(t, s.Put(t.Context(), "a/b", make([]byte, size)))
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i := range byte(rounds) {
			assert.NoError(t, s.Put(t.Context(), "a/b", bytes.Repeat([]byte{i}, size)))
		}
	})
	for range rounds {
		data, err := s.Get(t.Context(), "a/b", 0, size+1)
		require.NoError(t, err)
		require.Equal(t, size, bytes.Count(data, data[:1]))
	}
}

func testListing(t *testing.T, s objstore.Store) {
	require.Empty(t, listKeys(t, s, "a"))
	want := []string{"a/b-1", "a/b.x", "a/b/c", "a/b/d/e"}
	for i := range 12 {
		want = append(want, fmt.Sprintf("a/n/%02d", i))
	}
	for _, key := range append([]string{"ab/c", "b/a"}, want...) {
		require.NoError(t, s.Put(t.Context(), key, []byte(key)))
	}
	objects, err := s.List(t.Context(), "a")
	require.NoError(t, err)
	for _, o := range objects {
		require.EqualValues(t, len(o.Key), o.Size)
		require.False(t, o.ModTime.IsZero())
	}
	require.Equal(t, want, listKeys(t, s, "a"))
	require.Equal(t, []string{"a/b/c", "a/b/d/e"}, listKeys(t, s, "a/b"))
	for _, key := range want {
		require.NoError(t, s.Delete(t.Context(), key))
	}
	require.Empty(t, listKeys(t, s, "a"))
}

func listKeys(t *testing.T, s objstore.Store, dir string) (keys []string) {
	objects, err := s.List(t.Context(), dir)
	require.NoError(t, err)
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// callAll returns the errors of all operations on key.
func callAll(ctx context.Context, s objstore.Store, key string) []error {
	_, getErr := s.Get(ctx, key, 0, 1)
	_, listErr := s.List(ctx, key)
	return []error{getErr, listErr, s.Put(ctx, key, nil), s.Delete(ctx, key)}
}

func testInvalidKeys(t *testing.T, s objstore.Store) {
	for _, key := range []string{"", "/a", "a/", "a//b", "..", "../a", "a/../../b", `a\..\b`, "c:a", "a\x00", "a?b"} {
		for _, err := range callAll(t.Context(), s, key) {
			require.ErrorIs(t, err, objstore.ErrInvalidKey, "%q", key)
		}
	}
}

func testCancellation(t *testing.T, s objstore.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range callAll(ctx, s, "a") {
		require.ErrorIs(t, err, context.Canceled)
	}
}
