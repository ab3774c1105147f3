package privatetag

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"testing"

	"github.com/stretchr/testify/require"
)

// The test reads the constants from the source, so that it covers a new tag without being changed.
func TestTagsAreUniqueAndOutsideKafkasRange(t *testing.T) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "privatetag.go", nil, 0)
	require.NoError(t, err)
	pkg, err := new(types.Config).Check("privatetag", set, []*ast.File{file}, nil)
	require.NoError(t, err)

	names := map[int64]string{}
	for _, name := range pkg.Scope().Names() {
		tag, _ := constant.Int64Val(pkg.Scope().Lookup(name).(*types.Const).Val())
		require.GreaterOrEqual(t, tag, int64(10_000), name)
		require.Empty(t, names[tag], "%s reuses tag %d", name, tag)
		names[tag] = name
	}
	// Nodes and clients of other versions depend on these numbers.
	require.Subset(t, names, map[int64]string{
		10_200: "HealthSnapshot",
		10_201: "History",
		10_210: "ShareStats",
		0x6d6b: "AppliedOffset",
	})
}
