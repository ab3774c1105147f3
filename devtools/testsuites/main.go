// Command testsuites runs the suites of table.go. It must be started in the repository root.
//
//	testsuites [FLAG...] ci [NAME...]             short forms, three at a time (.ci/run)
//	testsuites [FLAG...] release-check [NAME...]  full forms, some of them reduced; resumable
//	testsuites [FLAG...] endurance [NAME...]      the full forms that release-check reduces or omits; resumable
//	testsuites [FLAG...] compat [NAME...]         the named full forms, or the group's short forms
//	testsuites [FLAG...] chaos [NAME...]          likewise
//
// Each mode but ci is a make target. The name "list" prints the suites instead. The exit status is 1 unless
// every selected suite passed.
package main

import (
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
)

const (
	ciMode        = "ci"
	releaseMode   = "release-check"
	enduranceMode = "endurance"
)

// The timeouts only catch hangs. They allow for a slow machine with empty caches.
const (
	shortTimeout = 45 * time.Minute
	fullTimeout  = 24 * time.Hour
)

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
	short := flags.Bool("short", false, "compat and chaos: run the short forms of the named suites")
	jobs := flags.Int("jobs", 1, "release-check and endurance: the maximum number of concurrent suites")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *jobs < 1 {
		return fmt.Errorf("-jobs is %d; it must be at least 1", *jobs)
	}
	mode := flags.Arg(0)
	if !slices.Contains([]string{ciMode, releaseMode, enduranceMode, compatGroup, chaosGroup}, mode) {
		return fmt.Errorf("unknown mode %q; choose ci, release-check, endurance, compat or chaos", mode)
	}
	names := flags.Args()[1:]
	listing := slices.Equal(names, []string{"list"})
	r := &runner{out: out, dir: filepath.Join("bin", "suite-logs"), jobs: 1, timeout: fullTimeout}
	r.short = mode == ciMode || !isResumable(mode) && (*short || len(names) == 0)
	if r.short {
		r.jobs = 3
		r.timeout = shortTimeout
	}
	if isResumable(mode) {
		r.jobs = *jobs
		currentTree := func() (string, error) { return treeID(ctx, ".") }
		if err := r.enableResume(currentTree, filepath.Join("bin", mode)); err != nil {
			return err
		}
	}
	if listing {
		return r.list(suitesOf(allSuites(), mode))
	}
	suites, err := selectSuites(allSuites(), mode, names, r.short)
	if err != nil {
		return err
	}
	r.echo = len(suites) == 1 && !isResumable(mode)
	env := environment(os.Environ(), mode)
	r.execute = shell{prelude: ". compat-tests/suitefuncs.sh", env: env}.execute
	return r.run(ctx, suites)
}

// isResumable reports whether a mode records its results.
func isResumable(mode string) bool { return mode == releaseMode || mode == enduranceMode }

// belongsTo reports whether a mode lists the suite.
func (s suite) belongsTo(mode string) bool {
	switch mode {
	case ciMode:
		return s.short != ""
	case releaseMode:
		return s.releaseForm() != ""
	case enduranceMode:
		return s.release != "" && s.release != partOfOtherSuite
	}
	return s.group == mode
}

// suitesOf returns the suites that a mode lists. For a release check, full holds their release form.
func suitesOf(all []suite, mode string) (suites []suite) {
	for _, s := range all {
		if !s.belongsTo(mode) {
			continue
		}
		if mode == releaseMode {
			s.full = s.releaseForm()
		}
		suites = append(suites, s)
	}
	return suites
}

// selectSuites returns the named suites in the given order, or without names those that the mode runs
// by default.
func selectSuites(all []suite, mode string, names []string, short bool) ([]suite, error) {
	if len(names) == 0 {
		return slices.DeleteFunc(suitesOf(all, mode), func(s suite) bool { return short && s.short == "" }), nil
	}
	if isResumable(mode) {
		all = suitesOf(all, mode)
	}
	var selected []suite
	for n, name := range names {
		i := slices.IndexFunc(all, func(s suite) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown suite %q; the name \"list\" prints the suites of %s", name, mode)
		}
		if short && all[i].short == "" {
			return nil, fmt.Errorf("suite %s has no short form, because it %s", name, all[i].notInCI)
		}
		if !slices.Contains(names[:n], name) {
			selected = append(selected, all[i])
		}
	}
	return selected, nil
}

// environment returns the environment of the suites. A result of CI or a recorded result stands for
// the commands of the table, so those modes remove the variables that would change what is tested.
func environment(env []string, mode string) []string {
	// A nested make must not inherit the command line variables of the make that started this program.
	removed := []string{"MAKEFLAGS=", "MFLAGS=", "MAKELEVEL=", "SUITE_BUILD="}
	if mode == ciMode || isResumable(mode) {
		removed = append(removed, "ARGS=", "SHORT=", "MINIKAFKA_")
		for _, s := range allSuites() {
			for _, match := range parameter.FindAllStringSubmatch(s.full, -1) {
				removed = append(removed, match[1]+"=")
			}
		}
	}
	env = slices.DeleteFunc(slices.Clone(env), func(variable string) bool {
		return slices.ContainsFunc(removed, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
	})
	if mode == ciMode {
		// A release build shares no compiled package with the tests, and would take three minutes of CI's time.
		env = append(env, "SUITE_BUILD=build-dev")
	}
	return env
}

// list prints each suite with its parameters and, in a resumable mode, its recorded result.
func (r *runner) list(suites []suite) error {
	table := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	for _, s := range suites {
		state := ""
		if r.treeID != nil {
			state = string(r.recordedResult(s).Status)
		} else if s.short != "" {
			state = "in CI"
		}
		var parameters []string
		for _, match := range parameter.FindAllStringSubmatch(s.full, -1) {
			parameters = append(parameters, " ["+match[1]+"="+match[2]+"]")
		}
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s%s\n", s.name, state, s.doc, strings.Join(slices.Compact(parameters), ""))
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
	args := []string{"--kill-after=60", fmt.Sprint(j.timeout.Seconds())}
	if j.idle {
		args = append(args, "chrt", "--idle", "0")
	}
	args = append(args, "bash", "-c", s.prelude+"\n"+j.command)
	cmd := exec.CommandContext(ctx, "timeout", args...) //nolint:gosec // The commands come from the table.
	cmd.Cancel = func() error { return terminateGroup(cmd.Process) }
	cmd.Env = append(slices.Clone(s.env), fmt.Sprint("SUITE_SLOT=", j.slot))
	cmd.Stdout = j.log
	cmd.Stderr = j.log
	err := cmd.Run()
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
