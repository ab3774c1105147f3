package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// rejectionLimit is the time in which a learner gets the explanation of a failure.
	rejectionLimit = 15 * time.Second
	// The unmutated reference runs again after this many mutants, under the same load.
	controlInterval = 40
	// Most of the time of a run is spent waiting for mutants that hang.
	workersPerCPU = 8
)

// outcome is the result of running checks. Only rejected counts for the score.
type outcome string

const (
	survived    outcome = "survived"
	rejected    outcome = "rejected"
	unexplained outcome = "unexplained" // The checks failed without naming a call, in both languages.
	late        outcome = "late"        // The checks did not end within rejectionLimit.
)

type result struct {
	outcome  outcome
	duration time.Duration
	cpu      time.Duration
	output   string
}

// checks is the test binary of one stage, with all mutants compiled in.
type checks struct {
	binary string
	tmp    string // working directory; receives the files that a failed check leaves behind

	tests   []string
	reached map[int][]string // by mutant ID, the tests in which the mutant changes a value
	cpu     map[string]time.Duration
}

var explanation = regexp.MustCompile(`(?s)\p{Han}.*call/调用: `)

// run runs the tests in their usual order, up to the first failure.
func (c *checks) run(timeout time.Duration, tests []string, env ...string) result {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	//nolint:gosec // built by this command
	cmd := exec.CommandContext(ctx, c.binary, "-test.failfast", "-test.run", "^("+strings.Join(tests, "|")+")$")
	cmd.Dir = c.tmp // A mutant that loses the path of its data directory writes to the working directory.
	cmd.Env = append(append(os.Environ(), "TMPDIR="+c.tmp), env...)
	cmd.WaitDelay = timeout
	start := time.Now()
	out, err := cmd.CombinedOutput()
	r := result{outcome: classify(err, ctx.Err() != nil, out), duration: time.Since(start), output: string(out)}
	if cmd.ProcessState != nil {
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return r
}

func classify(exitErr error, timedOut bool, output []byte) outcome {
	switch {
	case exitErr == nil:
		return survived
	case timedOut:
		return late
	case explanation.Match(output):
		return rejected
	}
	return unexplained
}

// trace runs each test with the unmutated reference, and records which mutants it reaches.
func (c *checks) trace() error {
	listed, err := exec.Command(c.binary, "-test.list", "^Test").Output() //nolint:gosec // built by this command
	if err != nil {
		return err
	}
	c.reached = map[int][]string{}
	c.cpu = map[string]time.Duration{}
	path := filepath.Join(c.tmp, "reached")
	for _, test := range strings.Fields(string(listed)) {
		// A cluster takes seconds, and its failures depend on timing. The other checks must suffice.
		if strings.HasPrefix(test, "TestCluster") {
			continue
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return err
		}
		r := c.run(time.Minute, []string{test}, "MUTANT_REACHED="+path)
		if r.outcome != survived {
			return fmt.Errorf("%s fails without a mutant:\n%s", test, r.output)
		}
		ids, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for _, field := range strings.Fields(string(ids)) {
			id, _ := strconv.Atoi(field)
			c.reached[id] = append(c.reached[id], test)
		}
		c.tests = append(c.tests, test)
		c.cpu[test] = r.cpu
	}
	return nil
}

// runMutant runs the tests with a mutant, or for ID 0 with none.
func (c *checks) runMutant(id int, tests []string) result {
	if len(tests) == 0 {
		return result{outcome: survived}
	}
	// A mutant that needs more than this is in an endless loop, and is slowed down.
	cpu := 300 * time.Millisecond
	for _, test := range tests {
		cpu += 2 * c.cpu[test]
	}
	return c.run(rejectionLimit, tests, fmt.Sprint("MUTANT=", id), fmt.Sprint("MUTANT_CPU=", cpu))
}

// runAll returns the result of each mutant, or an error if the reference fails under the same load.
func (c *checks) runAll(mutants []mutant) ([]result, error) {
	results := make([]result, len(mutants))
	controlErrors := make([]error, len(mutants))
	// The second pass repeats the late runs with fewer workers, which may have caused the delay.
	for _, workers := range []int{workersPerCPU * runtime.GOMAXPROCS(0), runtime.GOMAXPROCS(0)} {
		permits := make(chan struct{}, workers)
		var wg sync.WaitGroup
		for i, m := range mutants {
			if results[i].outcome != "" && results[i].outcome != late {
				continue
			}
			permits <- struct{}{}
			wg.Go(func() {
				defer func() { <-permits }()
				results[i] = c.runMutant(m.id, c.reached[m.id])
				if i%controlInterval == 0 {
					controlErrors[i] = errors.Join(controlErrors[i], c.runControl())
				}
			})
		}
		wg.Wait()
	}
	return results, errors.Join(controlErrors...)
}

// runControl returns an error if the load makes a check fail. A late run never counts as a rejection.
func (c *checks) runControl() error {
	if r := c.runMutant(0, c.tests); r.outcome != survived && r.outcome != late {
		return fmt.Errorf("the reference fails, so the score is void:\n%s", r.output)
	}
	return nil
}
