package recordinput

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/randomschema"
	"minikafka/internal/testutil/testtier"
	"minikafka/records/recordfilter"
	"minikafka/records/recordgen"
	"minikafka/records/recordpath"
	"minikafka/records/recordquery"
)

func awkwardTexts() []string {
	return []string{
		"", " ", " a ", "7", "007", "1.10", "-1e3", "true", "null", "NA", "a,b", "a;b", "a|b", `"`, `"a"`,
		"a\r\nb", "\n", "=1+1", "'=1", "'", "@key", "$", "$.a", "a.b", "a", "b",
		"a[0]", "*", "Price (EUR)", "größe", "<&>", `a\`, "{}",
	}
}

// randomValue returns JSON in which names and texts are awkward.
func randomValue(rng *rand.Rand, depth int) any {
	texts := awkwardTexts()
	switch kind := rng.IntN(10); {
	case depth == 0 || depth < 3 && kind < 2:
		object := map[string]any{}
		for range 1 + rng.IntN(4) {
			object[texts[rng.IntN(len(texts))]] = randomValue(rng, depth+1)
		}
		return object
	case depth < 3 && kind == 2:
		return []any{randomValue(rng, depth+1), randomValue(rng, depth+1)}
	case kind < 6:
		return []any{nil, true, 7, json.Number("1.10"), int64(-1 << 63)}[rng.IntN(5)]
	}
	return texts[rng.IntN(len(texts))]
}

// randomDocuments returns records with a schema that allows any object. Only some of the schemas name the types.
func randomDocuments(t *testing.T, seed uint64) (schema *schemaformat.Schema, records []*admin.Record) {
	const typed = `{"type":"object","properties":{},"additionalProperties":{"$ref":"#/definitions/v"},
		"definitions":{"v":{"type":["null","boolean","number","string","array","object"],
			"additionalProperties":{"$ref":"#/definitions/v"}}}}`
	schema = parseSchema(t, []string{`{"type":"object","properties":{}}`, typed, typed}[seed%3])
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 4 {
		value, err := json.Marshal(randomValue(rng, 0))
		require.NoError(t, err)
		records = append(records, storedRecord(t, schema, string(value)))
	}
	return schema, records
}

// generatedRecords returns records of a random schema, with awkward text wherever the schema accepts it.
func generatedRecords(t *testing.T, seed uint64, typ schemaformat.Type) (*schemaformat.Schema, []*admin.Record) {
	schema := randomschema.New(t, seed, typ)
	shape, err := schema.Shape("")
	require.NoError(t, err)
	encode := func(text []byte) ([]byte, error) { return schema.Encode(text, "") }
	generator := recordgen.New(shape, encode, new(int64(seed)))
	rng, texts := rand.New(rand.NewPCG(seed, 0)), awkwardTexts()
	var records []*admin.Record
	for number := range 4 {
		text, _, err := generator.Generate(number + 1)
		require.NoError(t, err)
		value := string(text)
		for _, leaf := range recordpath.Leaves(gjson.Parse(value)) {
			changed := strings.Replace(value, ":"+leaf.Raw, ":"+string(quote(nil, texts[rng.IntN(len(texts))])), 1)
			if _, err := encode([]byte(changed)); err == nil && leaf.Type == gjson.String && rng.IntN(2) == 0 {
				value = changed
			}
		}
		records = append(records, storedRecord(t, schema, value))
	}
	return schema, records
}

// forRandomRecords calls check with the records of each seed, for random documents and each format of schemas.
func forRandomRecords(t *testing.T, check func(t *testing.T, _ *schemaformat.Schema, _ []*admin.Record)) {
	for seed := range uint64(testtier.Size{CI: 30, Endurance: 2000}.Get(t)) {
		t.Run(fmt.Sprint("documents/", seed), func(t *testing.T) {
			schema, records := randomDocuments(t, seed)
			check(t, schema, records)
		})
		for _, typ := range randomschema.Types() {
			t.Run(fmt.Sprint(typ, "/", seed), func(t *testing.T) {
				schema, records := generatedRecords(t, seed, typ)
				check(t, schema, records)
			})
		}
	}
}

// allColumns returns the paths that cover records: those of their top-level fields or, if isDeep, of their leaves.
func allColumns(records []*admin.Record, isDeep bool) (columns []string) {
	var paths []recordpath.Path
	for _, r := range records {
		for path := range recordpath.Leaves(gjson.Parse(valueOf(r))) {
			if !isDeep {
				path = path[:1]
			}
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		isCovered := slices.ContainsFunc(paths, func(other recordpath.Path) bool {
			return len(other) < len(path) && other.Equal(path[:len(other)])
		})
		if !isCovered && !slices.Contains(columns, path.String()) {
			columns = append(columns, path.String())
		}
	}
	return columns
}

// parseExactly returns JSON in a form that ignores the order of members, but not the digits of a number.
func parseExactly(t *testing.T, text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value))
	return value
}

func TestRandomRecordsSurviveCSVUnlessExportWarns(t *testing.T) {
	t.Parallel()
	var exports, exact [2]int
	forRandomRecords(t, func(t *testing.T, schema *schemaformat.Schema, records []*admin.Record) {
		for i, isDeep := range []bool{false, true} {
			columns := allColumns(records, isDeep)
			if len(columns) == 0 || len(columns) > 256 { // A selection has that limit.
				continue
			}
			table, warnings := exportCSV(t, columns, records)
			if exports[i]++; len(warnings) > 0 {
				continue
			}
			exact[i]++
			loaded := loadCSV(t, schema, table)
			require.Len(t, loaded, len(records), table)
			for j, r := range records {
				want, got := parseExactly(t, valueOf(r)), parseExactly(t, loaded[j])
				require.Equal(t, want, got, "%s\n%s", table, schema.Text())
			}
		}
	})
	t.Logf("without a warning: %v of %v", exact, exports)
	require.GreaterOrEqual(t, exact[0], exports[0]*3/4, "a warning must remain the exception")
	require.GreaterOrEqual(t, exact[1], exports[1]/2, "a warning must remain the exception")
}

// The console's table shows the cells of a Selection for the columns of FieldPaths.
func TestFilterCountSelectionAndCSVAgreeOnEveryPath(t *testing.T) {
	t.Parallel()
	forRandomRecords(t, func(t *testing.T, _ *schemaformat.Schema, records []*admin.Record) {
		r := records[0]
		columns, i := recordquery.FieldPaths(r, -1), 0
		for path, leaf := range recordpath.Leaves(gjson.Parse(valueOf(r))) {
			require.Equal(t, path.String(), columns[i])
			checkPath(t, r, path, leaf)
			i++
		}
		require.Len(t, columns, i)
	})
}

func checkPath(t *testing.T, r *admin.Record, path recordpath.Path, leaf gjson.Result) {
	column := path.String()
	matches := func(condition string) bool {
		filter, err := recordfilter.New(recordfilter.Conditions{Fields: []string{column + condition}})
		require.NoError(t, err)
		matches, err := filter.Match(r, nil, nil)
		require.NoError(t, err)
		return matches
	}
	require.True(t, matches("="+leaf.Raw), "%s in %s", column, valueOf(r))
	require.False(t, matches("=other"), column)

	selection, err := recordquery.NewSelection([]string{column})
	require.NoError(t, err)
	cell := selection.Row(r)[0]
	selected := gjson.ParseBytes(cell.AppendJSON(nil))
	if elements, _ := path.CutWildcards(); len(elements) > 0 {
		selected = selected.Get("0")
	} else {
		require.False(t, matches("!="+leaf.Raw), column)
	}
	require.Equal(t, leaf.Value(), selected.Value(), column)

	tally, err := recordquery.NewTally([]string{column}, nil, 1<<20)
	require.NoError(t, err)
	require.NoError(t, tally.Add(r))
	var counted []any
	for row := range tally.RowsByCount() {
		counted = append(counted, gjson.ParseBytes(row[0].AppendJSON(nil)).Value())
	}
	require.Contains(t, counted, leaf.Value(), column)

	table, _ := exportCSV(t, []string{column}, []*admin.Record{r})
	rows, err := csv.NewReader(strings.NewReader(table)).ReadAll()
	require.NoError(t, err)
	if got := recordquery.UnescapeFormula(rows[1][0]); cell.Kind != recordquery.Null || got != "null" {
		require.Equal(t, strings.NewReplacer("\r\n", "\n", "\x00", `\u0000`).Replace(cell.Text), got, column)
	}
}
