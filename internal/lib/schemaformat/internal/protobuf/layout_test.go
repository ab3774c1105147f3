package protobuf

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLayoutHasShortLinesWithoutComments(t *testing.T) {
	for _, statement := range []string{`/*abc*/;`, `"name",`, `import "a";`, `declaration={number:1},`} {
		text := string(newLayout(strings.Repeat(statement, 10_000)).text)
		require.NotContains(t, text, "/*")
		for line := range strings.Lines(text) {
			require.Less(t, len(line), 2*maxColumn, statement)
		}
	}
	require.Equal(t, "a    \n\"/*;*/\"   \n   b /*/", string(newLayout("a // \n\"/*;*/\" /*\n*/ b /*/").text))
}
