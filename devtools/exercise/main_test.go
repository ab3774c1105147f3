package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
)

const root = "../.."

// A stubbed file must parse and have no unused imports, and the exercise's tests must exist.
func TestExercisesMatchCurrentSource(t *testing.T) {
	sources, err := archtest.Load(root)
	require.NoError(t, err)
	for _, e := range exercises() {
		source, err := os.ReadFile(filepath.Join(root, e.file))
		require.NoError(t, err)
		source, err = e.withStub(source)
		require.NoError(t, err)
		file, err := parser.ParseFile(token.NewFileSet(), e.file, source, 0)
		require.NoError(t, err)
		used := map[string]bool{}
		ast.Inspect(file, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok {
					used[x.Name] = true
				}
			}
			return true
		})
		for _, i := range file.Imports {
			require.True(t, used[path.Base(strings.Trim(i.Path.Value, `"`))], "%s imports %s only for %s", e.file,
				i.Path.Value, e.function)
		}
		for _, test := range append(e.tests, e.lessonsTest()) {
			require.True(t, archtest.HasFunc(sources, filepath.Dir(e.file), test), "test %s not found for %s", test,
				e.file)
		}
	}
}
