// Command course measures how many mistakes the checks of the course reject. It mutates the code that a learner
// writes, and runs the check of the task that contains the mutant. It fails if a mutant survives that
// survivors.txt does not list, or if a failure comes late or without an explanation. See docs/design/packaging.md.
//
//	go run ./devtools/mutate/course [-v] [-only REGEXP] [STAGE...]
package main

import (
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed survivors.txt
var survivorsFile string

// survivors returns the worst outcome that each listed mutant may have, by its name.
func survivors() map[string]outcome {
	allowed := map[string]outcome{}
	for line := range strings.Lines(survivorsFile) {
		first, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if first != "" && first != "#" {
			allowed[name] = outcome(first)
		}
	}
	return allowed
}

type stage struct {
	number   int
	packages []string
}

func (s stage) checks() string { return fmt.Sprintf("checks/stage%02d", s.number) }

func stages() []stage {
	return []stage{
		{1, []string{"queue"}},
		{2, []string{"wire", "api", "client"}},
		{3, []string{"disklog"}},
		{4, []string{"placement"}},
		{5, []string{"group"}},
		{6, []string{"perf"}},
		{7, []string{"ops"}},
		{8, []string{"cluster"}},
		{9, []string{"replica"}},
		{10, []string{"coord"}},
	}
}

// trials returns the mutants of the stage, ordered by task.
func (p *program) trials(root string, s stage) ([]trial, error) {
	tasks, err := readTasks(root, s, p.functions)
	if err != nil {
		return nil, err
	}
	allowed := survivors()
	var trials []trial
	for _, t := range tasks {
		for _, m := range p.mutants {
			if slices.Contains(t.functions, m.function) {
				trials = append(trials, trial{mutant: m, task: t, allowed: allowed[m.name]})
			}
		}
	}
	return trials, nil
}

type runner struct {
	*program
	only    *regexp.Regexp // nil selects all mutants
	verbose bool
	out     io.Writer
}

func (r runner) runStage(s stage) error {
	trials, err := r.trials(".", s)
	if err != nil {
		return err
	}
	trials = slices.DeleteFunc(trials, func(t trial) bool { return r.only != nil && !r.only.MatchString(t.name) })
	if len(trials) == 0 {
		return nil
	}
	tmp, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	c := &checks{binary: filepath.Join(tmp, "checks"), tmp: tmp}
	if err := r.sources.BuildTest(s.checks(), c.binary); err != nil {
		return err
	}
	if err := c.trace(); err != nil {
		return err
	}
	err = c.runAll(trials)
	return errors.Join(err, r.report(s, trials))
}

var failedTest = regexp.MustCompile(`--- FAIL: (\w+)`)

// report prints the unexpected results and the score.
func (r runner) report(s stage, trials []trial) error {
	counts := map[outcome]int{}
	var slowest time.Duration
	unexpected := 0
	for _, t := range trials {
		counts[t.outcome]++
		if t.outcome == rejected {
			slowest = max(slowest, t.duration)
		}
		if !t.isExpected() {
			unexpected++
		} else if !r.verbose {
			continue
		}
		line := fmt.Sprintf("%s in task %d.%d: %s", t.outcome, s.number, t.task.number, t.mutant)
		if test := failedTest.FindStringSubmatch(t.output); test != nil {
			line += " fails " + test[1]
		}
		_, _ = fmt.Fprintln(r.out, line)
		if t.outcome == unexplained || (t.outcome != survived && r.verbose) {
			// The explanation follows the stack trace of a panic.
			_, _ = fmt.Fprintln(r.out, t.output[max(0, len(t.output)-2000):])
		}
	}
	_, _ = fmt.Fprintf(r.out, "stage %d: %d of %d rejected (%d %%), slowest %.1f s; %d unexplained, %d late\n",
		s.number, counts[rejected], len(trials), 100*counts[rejected]/len(trials), slowest.Seconds(),
		counts[unexplained], counts[late])
	switch {
	case counts[unexplained]+counts[late] > 0:
		return fmt.Errorf("every failure must be explained within %v", rejectionLimit)
	case unexpected > 0:
		return fmt.Errorf("%d mutants pass the check of their task; extend the check, "+
			"or list them in survivors.txt under the reason why it cannot reject them", unexpected)
	}
	return nil
}

func run(r runner, numbers []string) (err error) {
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
	if r.program, err = instrumentCourse("."); err != nil {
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
	flag.BoolVar(&r.verbose, "v", false, "also print the expected results, with the output of the checks")
	flag.Func("only", "run only the mutants whose name matches `regexp`", func(pattern string) (err error) {
		r.only, err = regexp.Compile(pattern)
		return err
	})
	flag.Parse()
	if err := run(r, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
