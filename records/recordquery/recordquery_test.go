package recordquery

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

func valueRecord(value string) *admin.Record {
	return &admin.Record{Topic: "t", Value: []byte(value), Headers: func(func(_, _ []byte) bool) {}}
}

// tallyCSV returns the result for values, without the header, or else the error.
func tallyCSV(by, sum string, values ...string) string {
	tally, err := NewTally(strings.Fields(by), strings.Fields(sum), 1<<10)
	for i := 0; err == nil && i < len(values); i++ {
		err = tally.Add(valueRecord(values[i]))
	}
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	w := bufio.NewWriter(&text)
	write := NewCSVWriter(w, tally.Names())
	for row := range tally.RowsByCount() {
		_ = write(row)
	}
	_ = w.Flush()
	return strings.Join(append(strings.Fields(text.String())[1:], tally.Warnings()...), " ")
}

func TestTallyCountsAndAdds(t *testing.T) {
	t.Parallel()
	const items = `{"c":"DE","i":[{"s":"A","n":1},{"s":"B","n":10},{"s":"A","n":2}]}`
	for _, c := range []struct{ by, sum, values, want string }{
		{"s", "", `{"s":"b"} {"s":"a"} {"s":"\u0062"}`, "b,2 a,1"},
		{"s", "", `{"s":null} {} {"s":""} {"s":"null"}`, `,2 "",1 null,1`},
		{"n", "", `{"n":10} {"n":10.00} {"n":"10"} {"n":100} {"n":"10.0"} {"n":9}`, "10,3 10.0,1 9,1 100,1"},
		{"a,b", "", `{"a":"x","b":"yz"} {"a":"xy","b":"z"}`, "x,yz,1 xy,z,1"},
		{`"a,b"`, "", `{"a,b":1}`, "1,1"},
		{"", "n", `{"n":0.1} {"n":0.2} {"n":null} {}`, "4,0.3"},
		{"", "n", `{"n":9223372036854775807} {"n":"9223372036854775807"} {"n":1e-20}`,
			"3,18446744073709551614.00000000000000000001"},
		{"", "n", `{"n":"-0.50"} {"n":0.45}`, "2,-0.05"},
		{"", "n", `{"n":1.5E3} {"n":1e+2}`, "2,1600"},
		{"", "n", ``, "0,"},
		{"", "n", `{"n":"1,5"}`, `cannot add n of t-0 at offset 0: 1,5 is not a number`},
		{"", "n", `{"n":true}`, `cannot add n of t-0 at offset 0: true is not a number`},
		{"", "n", `{"n":1e999999999}`, `cannot add n of t-0 at offset 0: 1e999999999 is not a number`},
		{"", "n", `{"n":1} {"n":2,`, "2,1 1 of 2 values are not JSON and were not decoded, so they have no fields"},
		{"s", "", `{"s":"a","n":NaN}`, "a,1"},
		{"", "n", `{"n":NaN}`, `cannot add n of t-0 at offset 0: NaN is not a number`},
		{"key", "", `{}`, ",1 none of the records has key; for the record's key, write @key"},
		{"@timestamp", "", `{"@timestamp":1}`, "1,1"},
		{"i[*].s", "i[].n", items, "A,2,3 B,1,10"},
		{"c", "i[*].n", items, "DE,1,13"},
		{"c,i[*].s", "", items, "DE,A,2 DE,B,1"},
		{"i[*].s", "total", items,
			"i[*].s counts the elements of an array, so total must be a field of the same elements"},
	} {
		assert.Equal(t, c.want, tallyCSV(c.by, c.sum, strings.Fields(c.values)...), c)
	}
	assert.Contains(t, tallyCSV("@value", "", strings.Fields("a b c d e f g h i")...), "too many different values")
	assert.Contains(t, tallyCSV("@time:0s", ""), "0s is not an interval")
}

func TestBinaryNumberIsReadOnlyOnRequest(t *testing.T) {
	t.Parallel()
	const three, large = "\x00\x00\x00\x00\x00\x00\x00\x03", "\x7f\xff\xff\xff\xff\xff\xff\xff"
	assert.Equal(t, "2,9223372036854775810", tallyCSV("", "@value:int64", three, large))
	assert.Equal(t, "-2,1", tallyCSV("@value:int32", "", "\xff\xff\xff\xfe"))
	assert.Equal(t, "1,1.5", tallyCSV("", "@value:float64", "\x3f\xf8\x00\x00\x00\x00\x00\x00"))
	assert.Equal(t, "0x0000000000000003,1", tallyCSV("@value", "", three))
	assert.Contains(t, tallyCSV("", "@value", three), "use @value:int64")
	assert.Contains(t, tallyCSV("", "@value:int64", three, "12"), "12 does not have the size of int64")
	assert.Contains(t, tallyCSV("@value:int64", "", three, "12"), "size of int64 in 1 of 2 records")
	assert.Contains(t, tallyCSV("@value:long", ""), "long is not int32, int64 or float64")
}

func TestColumnsAreNamedAfterTheirFields(t *testing.T) {
	t.Parallel()
	selection, err := NewSelection([]string{`"Price (EUR)",$.id,"x.y",to.zip,a.b,"a.b",@key,key,"@key"`})
	require.NoError(t, err)
	assert.Equal(t, strings.Split(`Price (EUR),id,x.y,to.zip,a.b,"a.b",@key,key,"@key"`, ","), selection.Names())
	assert.Equal(t, []Cell{{}, {Number, "1"}}, selection.Row(valueRecord(`{"a.b":1}`))[4:6])

	tally, err := NewTally(nil, []string{"@value,value,$.n"}, 1<<10)
	require.NoError(t, err)
	assert.Equal(t, []string{"count", "sum(@value)", "sum(value)", "sum(n)"}, tally.Names())
}

func TestSelectionDistinguishesMissingArrayFromEmptyOne(t *testing.T) {
	t.Parallel()
	selection, err := NewSelection([]string{"items[*].sku"})
	require.NoError(t, err)
	for value, want := range map[string]Cell{
		`{"items":[{"sku":1},{}]}`: {JSON, "[1,null]"}, `{"items":[]}`: {JSON, "[]"},
		`{"items":null}`: {}, `{}`: {}, `not JSON`: {},
	} {
		assert.Equal(t, []Cell{want}, selection.Row(valueRecord(value)), value)
	}
}

func TestCSVCellIsNeverFormula(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"=1+1": "'=1+1", "+49": "'+49", "-2+3": "'-2+3", "@SUM(A1)": "'@SUM(A1)", " =1": "' =1", "\t=1": "'\t=1",
		"\ufeff=1": "'\ufeff=1", "＝1": "'＝1", "-": "'-", "-12.50": "-12.50", "-1e3": "-1e3", "a=b": "a=b", "": "",
		"a,\"b\"\n=c": "a,\"b\"\n=c",
	} {
		var out strings.Builder
		w := bufio.NewWriter(&out)
		require.NoError(t, NewCSVWriter(w, []string{text})([]Cell{{String, text}}))
		require.NoError(t, w.Flush())
		rows, err := csv.NewReader(strings.NewReader(out.String())).ReadAll()
		require.NoError(t, err)
		assert.Equal(t, [][]string{{want}, {want}}, rows)
	}
}

func randomRecords() (records []*kgo.Record) {
	rng := rand.New(rand.NewPCG(1, 2))
	for offset := range int64(3000) {
		r := &kgo.Record{
			Topic: fmt.Sprint("t", rng.IntN(2)), Partition: rng.Int32N(3), Offset: offset,
			Timestamp: time.UnixMilli(1<<40 + rng.Int64N(500)), Key: []byte(strings.Repeat("k", rng.IntN(60))),
			Value: [][]byte{nil, {}, []byte("v")}[rng.IntN(3)],
		}
		if rng.IntN(2) == 0 {
			r.Headers = []kgo.RecordHeader{{Key: "null"}, {Key: "h", Value: []byte("x")}}
		}
		records = append(records, r)
	}
	return records
}

func sortAll(t *testing.T, s *sorter, records []*kgo.Record) (sorted []*kgo.Record) {
	t.Helper()
	defer s.close()
	for _, r := range records {
		require.NoError(t, s.add(r))
	}
	for r, err := range s.all() {
		require.NoError(t, err)
		sorted = append(sorted, r)
	}
	return sorted
}

func TestSortersEqualNaiveResultInMemoryAndOnDisk(t *testing.T) {
	t.Parallel()
	records := randomRecords()
	byTime := slices.SortedStableFunc(slices.Values(records), func(a, b *kgo.Record) int {
		return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Partition, b.Partition))
	})
	lastOfPartition, latest := map[string]*kgo.Record{}, map[string]*kgo.Record{}
	for _, r := range records {
		lastOfPartition[fmt.Sprint(r.Topic, string(r.Key), r.Partition)] = r
	}
	for _, r := range byTime {
		if lastOfPartition[fmt.Sprint(r.Topic, string(r.Key), r.Partition)] == r {
			latest[r.Topic+string(r.Key)] = r
		}
	}
	var state []*kgo.Record
	for _, r := range latest {
		if r.Value != nil {
			state = append(state, r)
		}
	}
	slices.SortFunc(state, func(a, b *kgo.Record) int {
		return cmp.Compare(a.Topic+string(a.Key), b.Topic+string(b.Key))
	})

	dir := t.TempDir()
	for _, storage := range []Storage{{MemoryBytes: 1 << 30}, {MemoryBytes: 50 << 10, TempDir: dir}} {
		require.Equal(t, byTime, sortAll(t, newTimeOrder(storage, -1), records))
		require.Equal(t, byTime[:200], sortAll(t, newTimeOrder(storage, 200), records)[:200])
		require.Equal(t, state, sortAll(t, newLatestPerKey(storage), records))
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestSorterWithoutDiskRejectsOnlyWhatItMustHold(t *testing.T) {
	t.Parallel()
	records, storage := randomRecords(), Storage{MemoryBytes: 300 << 10}
	require.NotEmpty(t, sortAll(t, newLatestPerKey(storage), records))
	require.NotEmpty(t, sortAll(t, newTimeOrder(storage, 10), records))
	all := newTimeOrder(storage, -1)
	require.True(t, slices.ContainsFunc(records, func(r *kgo.Record) bool {
		err := all.add(r)
		return err != nil && assert.ErrorIs(t, err, admin.ErrRejected)
	}))
}

func TestMergeLoadsOnlyValueThatItYields(t *testing.T) {
	t.Parallel()
	var spill spillFile
	defer spill.close()
	require.NoError(t, spill.writeRun(t.TempDir(), []*kgo.Record{{Key: []byte("k"), Value: []byte("v")}}))
	run := spill.readRuns()[0]
	r, err := run.next()
	require.NoError(t, err)
	require.Equal(t, "k", string(r.Key))
	require.Nil(t, r.Value)
	require.NoError(t, run.load(r))
	require.Equal(t, "v", string(r.Value))
}
