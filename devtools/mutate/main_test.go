package main

import (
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
	sources, err := archtest.Load(root)
	require.NoError(t, err)
	for _, m := range allMutants() {
		assert.NoError(t, overlay.New(root).Replace(m.pkg, m.old, m.new), m.breaks)
		function, _, _ := strings.Cut(m.test, "/")
		assert.True(t, archtest.HasFunc(sources, m.testDir(), function), "test %s not found in %s", m.test, m.testDir())
	}
}
