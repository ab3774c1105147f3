package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
)

// status is the outcome of a suite.
type status string

const (
	passed status = "ok"
	failed status = "FAILED"
	// notRun includes suites that were interrupted.
	notRun status = "not run"
)

// result is the outcome of a suite. A resumable mode stores it as JSON.
type result struct {
	Status   status
	Duration time.Duration
	CPU      time.Duration
	Tests    testCounts
	note     string
	failures string // The output of a failed job, without that of its successful tests.
}

// job is one shell command.
type job struct {
	command string
	log     io.Writer
	timeout time.Duration
	slot    int  // Concurrent suites have different slots, from which they derive ports.
	idle    bool // Run at idle priority.
	// outputDir is the absolute path of the directory for reports and journals, or empty.
	outputDir string
}

// runner runs suites and reports their results. It never retries a suite within one run.
type runner struct {
	out     io.Writer
	execute func(context.Context, job) (cpu time.Duration, err error)
	dir     string // Directory of the logs.
	jobs    int    // Maximum number of concurrent suites, not counting background suites.
	echo    bool   // Copy the suites' output to out.
	timeout time.Duration
	// treeID identifies the current source tree. It is nil unless results are recorded for resuming.
	treeID func() (string, error)

	start   time.Time
	results map[string]result // By suite name.
	// setupCPU is the CPU time of the prerequisites.
	setupCPU time.Duration
}

// progressInterval is the longest time without output.
const progressInterval = 2 * time.Minute

func (r *runner) printf(format string, args ...any) { _, _ = fmt.Fprintf(r.out, format, args...) }

func (r *runner) logPath(name string) string { return filepath.Join(r.dir, name+".log") }

// run runs the suites that have no recorded pass and prints a table of all suites. It returns an
// error unless all have passed.
func (r *runner) run(ctx context.Context, suites []suite) error {
	if err := os.MkdirAll(r.dir, 0o750); err != nil {
		return err
	}
	r.start = time.Now()
	r.results = map[string]result{}
	var pending []suite
	for _, s := range suites {
		res := r.recordedResult(s)
		if res.Status == passed {
			res.note = "earlier run"
		} else {
			res = result{Status: notRun}
			pending = append(pending, s)
		}
		r.results[s.name] = res
	}
	r.printf("running %d of %d suites; logs are in %s\n", len(pending), len(suites), r.dir)
	err := r.schedule(ctx, r.installPrerequisites(ctx, pending))
	return errors.Join(err, r.report(suites))
}

// installPrerequisites runs each prerequisite of the suites once. It fails the suites that lack a
// prerequisite and returns the others.
func (r *runner) installPrerequisites(ctx context.Context, suites []suite) []suite {
	needsOf := func(s suite) []string { return strings.Fields("binary " + s.needs) }
	var needs []string
	for _, s := range suites {
		needs = append(needs, needsOf(s)...)
	}
	needs = slices.Compact(slices.Sorted(slices.Values(needs)))
	r.printf("prerequisites: %s\n", strings.Join(needs, " "))
	installed := make([]result, len(needs))
	var building sync.WaitGroup
	for i, need := range needs {
		install := func(command string) { installed[i] = r.runJob(ctx, "need-"+need, job{command: command}, false) }
		// The builds overlap with the downloads, which are sequential because they may run apt-get.
		if need == "binary" || need == "linter" {
			building.Go(func() { install("need_" + need) })
		} else {
			install("compat-tests/prerequisites " + need)
		}
	}
	building.Wait()
	for i, need := range needs {
		r.printResult("need-"+need, installed[i])
		r.setupCPU += installed[i].CPU
		if installed[i].Status != failed {
			continue
		}
		r.printf("prerequisite %s failed:\n%s", need, lastLines(installed[i].failures, 40))
		suites = slices.DeleteFunc(suites, func(s suite) bool {
			lacks := slices.Contains(needsOf(s), need)
			if lacks {
				r.results[s.name] = result{Status: failed, note: r.logPath("need-" + need)}
			}
			return lacks
		})
	}
	return suites
}

// canStart reports whether s may start while the given suites are running.
func (r *runner) canStart(s suite, running map[int]suite) bool {
	foreground := 0
	for _, other := range running {
		areBothCPUBound := s.load == cpuBound && other.load == cpuBound
		isEitherExclusive := s.load == exclusive || other.load == exclusive
		if r.jobs == 1 || isEitherExclusive || areBothCPUBound {
			return false
		}
		if other.load != background {
			foreground++
		}
	}
	return s.load == background || foreground < r.jobs
}

// schedule starts each pending suite as soon as canStart allows it. After an interruption, or an
// error in recording a result, it starts no further suite.
func (r *runner) schedule(ctx context.Context, pending []suite) (err error) {
	type completion struct {
		slot int
		result
	}
	completions := make(chan completion)
	running := map[int]suite{} // By slot.
	progress := time.NewTicker(progressInterval)
	defer progress.Stop()
	total := len(pending)
	for {
		next := slices.IndexFunc(pending, func(s suite) bool { return r.canStart(s, running) })
		if next >= 0 && err == nil && ctx.Err() == nil {
			s := pending[next]
			pending = slices.Delete(pending, next, next+1)
			slot := freeSlot(running)
			running[slot] = s
			r.printProgress("starting %s (%d of %d)", s.name, total-len(pending), total)
			go func() { completions <- completion{slot, r.runSuite(ctx, s, slot)} }()
			continue
		}
		if len(running) == 0 {
			return err
		}
		select {
		case c := <-completions:
			err = errors.Join(err, r.completeSuite(running[c.slot], c.result))
			delete(running, c.slot)
		case <-progress.C:
			for s := range maps.Values(running) {
				r.printProgress("%s is running: %.100s", s.name, strings.TrimSpace(lastLines(r.readLog(s.name), 1)))
			}
		}
	}
}

func freeSlot(running map[int]suite) int {
	for slot := 0; ; slot++ {
		if _, used := running[slot]; !used {
			return slot
		}
	}
}

func (r *runner) printProgress(format string, args ...any) {
	r.printf("[%8v] %s\n", time.Since(r.start).Round(time.Second), fmt.Sprintf(format, args...))
}

// printResult reports the cost of a job when it ends, because a run that is killed prints no table.
func (r *runner) printResult(name string, res result) {
	r.printProgress("%s: %s after %v (CPU %v)",
		name, res.Status, res.Duration.Round(time.Second), res.CPU.Round(time.Second))
}

func (r *runner) runSuite(ctx context.Context, s suite, slot int) result {
	outputDir, err := filepath.Abs(filepath.Join(r.dir, s.name))
	if err == nil && r.treeID == nil {
		err = os.RemoveAll(outputDir) // Its journals may be those of another source tree.
	}
	if err = errors.Join(err, os.RemoveAll(r.resultPath(s))); err != nil {
		return result{Status: failed, note: err.Error()}
	}
	j := job{command: s.script(), slot: slot, idle: s.load == background && r.jobs > 1, outputDir: outputDir}
	return r.runJob(ctx, s.name, j, r.echo)
}

// runJob executes j with its output in the log of the given name.
func (r *runner) runJob(ctx context.Context, name string, j job, echo bool) result {
	file, err := os.Create(r.logPath(name))
	if err != nil {
		return result{Status: failed, note: err.Error()}
	}
	defer func() { _ = file.Close() }()
	j.timeout = r.timeout
	if j.idle {
		j.timeout *= 2 // The job may get no CPU until the other suites have finished.
	}
	log := &testLog{text: file}
	if echo {
		log.text = io.MultiWriter(file, r.out)
	}
	j.log = log
	_, _ = fmt.Fprintln(log, "$", j.command)
	start := time.Now()
	cpu, err := r.execute(ctx, j)
	if err == nil && log.isGoTest && log.counts.Passed == 0 {
		err = errors.New("go test found no test, or skipped all; check -run and the tests' levels")
	}
	res := result{Status: passed, Duration: time.Since(start), CPU: cpu, Tests: log.counts}
	if err == nil {
		return res
	}
	_, _ = fmt.Fprintln(log, err)
	if ctx.Err() != nil {
		res.Status, res.note = notRun, "interrupted"
		return res
	}
	res.Status, res.note, res.failures = failed, r.logPath(name), log.failures()
	return res
}

func (r *runner) completeSuite(s suite, res result) error {
	r.printResult(s.name, res)
	if res.Status == failed && !r.echo {
		r.printf("%s", lastLines(res.failures, 300))
	}
	err := r.recordResult(s, res)
	if err != nil && res.Status == passed {
		res = result{Status: notRun, note: "result discarded"}
	}
	r.results[s.name] = res
	return err
}

// failureLines matches the lines with which go test and testify report a failure.
var failureLines = regexp.MustCompile(`(?m)^\s*(--- FAIL|FAIL|panic:).*\n|^.*Error Trace:.*\n(.*\n){0,4}`)

// report prints the table of results. Some CI systems keep only the end of the output, so the first
// failure messages are repeated directly above it.
func (r *runner) report(suites []suite) error {
	counts := map[status]int{}
	for _, s := range suites {
		res := r.results[s.name]
		counts[res.Status]++
		if res.failures != "" {
			r.printf("\n---- %s\n%.2000s", s.name, strings.Join(failureLines.FindAllString(res.failures, 6), ""))
		}
	}
	r.printf("\n")
	table := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "SUITE\tRESULT\tPASSED\tFAILED\tSKIPPED\tTIME\tCPU\tBUDGET\tNOTE")
	var cpu time.Duration
	for _, s := range suites {
		res := r.results[s.name]
		cpu += res.CPU
		_, _ = fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%d\t%v\t%v\t%s\t%s\n",
			s.name, res.Status, res.Tests.Passed, res.Tests.Failed, res.Tests.Skipped,
			res.Duration.Round(time.Second), res.CPU.Round(time.Second), formatBudget(s.budget), res.note)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	r.printf("CPU: %v for the suites (budget %s), and %v for their prerequisites\n",
		cpu.Round(time.Second), formatBudget(totalBudget(suites)), r.setupCPU.Round(time.Second))
	r.printf("%d passed, %d failed, %d not run, in %v\n",
		counts[passed], counts[failed], counts[notRun], time.Since(r.start).Round(time.Second))
	if unsuccessful := counts[failed] + counts[notRun]; unsuccessful > 0 {
		return fmt.Errorf("%d of %d suites did not pass", unsuccessful, len(suites))
	}
	return nil
}

func (r *runner) readLog(name string) string {
	text, err := os.ReadFile(r.logPath(name))
	if err != nil {
		return err.Error() + "\n"
	}
	return string(text)
}

func lastLines(text string, n int) string {
	lines := slices.Collect(strings.Lines(text))
	return strings.Join(lines[max(0, len(lines)-n):], "")
}
