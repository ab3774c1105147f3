package cli

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testtier"
	"minikafka/records/recordcopy"
)

func TestCopyStopsIfKeyThatLooksLikeNumberMayHoldMaskedField(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const keySchema = `{"type":"record","name":"Key","fields":[{"name":"id","type":"int"}]}`
	s.run(keySchema, "schema", "register", "users-key", "-")
	const key = "\x00\x00\x00\x00\x01\x80\x89\x7a" // It is a Long, or the id 1000000.
	for topic, count := range map[string]int{"early": 0, "late": recordcopy.FirstCheckedOffsets} {
		var records []*kgo.Record
		for range count {
			records = append(records, kgo.StringRecord(`{"id":1,"name":"Ada"}`))
		}
		s.write(topic, append(records, kgo.KeyStringRecord(key, `{"id":2,"name":"Bob"}`))...)
		assert.Regexp(t, `(?s)64-bit number.*--mask @key.*status 1`,
			s.runLine("copy "+topic+" --mask id --as a-"+topic))
		assert.NotContains(t, s.runLine("consume -f %k a-"+topic), key)
	}
	for i, flags := range []string{"--mask name", "--mask id --keep @key", "--mask id,@key"} {
		assert.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine(fmt.Sprintf("copy early --as b%d %s", i, flags)), flags)
	}
}

func TestCopyStopsIfFieldOfMaskedObjectIsReadableElsewhere(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	write := func(topic, first, last string) {
		var records []*kgo.Record
		for _, value := range append(slices.Repeat([]string{first}, 2*recordcopy.FirstCheckedOffsets), last) {
			records = append(records, kgo.StringRecord(value))
		}
		s.write(topic, records...)
	}
	// No record has both fields, and the readable one comes first.
	write("changes", `{"before":{"email":"a@shop.test"},"after":null}`, `{"after":{"email":"b@shop.test"},"op":"c"}`)
	for _, mask := range []string{"after", ".after", "after.*"} {
		assert.Equal(t, "--mask "+mask+" leaves a field of the same name readable in before.email\n"+
			"To mask it too, add --mask email; to copy it as it is, add --keep before.email\n"+
			"Nothing was changed\nstatus 1\n", s.runLine("copy changes --as refused --mask "+mask))
	}
	assert.NotContains(t, s.runLine("topic list"), "refused")
	for i, masks := range []string{"after.*,email", "after,before", "after --keep before", "after --keep after.email"} {
		assert.Regexp(t, `^Copied 201 records`, s.runLine(fmt.Sprintf("copy changes --as c%d --mask %s", i, masks)))
	}

	write("mixed", `{"to":"text","from":{"city":"Bonn"}}`, `{"to":{"city":"Kiel"}}`)
	assert.Regexp(t, `(?s)readable in from.city\n.*status 1`, s.runLine("copy mixed --as m1 --mask to"))
	write("harmless", `{"to":"text","from":{"name":"Bonn"}}`, `{"to":{"city":"Kiel"}}`)
	s.write("harmless", kgo.StringRecord(`{"to":"last"}`))
	assert.Regexp(t, `^Copied 202 records`, s.runLine("copy harmless --as m2 --mask to"))

	const row = `{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":1,"k":1,"l":1}`
	s.write("wide", kgo.StringRecord(`{"a":1,"before":`+row+`,"after":`+row+`}`))
	assert.Contains(t, s.runLine("copy wide --as w --mask after.*"),
		"readable in a,before.*\nTo mask it too, add --mask 'a,before.*';")
	assert.Regexp(t, `^Copied 1 record`, s.runLine("copy wide --as w --mask after.*,a,before.*"))
}

// plantedSchemas describe the values of plantSecrets.
var plantedSchemas = map[string]string{
	"json": `{"type":"object"}`,
	"avro": `{"type":"record","name":"N","fields":[{"name":"firstName","type":["null","string"],"default":null},` +
		`{"name":"note","type":"string"},{"name":"before","type":["null","N"],"default":null},` +
		`{"name":"after","type":["null","int","N"],"default":null},` +
		`{"name":"list","type":{"type":"array","items":"N"},"default":[]},` +
		`{"name":"map","type":{"type":"map","values":"N"},"default":{}}]}`,
	"proto": `syntax = "proto3"; message N { optional string first_name = 1; string note = 2; N before = 3; ` +
		`oneof o { N after = 4; int32 n = 5; } repeated N list = 6; map<string, N> map = 7; }`,
}

// plantSecrets returns a random object that has unique values under the name firstName.
func plantSecrets(random *rand.Rand, depth int) map[string]any {
	object := map[string]any{"note": "ok"}
	if random.IntN(3) == 0 {
		object["firstName"] = fmt.Sprint("planted-", random.Uint64())
	}
	for _, name := range []string{"before", "after", "list", "map"} {
		if random.IntN(4) <= depth {
			continue
		}
		switch child := plantSecrets(random, depth+1); name {
		case "list":
			object[name] = []any{child, plantSecrets(random, depth+1)}
		case "map":
			object[name] = map[string]any{"k": child}
		default:
			object[name] = child
		}
	}
	return object
}

func TestCopyNeverHasValuePlantedUnderMaskedName(t *testing.T) {
	t.Parallel()
	const records = 10
	s, advice := startBrokerAndCLI(t, withSchemaRegistry), regexp.MustCompile(`To mask it too, add --mask '?([^';]+)`)
	for format, schema := range plantedSchemas {
		require.NotContains(t, s.run(schema, "schema", "register", format, "-"), "\nstatus ")
		for seed := range uint64((testtier.Size{CI: 4, Endurance: 200}).Get(t)) {
			random, topic := rand.New(rand.NewPCG(seed, 0)), fmt.Sprint(format, seed)
			var input strings.Builder
			for range records - 1 {
				key, _ := json.Marshal(plantSecrets(random, 2))
				value, _ := json.Marshal(plantSecrets(random, 0))
				fmt.Fprintf(&input, "%s|%s\n", key, value)
			}
			input.WriteString(`{"note":"ok"}|{"note":"ok","after":{"note":"ok","firstName":"planted-last"}}`)
			require.NotContains(t, s.run(input.String(), "produce", topic, "-K", "|",
				"--schema", format, "--key-schema", format), "\nstatus ")
			const bytesOf = "consume --decode=false -f %k%s "
			require.Contains(t, s.runLine(bytesOf+topic), "planted-", topic)

			// A refusal must advise masks with which the copy proceeds.
			masks := []string{"FIRST_NAME", "after.firstName", "after.*", "after"}[seed%4]
			line := "copy " + topic + " --as masked-" + topic + " --mask " + masks
			output := s.runLine(line)
			for attempt := 0; attempt < 10 && advice.MatchString(output); attempt++ {
				require.Contains(t, output, "Nothing was changed", line)
				line += "," + advice.FindStringSubmatch(output)[1]
				output = s.runLine(line)
			}
			require.Regexp(t, fmt.Sprintf(`^Copied %d records[^;]*$`, records), output, line)
			require.NotContains(t, s.runLine(bytesOf+"masked-"+topic), "planted-", line)
		}
	}
}

func TestCopyStopsIfKeysOrHeadersHoldMaskedData(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	const address = "bob@mail.org"
	keyed, tombstone := kgo.KeyStringRecord(address, `{"email":"bob@mail.org"}`), &kgo.Record{Key: []byte(address)}
	headers := []kgo.RecordHeader{{Key: "user", Value: []byte(address)}}
	plain := []*kgo.Record{kgo.KeyStringRecord("7", `{"email":"al@mail.org"}`)}
	many := slices.Repeat(plain, recordcopy.SampledRecords)
	write := func(topic string, records ...*kgo.Record) {
		for i, r := range records {
			records[i] = new(*r)
		}
		s.write(topic, records...)
	}
	write("first", keyed, plain[0], tombstone)
	write("last", slices.Concat([]*kgo.Record{tombstone}, many, []*kgo.Record{keyed})...)
	write("null", keyed, kgo.KeyStringRecord(address, `{"email":null}`), plain[0])
	write("header", &kgo.Record{Value: keyed.Value, Headers: headers}, plain[0], &kgo.Record{Headers: headers})
	omitted := kgo.KeyStringRecord(address, `{"email":"bob@mail.org","note":"email=bob@mail.org"}`)
	write("omitted", omitted, plain[0], tombstone)
	for _, selection := range []string{"", " --offset 1"} {
		assert.Regexp(t, `add --mask @key;.*\nNothing was changed\nstatus 1`,
			s.runLine("copy omitted --as leak --mask email"+selection), selection)
	}
	assert.Regexp(t, `Copied 2 records`, s.runLine("copy omitted --as rest --mask email,@key"))
	for i, c := range [][2]string{
		{"first", "@key"}, {"first --offset 1", "@key"}, {"last", "@key"}, {"null --offset 1", "@key"},
		{"header --offset 1", "@header:user"},
	} {
		topic := fmt.Sprint("copy", i)
		line := "copy " + c[0] + " --as " + topic + " --mask email"
		assert.Regexp(t, `add --mask `+c[1]+`;.*\nNothing was changed\nstatus 1`, s.runLine(line), c)
		assert.Regexp(t, `^Copied \d+ records[^;]*$`, s.runLine(line+" --mask "+c[1]), c)
		assert.NotContains(t, s.runLine("consume "+topic), address, c)
		assert.Regexp(t, `^Copied \d+ records[^;]*$`, s.runLine(line+" --keep "+c[1]+" --as kept-"+topic), c)
	}

	write("ids", &kgo.Record{Key: []byte("4711081")}, plain[0], &kgo.Record{Key: []byte("7")})
	assert.Regexp(t, `^Copied 3 records[^;]*$`, s.runLine("copy ids --as ids-copy --mask email"))
	assert.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine("copy first --as one --mask email --key 7"))
}

func TestCopyThatOmitsRecordAdvisesNewTopicForAnotherMask(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare(`produce notes {"email":"a@mail.org","note":"ok"} {"email":"b@mail.org","note":"b@mail.org"}`)
	require.Regexp(t, `add the mask note\n.*new topic with --as`, s.runLine("copy notes --as one --mask email"))
	require.Regexp(t, `^Copied 2 records[^;]*$`, s.runLine("copy notes --as two --mask email,note"))
}

func TestCopyContinuesWithOtherPseudonymsOnlyWithConsent(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t)
	const value, line = `{"email":"ada@mail.org"}`, "a b --mask email"
	p.from.prepare("topic create a b", "produce a "+value)
	producer := beginTransaction(p.from, "payments", "b")
	p.from.prepare("produce b " + value)
	require.Regexp(t, `(?s)incomplete.*other pseudonyms.*topic delete.*add --yes.*status 3`, p.copy(line))
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	p.from.awaitOutput("consume b -o value", "ada")

	require.Regexp(t, `(?s)b-0 at .*another pseudonym.*topic delete.*requires --yes.*Nothing was changed`, p.copy(line))
	require.Contains(t, p.copy(line+" --yes"), "Copied 1 record of b")
	p.from.prepare(`produce b {"id":1}`)
	require.NotContains(t, p.copy(line), "status", "the new record gets no pseudonym")

	p.to.prepare("topic delete a b --yes")
	require.NotContains(t, p.copy(line), "status")
	require.Equal(t, p.to.runLine("consume a -o value"), p.to.runLine("consume b -n 1 -o value"))
}

func TestCopyNamesWhyNoRecordCanBeMasked(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.write("notes", kgo.StringRecord(`{"email":"ada@mail.org","name":"A","note":"mail Ada@Mail.org."}`))
	assert.Regexp(t, `^no selected record that has email, name can be masked.*\n.*add the mask note`,
		s.runLine("copy notes --as c --mask email,name"))
	assert.Regexp(t, `^--mask surname applies to none`, s.runLine("copy notes --as c --mask email,surname"))
	s.write("twice", kgo.StringRecord(`{"email":"a","id":1,"id":2}`))
	assert.Contains(t, s.runLine("copy twice --as c --mask email"), `two fields named "id"`)
}

func TestCopyGivesLimitedTextOnePseudonymInAllTopics(t *testing.T) {
	t.Parallel()
	from, to := startBrokerAndCLI(t, withSchemaRegistry), startBrokerAndCLI(t, withSchemaRegistry)
	from.run(`{"properties":{"customer":{"type":"string","pattern":"^C-[0-9]{6}$"}}}`,
		"schema", "register", "orders-value", "-")
	from.prepare("topic create clicks orders", `produce clicks {"customer":"C-471100"}`,
		`produce orders --schema orders-value {"customer":"C-471100"}`)
	require.NotContains(t, from.runLine("copy clicks orders --mask customer --to "+to.broker), "status")

	masked := to.runLine("consume orders --decode -o value")
	require.Regexp(t, `^{"customer":"C-\d{6}"}\n$`, masked)
	require.NotContains(t, masked, "471100")
	require.Equal(t, masked, to.runLine("consume clicks -o value"))
}
