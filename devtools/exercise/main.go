// Command exercise lets a reader of the guide write a rule himself, and has the project's own tests judge it.
// `make exercise N=watermark` takes the body of a function out of its file. When the reader has written another, the same
// command runs the tests. `git checkout` of the file brings back the project's answer.
//
// The tour of the code that began in package broker ends here.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"minikafka/devtools/archtest"
)

// exercise is a function to write.
type exercise struct {
	name     string
	file     string
	function string // or Type.method
	task     string
	tests    []string // of the file's package
	lost     string   // when the rule is wrong
}

// empty is what stands where the rule was.
func (e exercise) empty() []byte {
	return fmt.Appendf(nil, "{\n\tpanic(\"write the exercise %s here\")\n}", e.name)
}

// body is where the function's body begins and ends in the file's text.
func (e exercise) body(text []byte) (from, to int, err error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, e.file, text, parser.SkipObjectResolution)
	if err != nil {
		return 0, 0, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && archtest.NameOf(f) == e.function {
			return files.Position(f.Body.Lbrace).Offset, files.Position(f.Body.Rbrace).Offset + 1, nil
		}
	}
	return 0, 0, fmt.Errorf("%s has no %s", e.file, e.function)
}

// without returns the file's text with nothing in the function.
func (e exercise) without(text []byte) ([]byte, error) {
	from, to, err := e.body(text)
	if err != nil {
		return nil, err
	}
	return bytes.Join([][]byte{text[:from], text[to:]}, e.empty()), nil
}

// begin empties the function, and says what to do.
func (e exercise) begin(out io.Writer) error {
	text, err := os.ReadFile(e.file)
	if err != nil {
		return err
	}
	if text, err = e.without(text); err != nil {
		return err
	}
	if err := os.WriteFile(e.file, text, 0o600); err != nil { //nolint:gosec // the table is ours
		return err
	}
	_, err = fmt.Fprintf(out, "%s in %s is empty now: write it.\n\n%s\n\n"+
		"Then run `make exercise N=%s` again. The project's answer: `git diff %s` shows it, `git checkout %s` puts it back.\n",
		e.function, e.file, e.task, e.name, e.file, e.file)
	return err
}

// judge says whether the reader's answer is right, and if not, what it would have cost.
func (e exercise) judge(out io.Writer) error {
	text, err := os.ReadFile(e.file)
	if err != nil {
		return err
	}
	if blank, err := e.without(text); err == nil && bytes.Equal(text, blank) {
		_, err := fmt.Fprintf(out, "%s in %s is still empty. Why it matters:\n%s\n\n%s\n", e.function, e.file, e.lost, e.task)
		return err
	}
	dir, err := os.MkdirTemp("", "exercise")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	program := filepath.Join(dir, "tests")
	if said, err := e.build(program); err != nil {
		_, err := fmt.Fprintf(out, "%s\n\nThat does not compile yet.\n", said)
		return err
	}
	if said := e.wrong(program); said != "" {
		_, err := fmt.Fprintf(out, "%s\n\nThat is not right yet.\n", said)
		return err
	}
	_, err = fmt.Fprintf(out, "Right. `git diff %s` compares your answer with the project's.\n", e.file)
	return err
}

// build makes the program that tests the file's package. When it fails, it returns what the compiler said.
func (e exercise) build(program string, flags ...string) (string, error) {
	args := append([]string{"test", "-c", "-ldflags=-w", "-o", program}, flags...)
	out, err := exec.Command("go", append(args, "./"+filepath.Dir(e.file))...).CombinedOutput() //nolint:gosec // the table is ours
	return string(bytes.TrimSpace(out)), err
}

// lessons is a test of small cases, each with a sentence about what it costs to get that wrong.
func (e exercise) lessons() string {
	return "Test" + strings.ToUpper(e.name[:1]) + e.name[1:] + "Lessons"
}

// wrong runs the tests, and is "" when they pass. The lessons are first: they say best what is wrong.
func (e exercise) wrong(program string, env ...string) string {
	for i, tests := range [][]string{{e.lessons()}, e.tests} {
		test := exec.Command(program, "-test.timeout", "2m", "-test.run", "^("+strings.Join(tests, "|")+")$") //nolint:gosec // we built it
		test.Dir, test.Env = filepath.Dir(e.file), append(os.Environ(), env...)
		if out, err := test.CombinedOutput(); err != nil {
			said := strings.TrimSuffix(strings.TrimSpace(string(out)), "\nFAIL")
			if i > 0 {
				said += "\n" + e.lost
			}
			return said
		}
	}
	return ""
}

func run(name string, out io.Writer) error {
	var names []string
	for _, e := range exercises() {
		names = append(names, e.name)
		if e.name != name {
			continue
		}
		err := exec.Command("git", "diff", "--quiet", "--", e.file).Run() //nolint:gosec // the table is ours
		if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 1 {
			return e.judge(out) // the reader has changed the file
		}
		if err != nil {
			return fmt.Errorf("git diff: %w", err)
		}
		return e.begin(out)
	}
	return fmt.Errorf("which exercise? make exercise N=%s", strings.Join(names, "|"))
}

func main() {
	if err := run(strings.Join(os.Args[1:], " "), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
