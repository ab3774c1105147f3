package main

import (
	"fmt"
	"strings"
)

// This file lists the comparisons of the record tools. tools.go runs them.

// toolRow compares two bash commands. They can use these variables:
//
//	$MK      the minikafka executable     $T     the topic; $T-avro and $T-wide have the same records
//	$B       the bootstrap server         $N     its number of records
//	$API     the console's URL of topics
//	$TESTAPI the test API's URL           $KCAT  kcat with $B
//	$REGISTRY the schema registry's URL
//
// The files $T.keyed, $T.jsonl, $T.csv and $T.seed hold the records. The topic "sink" is empty before each
// comparison.
type toolRow struct {
	feature, ours string
	peer          toolPeer
}

// name returns the name of the row's result, such as "tools/consume --search".
func (r toolRow) name() string { return "tools/" + strings.ReplaceAll(r.feature, "`", "") }

type toolPeer struct{ name, command string }

const (
	kcatConsume     = `$KCAT -C -e -t $T`
	kcatProduce     = `$KCAT -X partitioner=murmur2_random -P -t sink -K '|'`
	consoleConsumer = `$MK kafka-console-consumer --bootstrap-server $B --from-beginning`
)

var (
	kcatValues = toolPeer{"kcat", kcatConsume}
	kcatJSON   = toolPeer{"kcat -J", kcatConsume + ` -J`}
	kcatGrep   = toolPeer{"kcat, grep", kcatConsume + ` | grep -i needle`}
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

var toolRows = []toolRow{
	{"`consume`", `$MK consume $T`, kcatJSON},
	{"`consume -o value`", `$MK consume $T -o value`, kcatValues},
	{"`consume --search`", `$MK consume $T --search needle`, kcatGrep},
	{"`consume --field`", `$MK consume $T --field status=needle`, kcatJq},
	{"`produce --json`", `$MK produce sink --json <$T.jsonl && echo`, kcatWrite},
	{"Console: export", `curl -sf $API/$T/export`, kcatJSON},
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
	{"Console: text search", `curl -sf "$API/$T/search?q=needle" | grep needle`, kcatGrep},
	{"Console: field search", `curl -sf "$API/$T/search?field=status=needle" | grep needle`, kcatJq},
	{"Test API: `records`", `curl -sf --json "{\"topic\":\"$T\"}" $TESTAPI/records`, kcatJSON},
	{"Test API: `seed`", `curl -sf -H Expect: --json @$T.seed $TESTAPI/seed`, kcatWrite},
	{"`kafka-console-consumer`", consoleConsumer + ` --topic $T --max-messages $N`, kcatValues},
	{"`kafka-console-producer`", `$MK kafka-console-producer --bootstrap-server $B --topic sink ` +
		`--reader-property parse.key=true --reader-property 'key.separator=|' <$T.keyed && echo`, kcatWrite},
}

// dataSet is a topic of orders in JSON. The status of one order is "needle".
type dataSet struct {
	topic   string
	records int
}

const (
	orderAvro = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"email","type":"string"},
		{"name":"total","type":"long"},{"name":"createdAt","type":"string"},{"name":"note","type":"string"},
		{"name":"status","type":"string"}]}`
	orderProtobuf = `syntax = "proto3"; message Order { int64 id = 1; string email = 2; int32 total = 3;
		string createdAt = 4; string note = 5; string status = 6; }`
)

var words = strings.Fields("alpha bravo Charlie delta echo foxtrot golf hotel India Juliet kilo lima Mike oscar")

// sentence returns count words, in an order that depends on seed.
func sentence(seed, count int) string {
	var b strings.Builder
	for state := uint32(seed); count > 0; count-- {
		state = state*1664525 + 1013904223
		b.WriteString(words[int(state>>16)%len(words)] + " ")
	}
	return b.String()
}

// value returns the JSON of record i. The schemas describe it.
func (d dataSet) value(i int) string {
	status := "shipped"
	if i == d.records/2 {
		status = "needle"
	}
	return fmt.Sprintf(`{"id":%d,"email":"user%[1]d@example.com","total":%d,"createdAt":"2026-01-01T10:00:00Z",`+
		`"note":"%s","status":"%s"}`, i, i*31%1000, sentence(i, 30), status)
}
