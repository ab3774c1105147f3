package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
	"minikafka/devtools/overlay"
)

// `make mutate` is too slow to run on every change, so this test catches stale mutants early.
func TestMutantsMatchCurrentSource(t *testing.T) {
	const root = "../.."
	testsByDir := map[string][]string{}
	for _, m := range allMutants() {
		assert.NoError(t, overlay.New(root).Replace(m.pkg, m.old, m.new), m.breaks)
		dir := m.testDir()
		if testsByDir[dir] == nil {
			tests, err := archtest.TestFuncs(filepath.Join(root, dir))
			require.NoError(t, err)
			testsByDir[dir] = tests
		}
		function, _, _ := strings.Cut(m.test, "/")
		assert.True(t, slices.Contains(testsByDir[dir], function), "test %s not found in %s", m.test, dir)
	}
}
