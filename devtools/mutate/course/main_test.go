package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	pkg, err := new(types.Config).Check("p", files, []*ast.File{file}, info)
	require.NoError(t, err)
	in := instrumenter{files: files, info: info, pkg: pkg, file: file, source: source}
	out := in.instrument()
	assert.Contains(t, out, "{ return a + 1 }")
	assert.Contains(t, out, "if !mutant.On(7) { close(done) }")
	var operators []string
	for _, m := range in.mutants {
		operators = append(operators, m.operator)
	}
	want := []string{"Negated", "True", "False", "Less", "PlusOne", "MinusOne", "Removed", "Min", "Subtract"}
	assert.Equal(t, want, operators)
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

func TestRoadmapRecordsScores(t *testing.T) {
	const raceMargin = 3
	for _, language := range []string{"en", "zh"} {
		text, err := os.ReadFile("../../../docs/learn/course/" + language + "/roadmap.md")
		require.NoError(t, err)
		for _, s := range stages() {
			row := regexp.MustCompile(fmt.Sprintf(`(?m)^\| %d\. .*\| (\d+) %% \|$`, s.number)).FindSubmatch(text)
			require.NotNil(t, row, "%s: stage %d", language, s.number)
			score, err := strconv.Atoi(string(row[1]))
			require.NoError(t, err)
			assert.InDelta(t, score, s.minScore, raceMargin, "%s: stage %d", language, s.number)
		}
	}
}
