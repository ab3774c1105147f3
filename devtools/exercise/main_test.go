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

// TestExercisesCanBeBegun: a file without its rule is a whole Go file, no import is left over, and the tests are there.
func TestExercisesCanBeBegun(t *testing.T) {
	sources, err := archtest.Load(root)
	require.NoError(t, err)
	for _, e := range exercises() {
		text, err := os.ReadFile(filepath.Join(root, e.file))
		require.NoError(t, err)
		text, err = e.without(text)
		require.NoError(t, err)
		file, err := parser.ParseFile(token.NewFileSet(), e.file, text, 0)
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
			require.True(t, used[path.Base(strings.Trim(i.Path.Value, `"`))], "%s imports %s only for %s", e.file, i.Path.Value, e.function)
		}
		for _, test := range append(e.tests, e.lessons()) {
			require.True(t, archtest.Have(sources, filepath.Dir(e.file), test), "%s has no %s", e.file, test)
		}
	}
}
