package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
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
	"minikafka/devtools/sim"
	"minikafka/internal/lib/invariant"
)

const (
	// mutantEnvVar names the mutant to enable in a binary built by buildWithMutants.
	mutantEnvVar = "SIM_MUTANT"
	// maxSeedsPerMutant is the number of scenarios after which a mutant counts as surviving.
	maxSeedsPerMutant = 100
	// violationPrefix starts the output line that reports an invariant violation.
	violationPrefix = "VIOLATION: "
)

// mutant describes a deliberate defect. All mutants are compiled into one binary, so the
// replacement text must guard the defect with the placeholder mutantEnabled, which expands to a
// check of SIM_MUTANT.
type mutant struct {
	name       string
	defect     string // description for the report
	pkg        string // directory of the mutated package
	old, new   string // source text, which must be unique in pkg, and its replacement
	multiVoter bool   // detectable only with multiple controllers (odd seeds)
	twoSites   bool   // detectable only in scenarios with mirroring
	durable    bool   // detectable only in scenarios with log.flush.interval.messages=1
	killAll    bool   // detectable only in scenarios that stop all brokers together
	likelySeed int    // seed that last detected it, tried first; a stale value only costs time
	wantPanic  string // substring of the expected panic message or stack trace, if any
}

// applyMutants returns an overlay that contains all mutants, or an error if any is stale.
func applyMutants(root string) (*overlay.Overlay, error) {
	sources := overlay.New(root)
	var errs []error
	for _, m := range mutants {
		sources.DeclareEnvVar(m.pkg, "activeMutant", mutantEnvVar)
		guarded := strings.ReplaceAll(m.new, "mutantEnabled", fmt.Sprintf("(activeMutant == %q)", m.name))
		if err := sources.Replace(m.pkg, m.old, guarded); err != nil {
			errs = append(errs, fmt.Errorf("stale mutant %s: %w", m.name, err))
		}
	}
	return sources, errors.Join(errs...)
}

// buildWithMutants compiles the main package pkg to binary with all mutants included.
func buildWithMutants(pkg, binary string) error {
	// A misspelled name would silently run the unmodified code.
	name := os.Getenv(mutantEnvVar)
	if name != "" && !slices.ContainsFunc(mutants, func(m mutant) bool { return m.name == name }) {
		return fmt.Errorf("unknown mutant %q in %s; see devtools/sim/run/mutants.go", name, mutantEnvVar)
	}
	sources, err := applyMutants(".")
	if err != nil {
		return err
	}
	return sources.Build(pkg, binary)
}

// runMutants checks that the simulation detects every mutant whose name matches pattern.
func runMutants(pattern string) error {
	filter, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	queue := make(chan mutant, len(mutants))
	for _, m := range mutants {
		if pattern == "all" || filter.MatchString(m.name) {
			queue <- m
		}
	}
	close(queue)
	total := int64(len(queue))
	if total == 0 {
		return fmt.Errorf("no mutant matches %q", pattern)
	}
	tempDir, err := os.MkdirTemp("", "sim")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tempDir) }()
	binary := filepath.Join(tempDir, "sim")
	if err := buildWithMutants("devtools/sim/run", binary); err != nil {
		return err
	}
	var detected atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for m := range queue {
				start := time.Now()
				report, ok := m.searchSeeds(scenariosOf(binary))
				if ok {
					detected.Add(1)
				}
				_, _ = fmt.Fprintf(os.Stdout, "%s: %s (%.1fs)\n\t%s\n", m.name, m.defect, time.Since(start).Seconds(),
					report)
			}
		})
	}
	workers.Wait()
	_, _ = fmt.Fprintf(os.Stdout, "%d of %d mutants detected\n", detected.Load(), total)
	if detected.Load() < total {
		return errors.New("some mutants were not detected")
	}
	return nil
}

// seeds returns the seeds to search. After likelySeed, it starts with the seeds that `make sim` also
// runs without mutants.
func (m *mutant) seeds() (seeds []int) {
	if m.likelySeed != 0 {
		seeds = append(seeds, m.likelySeed)
	}
	for n := range maxSeedsPerMutant {
		seed := n + 1
		if m.multiVoter {
			seed = 2*n + 1
		}
		if m.durable {
			seed += sim.MinDurableSeed
		}
		if m.killAll {
			seed += sim.MinKillAllSeed
		}
		if m.twoSites {
			seed += sim.MinTwoSiteSeed
		}
		if seed != m.likelySeed {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}

// scenarioFunc runs one scenario and returns its output. An empty name enables no mutant.
type scenarioFunc func(mutantName string, seed int) (string, error)

// scenariosOf returns a function that runs scenarios with a binary of buildWithMutants. They use virtual
// time and have no timeout, so the load of the machine cannot change a result.
func scenariosOf(binary string) scenarioFunc {
	return func(mutantName string, seed int) (string, error) {
		cmd := exec.Command(binary, "-seed", strconv.Itoa(seed)) //nolint:gosec // built by this command
		cmd.Env = append(os.Environ(), mutantEnvVar+"="+mutantName, "GOMAXPROCS=1")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
}

// searchSeeds runs scenarios with the mutant enabled until one fails. That scenario must pass without it.
func (m *mutant) searchSeeds(runScenario scenarioFunc) (report string, detected bool) {
	for _, seed := range m.seeds() {
		out, err := runScenario(m.name, seed)
		if err == nil {
			continue
		}
		line, ok := m.findViolation(out)
		if !ok {
			return fmt.Sprintf("FAIL: seed %d crashed without an invariant violation: %s", seed, out), false
		}
		if out, err := runScenario("", seed); err != nil {
			return fmt.Sprintf("FAIL: seed %d fails without the mutant too: %s", seed, out), false
		}
		return fmt.Sprintf("detected by seed %d: %s", seed, line), true
	}
	return fmt.Sprintf("FAIL: mutant survived %d scenarios", maxSeedsPerMutant), false
}

// findViolation returns the line of a failed run's output that shows the mutant was detected. A
// badly written mutant can panic by itself, so a panic counts only if it comes from package
// invariant or matches wantPanic.
func (m *mutant) findViolation(out string) (string, bool) {
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, violationPrefix) {
			return line, true
		}
		message, panicked := strings.CutPrefix(line, "panic: ")
		if panicked &&
			(strings.HasPrefix(message, invariant.Prefix) || m.wantPanic != "" && strings.Contains(out, m.wantPanic)) {
			return line, true
		}
	}
	return "", false
}
