package privatetag

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// The test reads the constants from the source, so that it covers a new tag without being changed.
func TestTagsAreUniqueAndOutsideKafkasRange(t *testing.T) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "privatetag.go", nil, 0)
	require.NoError(t, err)

	names := map[int64]string{}
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || spec.Names[0].Name == "ControllerHealth" { // It is HealthSnapshot on another listener.
			return true
		}
		name := spec.Names[0].Name
		require.NotNil(t, spec.Type, "%s has no encoding", name)
		tag, err := strconv.ParseInt(types.ExprString(spec.Values[0]), 0, 32)
		require.NoError(t, err, name)
		require.GreaterOrEqual(t, tag, int64(10_000), name)
		require.Empty(t, names[tag], "%s reuses tag %d", name, tag)
		names[tag] = name
		return false
	})
	// Nodes and clients of other versions depend on these numbers.
	require.Subset(t, names, map[int64]string{
		10_200: "HealthSnapshot",
		10_201: "History",
		10_210: "ShareStats",
		0x6d6b: "AppliedOffset",
	})
}
