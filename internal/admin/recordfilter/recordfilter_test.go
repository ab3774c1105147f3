package recordfilter

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLookupJSONFindsMembersAndElements(t *testing.T) {
	const doc = ` {"a": [1, {"b": null}, "x"], "0": 1e999, "c\u0064": {"e": [ ]}} `
	for path, want := range map[string]string{
		"a.0": "1", "a.1.b": "null", "a.2": `"x"`, "0": "1e999", "cd.e": "[ ]",
		"a.3": "", "a.-1": "", "a.b": "", "a.2.0": "", "a.1.b.c": "", "0.0": "", "1": "", "cd.e.0": "",
	} {
		require.Equal(t, want, string(lookupJSON([]byte(doc), strings.Split(path, "."))), path)
	}
	require.Nil(t, lookupJSON([]byte(`{"a":1,`), []string{"a"}))
}
