// Command exercise runs the coding exercises of the learning guide. `make exercise N=watermark`
// replaces the body of a function with a stub. Once the reader has implemented the function, the
// same command runs its tests. `git checkout` of the file restores the reference solution.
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
	"minikafka/devtools/overlay"
)

// exercise describes a function for the reader to implement.
type exercise struct {
	name        string
	file        string
	function    string   // function name or Type.method
	task        string   // instructions for the reader
	tests       []string // regression tests in the file's package, run after lessonsTest
	consequence string   // effect of an incorrect implementation
}

// stubBody returns the placeholder that replaces the function body.
func (e exercise) stubBody() []byte {
	return fmt.Appendf(nil, "{\n\tpanic(\"TODO: implement exercise %s\")\n}", e.name)
}

// bodyRange returns the byte range of the function body in source, including the braces.
func (e exercise) bodyRange(source []byte) (from, to int, err error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, e.file, source, parser.SkipObjectResolution)
	if err != nil {
		return 0, 0, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && archtest.FuncName(f) == e.function {
			return files.Position(f.Body.Lbrace).Offset, files.Position(f.Body.Rbrace).Offset + 1, nil
		}
	}
	return 0, 0, fmt.Errorf("function %s not found in %s", e.function, e.file)
}

// withStub returns source with the function body replaced by the stub.
func (e exercise) withStub(source []byte) ([]byte, error) {
	from, to, err := e.bodyRange(source)
	if err != nil {
		return nil, err
	}
	return bytes.Join([][]byte{source[:from], source[to:]}, e.stubBody()), nil
}

// start replaces the function body on disk with the stub and prints the instructions.
func (e exercise) start(out io.Writer) error {
	source, err := os.ReadFile(e.file)
	if err != nil {
		return err
	}
	if source, err = e.withStub(source); err != nil {
		return err
	}
	if err := os.WriteFile(e.file, source, 0o600); err != nil { //nolint:gosec // the path comes from the exercise table
		return err
	}
	_, err = fmt.Fprintf(out, "%s in %s is now a stub. Implement it.\n\n%s\n\n"+
		"Then run `make exercise N=%s` again. `git diff %s` shows the reference solution and `git checkout %s` restores it.\n",
		e.function, e.file, e.task, e.name, e.file, e.file)
	return err
}

// checkSolution tests the reader's implementation and prints the result.
func (e exercise) checkSolution(out io.Writer) error {
	source, err := os.ReadFile(e.file)
	if err != nil {
		return err
	}
	if stubbed, err := e.withStub(source); err == nil && bytes.Equal(source, stubbed) {
		_, err := fmt.Fprintf(out, "%s in %s is not implemented yet. Why it matters:\n%s\n\n%s\n",
			e.function, e.file, e.consequence, e.task)
		return err
	}
	dir, err := os.MkdirTemp("", "exercise")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	binary := filepath.Join(dir, "tests")
	if buildErr := overlay.New(".").BuildTest(filepath.Dir(e.file), binary); buildErr != nil {
		_, err := fmt.Fprintf(out, "%v\nYour solution does not compile.\n", buildErr)
		return err
	}
	if failure := e.runTests(binary); failure != "" {
		_, err := fmt.Fprintf(out, "%s\n\nYour solution is not correct yet.\n", failure)
		return err
	}
	_, err = fmt.Fprintf(out, "All tests pass. `git diff %s` compares your solution with the reference solution.\n",
		e.file)
	return err
}

// lessonsTest returns the name of the exercise's introductory test, whose failure messages explain
// the consequence of each common mistake.
func (e exercise) lessonsTest() string {
	return "Test" + strings.ToUpper(e.name[:1]) + e.name[1:] + "Lessons"
}

// runTests returns the output of the failing tests, or "" if all pass. The lessons test runs first
// because its messages are the most helpful.
func (e exercise) runTests(binary string, env ...string) string {
	for i, tests := range [][]string{{e.lessonsTest()}, e.tests} {
		//nolint:gosec // built by this command
		test := exec.Command(binary, "-test.timeout", "2m", "-test.run", "^("+strings.Join(tests, "|")+")$")
		test.Dir = filepath.Dir(e.file)
		test.Env = append(os.Environ(), env...)
		if out, err := test.CombinedOutput(); err != nil {
			failure := strings.TrimSuffix(strings.TrimSpace(string(out)), "\nFAIL")
			if i > 0 {
				failure += "\n" + e.consequence
			}
			return failure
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
		//nolint:gosec // the path comes from the exercise table
		err := exec.Command("git", "diff", "--quiet", "--", e.file).Run()
		if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 1 {
			return e.checkSolution(out) // The file is modified, so the exercise is in progress.
		}
		if err != nil {
			return fmt.Errorf("git diff: %w", err)
		}
		return e.start(out)
	}
	return fmt.Errorf("usage: make exercise N=%s", strings.Join(names, "|"))
}

func main() {
	if err := run(strings.Join(os.Args[1:], " "), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
