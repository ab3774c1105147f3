package archtest

import (
	"cmp"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Package broker only wires components together. Logic belongs in a package under broker/internal,
// which cannot import broker and therefore cannot hold a Broker.
const (
	maxBrokerMethods = 60
	maxBrokerFiles   = 16
)

// productSources returns the non-test files of a package.
func productSources(t *testing.T, pkg string) []Source {
	t.Helper()
	sources := slices.DeleteFunc(module(t), func(s Source) bool { return s.Test || s.Package != pkg })
	require.NotEmpty(t, sources)
	return sources
}

func TestBrokerOnlyWiresComponents(t *testing.T) {
	const fix = "move logic into a component under broker/internal"
	sources := productSources(t, "broker")
	require.LessOrEqual(t, len(sources), maxBrokerFiles, "too many files in broker; "+fix)

	methods, holders := countMethods(t, sources, "Broker")
	require.Empty(t, holders, "a type holds a Broker; "+fix)
	require.LessOrEqual(t, methods, maxBrokerMethods, "too many methods on Broker; "+fix)
}

// countMethods returns the number of methods of a type, and the names of the structs that hold it. A function
// that takes the type is a method in all but name, and a struct that holds it can reach as much as a method can.
// holders has the file's path for an anonymous struct.
func countMethods(t *testing.T, sources []Source, typeName string) (methods int, holders []string) {
	t.Helper()
	hasType := func(f *ast.Field) bool { return strings.TrimPrefix(types.ExprString(f.Type), "*") == typeName }
	for _, s := range sources {
		names := map[ast.Expr]string{}
		for node := range ast.Preorder(s.file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				if strings.HasPrefix(FuncName(n), typeName+".") || slices.ContainsFunc(n.Type.Params.List, hasType) {
					methods++
				}
			case *ast.TypeSpec:
				names[n.Type] = n.Name.Name
			case *ast.StructType:
				if slices.ContainsFunc(n.Fields.List, hasType) {
					holders = append(holders, cmp.Or(names[n], s.Path))
				}
			}
		}
	}
	require.Positive(t, methods)
	return methods, holders
}

func TestBrokerHasOneTaskHook(t *testing.T) {
	mentionsTask := regexp.MustCompile(`Task|\btasks\.`)
	var hooks []string
	for _, s := range productSources(t, "broker") {
		ast.Inspect(s.file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok || spec.Name.Name != "Options" {
				return true
			}
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				for _, name := range field.Names {
					if mentionsTask.MatchString(name.Name + " " + types.ExprString(field.Type)) {
						hooks = append(hooks, name.Name)
					}
				}
			}
			return false
		})
	}
	require.Equal(t, []string{"Tasks"}, hooks, "return a new task from brokertasks.New instead of adding a hook")
}
