package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
)

const root = "../.."

func TestExercisesStartWithoutChangingSource(t *testing.T) {
	t.Chdir(root)
	dir := t.TempDir()
	for _, e := range exercises() {
		before, err := os.ReadFile(e.file)
		require.NoError(t, err)
		require.NoError(t, e.run(dir, io.Discard))
		require.ErrorContains(t, e.run(dir, io.Discard), "not implemented yet")
		after, err := os.ReadFile(e.file)
		require.NoError(t, err)
		require.Equal(t, before, after)

		require.Regexp(t, `\p{Han}`, e.task)
		require.Regexp(t, `\p{Han}`, e.consequence)
		declared, err := archtest.TestFuncs(filepath.Dir(e.file))
		require.NoError(t, err)
		for _, test := range append(e.tests, e.lessonsTest()) {
			require.True(t, slices.Contains(declared, test), "test %s not found for %s", test, e.file)
		}
	}
}
