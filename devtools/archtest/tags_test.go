package archtest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyPrivatetagSearchesTaggedFields(t *testing.T) {
	require.Empty(t, TagSearchViolations(module(t)))
}

func TestSearchesOfTaggedFieldsAreReported(t *testing.T) {
	const source = `package p
func f() {
	resp.UnknownTags.Each(visit)
	tags.Each(func(tag uint32, value []byte) {})
	offsets.Each(func(o kadm.Offset) {})
}
`
	root := t.TempDir()
	for _, path := range []string{"handlers/a.go", "handlers/a_test.go", "internal/spec/privatetag/a.go"} {
		write(t, root, path, source)
	}
	sources, err := Load(root)
	require.NoError(t, err)
	require.Equal(t, []string{
		"handlers/a.go:3: replace Each with a typed tag of package privatetag",
		"handlers/a.go:4: replace Each with a typed tag of package privatetag",
	}, TagSearchViolations(sources))
}
