// Command mutate runs mutation tests. It compiles one hand-written defect (a mutant) at a time into
// a package and checks that a named test fails. It exits with status 1 if a mutant survives or no
// longer matches the source. The working tree is not modified.
//
// `make mutate` runs all mutants. `make mutate ARGS=replication` runs those whose package or test
// name matches the regular expression.
package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"minikafka/devtools/overlay"
)

// fastCompileFlag disables optimization and debug information for this module's packages, because
// compilation dominates the run time.
const fastCompileFlag = "-gcflags=minikafka/...=-N -l -dwarf=false"

// Some mutants make their test hang, so a mutated test times out after minMutantTimeout plus
// maxSlowdown times its baseline duration.
const (
	baselineTimeout  = 2 * time.Minute
	minMutantTimeout = 15 * time.Second
	maxSlowdown      = 10
)

// mutant describes a deliberate defect and the test that must detect it.
type mutant struct {
	breaks   string // guarantee that the mutant violates
	pkg      string // directory of the mutated package
	old, new string // source text, which must be unique in pkg, and its replacement
	test     string // name of the test that must fail
	testPkg  string // directory of the test's package; defaults to pkg
}

func allMutants() []mutant {
	return slices.Concat(brokerMutants, coordinatorMutants, quorumMutants, lockMutants, mirrorMutants, exerciseMutants)
}

func (m mutant) testDir() string { return cmp.Or(m.testPkg, m.pkg) }

func (m mutant) testID() string { return m.testDir() + "." + m.test }

// runTest runs the mutant's test from the given test binary. A timeout counts as a failure.
func (m mutant) runTest(binary string, timeout time.Duration) ([]byte, error) {
	pattern := "^" + strings.ReplaceAll(m.test, "/", "$/^") + "$"
	//nolint:gosec // built by this command
	cmd := exec.Command(binary, "-test.run", pattern, "-test.failfast", "-test.timeout", timeout.String())
	cmd.Dir = m.testDir()
	return cmd.CombinedOutput()
}

// mutantRunner builds and runs test binaries. It caches the baseline (unmutated) results.
type mutantRunner struct {
	tempDir       string
	baselineBuilt map[string]bool          // keyed by package directory
	baselineTime  map[string]time.Duration // durations of passing tests, keyed by testID
}

// checkDetected returns nil if the test passes without the mutant and fails with it.
func (r *mutantRunner) checkDetected(m mutant) error {
	sources := overlay.New(".")
	if err := sources.Replace(m.pkg, m.old, m.new); err != nil {
		return fmt.Errorf("stale mutant: %w", err)
	}
	if err := r.checkBaseline(m); err != nil {
		return err
	}
	binary := filepath.Join(r.tempDir, "mutant.test")
	if err := sources.BuildTest(m.testDir(), binary, fastCompileFlag); err != nil {
		return err
	}
	timeout := minMutantTimeout + maxSlowdown*r.baselineTime[m.testID()]
	out, err := m.runTest(binary, timeout)
	if err == nil {
		return fmt.Errorf("mutant survived: %s passed\n%s", m.test, out)
	}
	// On an overloaded machine a timeout can hide a surviving mutant.
	if bytes.Contains(out, []byte("panic: test timed out")) {
		_, _ = fmt.Fprintf(os.Stdout, "timeout: %s did not finish within %s\n", m.test, timeout.Round(time.Second))
	}
	return nil
}

// checkBaseline verifies that the test exists and passes on the unmodified source.
func (r *mutantRunner) checkBaseline(m mutant) error {
	dir, testID := m.testDir(), m.testID()
	if _, passed := r.baselineTime[testID]; passed {
		return nil
	}
	binary := filepath.Join(r.tempDir, strings.ReplaceAll(dir, "/", "-")+".test")
	if !r.baselineBuilt[dir] {
		if err := overlay.New(".").BuildTest(dir, binary, fastCompileFlag); err != nil {
			return err
		}
		r.baselineBuilt[dir] = true
	}
	start := time.Now()
	out, err := m.runTest(binary, baselineTimeout)
	if err != nil {
		return fmt.Errorf("%s failed without the mutant: %w\n%s", m.test, err, out)
	}
	if bytes.Contains(out, []byte("no tests to run")) {
		return fmt.Errorf("stale mutant: test %s not found", testID)
	}
	r.baselineTime[testID] = time.Since(start)
	return nil
}

func run(pattern string) error {
	filter, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	selected := slices.DeleteFunc(allMutants(), func(m mutant) bool {
		return !filter.MatchString(m.pkg) && !filter.MatchString(m.test)
	})
	if len(selected) == 0 {
		return fmt.Errorf("no mutant matches %q", pattern)
	}
	tempDir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tempDir) }()
	runner := mutantRunner{tempDir: tempDir, baselineBuilt: map[string]bool{}, baselineTime: map[string]time.Duration{}}
	failed := 0
	for _, m := range selected {
		start, result := time.Now(), "detected"
		if err := runner.checkDetected(m); err != nil {
			failed++
			result = "FAIL: " + err.Error()
		}
		_, _ = fmt.Fprintf(os.Stdout, "%s: %s\n\t%s (%.1fs): %s\n", m.pkg, m.breaks, m.test,
			time.Since(start).Seconds(), result)
	}
	_, _ = fmt.Fprintf(os.Stdout, "%d of %d mutants detected\n", len(selected)-failed, len(selected))
	if failed > 0 {
		return errors.New("some mutants were not detected")
	}
	return nil
}

func main() {
	if err := run(strings.Join(os.Args[1:], "|")); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
