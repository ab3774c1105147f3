// Command course measures how many mistakes the checks of the course reject. It mutates the code that
// a learner writes, and fails if a stage scores below its recorded score or if a failure comes late or
// without an explanation. See ADR 0030.
//
//	go run ./devtools/mutate/course [-v] [-only REGEXP] [STAGE...]
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"minikafka/devtools/overlay"
)

const courseDir = "course"

type stage struct {
	number   int
	packages []string
	// minScore is the percentage of mutants that must be rejected. It is the score in the course's
	// roadmap.md, less a margin for the mutants that only a race exposes.
	minScore int
}

func stages() []stage {
	return []stage{
		{1, []string{"queue"}, 91},
		{2, []string{"wire", "api", "client"}, 92},
		{3, []string{"disklog"}, 84},
		{4, []string{"placement"}, 93},
		{5, []string{"group"}, 91},
		{6, []string{"perf"}, 91},
		{7, []string{"ops"}, 96},
		{8, []string{"cluster"}, 92},
		{9, []string{"replica"}, 96},
		{10, []string{"coord"}, 90},
	}
}

type runner struct {
	sources *overlay.Overlay
	mutants []mutant
	only    *regexp.Regexp // nil selects all mutants
	verbose bool
	out     io.Writer
}

func (r runner) runStage(s stage) error {
	mutants := slices.DeleteFunc(slices.Clone(r.mutants), func(m mutant) bool {
		inStage := slices.Contains(s.packages, path.Dir(m.position.Filename))
		return !inStage || r.only != nil && !r.only.MatchString(m.String())
	})
	if len(mutants) == 0 {
		return nil
	}
	tmp, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	pkg := fmt.Sprintf("checks/stage%02d", s.number)
	c := &checks{binary: filepath.Join(tmp, "checks"), tmp: tmp}
	if err := r.sources.BuildTest(pkg, c.binary); err != nil {
		return err
	}
	if err := c.trace(); err != nil {
		return err
	}
	results, err := c.runAll(mutants)
	return errors.Join(err, r.report(s, mutants, results))
}

// report prints the mutants that were not rejected, and the score.
func (r runner) report(s stage, mutants []mutant, results []result) error {
	counts := map[outcome]int{}
	var slowest time.Duration
	for i, result := range results {
		counts[result.outcome]++
		if result.outcome == rejected {
			slowest = max(slowest, result.duration)
		}
		if result.outcome != rejected || r.verbose {
			_, _ = fmt.Fprintln(r.out, result.outcome, mutants[i])
		}
		if result.outcome == unexplained || result.outcome != survived && r.verbose {
			// The explanation follows the stack trace of a panic.
			_, _ = fmt.Fprintln(r.out, result.output[max(0, len(result.output)-2000):])
		}
	}
	score := 100 * counts[rejected] / len(mutants)
	_, _ = fmt.Fprintf(r.out, "stage %d: %d of %d rejected (%d %%), slowest %.1f s; %d unexplained, %d late\n",
		s.number, counts[rejected], len(mutants), score, slowest.Seconds(), counts[unexplained], counts[late])
	switch {
	case counts[unexplained]+counts[late] > 0:
		return fmt.Errorf("every failure must be explained within %v", rejectionLimit)
	case score < s.minScore && r.only == nil:
		return fmt.Errorf("the score is below %d %%; add checks for the mutants that survived", s.minScore)
	}
	return nil
}

func run(r runner, numbers []string) (err error) {
	var packages []string
	for _, s := range stages() {
		packages = append(packages, s.packages...)
	}
	selected := stages()
	if len(numbers) > 0 {
		selected = nil
	}
	for _, text := range numbers {
		number, err := strconv.Atoi(text)
		if err != nil || number < 1 || number > len(stages()) {
			return fmt.Errorf("invalid stage %q: want 1 to %d", text, len(stages()))
		}
		selected = append(selected, stages()[number-1])
	}
	if r.sources, r.mutants, err = instrumentPackages(courseDir, packages); err != nil {
		return err
	}
	for _, s := range selected {
		if stageErr := r.runStage(s); stageErr != nil {
			err = errors.Join(err, fmt.Errorf("stage %d: %w", s.number, stageErr))
		}
	}
	return err
}

func main() {
	r := runner{out: os.Stdout}
	flag.BoolVar(&r.verbose, "v", false, "also print the rejected mutants, with the output of the checks")
	flag.Func("only", "run only the mutants whose description matches `regexp`", func(pattern string) (err error) {
		r.only, err = regexp.Compile(pattern)
		return err
	})
	flag.Parse()
	if err := run(r, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
