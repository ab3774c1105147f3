package main

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// goTest is a test function in compat-tests.
type goTest struct{ pkg, tag, name string }

// unit returns the test's package and build tag.
func (g goTest) unit() string { return strings.TrimSpace(g.pkg + " " + g.tag) }

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(path.Join("../..", name))
	require.NoError(t, err)
	return string(text)
}

// compatTests returns the test functions of compat-tests, and the build tags of all its Go files.
func compatTests(t *testing.T) (tests []goTest, tags []string) {
	constraint := regexp.MustCompile(`(?m)^//go:build (.*)$`)
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)
	walk := func(name string, d fs.DirEntry, err error) error {
		if err == nil && (d.Name() == ".cache" || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		text := readFile(t, "compat-tests/"+name)
		tag := ""
		if match := constraint.FindStringSubmatch(text); match != nil {
			tag = match[1]
			// The Makefile collects the linter's tags with the same assumption.
			require.Regexp(t, `^[a-z]+$`, tag, "%s: use a single build tag", name)
			tags = append(tags, tag)
		}
		for _, match := range function.FindAllStringSubmatch(text, -1) {
			tests = append(tests, goTest{pkg: path.Dir(name), tag: tag, name: match[1]})
		}
		return nil
	}
	require.NoError(t, fs.WalkDir(os.DirFS("../../compat-tests"), ".", walk))
	require.NotEmpty(t, tests)
	return tests, tags
}

// invocation holds the arguments of one compat_test call that select tests.
type invocation struct {
	packages []string
	flags    map[string]string
}

// parseInvocations returns the compat_test calls in shell commands.
func parseInvocations(commands string) (all []invocation) {
	commands = parameter.ReplaceAllString(commands, "$2")
	commands = strings.NewReplacer(
		"\\\n", " ",
		// These commands call go test themselves.
		"make -o build test-full", "compat_test ./...",
		"packaging/test.sh", "compat_test -tags environment ./deploy/environment -run TestWindowsBuild",
		"compat-tests/clients/ecosystem/run", "compat_test -tags ecosystem ./clients/ecosystem",
	).Replace(commands)
	word := regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	for _, call := range regexp.MustCompile(`compat_test ([^&;\n]*)`).FindAllStringSubmatch(commands, -1) {
		in := invocation{flags: map[string]string{}}
		previous := ""
		for _, w := range word.FindAllString(call[1], -1) {
			if pkg, ok := strings.CutPrefix(w, "./"); ok {
				in.packages = append(in.packages, pkg)
			}
			in.flags[previous] = strings.Trim(w, `'"`)
			previous = w
		}
		all = append(all, in)
	}
	return all
}

// compiles reports whether the invocation's test binaries contain the test.
func (in invocation) compiles(test goTest) bool {
	inPackage := slices.ContainsFunc(in.packages, func(pkg string) bool {
		prefix, recursive := strings.CutSuffix(pkg, "...")
		return pkg == test.pkg || recursive && strings.HasPrefix(test.pkg, prefix)
	})
	return inPackage && (test.tag == "" || test.tag == in.flags["-tags"])
}

func matches(pattern string, test goTest) bool {
	topLevel, _, _ := strings.Cut(pattern, "/")
	return regexp.MustCompile(topLevel).MatchString(test.name)
}

func (in invocation) runs(test goTest) bool {
	skipped := in.flags["-skip"] != "" && matches(in.flags["-skip"], test)
	return in.compiles(test) && matches(in.flags["-run"], test) && !skipped
}

func anyRuns(invocations []invocation, test goTest) bool {
	return slices.ContainsFunc(invocations, func(in invocation) bool { return in.runs(test) })
}

// invocationsOf returns the compat_test calls of CI, a release check or an endurance run.
func invocationsOf(t *testing.T, mode string) (all []invocation) {
	suites, err := selectSuites(allSuites(), mode, nil, mode == ciMode)
	require.NoError(t, err)
	for _, s := range suites {
		command := s.full
		if mode == ciMode {
			command = s.short
		}
		all = append(all, parseInvocations(command)...)
	}
	return all
}

func TestEveryCompatTestIsInReleaseCheckOrBenchmark(t *testing.T) {
	// Their results depend on a long duration.
	onlyInEndurance := []string{"TestSoak", "TestHeavyLoadCausesNoRepair"}
	invocations := append(invocationsOf(t, releaseMode), parseInvocations(readFile(t, "bench/run"))...)
	endurance := invocationsOf(t, enduranceMode)
	tests, tags := compatTests(t)
	var missing []string
	for _, test := range tests {
		if !anyRuns(invocations, test) {
			missing = append(missing, test.name)
			assert.True(t, anyRuns(endurance, test), "no suite runs %s of %s", test.name, test.unit())
		}
	}
	assert.ElementsMatch(t, onlyInEndurance, missing, "a release check must run each test; see table.go")
	for _, tag := range tags {
		used := slices.ContainsFunc(invocations, func(in invocation) bool { return in.flags["-tags"] == tag })
		assert.True(t, used, "no suite uses the build tag %s", tag)
	}
}

func TestEveryPackageAndTagHasTestInCI(t *testing.T) {
	// These test no feature of their own.
	want := []string{
		"perf/benchgroups kafka",      // Benchmarks.
		"faults/cluster kafka",        // Benchmarks, and validation of tests against Apache Kafka.
		"clients/ecosystem ecosystem", // Third-party products.
		"features/locks etcd",         // A benchmark.
		"conformance/quotas kafka",    // A comparison of rates.
		"faults/soak soak",            // Combines features that have their own suites. CI tests its checks.
	}
	invocations := invocationsOf(t, ciMode)
	tests, _ := compatTests(t)
	inCI := map[string]bool{}
	for _, test := range tests {
		inCI[test.unit()] = inCI[test.unit()] || anyRuns(invocations, test)
	}
	var missing []string
	for unit, found := range inCI {
		if !found {
			missing = append(missing, unit)
		}
	}
	require.ElementsMatch(t, want, missing, "a feature's suite needs a short form in table.go")
}

// A stale -run pattern selects no test and passes silently.
func TestEveryPatternMatchesTest(t *testing.T) {
	tests, _ := compatTests(t)
	all := slices.Concat(invocationsOf(t, ciMode), invocationsOf(t, releaseMode), invocationsOf(t, enduranceMode))
	for _, in := range all {
		assert.True(t, slices.ContainsFunc(tests, in.runs), "%v runs no test", in)
		for _, alternative := range strings.Split(in.flags["-run"]+"|"+in.flags["-skip"], "|") {
			found := slices.ContainsFunc(tests, func(test goTest) bool {
				return in.compiles(test) && matches(alternative, test)
			})
			assert.True(t, found, "no test in %v matches %s", in.packages, alternative)
		}
	}
}

func TestSuitesAreWellFormed(t *testing.T) {
	functions := readFile(t, "compat-tests/suitefuncs.sh")
	names := map[string]bool{"list": true}
	for _, s := range allSuites() {
		assert.False(t, names[s.name], "duplicate name %s", s.name)
		names[s.name] = true
		assert.NotEmpty(t, s.doc, s.name)
		assert.NotEmpty(t, s.full, s.name)
		assert.NotEqual(t, s.short == "", s.notInCI == "", "%s needs either a short form or an exemption", s.name)
		for _, need := range strings.Fields(s.needs) {
			assert.True(t, strings.Contains(functions, "\nneed_"+need+"()"), "%s: unknown prerequisite %s", s.name,
				need)
		}
	}
}

// A misspelled parameter would silently leave a suite at its endurance size.
func TestReleaseSizesReduceFullForms(t *testing.T) {
	for _, s := range allSuites() {
		switch s.release {
		case "", enduranceOnly:
		case sameAsShort, partOfOtherSuite:
			assert.NotEmpty(t, s.short, s.name)
		default:
			for setting := range strings.FieldsSeq(s.release) {
				reference := "${" + strings.Replace(setting, "=", ":-", 1) + "}"
				assert.Contains(t, s.releaseForm(), reference, s.name)
				assert.NotContains(t, s.full, reference, s.name)
			}
		}
	}
}

func TestEveryFullFormRunsInReleaseCheckOrEndurance(t *testing.T) {
	runs := map[string]int{}
	for _, mode := range []string{releaseMode, enduranceMode} {
		for _, s := range suitesOf(allSuites(), mode) {
			runs[s.name+" "+s.full]++
		}
	}
	for _, s := range allSuites() {
		if s.notInCI != developmentTool && s.release != partOfOtherSuite {
			assert.Equal(t, 1, runs[s.name+" "+s.full], s.name)
		}
	}
}

func TestVariantInheritsFromBaseSuite(t *testing.T) {
	suites := inGroup(chaosGroup, []suite{{
		name: "a", full: "run", short: "run -short", release: sameAsShort, needs: "root", assertsRates: true,
		variants: []variant{{configuration: onKafka(), flags: "-kafka"}, {configuration: onCluster(), short: "quick"}},
	}})
	require.Equal(t, []suite{{
		name: "a-on-kafka", group: chaosGroup, doc: "a on Apache Kafka", needs: "binary root kafka", assertsRates: true,
		full: "run -kafka", notInCI: variantOfSuite,
	}, {
		name: "a-cluster", group: chaosGroup, doc: "a on three brokers", needs: "binary root ", assertsRates: true,
		full: "export MINIKAFKA_TEST_NODES=3 && run", short: "export MINIKAFKA_TEST_NODES=3 && quick",
	}}, suites[1:])
}

// Tests without a build tag run in test-full, and those in perf are benchmarks.
func TestEveryDirectoryHasSuiteWithItsName(t *testing.T) {
	tests, _ := compatTests(t)
	for _, test := range tests {
		if test.tag != "" && !strings.HasPrefix(test.pkg, "perf/") {
			_, err := selectSuites(allSuites(), compatGroup, []string{path.Base(test.pkg)}, false)
			require.NoError(t, err, test.pkg)
		}
	}
}

func TestDocumentedCommandsNameExistingSuites(t *testing.T) {
	command := regexp.MustCompile(
		`make\s+(compat|chaos|release-check|endurance)\s+(?:[A-Z]+=\w+\s+)*NAME=(?:['"]([\w -]+)|([\w-]+))`)
	ignoredDirs := []string{".git", ".cache", "bin", "dist", "node_modules", "minikafka-data"}
	textExtensions := []string{"", ".go", ".md", ".mjs", ".sh", ".txt", ".yaml", ".yml"}
	commands := 0
	walk := func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && slices.Contains(ignoredDirs, d.Name()) {
			return fs.SkipDir
		}
		if err != nil || !d.Type().IsRegular() || !slices.Contains(textExtensions, path.Ext(name)) {
			return err
		}
		for _, match := range command.FindAllStringSubmatch(readFile(t, name), -1) {
			if names := match[2] + match[3]; names != "list" {
				commands++
				_, err := selectSuites(allSuites(), match[1], strings.Fields(names), false)
				assert.NoError(t, err, "%s: %s", name, match[0])
			}
		}
		return nil
	}
	require.NoError(t, fs.WalkDir(os.DirFS("../.."), ".", walk))
	require.Positive(t, commands)
}

func TestSelectionKeepsOrderOfNames(t *testing.T) {
	selected, err := selectSuites([]suite{{name: "a"}, {name: "b"}}, compatGroup, []string{"b", "a", "b"}, false)
	require.NoError(t, err)
	require.Equal(t, []suite{{name: "b"}, {name: "a"}}, selected)
}

func TestSelectionRejectsUnknownNameAndMissingShortForm(t *testing.T) {
	_, err := selectSuites(allSuites(), compatGroup, []string{"mirror", "mirrror"}, false)
	require.ErrorContains(t, err, `unknown suite "mirrror"`)
	_, err = selectSuites(allSuites(), ciMode, []string{"mutate"}, true)
	require.ErrorContains(t, err, "no short form")
	_, err = selectSuites(allSuites(), releaseMode, []string{"soak"}, false)
	require.ErrorContains(t, err, "the suites of release-check")
}
