package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestSuitesAreWellFormed(t *testing.T) {
	for _, level := range []testtier.Level{testtier.CI, testtier.Release, testtier.Endurance} {
		names := map[string]bool{"list": true}
		for _, s := range suitesAt(level) {
			assert.False(t, names[s.name], "duplicate name %s", s.name)
			names[s.name] = true
			assert.NotEqual(t, s.packages == "", s.command == "", "%s needs either packages or a command", s.name)
			for pkg := range strings.FieldsSeq(s.packages) {
				assert.DirExists(t, filepath.Join("../../compat-tests", pkg))
			}
		}
	}
}

func TestLevelsStayWithinTheirBudgets(t *testing.T) {
	for _, s := range append(suitesAt(testtier.CI), suitesAt(testtier.Release)...) {
		assert.Positive(t, s.budget, "%s needs a budget", s.name)
	}
	const advice = "move a suite to a higher level, or make one smaller"
	assert.LessOrEqual(t, totalBudget(suitesAt(testtier.CI)), ciBudget, advice)
	assert.LessOrEqual(t, totalBudget(suitesAt(testtier.Release)), releaseBudget, advice)
}

func TestSelectionByName(t *testing.T) {
	selected, err := selectSuites(testtier.Release, []string{"mirror", "chaos"})
	require.NoError(t, err)
	require.Len(t, selected, 2)
	require.Equal(t, []string{"chaos", "mirror"}, []string{selected[0].name, selected[1].name})

	_, err = selectSuites(testtier.CI, []string{"chaos", "mirror"})
	require.ErrorContains(t, err, `the ci level has no suite "mirror"; run: make compat NAME=mirror`)
	for name, advice := range map[string]string{"lint": ".ci/run lint", "fuzz": "endurance NAME=fuzz", "x": `"list"`} {
		_, err = selectSuites(testtier.Release, []string{name})
		require.ErrorContains(t, err, advice)
	}
}

// Contributors pass these names to make compat or, if they have a dagger, to make endurance.
func TestSuitesByFeatureNamesExistingSuites(t *testing.T) {
	readme, err := os.ReadFile("../../compat-tests/README.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(readme), "\n## Suites by feature\n")
	section, _, _ = strings.Cut(section, "\n## ")
	lastCells := regexp.MustCompile(`(?m)\| ([^|\n]+) \|$`).FindAllString(section, -1)
	names := regexp.MustCompile("`([^`]+)`(†?)").FindAllStringSubmatch(strings.Join(lastCells, ""), -1)
	require.NotEmpty(t, names)
	for _, match := range names {
		name, hasDagger := match[1], match[2] != ""
		_, err := selectSuites(testtier.Endurance, []string{name})
		require.NoError(t, err)
		_, err = selectSuites(testtier.Release, []string{name})
		assert.Equal(t, hasDagger, err != nil, "the dagger of %s", name)
	}
}
