package cli

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordcopy"
)

// copyPair has a source and a destination. The latter is the default cluster of copy.
type copyPair struct{ from, to testCLI }

func startCopyPair(t *testing.T, properties ...string) copyPair {
	t.Helper()
	return copyPair{startBrokerAndCLI(t, properties...), startBrokerAndCLI(t, properties...)}
}

func (p copyPair) copy(line string) string {
	return strings.ReplaceAll(p.to.runLine("copy --from "+p.from.broker+" "+line), p.to.broker, "TO")
}

// write stores records in their own partitions.
func (t testCLI) write(topic string, records ...*kgo.Record) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(t.broker), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(topic), kgo.AllowAutoTopicCreation())
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
}

// requireSameOutput compares what consume prints on both sides.
func (p copyPair) requireSameOutput(line string, records int) {
	p.to.Helper()
	want := p.from.runLine("consume " + line)
	require.Equal(p.to, records, strings.Count(want, "\n"), want)
	require.Equal(p.to, want, p.to.runLine("consume "+line))
}

func TestCopyKeepsRecordsAndContinuesWithoutRepeating(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t)
	p.from.prepare("topic create orders -p 3 -c cleanup.policy=compact,delete -c retention.ms=-1")
	old := time.Now().AddDate(-1, 0, 0)
	var records []*kgo.Record
	for i := range 30 { // Many are equal, and the timestamps are out of order.
		records = append(records, &kgo.Record{
			Partition: int32(i % 2 * 2), Timestamp: old.Add(-time.Duration(i/12) * time.Second), Key: []byte{},
			Value:   [][]byte{nil, {}, {0xff}}[i/4%3],
			Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}, {Key: "h"}},
		})
	}
	p.from.write("orders", records...)

	require.Equal(t, "Copied 17 records of orders to orders on TO.\ncreated topic orders with 3 partitions\n",
		p.copy("orders -n 17"))
	require.Contains(t, p.to.runLine("topic show orders"), "cleanup.policy=compact,delete\nretention.ms=-1\n")
	require.Equal(t, "Copied 3 records of orders to orders on TO; 17 already there.\n", p.copy("orders -n 20"))
	require.Equal(t, "Copied 10 records of orders to orders on TO; 20 already there.\n", p.copy("orders"))
	require.Equal(t, "Copied 0 records of orders to orders on TO; 30 already there.\n", p.copy("orders"))
	p.requireSameOutput("orders", 30)

	p.to.write("orders", kgo.KeyStringRecord("k", "local"))
	p.from.write("orders", kgo.KeyStringRecord("k", "new"))
	require.Regexp(t, `(?s)^topic orders has other records.*requires --yes\nNothing was changed`, p.copy("orders"))
	require.NotContains(t, p.copy("orders"), "purge")
	require.Contains(t, p.copy("orders --allow-wider-access"), "requires --yes")
	require.Contains(t, p.copy("orders --yes"), "Copied 1 record of orders to orders on TO; 30 already")
	p.from.prepare("produce other a -k a")
	require.Contains(t, p.copy("other --as orders --allow-data-loss"), "Copied 1 record")
}

func TestCopyCompressesLikeItsSource(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s := newTestCLI(t, b.Addr)
	b.CreateTopic("orders", 1)
	write := func(codec kgo.CompressionCodec, value string) {
		producer := b.NewClient(kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(64<<20))
		record := &kgo.Record{Topic: "orders", Value: []byte(value)}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	codecOf := func(topic string) kgo.CompressionCodecType {
		consumer := b.NewClient(kgo.ConsumeTopics(topic), kgo.ConsumeStartOffset(kgo.NewOffset().At(1)))
		return kgo.CompressionCodecType(consumer.PollRecords(t.Context(), 1).Records()[0].Attrs.CompressionType())
	}
	write(kgo.NoCompression(), "first")
	write(kgo.ZstdCompression(), strings.Repeat("order ", 1000))
	for i, c := range []struct {
		flags string
		want  kgo.CompressionCodecType
	}{{"", kgo.CodecZstd}, {"-X compression.type=gzip", kgo.CodecGzip}, {"-X compression.type=none", kgo.CodecNone}} {
		topic := fmt.Sprint("copy", i)
		require.Regexp(t, `^Copied 2 records`, s.runLine("copy orders --as "+topic+" "+c.flags))
		assert.Equal(t, c.want, codecOf(topic), c.flags)
	}

	// Snappy would not shrink this record below max.message.bytes.
	write(kgo.ZstdCompression(), strings.Repeat("a", 24<<20))
	write(kgo.SnappyCompression(), strings.Repeat("last ", 1000))
	require.Regexp(t, `^Copied 2 records[^\n]*2 already there.\n$`, s.runLine("copy orders --as copy0"))
}

func TestCopyRejectsBeforeItChangesAnything(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t)
	p.from.prepare("topic create wide -p 2", "produce plain a -k k", `produce json {"email":"a"}`)
	p.from.write("old", &kgo.Record{Timestamp: time.Now().AddDate(0, 0, -8)})
	p.from.write("framed", kgo.StringRecord("\x00\x00\x00\x00\x07payload"))
	p.to.prepare("topic create narrow", "topic create table -c cleanup.policy=compact",
		"topic create stamped -c message.timestamp.type=LogAppendTime")
	before := p.from.runLine("topic list") + p.to.runLine("topic list")
	for line, want := range map[string]string{
		"old":                            `older than the retention of topic old \(7d\).*--allow-data-loss`,
		"framed":                         `seems to have schema 7.*--from-registry URL.*requires --yes`,
		"wide --as narrow":               `has 1 partition, but the records need 2`,
		"plain --as table":               `is compacted, unlike its source`,
		"plain --as stamped":             `lose their timestamps`,
		"plain --as __consumer_offsets":  `__consumer_offsets`,
		"json --mask email,emial":        `--mask emial matches none`,
		"plain --mask email":             `applies to none.*neither valid JSON`,
		"json --mask email --key none":   `--mask email matches none`,
		"plain --to " + p.from.broker:    `same topic, plain`,
		"plain json --as both":           `exactly one topic`,
		"missing":                        `source: topic "missing" does not exist`,
		"plain --to 127.0.0.1:1":         `destination: failed to connect.*with --to host:port\n`,
		"plain --to a:1 -X client.id=me": `no cluster to apply to`,
	} {
		assert.Regexp(t, `(?s)`+want+`.*status \d`, p.copy(line), line)
	}
	require.Equal(t, before, p.from.runLine("topic list")+p.to.runLine("topic list"))
	require.Contains(t, p.copy("old --yes"), "requires --allow-data-loss")
	require.Contains(t, p.copy("old --allow-data-loss"), "Copied 1 record")
	require.Contains(t, p.copy("framed --decode=false"), "Copied 1 record")
	require.Contains(t, p.from.runLine("copy plain --as again"), "Copied 1 record")
}

func TestCopyRejectsLaterTopicBeforeItWritesEarlierOne(t *testing.T) {
	t.Parallel()
	p := copyPair{startBrokerAndCLI(t, withSchemaRegistry), startBrokerAndCLI(t)}
	register := func(s testCLI, text string) {
		require.NotContains(t, s.run(text, "schema", "register", "typed-value", "-", "--type", "avro"), "\nstatus ")
	}
	register(p.from, `"int"`)
	p.from.prepare("produce a 1 -k rare", "topic create old -p 2", "produce old new -p 0", "produce x.y 1",
		"produce typed 1 --schema typed-value")
	p.to.prepare("topic create x_y")
	expired := time.Now().AddDate(0, 0, -8)
	p.from.write("old", &kgo.Record{Partition: 1}, &kgo.Record{Partition: 1, Timestamp: expired})
	p.from.write("framed", kgo.StringRecord("text"), kgo.StringRecord("\x00\x00\x00\x00\x07payload"))
	var sparse []*kgo.Record
	for range 1000 {
		sparse = append(sparse, kgo.KeyStringRecord("common", ""))
	}
	p.from.write("sparse", append(sparse, &kgo.Record{Key: []byte("rare"), Timestamp: expired})...)
	before := p.to.runLine("topic list")
	for line, want := range map[string]string{
		"a old":               `old-1 at offset 1: .*older than the retention`,
		"a sparse --key rare": `sparse-0 at offset 1000: .*older than the retention`,
		"a framed":            `framed-0 at offset 1: it seems to have schema 7`,
		"a typed":             `destination has no schema registry`,
		"a x.y":               `failed to create topic x\.y`,
	} {
		assert.Regexp(t, `(?s)`+want+`.*status \d`, p.copy(line), line)
	}
	require.Equal(t, before, p.to.runLine("topic list"))

	require.NotContains(t, p.copy("a old -n 3"), "status", "the expired record is beyond the count")
	require.Regexp(t, `(?s)^Copied 1000 records.*older than the retention.*incomplete`, p.copy("sparse"))
	require.Contains(t, p.copy("sparse --key rare --as rare --allow-data-loss"), "Copied 1 record")

	p.to = startBrokerAndCLI(t, withSchemaRegistry)
	register(p.to, `"string"`)
	require.Regexp(t, `(?s)^topic typed: .*--as.*Nothing was changed`, p.copy("a typed"))
}

func TestCopyGuardsACLsOfSource(t *testing.T) {
	t.Parallel()
	from, _ := startWithACLs(t)
	p := copyPair{from, startBrokerAndCLI(t)}
	from.prepare("produce orders a")
	require.Regexp(t, `(?s)open to everyone.*--allow-wider-access\nNothing was changed`, p.copy("orders"))
	require.Contains(t, p.copy("orders --allow-wider-access"), "Copied 1 record")
}

func TestCopyByUserWhoCanOnlyReadNeedsNoConsentToDataLoss(t *testing.T) {
	t.Parallel()
	from, asAlice := startWithACLs(t)
	to := startBrokerAndCLI(t)
	from.prepare("produce orders a", "acl deny alice describe --cluster", "acl deny alice describe-configs --topic *",
		"acl allow alice read --topic orders")
	line := "copy orders --to " + to.broker
	require.Eventually(t, func() bool { return asAlice("consume orders -o value") == "a\n" },
		time.Minute, 20*time.Millisecond)
	require.Regexp(t, `^[^\n]*open to everyone[^\n]*--allow-wider-access\nNothing was changed`, asAlice(line))
	require.Regexp(t, `may be compacted.*requires --yes`, asAlice(line+" --allow-wider-access --search a"))
	require.Regexp(t, `(?s)^Copied 1 record.*default cleanup policy`, asAlice(line+" --allow-wider-access"))
}

func TestCopyStopsBeforeItWritesIfMaskedNameIsReadableElsewhere(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	var records []*kgo.Record
	for range 3 * recordcopy.FirstCheckedOffsets {
		records = append(records, kgo.StringRecord(`{"before":null,"after":{"email":"a@shop.test"}}`))
	}
	s.write("changes", append(records, kgo.StringRecord(`{"before":{"email":"b@shop.test"},"after":null}`),
		kgo.KeyStringRecord(`{"email":"c@shop.test"}`, `{}`))...)
	require.Equal(t, "--mask after.email leaves a field of the same name readable in @key.email,before.email\n"+
		"To mask it too, add --mask email; to copy it as it is, add --keep @key.email,before.email\n"+
		"Nothing was changed\nstatus 1\n", s.runLine("copy changes --as masked --mask after.email"))
	require.NotContains(t, s.runLine("topic list"), "masked")

	require.Regexp(t, `^Copied 300 records`, s.runLine("copy changes --as masked --mask after.email -n 300"))
	require.Contains(t, s.runLine("copy changes --as masked --mask after.email"), "Nothing was changed")
	require.Regexp(t, `^Copied 2 records.*300 already`, s.runLine("copy changes --as masked --mask email --yes"))
	require.Regexp(t, `^Copied 0 records.*302 already`, s.runLine("copy changes --as masked --mask email"))
	require.NotContains(t, s.runLine("consume masked"), "shop.test")

	require.Regexp(t, `^Copied 302 records`,
		s.runLine("copy changes --as kept --mask after.email --keep @key.email,before.email"))
	require.Equal(t, 2, strings.Count(s.runLine("consume kept"), "shop.test"))
	require.Contains(t, s.runLine("copy changes --as kept --mask email"), "has other records")
	require.Contains(t, s.runLine("copy changes --as other --keep email"), "--keep needs --mask")
}

func TestCopyMasksNameAtEveryDepthOfSchema(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const value = `{"one":{"email":"a@shop.test"},"list":[{"email":"b@shop.test"}],"map":{"k":{"email":"c@shop.test"}}}`
	for topic, schema := range map[string]string{
		"avro": `{"type":"record","name":"R","fields":[{"name":"one","type":["null","int",{"type":"record","name":"C",` +
			`"fields":[{"name":"email","type":["null","string"]}]}]},{"name":"list","type":{"type":"array",` +
			`"items":"C"}},{"name":"map","type":{"type":"map","values":"C"}}]}`,
		"proto": `syntax = "proto3"; message R { message C { string email = 1; } ` +
			`oneof o { C one = 1; int32 n = 2; } repeated C list = 3; map<string, C> map = 4; }`,
		"json": `{"type":"object"}`,
	} {
		for _, subject := range []string{topic + "-key", topic + "-value"} {
			require.NotContains(t, s.run(schema, "schema", "register", subject, "-"), "\nstatus ")
		}
		require.NotContains(t, s.run(value, "produce", topic, "--schema", topic+"-value",
			"--key", value, "--key-schema", topic+"-key"), "status")
		line := "copy " + topic + " --as masked-" + topic + " --mask "
		assert.Regexp(t, `readable in .*@key.map.k.email.*,list\[\*\].email`, s.runLine(line+"map.*.email"))
		require.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine(line+"email"))
		assert.Equal(t, 6, strings.Count(s.runLine("consume --decode masked-"+topic), "@example.com"), topic)
		assert.Contains(t, s.runLine(line+"email"), "1 already there")
	}
}

func TestCopyTakesOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t)
	p.from.prepare("produce orders first")
	producer := beginTransaction(p.from, "payments", "orders")
	p.from.prepare("produce orders last")
	require.Regexp(t, `(?s)^Copied 1 record.*open transaction.*again with --offset @\d{4}.*status 3`,
		p.copy("orders --offset @1h"))
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	p.from.awaitOutput("consume orders -o value", "^first\nlast\n$")
	require.Contains(t, p.copy("orders"), "Copied 1 record")
	require.Equal(t, "first\nlast\n", p.to.runLine("consume orders -o value --isolation-level read_uncommitted"))
}

func TestCopyMasksAndOmitsWhatItCannotMask(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t)
	now := time.Now()
	for _, value := range []string{
		`{"to":"ada","c":"DE"}`, `{"to":"ada","c":"DE"`, `{"to":"ada","c":"FR"}`, `{"c":"DE"}`,
	} {
		p.from.write("orders", &kgo.Record{Key: []byte("ada"), Value: []byte(value), Timestamp: now})
	}
	require.Regexp(t, `(?s)^Copied 3 records.*; 1 omitted.*orders-0 at offset 1.*status 1`,
		p.copy("orders --mask to,@key"))
	key := strings.TrimSpace(p.to.runLine(`consume orders -n 1 -f %k`))
	require.Equal(t, strings.ReplaceAll(`K {"to":"K","c":"DE"} K {"to":"K","c":"FR"} K {"c":"DE"} `, "K", key),
		p.to.run("", "consume", "orders", "-f", "%k %s "))
	require.NotEqual(t, "ada", key)
	require.Regexp(t, `(?s)^Copied 0 records.*3 already there; 1 omitted.*pseudonyms of their run.*status 1`,
		p.copy("orders --mask to,@key"))
	p.from.prepare(`produce orders -k ada -Z`)
	require.Regexp(t, `(?s)another pseudonym.*new topic.*requires --yes.*Nothing was changed`,
		p.copy("orders --mask to,@key"))
	p.from.prepare(`produce earlier -k ada {}`)
	require.Regexp(t, `(?s)another pseudonym.*Nothing was changed`, p.copy("earlier orders --mask to,@key"))
	p.to.prepare("topic purge orders")
	require.Regexp(t, `^Copied 4 records`, p.copy("orders --mask to,@key"))

	// Neither other masked records nor unmasked ones count as copies.
	require.Contains(t, p.copy("orders --as one --field c=FR --mask to"), "Copied 1 record")
	require.Contains(t, p.copy("orders --as one --field c=DE --mask to"), "has other records")
	require.Contains(t, p.copy("orders --as one --field c=FR --mask to,c"), "has other records")
	require.Contains(t, p.copy("orders --as one --field c=FR --mask to,@key"), "has other records")
	require.Contains(t, p.copy("orders --as clear"), "Copied 5 records")
	require.Contains(t, p.copy("orders --as clear --mask to"), "has other records")
}

func TestNewestRecordsTellLongsFromRecordsOfAnotherTopic(t *testing.T) {
	t.Parallel()
	from, to := startBrokerAndCLI(t, withSchemaRegistry), startBrokerAndCLI(t, withSchemaRegistry)
	const idSchema = `{"type":"record","name":"ID","fields":[{"name":"id","type":"int"}]}`
	from.run(idSchema, "schema", "register", "users-value", "-")
	to.run(`"string"`, "schema", "register", "names-value", "-")
	const ambiguous = "\x00\x00\x00\x00\x01\x80\x89\x7a" // It is 25200506, or the id 1000000.
	from.write("totals", kgo.StringRecord(ambiguous), kgo.StringRecord("\x00\x00\x00\x00\x01\x80\x89\x80"))
	from.write("failed", kgo.StringRecord(ambiguous), kgo.StringRecord("\x00\x00\x00\x00\x01\x02"))
	from.write("single", kgo.StringRecord(ambiguous))
	assert.Regexp(t, `either a 64-bit number.*single-value`, from.runLine("consume single --decode"))
	assert.Regexp(t, `(?s)either a 64-bit number.*--yes.*status 1`, from.runLine("copy single --as other"))

	assert.NotContains(t, from.runLine("copy totals failed --to "+to.broker), "status")
	for _, s := range []testCLI{from, to} {
		assert.Equal(t, ambiguous+"\n", s.runLine("consume totals --decode -o value -n 1"))
		assert.Equal(t, `{"id":1000000}`+"\n", s.runLine("consume failed --decode -o value -n 1"))
	}
}

func TestProduceAcceptsKeyOfEightBytesWithSchemaOfTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.prepare("topic create users")
	s.run(`"int"`, "schema", "register", "users-key", "-", "--type", "avro")
	for _, key := range []string{"1", "1000000", "1000001"} {
		assert.Empty(t, s.run(key+":v", "produce", "users", "-K", ":", "--key-schema", "users-key"), key)
	}
}

func TestCopyRegistersSchemasAndRewritesIDs(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t, withSchemaRegistry)
	register := func(s testCLI, line, text string) {
		t.Helper()
		require.NotContains(t, s.run(text, splitWords("schema register "+line)...), "\nstatus ")
	}
	const customer = `{"type":"record","name":"Customer","fields":[{"name":"email","type":"string"}%s]}`
	const order = `{"type":"record","name":"Order","fields":[{"name":"customer","type":"Customer"}%s]}`
	const extra = `,{"name":"n","type":"int","default":0}`
	register(p.to, "other-value -", orderSchema)
	register(p.to, "customer -", fmt.Sprintf(customer, extra))
	register(p.from, "avro-key - --type avro", `"string"`)
	register(p.from, "customer -", fmt.Sprintf(customer, ""))
	register(p.from, "avro-value - --reference Customer=customer", fmt.Sprintf(order, ""))
	register(p.from, "avro-value - --reference Customer=customer", fmt.Sprintf(order, extra))
	register(p.from, "proto-value -",
		`syntax = "proto3"; message Other {} message Order { message C { string email = 1; } C customer = 1; }`)
	register(p.from, "json-value -", `{"type":"object"}`)
	const value = ` {"customer":{"email":"ada@mail.org"}}`
	p.from.prepare(`produce avro --key '"ab"' --key-schema avro-key --schema avro-value`+value,
		"produce avro --schema avro-value@1"+value, "produce proto --schema proto-value --message Order"+value,
		"produce json --schema json-value"+value)
	// These numbers start like data with the schema 1, and the second one is even valid for it.
	for _, n := range []uint64{1 << 24, 1<<24 | 0x046162, 1 << 40} {
		p.from.write("longs", &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, n)})
	}
	before := p.from.runLine("schema list")

	require.NotContains(t, p.copy("avro proto json longs"), "status")
	p.requireSameOutput("avro proto json --select @key,@value", 4)
	p.requireSameOutput("longs --decode=false", 3)
	require.Equal(t, "16777216 17064290 1099511627776 ", p.from.run("", "consume", "longs", "--decode", "-f", "%k "))
	require.Equal(t, "1", p.from.runLine("consume longs --key 17064290 -f %o"))
	require.Contains(t, p.to.runLine("schema show avro-value"), `"n"`, "the latest version is that of the source")
	require.NotContains(t, p.copy("avro proto json longs"), "Copied 1")
	for _, topic := range []string{"avro", "proto", "json"} {
		line := topic + " --as " + topic + "-masked --mask customer.email"
		require.Contains(t, p.copy(line), "registered "+topic+"-masked-value version 1")
		require.Regexp(t, `^{"customer":{"email":"\w+@example.com"}`,
			p.to.runLine("consume --decode -o value "+topic+"-masked"))
		require.Regexp(t, `^Copied 0 records.* already there`, p.copy(line))
	}
	require.Equal(t, before, p.from.runLine("schema list"))

	p.to = startBrokerAndCLI(t)
	require.Regexp(t, `(?s)destination has no schema registry.*Nothing was changed`, p.copy("avro"))
}

func TestCopyMasksEnums(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const avroEnum = `{"type":"enum","name":"E","symbols":["A","B"]}`
	for topic, c := range map[string]struct{ schema, value, want string }{
		"avro": {
			`{"type":"record","name":"R","fields":[{"name":"blood_type","type":{"type":"array","items":["string",` +
				avroEnum + `]}},{"name":"kept","type":"E"}]}`,
			`{"blood_type":[{"E":"B"}],"kept":"B"}`, `{"blood_type":[{"E":"A"}],"kept":"B"}`,
		},
		"proto": {
			`syntax = "proto3"; enum E { A = 0; B = 1; } message R { repeated E blood_type = 1; E kept = 2; }`,
			`{"blood_type":["B"],"kept":"B"}`, `:["A"],"kept":"B"}`,
		},
		"json": {
			`{"type":"object","additionalProperties":{"enum":["A","B"]}}`,
			`{"bloodType":"B","kept":"B"}`, `{"bloodType":"A","kept":"B"}`,
		},
	} {
		require.NotContains(t, s.run(c.schema, "schema", "register", topic+"-value", "-"), "\nstatus ")
		s.prepare("produce " + topic + " --schema " + topic + "-value " + c.value)
		require.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine("copy "+topic+" --mask blood_type --as masked-"+topic))
		assert.Contains(t, s.runLine("consume --decode -o value masked-"+topic), c.want)
	}
}

func TestCopyMasksKeysOfMapsAndKeepsDeclaredNames(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	for topic, schema := range map[string]string{
		"avro":  `{"type":"record","name":"R","fields":[{"name":"shares","type":{"type":"map","values":"int"}}]}`,
		"proto": `syntax = "proto3"; message R { map<string, int32> shares = 1; }`,
		"json":  `{"type":"object","properties":{"shares":{"type":"object"}}}`,
	} {
		require.NotContains(t, s.run(schema, "schema", "register", topic+"-value", "-"), "\nstatus ")
		s.prepare("produce " + topic + " --schema " + topic + `-value {"shares":{"Ada":60,"shares":40}}`)
		line := "copy " + topic + " --mask @value --as masked-" + topic
		require.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine(line))
		assert.Regexp(t, `^{"shares":{"\w{20}":\d\d,"\w{20}":\d\d}}`,
			s.runLine("consume --decode -o value masked-"+topic))
		assert.Contains(t, s.runLine(line), "1 already there")
	}
}

func TestCopyOmitsRecordThatRepeatsMaskedDataInBytes(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	for topic, c := range map[string]struct{ schema, payload string }{
		"avro": {
			`{"type":"record","name":"R","fields":[{"name":"name","type":"string"},{"name":"payload","type":"bytes"}]}`,
			`Zo\u00c3\u00ab_Adams`,
		},
		"proto": {
			`syntax = "proto3"; message R { string name = 1; bytes payload = 2; }`,
			base64.StdEncoding.EncodeToString([]byte("\x0a\x0aZoë_Adams")),
		},
	} {
		require.NotContains(t, s.run(c.schema, "schema", "register", topic+"-value", "-"), "\nstatus ")
		require.NotContains(t, s.run(`{"name":"Zoë_Adams","payload":"`+c.payload+`"}`,
			"produce", topic, "--schema", topic+"-value"), "status")
		line := "copy " + topic + " --as masked-" + topic + " --mask name"
		assert.Contains(t, s.runLine(line), "add the mask payload")
		assert.Regexp(t, `^Copied 1 record[^;]*$`, s.runLine(line+",payload"))
	}
}

func TestCopyTakesProfilesAndNotTheEnvironmentOfAnotherCluster(t *testing.T) {
	p := startCopyPair(t)
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("security.protocol=SSL\n"), 0o600))
	p.from.prepare("produce orders a", "profile create staging --read-only")
	t.Setenv(commandConfigEnvVar, file)
	require.Contains(t, p.to.runLine("copy orders --from staging --to "+p.to.broker), "Copied 1 record")
	require.Regexp(t, `^destination: .*read-only`,
		p.to.runLine("copy orders --as other --to staging --from "+p.to.broker))
	require.Contains(t, p.to.runLine("copy orders --from stagign"), `source: profile "stagign" does not exist`)
}
