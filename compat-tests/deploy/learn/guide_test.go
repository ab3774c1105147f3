// Package learn tests the learning guide (docs/learn) and the examples. It runs each chapter's
// commands, compares their output with the text, and checks links and code references.
package learn

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testport"
)

var update = flag.Bool("update", false, "replace mismatched command output in the guide with the actual output")

// The timeouts are generous to allow for slow hosts. They do not delay passing tests.
const (
	commandTimeout = 5 * time.Minute
	retryTimeout   = 30 * time.Second
)

const guideDir = "../../../docs/learn"

func chapterFiles(t *testing.T, language string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(guideDir, language, "*.md"))
	if err != nil || len(files) < 14 {
		t.Fatalf("docs/learn/%s has %d files: %v", language, len(files), err)
	}
	return files
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// step is a shell command from a chapter and its expected output.
type step struct {
	command    string
	outputLine int // Zero-based line index of the expected output.
	want       []string
}

// parseSteps parses the console code blocks of a chapter. "$ " starts a command, "> " continues it,
// and all other lines are expected output.
func parseSteps(text string) []step {
	var steps []step
	inside := false
	for i, line := range strings.Split(text, "\n") {
		command, isCommand := strings.CutPrefix(line, "$ ")
		continuation, isContinuation := strings.CutPrefix(line, "> ")
		last := len(steps) - 1
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```console"
		case !inside:
		case isCommand:
			steps = append(steps, step{command: command, outputLine: i + 1})
		case isContinuation && len(steps[last].want) == 0:
			steps[last].command += "\n" + continuation
			steps[last].outputLine = i + 1
		default:
			steps[last].want = append(steps[last].want, line)
		}
	}
	return steps
}

// outputPattern compiles expected output to a regexp. An ellipsis matches any text within a line
// or, on its own line, any number of lines. The amount of whitespace is ignored.
func outputPattern(want []string) *regexp.Regexp {
	var p strings.Builder
	for _, line := range want {
		if strings.TrimSpace(line) == "…" {
			p.WriteString(`(?:.*\n)*?`)
			continue
		}
		words := strings.Fields(line)
		for i, word := range words {
			words[i] = strings.ReplaceAll(regexp.QuoteMeta(word), "…", ".*?")
		}
		p.WriteString(`\s*` + strings.Join(words, `\s+`) + `[^\S\n]*\n`)
	}
	return regexp.MustCompile(`^` + p.String() + `$`)
}

// retriableCommand matches status commands, which are retried because their output is eventually
// consistent.
var retriableCommand = regexp.MustCompile(
	`^(cat|ls|wc|minikafka (dump-log|doctor|cluster losses -)|` +
		`kafka-(cluster|get-offsets|log-dirs|metadata-quorum)|kafka-(topics|consumer-groups) .*--describe)`)

// shell is an sh process in a temporary directory that mimics a fresh checkout.
type shell struct {
	in           io.WriteCloser
	out          *bufio.Reader
	cmd          *exec.Cmd
	toTestPorts  *strings.Replacer // Maps the guide's ports to the reserved ports.
	toGuidePorts *strings.Replacer
}

// openShell starts a shell with its own port range and with bin/minikafka installed. The optional
// command replaces sh.
func openShell(t *testing.T, command ...string) *shell {
	t.Helper()
	dir, root := t.TempDir(), absPath(t, "../../..")
	first := testport.Block(t, 1000) // Controller ports are 1000 higher.
	brokers, controllers := strconv.Itoa(first/10), strconv.Itoa(first/10+100)
	s := &shell{
		toTestPorts: strings.NewReplacer("localhost:1009", "localhost:"+controllers, "localhost:909",
			"localhost:"+brokers, "localhost:8081", "localhost:"+brokers+"3"),
		toGuidePorts: strings.NewReplacer(controllers, "1009", brokers, "909"),
	}
	binary, err := brokerproc.Binary()
	requireNoError(t, err)
	requireNoError(t, os.MkdirAll(filepath.Join(dir, "bin"), 0o755))
	requireNoError(t, os.MkdirAll(filepath.Join(dir, "docs/learn"), 0o755))
	requireNoError(t, os.Symlink(binary, filepath.Join(dir, "bin/minikafka")))
	requireNoError(t, os.Symlink(filepath.Join(root, "examples"), filepath.Join(dir, "examples")))
	script := s.toTestPorts.Replace(readFile(t, filepath.Join(guideDir, "three.sh")))
	requireNoError(t, os.WriteFile(filepath.Join(dir, "docs/learn/three.sh"), []byte(script), 0o600))

	if len(command) == 0 {
		command = []string{"sh"}
	}
	s.cmd = exec.Command(command[0], command[1:]...)
	s.cmd.Dir = dir
	s.cmd.Env = append(os.Environ(), "KAFKA_LISTENERS=PLAINTEXT://localhost:"+brokers+"2", "PWD="+dir)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s.in, err = s.cmd.StdinPipe()
	requireNoError(t, err)
	out, err := s.cmd.StdoutPipe()
	requireNoError(t, err)
	s.out = bufio.NewReader(out)
	requireNoError(t, s.cmd.Start())
	t.Cleanup(func() {
		_ = s.in.Close() // On EOF the shell exits and kills its process group.
		_ = s.cmd.Wait()
		// A killed job can create one more file before it exits. TempDir's cleanup reports a lasting failure.
		deadline := time.Now().Add(10 * time.Second)
		for time.Now().Before(deadline) {
			if err := os.RemoveAll(dir); err == nil {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	s.run(t, "trap 'kill -9 0' EXIT")
	return s
}

func absPath(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	requireNoError(t, err)
	return path
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const endOfOutputMarker = "-- end of command output --"

// run executes command and returns its combined stdout and stderr.
func (s *shell) run(t *testing.T, command string) string {
	t.Helper()
	watchdog := time.AfterFunc(commandTimeout, func() { _ = syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL) })
	defer watchdog.Stop()
	_, err := fmt.Fprintf(s.in, "{ %s\n} </dev/null 2>&1\necho '%s'\n",
		s.toTestPorts.Replace(command), endOfOutputMarker)
	requireNoError(t, err)
	var output strings.Builder
	for {
		line, err := s.out.ReadString('\n')
		if before, found := strings.CutSuffix(line, endOfOutputMarker+"\n"); found {
			if before != "" {
				output.WriteString(before + "\n")
			}
			return s.toGuidePorts.Replace(output.String())
		}
		output.WriteString(line)
		if errors.Is(err, io.EOF) {
			t.Fatalf("shell exited or timed out (limit %s) while running\n  %s\noutput:\n%s",
				commandTimeout, command, output.String())
		}
		requireNoError(t, err)
	}
}

// retryPolicy returns for how long and how often a command is repeated until its output matches.
func retryPolicy(command string) (timeout, backoff time.Duration) {
	switch {
	case strings.Contains(command, " --max-rpo "): // The page tells the reader to repeat it.
		return commandTimeout, time.Second
	case retriableCommand.MatchString(command) && !*update:
		return retryTimeout, 50 * time.Millisecond
	}
	return 0, 0
}

// runStep runs a step, with retries, and reports whether its output matches.
func (s *shell) runStep(t *testing.T, st step) (output string, matched bool) {
	t.Helper()
	want := outputPattern(st.want)
	timeout, backoff := retryPolicy(st.command)
	for deadline := time.Now().Add(timeout); ; time.Sleep(backoff) {
		output = s.run(t, st.command)
		if want.MatchString(output) {
			return output, true
		}
		if !time.Now().Before(deadline) {
			return output, false
		}
	}
}

// TestGuideCommandOutput runs the commands of the English chapters.
// TestTranslationsMatchEnglishGuide checks that the translations have identical commands and
// output.
func TestGuideCommandOutput(t *testing.T) {
	setup := parseSteps(readFile(t, filepath.Join(guideDir, "en/README.md")))
	for _, path := range chapterFiles(t, "en") {
		text := readFile(t, path)
		if filepath.Base(path) == "README.md" {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(path), ".md"), func(t *testing.T) {
			steps := parseSteps(text)
			if len(steps) == 0 {
				t.Fatal("chapter has no commands")
			}
			s := openShell(t)
			for _, st := range setup {
				s.run(t, st.command)
			}
			if strings.Contains(text, "Keep `make run` running in another terminal") {
				s.run(t, "minikafka >broker.log 2>&1 &")
			}
			mismatches := s.runSteps(t, path, steps)
			for _, language := range languages(t) {
				if *update {
					updateChapter(t, filepath.Join(guideDir, language, filepath.Base(path)), mismatches)
				}
			}
		})
	}
}

// updateChapter replaces the expected output of the mismatched steps with the actual output.
func updateChapter(t *testing.T, path string, mismatches []outputMismatch) {
	t.Helper()
	text := readFile(t, path)
	lines, steps := strings.Split(text, "\n"), parseSteps(text)
	for _, w := range slices.Backward(mismatches) {
		st := steps[w.stepIndex]
		lines = slices.Replace(
			lines,
			st.outputLine,
			st.outputLine+len(st.want),
			strings.Split(strings.TrimSuffix(w.output, "\n"), "\n")...,
		)
	}
	requireNoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
}

// outputMismatch holds the actual output of a step that did not match the guide.
type outputMismatch struct {
	stepIndex int
	output    string
}

// runSteps runs the steps in order and fails at the first mismatch. With -update, it returns all
// mismatches instead.
func (s *shell) runSteps(t *testing.T, path string, steps []step) (mismatches []outputMismatch) {
	t.Helper()
	for i, st := range steps {
		output, matched := s.runStep(t, st)
		switch {
		case matched:
		case *update:
			mismatches = append(mismatches, outputMismatch{i, output})
		default:
			t.Fatalf("%s:%d: command\n  %s\noutput:\n%s\nwant:\n%s",
				path, st.outputLine, st.command, output, strings.Join(st.want, "\n"))
		}
	}
	return mismatches
}
