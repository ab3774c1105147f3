package apply

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSourceIsReadAsTextWithinLimits(t *testing.T) {
	load := func(text string) (*Spec, error) {
		return (&Sources{Names: []string{"-"}, Stdin: strings.NewReader(text)}).Load(t.Context())
	}
	const document = `{"version":1}`
	for _, text := range []string{
		"\ufeff" + document, "\xff\xfe" + strings.Join(strings.Split(document, ""), "\x00") + "\x00",
	} {
		_, err := load(text)
		require.NoError(t, err)
	}
	_, err := load("version: 1\n# caf\xe9\n")
	require.ErrorContains(t, err, "<stdin>: line 2 is not UTF-8")
	_, err = load("[" + strings.Repeat("1,", maxSourceSeparators) + "1]")
	require.ErrorContains(t, err, "more than 2000000 separators")
}

func TestExportEscapesBidirectionalControls(t *testing.T) {
	const name = "a\u202eb"
	group := resource{kind: Groups, name: name}
	s := &snapshot{settings: map[resource]map[string]string{group: {"consumer.session.timeout.ms": "50000"}}}
	data, err := s.encode([]Kind{Groups}, "")
	require.NoError(t, err)
	require.Contains(t, string(data), `"a\u202eb"`)
	spec, err := ParseExport(Groups, data)
	require.NoError(t, err)
	require.Contains(t, spec.resources, group)
}
