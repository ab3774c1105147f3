package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
	"minikafka/devtools/course/tasktext"
	"minikafka/devtools/overlay"
	"minikafka/internal/testutil/testtier"
)

// unsolvedVariable lists the functions that panic like stubs in the binary of buildWithStubs.
const unsolvedVariable = "COURSE_UNSOLVED"

// task is a numbered section of a stage's text.
type task struct {
	functions []string // as a stub names them: Function or Type.Method
	pattern   string   // the -run argument of the task's check
}

// taskFunctions returns the functions of the stage that are marked as tasks.
func taskFunctions(t *testing.T, s stage) (functions []string) {
	names, err := s.files(source)
	require.NoError(t, err)
	for _, name := range names {
		if path.Ext(name) != ".go" {
			continue
		}
		for function, isTask := range declared(t, name) {
			if isTask {
				functions = append(functions, function)
			}
		}
	}
	slices.Sort(functions)
	return functions
}

// readTasks returns the tasks of the stage's text in order. It fails unless each has one check, and
// each function that is marked as a task is in the heading of exactly one.
func readTasks(t *testing.T, s stage, language string) (tasks []task) {
	texts, err := tasktext.Read(filepath.Join("../../docs/learn/course", language, s.text), s.checks())
	require.NoError(t, err)
	functions := taskFunctions(t, s)
	var assigned []string
	for _, text := range texts {
		own := slices.DeleteFunc(slices.Clone(functions), func(function string) bool { return !text.Names(function) })
		require.NotEmpty(t, own, "%s/%s: functions of task %s", language, s.text, text.Heading)
		assigned = append(assigned, own...)
		tasks = append(tasks, task{functions: own, pattern: text.Pattern})
	}
	require.ElementsMatch(t, functions, assigned, "%s/%s", language, s.text)
	return tasks
}

func TestEveryTaskHasSameCheckInBothLanguages(t *testing.T) {
	for _, s := range stages() {
		assert.Equal(t, readTasks(t, s, "en"), readTasks(t, s, "zh"), s.text)
	}
}

// buildWithStubs compiles the checks of the stage with a reference solution in which every task
// that unsolvedVariable lists panics like its stub. One binary thus serves all of the stage's tasks.
func buildWithStubs(t *testing.T, s stage) (binary string) {
	sources := overlay.New(courseDir)
	names, err := s.files(source)
	require.NoError(t, err)
	for _, name := range names {
		data, err := fs.ReadFile(source, name)
		require.NoError(t, err)
		text := string(data)
		if !strings.Contains(text, taskMarker) {
			continue
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution)
		require.NoError(t, err)
		isTask := declared(t, name)
		for _, decl := range slices.Backward(file.Decls) { // Later edits leave earlier offsets valid.
			function, ok := decl.(*ast.FuncDecl)
			if !ok || !isTask[archtest.FuncName(function)] {
				continue
			}
			label := archtest.FuncName(function)
			body := files.Position(function.Body.Lbrace).Offset + 1
			stub := fmt.Sprintf("if isUnsolved(%q) { panic(%q) };", label, stubMessage(s, label))
			text = text[:body] + stub + text[body:]
		}
		sources.SetFile(name, text)
		sources.SetFile(path.Join(path.Dir(name), "unsolved.go"), fmt.Sprintf(`package %s
			import ("os"; "slices"; "strings")
			var unsolved = strings.Fields(os.Getenv(%q))
			func isUnsolved(function string) bool { return slices.Contains(unsolved, function) }`,
			file.Name.Name, unsolvedVariable))
	}
	binary = filepath.Join(t.TempDir(), "checks")
	require.NoError(t, sources.BuildTest(s.checks(), binary))
	return binary
}

func stubMessage(s stage, function string) string {
	return fmt.Sprintf("TODO stage %d: %s", s.number, function)
}

// A learner solves the tasks in order, and runs the check that the text gives after each.
func TestCheckOfTaskNeedsNoLaterTask(t *testing.T) {
	testtier.Require(t, testtier.Release)
	for _, s := range stages() {
		t.Run(fmt.Sprint(s.number), func(t *testing.T) {
			binary := buildWithStubs(t, s)
			runCheck := func(pattern string, unsolved ...string) (string, error) {
				cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.run", pattern)
				cmd.Dir = filepath.Join(courseDir, s.checks())
				cmd.Env = append(os.Environ(), unsolvedVariable+"="+strings.Join(unsolved, " "))
				out, err := cmd.CombinedOutput()
				return string(out), err
			}
			var later []string
			for i, task := range slices.Backward(readTasks(t, s, "en")) {
				out, err := runCheck(task.pattern, later...)
				assert.NoError(t, err, "the check of task %d fails without the later tasks:\n%s", i+1, out)
				for _, function := range task.functions {
					out, err := runCheck(task.pattern, append(slices.Clone(later), function)...)
					assert.Error(t, err, "the check of task %d passes without %s", i+1, function)
					stub := regexp.QuoteMeta(stubMessage(s, function))
					explained := `(?s)This task is not written yet.*` + stub + `\b`
					assert.Regexp(t, explained, out, "the check of task %d does not name %s", i+1, function)
				}
				later = append(later, task.functions...)
			}
		})
	}
}
