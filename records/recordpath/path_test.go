package recordpath

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
)

func valuesAt(t *testing.T, text, document string) string {
	t.Helper()
	p, err := Parse(text)
	require.NoError(t, err, text)
	var values []string
	p.Visit(gjson.Parse(document), func(value gjson.Result) { values = append(values, value.Raw) })
	return strings.Join(values, " ")
}

func TestUnquotedPathFindsNameWithDotsUnlessNestedMemberExists(t *testing.T) {
	t.Parallel()
	const document = `{"http.status":1,"http":{"method":2},"a.b":3,"a":{"b":null},"gr\u00f6\u00dfe.max":4,
		"pay":{"com.shop.Card":{"last4":5}},"v.1":6,"items":[{"x.y":7},{"x":{"y":8}}]}`
	for text, want := range map[string]string{
		"http.status": "1", `"http.status"`: "1", "$.http.status": "1", "http.method": "2", `"http.method"`: "",
		`http."status"`: "", `["http"].status`: "", "a.b": "null", `"a.b"`: "3", "größe.max": "4",
		"pay.com.shop.Card.last4": "5", `pay."com.shop.Card".last4`: "5", "pay.com.shop": "", "v.1": "6", "v[1]": "",
		"items[*].x.y": "7 8",
	} {
		require.Equal(t, want, valuesAt(t, text, document), text)
	}
}

func TestPrintedPathParsesToItself(t *testing.T) {
	t.Parallel()
	pieces := strings.Split(`a|b|.|.|"|'|[|]|*|$|@|0|-1| |\|,|é|["x.y"]|[*]|."q"|[2]`, "|")
	rng, parsed := rand.New(rand.NewPCG(1, 2)), 0
	for range 5000 {
		var text strings.Builder
		for range 1 + rng.IntN(5) {
			text.WriteString(pieces[rng.IntN(len(pieces))])
		}
		p, err := Parse(text.String())
		if err != nil {
			continue
		}
		parsed++
		again, err := Parse(p.String())
		require.NoError(t, err, "%s, printed as %s", &text, p)
		require.Equal(t, p, again, "%s, printed as %s", &text, p)
	}
	require.Greater(t, parsed, 1000)
}

func TestLeavesPrintAsPathsThatFindThem(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"", " ", "a b", " a", "a.b", `"a"`, "'a'", "a[0]", "*", "#", "$", "$id", "@key", "0", "-1", "a,b", "a|b", "a=b",
		`a\`, "a\nb", "Price (EUR)", "<&>", "größe", "😀", "a?", "!true",
	} {
		document, err := json.Marshal(map[string]any{name: map[string]any{name: []any{map[string]int{name: 1}}}})
		require.NoError(t, err)
		leaves := 0
		for p, value := range Leaves(gjson.ParseBytes(document)) {
			leaves++
			require.Equal(t, []string{p.String()}, SplitLists([]string{p.String()}))
			require.Equal(t, value.Raw, valuesAt(t, p.String(), string(document)), "%s", p)
			again, _ := Parse(p.String())
			require.Equal(t, p, again)
		}
		require.Equal(t, 2, leaves, name)
	}
}
