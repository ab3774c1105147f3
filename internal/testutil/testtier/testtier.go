// Package testtier selects tests and their sizes by one environment variable, MINIKAFKA_TEST_LEVEL.
// See CONTRIBUTING.md.
//
// If the variable is unset, every test runs, at its smallest size. `go test -short` is then the
// same as the quick level.
package testtier

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// Variable is the environment variable that holds the name of the level.
const Variable = "MINIKAFKA_TEST_LEVEL"

// Level is the thoroughness of a test run. A level includes the tests of the levels below it.
type Level int

// The levels, in ascending order.
const (
	Quick     Level = iota + 1 // `make test`. The tests need only Go.
	CI                         // `.ci/run`
	Release                    // `make release-check`
	Endurance                  // `make endurance`
)

// unset is the level of a run that has neither the variable nor -short.
const unset Level = 0

//nolint:gochecknoglobals // It is a table.
var levelNames = []string{unset: "", Quick: "quick", CI: "ci", Release: "release", Endurance: "endurance"}

// String returns the level's value of [Variable].
func (l Level) String() string { return levelNames[l] }

// Parse returns the level with the given name. The empty name gives the zero Level.
func Parse(name string) (Level, error) {
	index := slices.Index(levelNames, name)
	if index < 0 {
		return unset, fmt.Errorf("invalid test level %q: use quick, ci, release or endurance", name)
	}
	return Level(index), nil
}

// current returns the level of this run. It reads the variable during the test, because Go's test
// cache ignores what a package reads while it initializes.
func current(t testing.TB) Level {
	t.Helper()
	level, err := Parse(os.Getenv(Variable))
	if err != nil {
		t.Fatalf("%s: %v", Variable, err)
	}
	if level == unset && testing.Short() {
		return Quick
	}
	return level
}

// Require skips the test if the run's level is below lowest. A test that does not call it belongs
// to the quick level, and may take at most 2 CPU-seconds and 5 seconds. Without a level,
// every test runs, but one of the endurance level only if -run selects it: it can take hours.
func Require(t testing.TB, lowest Level) {
	t.Helper()
	level := current(t)
	switch {
	case level == unset && lowest == Endurance:
		OnlyByName(t)
	case level != unset && level < lowest:
		t.Skipf("runs from the %s level on", lowest)
	}
}

// AtLeast reports whether the run was given this level or a higher one. Use it to add work to a
// test. Unlike [Require], it treats a run without a level as the smallest.
func AtLeast(t testing.TB, level Level) bool {
	t.Helper()
	return sizeLevel(t) >= level
}

// JudgesSpeed reports whether the test has the host to itself, and so may assert a rate, a latency
// or another limit that load could break. Only `make bench` sets the variable; no level does.
func JudgesSpeed() bool { return os.Getenv("MINIKAFKA_TEST_SPEED") != "" }

// sizeLevel returns the level that selects sizes. The race detector is too slow for large ones.
func sizeLevel(t testing.TB) Level {
	t.Helper()
	level := max(current(t), Quick)
	if RaceEnabled {
		return min(level, CI)
	}
	return level
}

// Sized holds a test's parameter for each level. A zero field means "as at the level below". The
// release level has the sizes of the ci level, so that the release check ends.
type Sized[T any] struct{ Quick, CI, Endurance T }

// Size is a count for each level, such as a number of seeds or faults.
type Size = Sized[int]

// Duration is a running time for each level.
type Duration = Sized[time.Duration]

// Get returns the value for the run's level. If no field at or below that level is set, or the run
// has no level, it returns the lowest field that is set.
func (s Sized[T]) Get(t testing.TB) T {
	t.Helper()
	level := sizeLevel(t)
	var chosen T
	hasChosen := false
	for i, value := range []T{s.Quick, s.CI, s.CI, s.Endurance} {
		isSet := !reflect.ValueOf(&value).Elem().IsZero()
		isReached := Quick+Level(i) <= level
		if isSet && (isReached || !hasChosen) {
			chosen = value
			hasChosen = true
		}
	}
	return chosen
}

// IncludesCell reports whether a matrix should start the subtest of a cell with the given lowest
// level. If -run selects subtests, it chooses among all cells.
func IncludesCell(t testing.TB, lowest Level) bool {
	t.Helper()
	return AtLeast(t, lowest) || strings.Contains(RunPattern(), "/")
}

// RunPattern returns the value of the flag -run.
func RunPattern() string { return flag.Lookup("test.run").Value.String() }

// OnlyByName skips the test unless -run selects it. Use it for benchmarks, for tests that rewrite
// tracked files, and for tests of the main module that need more than Go.
func OnlyByName(t testing.TB) {
	t.Helper()
	if RunPattern() == "" {
		t.Skip("runs only if -run selects it")
	}
}

// Run runs test functions as subtests, which are named after them and have the given lowest level.
// The caller may thus repeat tests in another configuration, or give them a shared server.
func Run(t *testing.T, lowest Level, tests ...func(*testing.T)) {
	t.Helper()
	for _, test := range tests {
		qualified := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		name := qualified[strings.LastIndexByte(qualified, '.')+1:]
		t.Run(name, func(t *testing.T) {
			Require(t, lowest)
			test(t)
		})
	}
}

// OutputVariable is the environment variable with the directory that [OutputDir] uses.
const OutputVariable = "MINIKAFKA_TEST_OUTPUT"

// OutputDir returns a directory for the test's reports, and for a journal from which it can resume.
// The directory is temporary unless [OutputVariable] holds an absolute path.
func OutputDir(t testing.TB) string {
	t.Helper()
	parent := os.Getenv(OutputVariable)
	if parent == "" {
		return t.TempDir()
	}
	dir := filepath.Join(parent, t.Name())
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	return dir
}

// NoRace leaves a test to the endurance level if the race detector is enabled. Use it for
// exhaustive tests that the race detector makes too slow.
func NoRace(t testing.TB) {
	t.Helper()
	if RaceEnabled {
		Require(t, Endurance)
	}
}
