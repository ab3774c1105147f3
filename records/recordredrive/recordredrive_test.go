package recordredrive

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

func TestFindOriginPairsHeadersOfLastFailure(t *testing.T) {
	expand := strings.NewReplacer("S.", "kafka_dlt-original-", "C.", "__connect.errors.")
	for headers, want := range map[string]origin{
		"trace=1":                                             {"", -1, -1, false},
		"S.topic=a":                                           {"a", -1, -1, false},
		"S.topic=dlt":                                         {"", -1, -1, false},
		"C.topic=a __streams.errors.topic=":                   {"", -1, -1, false},
		"kafka_original-topic=a":                              {"a", -1, -1, false},
		"x-original-topic=a":                                  {"", -1, -1, false},
		"__dlq.errors.topic=a":                                {"a", -1, -1, true},
		"C.topic=a partition=2":                               {"a", -1, -1, false},
		"C.topic=a C.partition=x":                             {"a", -1, -1, false},
		"C.offset=7 C.partition=2 C.topic=a":                  {"a", 2, 7, false},
		"S.topic=a S.partition=\x00\x00\x01\x02":              {"a", 258, -1, false},
		"S.topic=a S.offset=\x00\x00\x00\x01\x00\x00\x00\x00": {"a", -1, 1 << 32, false},
		"S.topic=a S.partition=1 S.topic=b S.partition=2":     {"b", 2, -1, false},
		"S.topic=a S.partition=1 S.topic=dlt S.partition=2":   {"a", 1, -1, false},
		"S.topic=a S.partition=1 C.topic=b":                   {"b", -1, -1, false},
	} {
		r := &kgo.Record{Topic: "dlt"}
		for header := range strings.SplitSeq(expand.Replace(headers), " ") {
			name, value, _ := strings.Cut(header, "=")
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		require.Equal(t, want, findOrigin(r), headers)
	}
}

func TestRepairKeepsEveryOtherByte(t *testing.T) {
	for _, c := range [][3]string{
		{`c=EUR`, ` { "n":9007199254740993.0, "c" : "X" } `, ` { "n":9007199254740993.0, "c" : "EUR" } `},
		{`c=12`, `{"c":"X"}`, `{"c":"12"}`},
		{`c:=12`, `{"c":"X"}`, `{"c":12}`},
		{`c=9007199254740993`, `{"c":1}`, `{"c":9007199254740993}`},
		{`c="12"`, `{"c":1}`, `{"c":"12"}`},
		{`c=null`, `{"c":"X"}`, `{"c":null}`},
		{`c=`, `{"c":"X"}`, `{"c":""}`},
		{`c=a="b" `, `{"c":null}`, `{"c":"a=\"b\" "}`},
		{`c={"a":1}`, `{"c":[]}`, `{"c":{"a":1}}`},
		{`c=1`, ` { } `, ` {"c":1 } `},
		{`a.c=x`, `{"z":{},"a": {"b":"}" } }`, `{"z":{},"a": {"b":"}","c":"x" } }`},
		{`a.c=x`, `{"a":{},"a.c":1}`, `{"a":{},"a.c":"x"}`},
		{`"a=b"=x`, `{"a=b":1}`, `{"a=b":"x"}`},
		{`l[*].c=x`, `{"l":[{}, {"c":1},3,{"d":1}]}`, `{"l":[{"c":"x"}, {"c":"x"},3,{"d":1,"c":"x"}]}`},
		{`l[-1]:=true`, `{"l":[1, "2"]}`, `{"l":[1, true]}`},
		{`l[2]=1`, `{"l":[1,2]}`, ``},
		{`a.c=1`, `{"a":null}`, ``},
		{`c=1`, `"text"`, ``},
	} {
		repairs, err := ParseRepairs(c[:1])
		require.NoError(t, err, c[0])
		require.Equal(t, c[2], repairs[0].apply(c[1], false), c[0])
	}
	for _, assignment := range []string{"", "c", "=1", "c:=x", "c>=1", "a|b=1", "c=\xff"} {
		_, err := ParseRepairs([]string{assignment})
		require.ErrorIs(t, err, admin.ErrInvalidArgument, assignment)
	}
}

func TestMemoryHasExactlyLettersOfReceipts(t *testing.T) {
	const offsets, first = 3 * maxReceiptLetters, 1<<40 - 100
	rng := rand.New(rand.NewPCG(1, 2))
	for _, share := range []float64{0.01, 0.5, 1} {
		var all []position
		var runs [3][]position
		isSent := map[position]bool{}
		for i := range int64(2 * offsets) {
			p := position{int32(i % 2), first + i/2, rng.Int64N(1000) - 1}
			if all, isSent[p] = append(all, p), rng.Float64() < share; isSent[p] {
				run := &runs[rng.IntN(2)*rng.IntN(len(runs))]
				*run = append(*run, p)
			}
		}
		m := memory{}
		for _, run := range runs {
			rng.Shuffle(len(run), func(i, j int) { run[i], run[j] = run[j], run[i] })
			for _, r := range newReceipts("", run) {
				require.NoError(t, m.add(r.Value))
			}
		}
		for _, p := range all {
			r := &kgo.Record{Partition: p.partition, Offset: p.offset, Timestamp: time.UnixMilli(p.timestamp)}
			require.Equal(t, isSent[p], m.has(r))
			r.Timestamp = time.UnixMilli(1000)
			require.False(t, m.has(r), "a later letter has taken the offset")
		}
	}
}

// Every later release must read this receipt. Never edit it.
const receiptV1 = `{"version":1,"partition":1,"offsets":[[63,64],[70,70]],"maxTimestamp":5}`

func TestReceiptsKeepTheirStoredForm(t *testing.T) {
	r := &Redriver{Ranges: []recordreader.Range{{Topic: "dlt"}}, Source: new(recordscan.Source)}
	r.Source.Topics = kadm.TopicDetails{"dlt": {Topic: "dlt", ID: kadm.TopicID{0: 0xab, 15: 1}}}
	written := newReceipts(r.keyPrefix(), []position{{1, 70, 3}, {1, 63, 5}, {1, 64, 4}})
	require.Len(t, written, 1)
	require.Equal(t, "__minikafka_redriven", written[0].Topic)
	require.Regexp(t, `^dlt/ab000000000000000000000000000001/\w+$`, string(written[0].Key))
	require.Equal(t, receiptV1, string(written[0].Value))

	for _, stored := range []string{receiptV1, strings.Replace(receiptV1, `"version":1`, `"future":1`, 1)} {
		m := memory{}
		require.NoError(t, m.add([]byte(stored)))
		for offset := range int64(128) {
			require.Equal(t, offset == 63 || offset == 64 || offset == 70,
				m.has(&kgo.Record{Partition: 1, Offset: offset, Timestamp: time.UnixMilli(5)}), offset)
		}
	}
}

func TestMemoryRejectsNewerAndInvalidReceipts(t *testing.T) {
	m := memory{}
	for _, offsets := range []string{`[[1,2]]`, `"AQI="`} {
		require.ErrorContains(t, m.add([]byte(`{"version":2,"offsets":`+offsets+`}`)), "newer release")
	}
	require.Empty(t, m)
	for _, offsets := range []string{"x", "", "[2,1]", "[-1,1]", "[0,99999]", "[0,4000],[0,4000]"} {
		require.ErrorContains(t, m.add([]byte(`{"version":1,"offsets":[`+offsets+`]}`)), "invalid", offsets)
	}
}
