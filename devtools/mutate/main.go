// Command mutate asks whether the tests see what they are for. It plants the bugs of table.go, one at a time,
// and runs the test that must fail. It fails when a test passes all the same, and when a row is stale: its old
// text is not in the file any more, or its test is gone.
//
// `make mutate` runs all rows; `make mutate ARGS=replication` those that have the word in their file or test.
// No file of the tree is changed: the compiler reads the bug from a temporary file (go test -overlay).
//
// Next: [minikafka/devtools/archtest], what is asked of the source itself.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// bug is one line of the program made wrong, and the test that must notice.
type bug struct {
	breaks   string // the promise that the bug breaks
	file     string
	old, new string // old is in the file exactly once
	test     string // of the file's package, unless pkg names another
	pkg      string
}

func (b bug) dir() string {
	if b.pkg != "" {
		return b.pkg
	}
	return filepath.Dir(b.file)
}

// planted is the file's text with the bug.
func (b bug) planted(root string) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(root, b.file))
	if err != nil {
		return nil, err
	}
	if n := bytes.Count(text, []byte(b.old)); n != 1 {
		return nil, fmt.Errorf("stale: the old text is in %s %d times, not once", b.file, n)
	}
	return bytes.Replace(text, []byte(b.old), []byte(b.new), 1), nil
}

// mutator builds and runs tests.
type mutator struct {
	root, temp string
	sound      map[string]string // by package: its test program without a bug
}

// run is nil when the bug is found.
func (m *mutator) run(b bug) error {
	text, err := b.planted(m.root)
	if err != nil {
		return err
	}
	if err := m.passesWithout(b); err != nil {
		return err
	}
	file, overlay := filepath.Join(m.temp, "bug.go"), filepath.Join(m.temp, "overlay.json")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(m.root, b.file): file}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(overlay, replace, 0o600); err != nil {
		return err
	}
	program := filepath.Join(m.temp, "bug.test")
	if err := m.build(b, program, "-overlay", overlay); err != nil {
		return err
	}
	if out, err := m.test(b, program); err == nil {
		return fmt.Errorf("not found: %s passes\n%s", b.test, out)
	}
	return nil
}

// passesWithout makes sure that it is the bug which the test finds.
func (m *mutator) passesWithout(b bug) error {
	program := m.sound[b.dir()]
	if program == "" {
		program = filepath.Join(m.temp, strings.ReplaceAll(b.dir(), "/", "-")+".test")
		if err := m.build(b, program); err != nil {
			return err
		}
		m.sound[b.dir()] = program
	}
	out, err := m.test(b, program)
	if err != nil {
		return fmt.Errorf("%s fails without the bug, too: %w\n%s", b.test, err, out)
	}
	if bytes.Contains(out, []byte("no tests to run")) {
		return fmt.Errorf("stale: %s has no %s", b.dir(), b.test)
	}
	return nil
}

func (m *mutator) build(b bug, program string, flags ...string) error {
	args := append([]string{"test", "-c", "-ldflags", "-s -w", "-o", program}, flags...)
	build := exec.Command("go", append(args, "./"+b.dir())...) //nolint:gosec // the table is ours
	build.Dir = m.root
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("does not compile: %w\n%s", err, out)
	}
	return nil
}

// test runs one test; one that hangs has failed.
func (m *mutator) test(b bug, program string) ([]byte, error) {
	name := "^" + strings.ReplaceAll(b.test, "/", "$/^") + "$"
	run := exec.Command(program, "-test.run", name, "-test.timeout", "2m") //nolint:gosec // built above
	run.Dir = filepath.Join(m.root, b.dir())
	return run.CombinedOutput()
}

func run(word string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	temp, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	m := mutator{root: root, temp: temp, sound: map[string]string{}}
	planted, failed := 0, 0
	for _, b := range slices.Concat(table, coordinators, quorum, rules) {
		if !strings.Contains(b.file+" "+b.test, word) {
			continue
		}
		planted++
		result := "found"
		if err := m.run(b); err != nil {
			failed++
			result = err.Error()
		}
		_, _ = fmt.Fprintf(os.Stdout, "%s: %s\n\t%s: %s\n", b.file, b.breaks, b.test, result)
	}
	_, _ = fmt.Fprintf(os.Stdout, "%d bugs planted, %d found\n", planted, planted-failed)
	if planted == 0 || failed > 0 {
		return errors.New("not every planted bug was found")
	}
	return nil
}

func main() {
	word := ""
	if len(os.Args) > 1 {
		word = os.Args[1]
	}
	if err := run(word); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
