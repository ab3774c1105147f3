package kafkatests

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func loadExpectations(t *testing.T) expectations {
	text, err := os.ReadFile("expected-failures.txt")
	require.NoError(t, err)
	expected, err := parseExpectations(string(text))
	require.NoError(t, err)
	return expected
}

func exampleExpectations(t *testing.T) expectations {
	expected, err := parseExpectations(`
category: jvm-internals
reason: Reads the log.
failure: no stand-in
  A.internal
  A.parameterized protocol=classic
  B.*

category: race
reason: Does not wait.
failure: timed out
  B.racy
`)
	require.NoError(t, err)
	return expected
}

func exampleCatalog() []testClass {
	return []testClass{
		{name: "A", javaName: "kafka.A", methods: []string{"internal", "parameterized", "plain"}},
		{name: "B", javaName: "kafka.B", methods: []string{"other", "racy"}},
	}
}

func TestExpectedFailuresFileIsValid(t *testing.T) { loadExpectations(t) }

func TestParseRejectsIncompleteGroups(t *testing.T) {
	for text, want := range map[string]string{
		"category: flaky\nreason: r\nfailure: f\n  A.a":       `unknown category "flaky"`,
		"category: race\nfailure: f\n  A.a":                   "needs a reason",
		"category: race\nreason: r\n  A.a":                    "needs a reason and a failure pattern",
		"category: race\nreason: r\nfailure: f\n  A.a\n  A.a": "also listed in line 4",
		"A.a": "invalid line",
	} {
		_, err := parseExpectations(text)
		assert.ErrorContains(t, err, want)
	}
}

func TestCheckRejectsResultsThatContradictTheList(t *testing.T) {
	expected := exampleExpectations(t)
	for r, want := range map[result]string{
		{Class: "A", Method: "plain", Status: passed}:                                       "",
		{Class: "A", Method: "plain", Status: failed}:                                       "unexpected failure",
		{Class: "A", Method: "internal", Status: failed, Message: "no stand-in"}:            "",
		{Class: "A", Method: "internal", Status: failed, Message: "node 1 crashed"}:         "different failure",
		{Class: "A", Method: "internal", Status: passed}:                                    "unexpected pass",
		{Class: "A", Method: "parameterized", Variant: "protocol=classic", Status: passed}:  "unexpected pass",
		{Class: "A", Method: "parameterized", Variant: "protocol=consumer", Status: failed}: "unexpected failure",
		{Class: "B", Method: "other", Status: passed}:                                       "unexpected pass",
		{Class: "B", Method: "racy", Status: passed}:                                        "",
		{Class: "B", Method: "racy", Status: failed, Message: "timed out"}:                  "",
		{Class: "B", Method: "racy", Status: failed, Message: "wrong offset"}:               "different failure",
	} {
		if want == "" {
			assert.NoError(t, expected.check(r))
		} else {
			assert.ErrorContains(t, expected.check(r), want, r.name())
		}
	}
}

func TestStaleEntriesAreReported(t *testing.T) {
	catalog := exampleCatalog()
	catalog[1].methods = []string{"other"} // B.racy has been removed.
	selected, err := selectTests(catalog, []string{"A.parameterized"})
	require.NoError(t, err)
	results := []result{{Class: "A", Method: "parameterized", Variant: "protocol=consumer", Status: passed}}

	var stale []string
	for _, entry := range exampleExpectations(t).stale(catalog, selected, results) {
		stale = append(stale, entry.test)
	}
	require.Equal(t, []string{"A.parameterized", "B.racy"}, stale)
}

func TestSelectionRejectsPatternWithoutMatch(t *testing.T) {
	_, err := selectTests(exampleCatalog(), []string{"A", "B.race"})
	require.ErrorContains(t, err, `"B.race"`)
}

func TestJournalResumesWithMissingAndUnexpectedMethods(t *testing.T) {
	expected := exampleExpectations(t)
	catalog := exampleCatalog()
	j := journal(t.TempDir())
	require.NoError(t, os.Mkdir(j.dir(catalog[0]), 0o750))
	pending := func() []testClass {
		classes, err := j.pending(catalog, func(r result) bool { return expected.check(r) == nil })
		require.NoError(t, err)
		return classes
	}

	require.NoError(t, j.store(catalog[0], []result{
		{Class: "A", Method: "internal", Status: failed, Message: "no stand-in"},
		{Class: "A", Method: "parameterized", Variant: "protocol=consumer", Status: failed},
		{Class: "A", Method: "parameterized", Variant: "protocol=share", Status: passed},
		{Class: "A", Method: "plain", Status: passed},
	}))
	require.Equal(t, []string{"parameterized"}, pending()[0].methods)

	require.NoError(t, j.store(pending()[0], []result{{Class: "A", Method: "parameterized", Status: passed}}))
	require.Equal(t, catalog[1:], pending())
}

func TestReportCountsOnlyRealPasses(t *testing.T) {
	counts := report(exampleCatalog(), []result{
		{Class: "A", Method: "plain", Status: passed},
		{Class: "A", Method: "parameterized", Status: noCluster},
		{Class: "A", Method: "internal", Status: failed, Message: "no stand-in"},
		{Class: "B", Method: "racy", Status: passed},
	}, exampleExpectations(t))
	assert.Contains(t, counts, "1 methods in 1 classes have not been run")
	assert.Contains(t, counts, "| `passed` | 1 |")
	assert.Contains(t, counts, "| `race` | 1 |")
	assert.Contains(t, counts, "Of the 2 tests")
	assert.Contains(t, counts, "50.0 % pass")
	assert.Contains(t, counts, "50.0 % of 2 pass")
}

func TestOnlyRepeatedVariantsAreNumbered(t *testing.T) {
	results := []result{
		{Method: "a", Variant: "x"}, {Method: "a", Variant: "y"},
		{Method: "a", Variant: "x"}, {Method: "b", Variant: "x"},
	}
	var variants []string
	for _, r := range numberVariants(numberVariants(results)) {
		variants = append(variants, r.Variant)
	}
	require.Equal(t, []string{"x #1", "y", "x #2", "x"}, variants)
}
