package archtest

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPartitionAndManagerDoNotGrow(t *testing.T) {
	const fix = "put recovery rules in replication/internal/recovery, and other logic in the type that owns its data"
	methods, fields := map[string]int{}, map[string]int{}
	var deciders []string
	for _, s := range productSources(t, "replication") {
		function := ""
		for node := range ast.Preorder(s.file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				function = FuncName(n)
				if receiver, _, isMethod := strings.Cut(function, "."); isMethod {
					methods[receiver]++
				}
			case *ast.TypeSpec:
				if structType, ok := n.Type.(*ast.StructType); ok {
					fields[n.Name.Name] = structType.Fields.NumFields()
				}
			case *ast.CallExpr:
				if types.ExprString(n.Fun) == "recovery.Step" {
					deciders = append(deciders, function)
				}
			}
		}
	}
	require.Equal(t, []string{"Partition.reconcileLocked"}, deciders)
	require.LessOrEqual(t, fields["Partition"], 27, fix)
	require.LessOrEqual(t, methods["Partition"], 125, fix)
	require.LessOrEqual(t, methods["Manager"], 112, fix)
}
