// Command exercise runs the coding exercises of the learning guide. `make exercise N=watermark`
// copies a source file to _exercises/ with one function replaced by a stub. Once the reader has
// implemented the function, the same command runs the package's tests with that copy in place of
// the original. It changes neither the broker's source nor an existing copy.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"minikafka/devtools/overlay"
	"minikafka/devtools/skeleton"
)

// workDir holds the reader's copies. The go command ignores directories that start with "_".
const workDir = "_exercises"

// exercise describes a function for the reader to implement.
type exercise struct {
	name        string
	file        string
	function    string   // function name or Type.method
	task        string   // instructions for the reader, in English and Chinese
	tests       []string // regression tests in the file's package, run after lessonsTest
	consequence string   // effect of an incorrect implementation, in English and Chinese
}

// withStub returns source with the function body replaced by a stub.
func (e exercise) withStub(source []byte) ([]byte, error) {
	found := false
	stubbed, err := skeleton.Derive(source, "exercise "+e.name, func(name, _ string) skeleton.Action {
		if name != e.function {
			return skeleton.Keep
		}
		found = true
		return skeleton.Stub
	})
	if err == nil && !found {
		err = fmt.Errorf("function %s not found in %s", e.function, e.file)
	}
	return stubbed, err
}

// run starts the exercise in dir, or checks it if it has been started. A failed check is an error.
func (e exercise) run(dir string, out io.Writer) error {
	source, err := os.ReadFile(e.file)
	if err != nil {
		return err
	}
	stubbed, err := e.withStub(source)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, e.name, filepath.Base(e.file))
	created, err := skeleton.Create(path, stubbed)
	if err != nil {
		return err
	}
	if created {
		_, err = fmt.Fprintf(out, "%s\n\nImplement %s in %s, then run `make exercise N=%s` again.\n"+
			"请在 %[3]s 中实现 %[2]s，然后再次运行 `make exercise N=%[4]s`。\n", e.task, e.function, path, e.name)
		return err
	}
	solution, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if bytes.Equal(solution, stubbed) {
		return fmt.Errorf("%s\n\n%s\n\n%s in %s is not implemented yet / 尚未实现", e.task, e.consequence, e.function, path)
	}
	if err := e.check(path, solution); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "All tests pass. Compare with the reference / 全部通过，可对比参考实现:\ndiff %s %s\n", path, e.file)
	return err
}

// check runs the tests with solution, the contents of path, in place of the original file.
func (e exercise) check(path string, solution []byte) error {
	dir, err := os.MkdirTemp("", "exercise")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if path, err = filepath.Abs(path); err != nil {
		return err
	}
	sources := overlay.New(".")
	sources.SetFile(e.file, fmt.Sprintf("//line %s:1:1\n%s", path, solution)) // Errors then name the reader's file.
	binary := filepath.Join(dir, "tests")
	if err := sources.BuildTest(filepath.Dir(e.file), binary); err != nil {
		return fmt.Errorf("%w\nyour solution does not compile / 编译失败", err)
	}
	if failure := e.runTests(binary); failure != "" {
		return errors.New(failure + "\n\n" + e.consequence + "\n\nyour solution is not correct yet / 还没有通过")
	}
	return nil
}

// lessonsTest returns the name of the exercise's introductory test, whose failure messages explain
// the consequence of each common mistake.
func (e exercise) lessonsTest() string {
	return "Test" + strings.ToUpper(e.name[:1]) + e.name[1:] + "Lessons"
}

// runTests returns the output of the failing tests, or "" if all pass. The lessons test runs first
// because its messages are the most helpful.
func (e exercise) runTests(binary string, env ...string) string {
	for _, tests := range [][]string{{e.lessonsTest()}, e.tests} {
		//nolint:gosec // built by this command
		test := exec.Command(binary, "-test.timeout", "2m", "-test.run", "^("+strings.Join(tests, "|")+")$")
		test.Dir = filepath.Dir(e.file)
		test.Env = append(os.Environ(), env...)
		if out, err := test.CombinedOutput(); err != nil {
			return strings.TrimSuffix(strings.TrimSpace(string(out)), "\nFAIL") + "\n" + err.Error()
		}
	}
	return ""
}

func run(name string, out io.Writer) error {
	var names []string
	for _, e := range exercises() {
		if e.name == name {
			return e.run(workDir, out)
		}
		names = append(names, e.name)
	}
	return fmt.Errorf("usage: make exercise N=%s", strings.Join(names, "|"))
}

func main() {
	if err := run(strings.Join(os.Args[1:], " "), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
