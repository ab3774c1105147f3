package main

import (
	"fmt"
	"strings"
)

// This file lists what `bench tools` measures. tools.go runs it.

// toolRow compares two bash commands. They can use these variables:
//
//	$MK      the minikafka executable     $T     the topic; $T-avro and $T-wide have the same records
//	$B       the bootstrap server         $N     its number of records
//	$API     the console's URL of topics  $WORD  text in one record
//	$TESTAPI the test API's URL           $KCAT  kcat with $B
//	$REGISTRY the schema registry's URL
//
// The files $T.keyed, $T.jsonl, $T.csv and $T.seed hold the records. The topic "sink" is empty before each
// comparison.
type toolRow struct {
	feature, ours string
	peer          toolPeer
}

type toolPeer struct{ name, command string }

const (
	kcatConsume     = `$KCAT -C -e -t $T`
	kcatProduce     = `$KCAT -X partitioner=murmur2_random -P -t sink -K '|'`
	consoleConsumer = `$MK kafka-console-consumer --bootstrap-server $B --from-beginning`
)

var (
	kcatValues = toolPeer{"kcat", kcatConsume}
	kcatJSON   = toolPeer{"kcat -J", kcatConsume + ` -J`}
	kcatGrep   = toolPeer{"kcat, grep", kcatConsume + ` | grep -i $WORD`}
	kcatJq     = toolPeer{"kcat, jq", kcatConsume + ` | jq -c 'select(.status == "needle")'`}
	kcatCount  = toolPeer{"kcat, jq, sort", kcatConsume + ` | jq -r .status | sort | uniq -c`}
	kcatKey    = toolPeer{"kcat, grep", kcatConsume + `-avro -f '%k\n' | grep -x k7`}
	kcatRaw    = toolPeer{"kcat, not decoding", kcatConsume + `-avro`}
	kcatWide   = toolPeer{"kcat", kcatConsume + `-wide`}
	kcatLast   = toolPeer{"kcat", kcatConsume + ` -o -10`}
	kcatList   = toolPeer{"kcat -L", `$KCAT -L -t $T-wide`}
	curlSchema = toolPeer{"curl", `curl -sf "$REGISTRY/schemas?latestOnly=true"`}
	kcatCopy   = toolPeer{"kcat, kcat", kcatConsume + ` -K '|' | ` + kcatProduce + ` && echo`}
	kcatWrite  = toolPeer{"kcat, not encoding", kcatProduce + ` -l $T.keyed && echo`}
)

// untunedRows run on every data set, and toolRows only on orders.
var untunedRows = []toolRow{
	{"`consume`", `$MK consume $T`, kcatJSON},
	{"`consume -o value`", `$MK consume $T -o value`, kcatValues},
	{"`consume --search`", `$MK consume $T --search $WORD`, kcatGrep},
	{"`consume --field`", `$MK consume $T --field status=needle`, kcatJq},
	{"`produce --json`", `$MK produce sink --json <$T.jsonl && echo`, kcatWrite},
	{"Console: export", `curl -sf $API/$T/export`, kcatJSON},
}

var toolRows = []toolRow{
	{"`consume --key`, Avro", `$MK consume $T-avro --key k7`, kcatKey},
	{"`consume --decode`, Avro", `$MK consume $T-avro --decode -o value`, kcatRaw},
	{"`consume --offset -10`", `$MK consume $T --offset -10 -o value`, kcatLast},
	{"`consume`, 200 partitions", `$MK consume $T-wide -o value`, kcatWide},
	{"`consume --count-by`", `$MK consume $T --count-by status`, kcatCount},
	{"`produce`", `$MK produce sink -K '|' <$T.keyed && echo`, kcatWrite},
	{"`produce --schema`, Avro", `$MK produce sink -K '|' --schema avro <$T.keyed && echo`, kcatWrite},
	{"`produce --schema`, Protobuf", `$MK produce sink -K '|' --schema protobuf <$T.keyed && echo`, kcatWrite},
	{"`produce --csv`, Avro", `$MK produce sink --csv --key-field id --schema avro <$T.csv && echo`, kcatWrite},
	{
		"`produce --generate`, Avro", `$MK produce sink --generate -n $N --key-field id --schema avro -y && echo`,
		kcatWrite,
	},
	// A second copy to the same topic would only compare the records, so each run creates one.
	{"`copy`", `$MK copy $T --as copy-$$`, kcatCopy},
	{"`copy --mask`", `$MK copy $T --as copy-$$ --mask email`, kcatCopy},
	{"`topic show`, 200 partitions", `$MK topic show $T-wide`, kcatList},
	{"`schema list`, 500 subjects", `$MK schema list --schema-registry $REGISTRY`, curlSchema},
	{"Console: text search", `curl -sf "$API/$T/search?q=$WORD" | grep needle`, kcatGrep},
	{"Console: field search", `curl -sf "$API/$T/search?field=status=needle" | grep needle`, kcatJq},
	{"Test API: `records`", `curl -sf --json "{\"topic\":\"$T\"}" $TESTAPI/records`, kcatJSON},
	{"Test API: `seed`", `curl -sf -H Expect: --json @$T.seed $TESTAPI/seed`, kcatWrite},
	{"`kafka-console-consumer`", consoleConsumer + ` --topic $T --max-messages $N`, kcatValues},
	{"`kafka-console-producer`", `$MK kafka-console-producer --bootstrap-server $B --topic sink ` +
		`--reader-property parse.key=true --reader-property 'key.separator=|' <$T.keyed && echo`, kcatWrite},
}

// dataSet is a topic of JSON objects. The last member of each is "status", which is "needle" in one record.
type dataSet struct {
	title, topic string
	records      int
	members      func(i int) string // The other members, each with a trailing comma.
	codec        string
	word         string // The status of one other record. If it is empty, a search looks for "needle".
}

const (
	smallRecords = 100
	largeRecords = 100_000
)

// orderSets returns the small and the large data set of all rows. The schemas describe its records.
func orderSets(scale float64) (small, large dataSet) {
	return dataSet{title: "Small", topic: "small", records: smallRecords, members: orderMembers},
		dataSet{title: "Large", topic: "large", records: scaledRecords(scale, largeRecords), members: orderMembers}
}

// untunedSets returns data sets of other shapes. Except for the tiny records, each has about the size of the large one.
func untunedSets(scale float64) []dataSet {
	n := func(records int) int { return scaledRecords(scale, records) }
	return []dataSet{
		{title: "Tiny", topic: "tiny", records: n(2 * largeRecords), members: func(int) string { return "" }},
		{title: "90 kB", topic: "huge", records: n(largeRecords / 300), members: hugeMembers},
		{title: "Nested", topic: "nested", records: n(largeRecords), members: nestedMembers},
		{title: "Non-ASCII", topic: "unicode", records: n(largeRecords), members: unicodeMembers, word: "Грузится"},
		{title: "zstd", topic: "zstd", records: n(largeRecords), members: orderMembers, codec: "zstd"},
	}
}

func scaledRecords(scale float64, records int) int { return max(10, int(scale*float64(records))) }

const (
	orderAvro = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"email","type":"string"},
		{"name":"total","type":"long"},{"name":"createdAt","type":"string"},{"name":"note","type":"string"},
		{"name":"status","type":"string"}]}`
	orderProtobuf = `syntax = "proto3"; message Order { int64 id = 1; string email = 2; int32 total = 3;
		string createdAt = 4; string note = 5; string status = 6; }`
)

var (
	englishWords = strings.Fields("alpha bravo Charlie delta echo foxtrot golf hotel India Juliet kilo lima Mike oscar")
	// Python's json.dumps writes the escapes.
	foreignWords = strings.Fields(`Müller 東京 Заказ доставлен Größe 配送済み M\u00fcller \u6771\u4eac Ελλάδα été Город`)
)

// sentence returns count words, in an order that depends on seed.
func sentence(words []string, seed, count int) string {
	var b strings.Builder
	for state := uint32(seed); count > 0; count-- {
		state = state*1664525 + 1013904223
		b.WriteString(words[int(state>>16)%len(words)] + " ")
	}
	return b.String()
}

func orderMembers(i int) string {
	return fmt.Sprintf(
		`"id":%d,"email":"user%[1]d@example.com","total":%d,"createdAt":"2026-01-01T10:00:00Z","note":"%s",`,
		i, i*31%1000, sentence(englishWords, i, 30))
}

func hugeMembers(i int) string {
	items := make([]string, 300)
	for j := range items {
		items[j] = "{" + strings.TrimSuffix(orderMembers(i*len(items)+j), ",") + "}"
	}
	return `"items":[` + strings.Join(items, ",") + "],"
}

func nestedMembers(i int) string {
	const depth = 20
	return fmt.Sprintf(`"tree":%s%d%s,`, strings.Repeat(`{"n":1,"c":[`, depth), i, strings.Repeat("]}", depth))
}

func unicodeMembers(i int) string { return `"note":"` + sentence(foreignWords, i, 24) + `",` }

// value returns the JSON of record i.
func (d dataSet) value(i int) string {
	status := "shipped"
	switch {
	case i == d.records/2:
		status = "needle"
	case i == d.records/3 && d.word != "":
		status = d.word
	}
	return fmt.Sprintf(`{%s"status":"%s"}`, d.members(i), status)
}
