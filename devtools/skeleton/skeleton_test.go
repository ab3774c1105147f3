package skeleton

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeriveStubsRemovesAndPrunesImports(t *testing.T) {
	const source = `package p

import (
	"io"
	"sort"
)

// helper is secret.
func helper() { sort.Ints(nil) }

// Write is a task.
func (t *T) Write(w io.Writer) { helper() }
`
	derived, err := Derive([]byte(source), "x", func(name, doc string) Action {
		if strings.Contains(doc, "secret") {
			return Remove
		}
		return map[string]Action{"T.Write": Stub}[name]
	})
	require.NoError(t, err)
	require.Equal(t, `package p

import (
	"io"
)

// Write is a task.
func (t *T) Write(w io.Writer) {
	panic("TODO x: T.Write")
}
`, string(derived))
}
