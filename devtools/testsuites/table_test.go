package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestSuitesAreWellFormed(t *testing.T) {
	names := map[string]bool{"list": true}
	for _, s := range allSuites() {
		names[s.group] = true
	}
	for _, s := range allSuites() {
		assert.False(t, names[s.name], "duplicate name %s", s.name)
		names[s.name] = true
		assert.NotEqual(t, s.packages == "", s.command == "", "%s needs either packages or a command", s.name)
		for pkg := range strings.FieldsSeq(s.packages) {
			assert.DirExists(t, filepath.Join("../../compat-tests", pkg))
			assert.Zero(t, s.lowest, "%s: the tests of a package state their levels", s.name)
		}
	}
}

func TestSelectionByLevelNameAndGroup(t *testing.T) {
	a := suite{name: "a", group: "g"}
	b := suite{name: "b", group: "g", lowest: testtier.Release}
	c := suite{name: "c", group: "h"}
	requireSelects := func(level testtier.Level, names string, want ...suite) {
		t.Helper()
		selected, err := selectSuites([]suite{a, b, c}, level, strings.Fields(names))
		require.NoError(t, err)
		require.Equal(t, want, selected)
	}
	requireSelects(testtier.CI, "", a, c)
	requireSelects(testtier.Endurance, "", a, b, c)
	requireSelects(testtier.CI, "g", a)
	requireSelects(testtier.Release, "c g a", c, a, b)

	_, err := selectSuites([]suite{a, b, c}, testtier.CI, []string{"a", "x"})
	require.ErrorContains(t, err, `unknown suite or group "x"`)
	_, err = selectSuites([]suite{a, b, c}, testtier.CI, []string{"b"})
	require.ErrorContains(t, err, "runs from the release level on")
}
