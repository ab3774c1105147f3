// Command mutate runs mutation tests. It compiles one hand-written defect (a mutant) at a time into
// a package and checks that a named test fails. It exits with status 1 if a mutant survives or no
// longer matches the source. The working tree is not modified.
//
// `make mutate` runs all mutants. `make mutate ARGS=replication` runs those whose package or test
// name matches the regular expression.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/devtools/overlay"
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
	return slices.Concat(
		brokerMutants, coordinatorMutants, journalMutants, quorumMutants, lockMutants, mirrorMutants, recoveryMutants,
		ruleMutants)
}

func (m mutant) testDir() string { return cmp.Or(m.testPkg, m.pkg) }

// build compiles the mutant's test from sources. Compilation dominates the run time, so the mutated
// package and the test are not optimized. All other packages keep the flags of GOFLAGS, and therefore
// come from the build cache of `make test`.
func (m mutant) build(sources *overlay.Overlay, binary string) error {
	const unoptimized = "=-N -l -dwarf=false"
	flags := []string{"-gcflags=./" + m.pkg + unoptimized, "-gcflags=./" + m.testDir() + unoptimized}
	return sources.BuildTest(m.testDir(), binary, flags...)
}

// mutantRunner builds and runs test binaries. It is safe for concurrent use.
type mutantRunner struct {
	tempDir  string
	binaries atomic.Int64 // Number of paths that newBinaryPath has returned.

	mu        sync.Mutex
	originals map[[2]string]func() (string, error) // By the directories of the package and of the test.
}

func (r *mutantRunner) newBinaryPath() string {
	return filepath.Join(r.tempDir, strconv.FormatInt(r.binaries.Add(1), 10)+".test")
}

// originalBinary returns the path of the mutant's test binary without the mutant, which it builds once.
func (r *mutantRunner) originalBinary(m mutant) (string, error) {
	key := [2]string{m.pkg, m.testDir()}
	r.mu.Lock()
	if r.originals[key] == nil {
		r.originals[key] = sync.OnceValues(func() (string, error) {
			binary := r.newBinaryPath()
			return binary, m.build(overlay.New("."), binary)
		})
	}
	build := r.originals[key]
	r.mu.Unlock()
	return build()
}

// check returns how the test detected the mutant, or an error if it did not.
func (r *mutantRunner) check(m mutant) (detection, error) {
	sources := overlay.New(".")
	if err := sources.Replace(m.pkg, m.old, m.new); err != nil {
		return "", fmt.Errorf("stale mutant: %w", err)
	}
	original, err := r.originalBinary(m)
	if err != nil {
		return "", err
	}
	mutated := r.newBinaryPath()
	defer func() { _ = os.Remove(mutated) }()
	if err := m.build(sources, mutated); err != nil {
		return "", err
	}
	return confirmDetection(m.testIn(mutated), m.testIn(original))
}

// checkAll checks one mutant per CPU at a time and prints the results. It returns the number of detections, and
// how many of them were detectedByInvariant.
func (r *mutantRunner) checkAll(mutants []mutant) (all, byInvariant int) {
	var detected, violations atomic.Int64
	var checks sync.WaitGroup
	permits := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, m := range mutants {
		permits <- struct{}{}
		checks.Go(func() {
			defer func() { <-permits }()
			start := time.Now()
			how, err := r.check(m)
			result := string(how)
			if err != nil {
				result = "FAIL: " + err.Error()
			} else {
				detected.Add(1)
			}
			if how == detectedByInvariant {
				violations.Add(1)
			}
			_, _ = fmt.Fprintf(os.Stdout, "%s: %s\n\t%s (%.1fs): %s\n", m.pkg, m.breaks, m.test,
				time.Since(start).Seconds(), result)
		})
	}
	checks.Wait()
	return int(detected.Load()), int(violations.Load())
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
	runner := mutantRunner{tempDir: tempDir, originals: map[[2]string]func() (string, error){}}
	detected, byInvariant := runner.checkAll(selected)
	_, _ = fmt.Fprintf(os.Stdout, "%d of %d mutants detected, %d of them by an invariant\n",
		detected, len(selected), byInvariant)
	if detected < len(selected) {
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
