package archtest

import (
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

	// A function that takes a Broker is a method in all but name, and a type that holds one can reach
	// as much as a method can.
	isBroker := func(f *ast.Field) bool { return strings.TrimPrefix(types.ExprString(f.Type), "*") == "Broker" }
	methods := 0
	for _, s := range sources {
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if strings.HasPrefix(FuncName(n), "Broker.") || slices.ContainsFunc(n.Type.Params.List, isBroker) {
					methods++
				}
			case *ast.StructType:
				require.False(t, slices.ContainsFunc(n.Fields.List, isBroker), "%s: a type holds a Broker; %s", s.Path,
					fix)
			}
			return true
		})
	}
	require.Positive(t, methods)
	require.LessOrEqual(t, methods, maxBrokerMethods, "too many methods on Broker; "+fix)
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
