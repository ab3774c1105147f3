package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestInstrumentMutatesOnlyTasks(t *testing.T) {
	const source = `package p

func supplied(a int) int { return a + 1 }

//course:task
func task(a int, done chan bool) int {
	if a < 1 {
		close(done)
	}
	return min(a, a-a)
}
`
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "p.go", source, parser.ParseComments)
	require.NoError(t, err)
	info := newInfo()
	pkg, err := new(types.Config).Check("p", files, []*ast.File{file}, info)
	require.NoError(t, err)
	_, functions := declaredFunctions("p", []*ast.File{file}, info)
	in := instrumenter{
		files: files, info: info, pkg: pkg, file: file, source: source, functions: functions,
		mistakes: []mistake{{"p.task", "never closes", []string{"close(done)", ""}}},
	}
	out, err := in.instrument()
	require.NoError(t, err)
	assert.Contains(t, out, "{ return a + 1 }")
	assert.Contains(t, out, `mutant.Task("p.task")`)
	assert.Contains(t, out, "if !mutant.On(8) { close(done) }")
	var names []string
	for _, m := range in.mutants {
		names = append(names, strings.TrimPrefix(m.name, "p.task: "))
	}
	want := []string{
		"Mistake never closes", "Negated a < 1", "True a < 1", "False a < 1", "Less a < 1", "PlusOne 1", "MinusOne 1",
		"Removed close(done)", "WrongResult min(a, a-a)", "Min min(a, a-a)", "Subtract a-a",
	}
	assert.Equal(t, want, names)
}

func TestHelperBelongsToFirstTaskThatUsesIt(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{"docs/learn/course/en/01-a.md": {Data: []byte(
		"### Task 1: `Open`\nCheck: `go test ./checks/stage01 -run TestOpen`\n" +
			"### Task 2: `Append`\nCheck: `go test ./checks/stage01 -run 'TestAppend$'`\n",
	)}}))
	track := &function{dir: "p", name: "track"}
	load := &function{dir: "p", name: "load", uses: []*function{track}}
	roll := &function{dir: "p", name: "roll", uses: []*function{load}}
	open := &function{dir: "p", name: "Open", isTask: true, uses: []*function{load}}
	add := &function{dir: "p", name: "Log.Append", isTask: true, uses: []*function{roll, track}}
	functions := []*function{add, roll, open, load, track}
	s := stage{number: 1, packages: []string{"p"}}

	tasks, err := readTasks(root, s, functions)
	require.NoError(t, err)
	require.Len(t, tasks, 2)
	assert.Equal(t, []*function{open, load, track}, tasks[0].functions)
	assert.Equal(t, []string{"p.Log.Append"}, tasks[0].unsolved)
	assert.Equal(t, []*function{add, roll}, tasks[1].functions)
	assert.Empty(t, tasks[1].unsolved)
	assert.Equal(t, "TestAppend$", tasks[1].pattern.String())

	_, err = readTasks(root, s, append(functions, &function{dir: "p", name: "unused"}))
	assert.ErrorContains(t, err, "p.unused")
}

func TestReportFailsUnlessOwnCheckRejectsOrMutantIsListed(t *testing.T) {
	for _, c := range []struct {
		got, allowed outcome
		passes       bool
	}{
		{rejected, "", true},
		{rejected, survived, true},
		{survived, survived, true},
		{deferred, deferred, true},
		{survived, "", false},
		{deferred, "", false},
		{survived, deferred, false},
		{late, survived, false},
	} {
		trials := []trial{{task: &task{}, allowed: c.allowed, result: result{outcome: c.got}}}
		err := runner{out: io.Discard}.report(stage{}, trials)
		assert.Equal(t, c.passes, err == nil, "%+v: %v", c, err)
	}
}

func TestOnlyExplainedFailureIsRejection(t *testing.T) {
	failed := errors.New("exit status 1")
	explained := []byte("Join must return.\nJoin 应当返回。\ncall/调用: g.Join()")
	assert.Equal(t, rejected, classify(failed, false, explained))
	assert.Equal(t, late, classify(failed, true, explained))
	assert.Equal(t, unexplained, classify(failed, false, []byte("panic: index out of range")))
	assert.Equal(t, unexplained, classify(failed, false, []byte("合法的调用返回了错误。")))
	assert.Equal(t, survived, classify(nil, false, nil))
}

// The mutants run only at the endurance level. This finds an outdated table as soon as the reference changes.
func TestTablesMatchReference(t *testing.T) {
	testtier.Require(t, testtier.Release)
	const root = "../../.."
	p, err := instrumentCourse(root)
	require.NoError(t, err)
	var names []string
	for _, m := range p.mutants {
		names = append(names, m.name)
	}
	for name, allowed := range survivors() {
		assert.True(t, slices.Contains(names, name), "survivors.txt lists %q, which is not a mutant", name)
		assert.Contains(t, []outcome{survived, deferred}, allowed, name)
	}
	for _, m := range mistakes() {
		assert.True(t, slices.Contains(names, m.function+": Mistake "+m.name), "%s is not a task or helper", m.function)
	}

	for _, s := range stages() {
		trials, err := p.trials(root, s)
		require.NoError(t, err)
		counts := map[outcome]int{}
		for _, trial := range trials {
			counts[cmp.Or(trial.allowed, rejected)]++
		}
		row := fmt.Sprintf(`(?m)^\| %d\. [^|]*\| %d \| %d \| %d \| %d %% \|$`,
			s.number, len(trials), counts[rejected], counts[deferred], 100*counts[rejected]/len(trials))
		for _, language := range []string{"en", "zh"} {
			text, err := os.ReadFile(root + "/docs/learn/course/" + language + "/roadmap.md")
			require.NoError(t, err)
			assert.True(t, regexp.MustCompile(row).Match(text), "%s/roadmap.md has no row %s", language, row)
		}
	}
}
