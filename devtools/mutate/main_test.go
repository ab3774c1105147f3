package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
)

// A line that was rewritten takes its row along: `make mutate` takes minutes, and is not run with every change.
func TestNoRowIsStale(t *testing.T) {
	root := filepath.Join("..", "..")
	sources, err := archtest.Load(root)
	require.NoError(t, err)
	for _, b := range slices.Concat(table, coordinators, quorum, rules) {
		_, err := b.planted(root)
		require.NoError(t, err, b.breaks)
		function, _, _ := strings.Cut(b.test, "/")
		require.True(t, archtest.Have(sources, b.dir(), function), "%s has no %s", b.dir(), b.test)
	}
}
