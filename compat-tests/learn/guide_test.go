// Package learn holds the guide (docs/learn) to its word: every command of every chapter is run, and prints what the
// chapter says; every file and function that a chapter names is there.
package learn

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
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

	"minikafka/compat-tests/brokerproc"
)

var update = flag.Bool("update", false, "write into the chapters what their commands print")

// A machine may be slow. Nothing takes longer where the guide is right.
const (
	commandWithin = 5 * time.Minute
	appearsWithin = 30 * time.Second
)

const guide = "../../docs/learn"

func chapters(t *testing.T, language string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(guide, language, "*.md"))
	if err != nil || len(files) < 14 {
		t.Fatalf("docs/learn/%s has %d files: %v", language, len(files), err)
	}
	return files
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// step is a command of a chapter and what it prints.
type step struct {
	command string
	from    int // the line of the output's begin
	want    []string
}

// stepsOf reads the blocks "```console": `$ ` begins a command, `> ` goes on with it, all else is its output.
func stepsOf(text string) []step {
	var steps []step
	inside := false
	for i, line := range strings.Split(text, "\n") {
		command, isCommand := strings.CutPrefix(line, "$ ")
		more, isMore := strings.CutPrefix(line, "> ")
		last := len(steps) - 1
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```console"
		case !inside:
		case isCommand:
			steps = append(steps, step{command: command, from: i + 1})
		case isMore && len(steps[last].want) == 0:
			steps[last].command += "\n" + more
			steps[last].from = i + 1
		default:
			steps[last].want = append(steps[last].want, line)
		}
	}
	return steps
}

// pattern matches what a command prints: … stands for anything in a line, a line of it for any lines. How far things
// stand from each other does not matter.
func pattern(want []string) *regexp.Regexp {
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

// looks are commands that change nothing: what they show may take a moment to be so, and then they are asked again.
var looks = regexp.MustCompile(`^(cat|ls|wc|minikafka dump-log|kafka-(cluster|get-offsets|log-dirs|metadata-quorum)|kafka-(topics|consumer-groups) .*--describe)`)

// shell is what the reader has: a terminal in the project's directory, where nothing was done yet.
type shell struct {
	in    io.WriteCloser
	out   *bufio.Reader
	cmd   *exec.Cmd
	ports *strings.Replacer // the guide's to ours
	back  *strings.Replacer
}

// openShell has ports of its own. The broker is started as in the chapter "before you begin".
func openShell(t *testing.T) *shell {
	t.Helper()
	dir, root := t.TempDir(), abs(t, "../..")
	first := freePorts(t)
	brokers, controllers := strconv.Itoa(first/10), strconv.Itoa(first/10+100)
	s := &shell{
		ports: strings.NewReplacer("localhost:1009", "localhost:"+controllers, "localhost:909", "localhost:"+brokers),
		back:  strings.NewReplacer(controllers, "1009", brokers, "909"),
	}
	binary, err := brokerproc.Binary()
	check(t, err)
	check(t, os.MkdirAll(filepath.Join(dir, "bin"), 0o755))
	check(t, os.MkdirAll(filepath.Join(dir, "docs/learn"), 0o755))
	check(t, os.Symlink(binary, filepath.Join(dir, "bin/minikafka")))
	check(t, os.Symlink(filepath.Join(root, "examples"), filepath.Join(dir, "examples")))
	script := s.ports.Replace(read(t, filepath.Join(guide, "three.sh")))
	check(t, os.WriteFile(filepath.Join(dir, "docs/learn/three.sh"), []byte(script), 0o600))

	s.cmd = exec.Command("sh")
	s.cmd.Dir = dir
	s.cmd.Env = append(os.Environ(), "KAFKA_LISTENERS=PLAINTEXT://localhost:"+brokers+"2", "PWD="+dir)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s.in, err = s.cmd.StdinPipe()
	check(t, err)
	out, err := s.cmd.StdoutPipe()
	check(t, err)
	s.out = bufio.NewReader(out)
	check(t, s.cmd.Start())
	t.Cleanup(func() {
		_ = s.in.Close() // then it ends, and with it all that it has started
		_ = s.cmd.Wait()
	})
	s.run(t, "trap 'kill -9 0' EXIT")
	return s
}

// freePorts finds ten ports in a row, and ten more a thousand above, below those that the kernel gives to others. Other chapters see that
// they are taken, also while no broker listens: by a UDP socket.
func freePorts(t *testing.T) int {
	t.Helper()
	for range 100 {
		first := 21000 + 10*rand.IntN(90)
		claim, err := net.ListenPacket("udp", "127.0.0.1:"+strconv.Itoa(first))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = claim.Close() })
		if !slices.ContainsFunc([]int{1, 2, 3, 1001, 1002, 1003}, func(i int) bool {
			l, err := net.Listen("tcp", "localhost:"+strconv.Itoa(first+i))
			return cmp.Or(err, closed(l)) != nil
		}) {
			return first
		}
	}
	t.Fatal("no free ports from 21000 to 22900")
	return 0
}

func closed(l net.Listener) error {
	if l == nil {
		return nil
	}
	return l.Close()
}

func abs(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	check(t, err)
	return path
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const endMark = "-- the command has ended --"

// run returns all that a command prints.
func (s *shell) run(t *testing.T, command string) string {
	t.Helper()
	hung := time.AfterFunc(commandWithin, func() { _ = syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL) })
	defer hung.Stop()
	_, err := fmt.Fprintf(s.in, "{ %s\n} </dev/null 2>&1\necho '%s'\n", s.ports.Replace(command), endMark)
	check(t, err)
	var printed strings.Builder
	for {
		line, err := s.out.ReadString('\n')
		if before, found := strings.CutSuffix(line, endMark+"\n"); found {
			if before != "" {
				printed.WriteString(before + "\n")
			}
			return s.back.Replace(printed.String())
		}
		printed.WriteString(line)
		if errors.Is(err, io.EOF) {
			t.Fatalf("the shell ended within %s of\n  %s\nafter it had printed\n%s", commandWithin, command, printed.String())
		}
		check(t, err)
	}
}

// try runs a step, and again while what it looks at may still change.
func (s *shell) try(t *testing.T, st step) (printed string, right bool) {
	t.Helper()
	want := pattern(st.want)
	for deadline := time.Now().Add(appearsWithin); ; time.Sleep(50 * time.Millisecond) {
		printed = s.run(t, st.command)
		if want.MatchString(printed) {
			return printed, true
		}
		if *update || !looks.MatchString(st.command) || time.Now().After(deadline) {
			return printed, false
		}
	}
}

// TestEveryCommandPrintsWhatTheGuideSays runs the commands of the English chapters. The other languages have the same, with
// the same output, byte for byte: TestEveryLanguageHasTheSameCommandsDrawingsAndPlacesInTheCode. To run them twice would
// take twice the time, and find nothing.
func TestEveryCommandPrintsWhatTheGuideSays(t *testing.T) {
	before := stepsOf(read(t, filepath.Join(guide, "en/README.md")))
	for _, path := range chapters(t, "en") {
		text := read(t, path)
		if filepath.Base(path) == "README.md" {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(path), ".md"), func(t *testing.T) {
			steps := stepsOf(text)
			if len(steps) == 0 {
				t.Fatal("a chapter without anything to try")
			}
			s := openShell(t)
			for _, st := range before {
				s.run(t, st.command)
			}
			if strings.Contains(text, "With `make run` in another terminal") {
				s.run(t, "minikafka >broker.log 2>&1 &")
			}
			wrong := s.tryAll(t, path, steps)
			for _, language := range languages(t) {
				if *update {
					correct(t, filepath.Join(guide, language, filepath.Base(path)), wrong)
				}
			}
		})
	}
}

// correct writes into a chapter what its commands print.
func correct(t *testing.T, path string, wrong []mistake) {
	t.Helper()
	text := read(t, path)
	lines, steps := strings.Split(text, "\n"), stepsOf(text)
	for _, w := range slices.Backward(wrong) {
		st := steps[w.number]
		lines = slices.Replace(lines, st.from, st.from+len(st.want), strings.Split(strings.TrimSuffix(w.printed, "\n"), "\n")...)
	}
	check(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
}

// mistake is a step that prints something else.
type mistake struct {
	number  int
	printed string
}

// tryAll fails at the first mistake, or with -update collects them.
func (s *shell) tryAll(t *testing.T, path string, steps []step) (wrong []mistake) {
	t.Helper()
	for i, st := range steps {
		printed, right := s.try(t, st)
		switch {
		case right:
		case *update:
			wrong = append(wrong, mistake{i, printed})
		default:
			t.Fatalf("%s:%d: the command\n  %s\nprinted\n%s\nbut the guide says\n%s", path, st.from, st.command, printed, strings.Join(st.want, "\n"))
		}
	}
	return wrong
}
