// Command testsuites runs the suites of table.go at one level. It must be started in the repository
// root, and is the program behind .ci/run and the make targets of the suites.
//
//	testsuites [-jobs N] [-resume] ci|release|endurance [SUITE...]
//
// Without names it runs every suite of the level. The name "list" prints them instead. The exit
// status is 1 if a suite failed or was interrupted.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"minikafka/internal/testutil/testtier"
)

// The timeouts only catch hangs. They allow for a slow machine with empty caches.
const (
	ciTimeout   = time.Hour
	longTimeout = 48 * time.Hour
)

// killDelay is the time that a suite has to clean up after SIGTERM.
const killDelay = time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "testsuites:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("testsuites", flag.ContinueOnError)
	jobs := flags.Int("jobs", 3, "maximum number of concurrent suites")
	resumes := flags.Bool("resume", false, "record the results, and skip the suites that have passed on this tree")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *jobs < 1 {
		return fmt.Errorf("-jobs is %d; it must be at least 1", *jobs)
	}
	level, err := testtier.Parse(flags.Arg(0))
	if err != nil || level < testtier.CI {
		return fmt.Errorf("invalid level %q; choose ci, release or endurance", flags.Arg(0))
	}
	r := &runner{out: out, dir: filepath.Join("bin", "suite-logs"), jobs: *jobs, timeout: longTimeout}
	if level == testtier.CI {
		r.timeout = ciTimeout
	}
	if *resumes {
		currentTree := func() (string, error) { return treeID(ctx, ".") }
		if err := r.enableResume(currentTree, filepath.Join("bin", level.String())); err != nil {
			return err
		}
	}
	names := flags.Args()[1:]
	if slices.Equal(names, []string{"list"}) {
		return r.list(suitesAt(level))
	}
	suites, err := selectSuites(level, names)
	if err != nil {
		return err
	}
	r.echo = len(suites) == 1 && !*resumes
	env := environment(os.Environ(), level, *resumes)
	r.execute = shell{prelude: ". compat-tests/suitefuncs.sh", env: env}.execute
	return r.run(ctx, suites)
}

// selectSuites returns the level's suites with the given names. Without names, it returns all of them.
func selectSuites(level testtier.Level, names []string) ([]suite, error) {
	suites := suitesAt(level)
	if len(names) == 0 {
		return suites, nil
	}
	for _, name := range names {
		if !hasSuite(level, name) {
			return nil, fmt.Errorf("the %s level has no suite %q; %s", level, name, adviceForMissingSuite(name))
		}
	}
	return slices.DeleteFunc(suites, func(s suite) bool { return !slices.Contains(names, s.name) }), nil
}

func hasSuite(level testtier.Level, name string) bool {
	return slices.ContainsFunc(suitesAt(level), func(s suite) bool { return s.name == name })
}

// adviceForMissingSuite names the command of the lowest level that has a suite.
func adviceForMissingSuite(name string) string {
	switch {
	case hasSuite(testtier.CI, name):
		return "run: .ci/run " + name
	case hasSuite(testtier.Release, name):
		return "run: make compat NAME=" + name
	case hasSuite(testtier.Endurance, name):
		return "run: make endurance NAME=" + name
	}
	return `the name "list" prints its suites`
}

// environment returns the environment of the suites. A recorded result stands for the commands of
// the table, so a run that records results removes the variables that would change what is tested.
func environment(env []string, level testtier.Level, recordsResults bool) []string {
	// A nested make must not inherit the command line variables of the make that started this program.
	removed := []string{"MAKEFLAGS=", "MFLAGS=", "MAKELEVEL=", "LEVEL=", testtier.Variable + "="}
	if recordsResults {
		removed = append(removed, "ARGS=", "FUZZTIME=", "PGO=", "OUT=", "DIST=", "MINIKAFKA_")
	}
	env = slices.DeleteFunc(slices.Clone(env), func(variable string) bool {
		return slices.ContainsFunc(removed, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
	})
	return append(env, testtier.Variable+"="+level.String())
}

// list prints each suite with its budget and its recorded result.
func (r *runner) list(suites []suite) error {
	table := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "SUITE\tCPU BUDGET\tRESULT\tRUNS")
	for _, s := range suites {
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\t%.70s\n",
			s.name, formatBudget(s.budget), r.recordedResult(s).Status, cmp.Or(s.packages, s.command))
	}
	return table.Flush()
}

// shell executes commands with Bash.
type shell struct {
	prelude string // Runs before each command.
	env     []string
}

// execute runs a job and returns the CPU time of its processes.
func (s shell) execute(ctx context.Context, j job) (time.Duration, error) {
	// timeout(1) runs the command in a new process group and forwards SIGTERM to the whole group, so
	// an interrupted suite leaves no brokers behind.
	args := []string{fmt.Sprint("--kill-after=", killDelay.Seconds()), fmt.Sprint(j.timeout.Seconds())}
	if j.idle {
		args = append(args, "chrt", "--idle", "0")
	}
	args = append(args, "bash", "-c", s.prelude+"\n"+j.command)
	cmd := exec.CommandContext(ctx, "timeout", args...) //nolint:gosec // The commands come from the table.
	cmd.Cancel = func() error { return terminateGroup(cmd.Process) }
	cmd.Env = append(slices.Clone(s.env), fmt.Sprint("SUITE_SLOT=", j.slot), testtier.OutputVariable+"="+j.outputDir)
	cmd.Stdout = j.log
	cmd.Stderr = j.log
	cmd.WaitDelay = killDelay + time.Minute // A daemon that the command has started may keep the pipe open.
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = errors.New("the command succeeded, but left a process running")
	}
	if cmd.ProcessState == nil {
		return 0, err
	}
	const timedOutStatus = 124
	if cmd.ProcessState.ExitCode() == timedOutStatus {
		err = errors.Join(err, fmt.Errorf("timed out; the limit is %v", j.timeout))
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}

// terminateGroup sends SIGTERM to a timeout(1) process and to its process group. Forwarding is not
// sufficient, because timeout exits without it if the signal arrives immediately after its fork.
func terminateGroup(leader *os.Process) error {
	err := leader.Signal(syscall.SIGTERM)
	// A negative ID selects the group. Unlike syscall.Kill, this call compiles on every platform.
	if group, findErr := os.FindProcess(-leader.Pid); findErr == nil {
		_ = group.Signal(syscall.SIGTERM) // The group may not exist yet, or any longer.
	}
	return err
}
