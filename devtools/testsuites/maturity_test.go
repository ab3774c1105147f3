package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The page marks a suite that CI does not run with a dagger. Alpha and beta require a suite that it runs.
func TestMaturityPageNamesExistingSuites(t *testing.T) {
	inCI := map[string]bool{}
	for _, s := range allSuites() {
		inCI[s.name] = s.short != ""
	}
	featureRow := regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \| ([^|]+) \| [^|]+ \|$`)
	suiteName := regexp.MustCompile("`([^`]+)`(†?)")
	rows := featureRow.FindAllStringSubmatch(readFile(t, "docs/maturity.md"), -1)
	require.NotEmpty(t, rows)
	for _, row := range rows {
		feature, level, suites := row[1], row[2], row[3]
		if strings.HasPrefix(row[0], "| Feature | Level |") {
			continue
		}
		assert.Contains(t, []string{"Beta", "Alpha", "Experimental"}, level, feature)
		testedInCI := false
		for _, match := range suiteName.FindAllStringSubmatch(suites, -1) {
			runs, exists := inCI[match[1]]
			if assert.True(t, exists, "%s: table.go has no suite %s", feature, match[1]) {
				assert.Equal(t, runs, match[2] == "", "%s: mark %s with † only if CI omits it", feature, match[1])
			}
			testedInCI = testedInCI || runs
		}
		assert.True(t, testedInCI || level == "Experimental", "%s: level %s needs a suite in CI", feature, level)
	}
}
