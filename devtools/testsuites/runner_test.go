package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// releaseCheck runs release checks of the suites a, b and c with a fake shell.
type releaseCheck struct {
	t    *testing.T
	dir  string
	tree string
	// actions holds the behavior of each command. A command without an action succeeds.
	actions   map[string]func() error
	interrupt func()
	output    string
}

func newReleaseCheck(t *testing.T) *releaseCheck {
	return &releaseCheck{t: t, dir: t.TempDir(), tree: "commit1", actions: map[string]func() error{}}
}

// run starts a new runner and returns the commands that it executed.
func (c *releaseCheck) run() (executed []string, err error) {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	c.interrupt = cancel
	var out strings.Builder
	r := &runner{out: &out, jobs: 1, execute: func(_ context.Context, j job) (time.Duration, error) {
		if j.command == "need_binary" {
			return 0, nil // It runs concurrently with the other prerequisites.
		}
		executed = append(executed, j.command)
		_, _ = fmt.Fprintln(j.log, "output of", j.command)
		if action := c.actions[j.command]; action != nil {
			return 0, action()
		}
		return 0, nil
	}}
	require.NoError(c.t, r.enableResume(func() (string, error) { return c.tree, nil }, c.dir))
	err = r.run(ctx, []suite{
		{name: "a", command: "a", needs: "tool"}, {name: "b", command: "b"}, {name: "c", command: "c"},
	})
	c.output = out.String()
	clear(c.actions)
	return executed, err
}

func (c *releaseCheck) requirePasses(wantExecuted ...string) {
	c.t.Helper()
	executed, err := c.run()
	require.NoError(c.t, err, c.output)
	require.Equal(c.t, wantExecuted, executed)
}

const installTool = "compat-tests/prerequisites tool"

func fail() error { return errors.New("exit status 1") }

func TestReleaseCheckResumesAfterInterruption(t *testing.T) {
	c := newReleaseCheck(t)
	c.actions["b"] = func() error { c.interrupt(); return fail() }
	executed, err := c.run()
	require.ErrorContains(t, err, "2 of 3 suites did not pass")
	require.Equal(t, []string{installTool, "a", "b"}, executed)
	require.Regexp(t, `\na +ok .*\nb +not run .*interrupted\nc +not run`, c.output)

	c.requirePasses("b", "c")
	require.Regexp(t, `\na +ok .*earlier run\nb +ok .*\nc +ok .*\nCPU.*\n3 passed`, c.output)
	c.requirePasses()
}

func TestReleaseCheckContinuesAfterFailureAndRerunsOnlyFailedSuite(t *testing.T) {
	c := newReleaseCheck(t)
	c.actions["b"] = fail
	executed, err := c.run()
	require.Error(t, err)
	require.Equal(t, []string{installTool, "a", "b", "c"}, executed)
	require.Regexp(t, `\nb +FAILED .*b\.log\n`, c.output)
	log, err := os.ReadFile(filepath.Join(c.dir, "commit1", "b.log"))
	require.NoError(t, err)
	require.Contains(t, string(log), "output of b")
	c.requirePasses("b")
}

func TestReleaseCheckKeepsResultsPerTree(t *testing.T) {
	c := newReleaseCheck(t)
	c.requirePasses(installTool, "a", "b", "c")
	c.tree = "commit2"
	c.requirePasses(installTool, "a", "b", "c")
	c.tree = "commit1"
	c.requirePasses()
}

func TestReleaseCheckDiscardsResultIfTreeChanges(t *testing.T) {
	c := newReleaseCheck(t)
	c.actions["b"] = func() error { c.tree = "commit1-dirty"; return nil }
	_, err := c.run()
	require.ErrorContains(t, err, "the source tree changed while b ran")
	c.tree = "commit1"
	c.requirePasses("b", "c")
}

func TestReleaseCheckRerunsSuiteWithTruncatedResult(t *testing.T) {
	c := newReleaseCheck(t)
	c.requirePasses(installTool, "a", "b", "c")
	require.NoError(t, os.Truncate(filepath.Join(c.dir, "commit1", "c.json"), int64(len(`{"Status":"ok"`))))
	c.requirePasses("c")
}

func TestMissingPrerequisiteFailsOnlyItsSuites(t *testing.T) {
	c := newReleaseCheck(t)
	c.actions[installTool] = fail
	executed, err := c.run()
	require.Error(t, err)
	require.Equal(t, []string{installTool, "b", "c"}, executed)
	require.Regexp(t, `\na +FAILED .*need-tool\.log\n`, c.output)
}

func TestSchedulerRespectsLoad(t *testing.T) {
	var suites []suite
	for i, l := range []load{exclusive, cpuBound, cpuBound, background, mostlyWaiting, mostlyWaiting} {
		suites = append(suites, suite{name: fmt.Sprint(i), command: fmt.Sprint(i), load: l})
	}
	var mu sync.Mutex
	running := map[int]job{}
	overlaps := map[string]bool{}
	lastStarted := make(chan struct{})
	r := &runner{out: new(strings.Builder), dir: t.TempDir(), jobs: 2}
	r.execute = func(_ context.Context, j job) (time.Duration, error) {
		mu.Lock()
		for _, other := range running {
			overlaps[min(j.command, other.command)+max(j.command, other.command)] = true
			overlaps["slot"] = overlaps["slot"] || other.slot == j.slot
		}
		overlaps["idle"+j.command] = j.idle
		running[int(j.command[0])] = j
		mu.Unlock()
		switch j.command {
		case "1", "3": // These block, so the others can only pass by running concurrently with them.
			<-lastStarted
		case "5":
			close(lastStarted)
		}
		mu.Lock()
		defer mu.Unlock()
		delete(running, int(j.command[0]))
		return 0, nil
	}
	require.NoError(t, r.run(t.Context(), suites))
	for _, forbidden := range []string{"01", "02", "03", "04", "05", "12", "45", "slot", "idle1"} {
		require.False(t, overlaps[forbidden], forbidden)
	}
	require.True(t, overlaps["idle3"])
}

func TestRecordedRunIgnoresVariablesThatChangeTests(t *testing.T) {
	env := []string{
		"ARGS=-run=None", "MINIKAFKA_TEST_BINARY=/old", "MINIKAFKA_TEST_LEVEL=quick", "LEVEL=quick",
		"MAKEFLAGS=LEVEL=quick", "PGO=off", "OUT=/new", "DIST=/old", "PATH=/bin",
	}
	require.Equal(t, []string{"PATH=/bin", "MINIKAFKA_TEST_LEVEL=release"}, environment(env, testtier.Release, true))
	require.Contains(t, environment(env, testtier.Release, false), "ARGS=-run=None")
}

func TestTreeIDChangesWithEveryEdit(t *testing.T) {
	dir := t.TempDir()
	git := func(args ...string) {
		options := []string{"-C", dir, "-c", "user.name=t", "-c", "user.email=t@t", "-c", "commit.gpgsign=false"}
		out, err := exec.CommandContext(t.Context(), "git", append(options, args...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	seen := map[string]bool{}
	isNew := func() bool {
		id, err := treeID(t.Context(), dir)
		require.NoError(t, err)
		defer func() { seen[id] = true }()
		return !seen[id]
	}
	git("init")
	write(".gitignore", "ignored\n")
	write("tracked", "1")
	git("add", ".")
	git("commit", "-m", "first")
	require.True(t, isNew())
	write("ignored", "1")
	require.False(t, isNew())
	for _, name := range []string{"tracked", "untracked"} {
		for _, text := range []string{"2", "3"} {
			write(name, text)
			require.True(t, isNew(), "%s contains %s", name, text)
		}
	}
	git("add", ".")
	git("commit", "-m", "second")
	require.True(t, isNew())
}

func TestSuiteWithoutPassedTestFails(t *testing.T) {
	const (
		passedTest  = `{"Action":"pass","Package":"p","Test":"TestA"}` + "\n"
		skippedTest = `{"Action":"skip","Package":"p","Test":"TestB"}` + "\n"
		passedPkg   = `{"Action":"pass","Package":"p"}` + "\n"
	)
	logs := map[string]string{
		"some":    passedTest + skippedTest + passedPkg,
		"skipped": skippedTest + passedPkg,
		"none":    passedPkg,
		"script":  "done\n",
	}
	var out strings.Builder
	r := &runner{out: &out, dir: t.TempDir(), jobs: 1}
	r.execute = func(_ context.Context, j job) (time.Duration, error) {
		_, err := fmt.Fprint(j.log, logs[j.command])
		return time.Second, err
	}
	var suites []suite
	for _, name := range []string{"some", "skipped", "none", "script"} {
		suites = append(suites, suite{name: name, command: name, budget: time.Minute})
	}
	require.ErrorContains(t, r.run(t.Context(), suites), "2 of 4 suites did not pass")
	require.Contains(t, out.String(), "go test found no test, or skipped all")
	require.Regexp(t, `\nsome +ok +1 +0 +1 +0s +1s +1m0s .*\nskipped +FAILED .*\nnone +FAILED .*\nscript +ok .*`+
		`\nCPU: 4s for the suites \(budget 4m0s\), and 1s for their prerequisites\n2 passed, 2 failed, 0 not run, in `,
		out.String())
}
