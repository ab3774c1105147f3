package cli

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/topics"
)

// newLetter returns a record with headers of the form name=value. An empty key or value is null.
func newLetter(key, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Key: append([]byte(nil), key...), Value: append([]byte(nil), value...)}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r
}

// springLetter returns the dead letter of the record at an offset of orders-1.
func springLetter(key, value string, offset uint64) *kgo.Record {
	return newLetter(key, value, "trace=7", "kafka_dlt-original-topic=orders", "kafka_dlt-exception-message=timeout",
		"kafka_dlt-original-partition=\x00\x00\x00\x01",
		"kafka_dlt-original-offset="+string(binary.BigEndian.AppendUint64(nil, offset)))
}

// textLetter returns a dead letter whose headers have a prefix and decimal numbers.
func textLetter(prefix, key, value, topic string, partition, offset int) *kgo.Record {
	return newLetter(key, value, prefix+"topic="+topic,
		fmt.Sprint(prefix, "partition=", partition), fmt.Sprint(prefix, "offset=", offset))
}

const connectErrors, shareErrors = "__connect.errors.", "__dlq.errors."

func (t testCLI) committed(topic string) string {
	return t.run("", "consume", topic, "--committed", "--decode=false", "-f", `%p %k %s %h\n`)
}

func TestRedriveSendsEachLetterOnce(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders -p 2", "topic create dlt", "produce orders first -p 0",
		"consume orders --group billing")
	old := springLetter("a", "1", 0)
	old.Timestamp = time.Now().Add(-time.Hour)
	s.write("dlt", old, springLetter("b", "2", 1), springLetter("c", "3", 2))
	const before = "0  first \n"

	require.Contains(t, s.runLine("redrive dlt --dry-run -X minikafka.read.only=true"), "Would send 3 letters")
	require.NotContains(t, s.runLine("topic list --internal"), topics.TransactionState)
	require.Regexp(t, `^Would send 3 letters to orders.\n.*dlt-0 at offset 0, goes to orders-1 with the key a .*\n`+
		`topic orders gets 3 letters, and .*: billing; this requires --yes\n$`, s.runLine("redrive dlt --dry-run"))
	require.Contains(t, s.runLine("redrive dlt"), "Nothing was changed\nstatus 1")
	require.Regexp(t, `(?s)billing\nContinue\?.*canceled`, s.runOnTerminal("n\n", "redrive", "dlt"))
	require.Contains(t, s.runLine("redrive dlt --yes -X minikafka.read.only=true"), "read-only")
	require.Equal(t, before, s.committed("orders"))
	require.Contains(t, s.runLine("topic show "+topics.Redriven), "status 4")

	require.Contains(t, s.runOnTerminal("y\n", "redrive", "dlt", "--key", "b"), "Sent 1 letter to orders.")
	require.Regexp(t, `^Sent 2 letters to orders.\nSkipped 1 letter that an earlier run has sent.\nthe first[^\n]*\n$`,
		s.runLine("redrive dlt --yes"))
	require.Equal(t, "No letters to send.\nSkipped 3 letters that an earlier run has sent.\n", s.runLine("redrive dlt"))
	s.awaitOutput("consume orders --committed --offset @10m -p 1 -f '%k %s %h,'",
		`^b 2 trace=7,a 1 trace=7,c 3 trace=7,$`)
	require.NotRegexp(t, `redrive|dlt`, s.runLine("group list"))

	s.write("dlt", springLetter("a", "1", 3)) // It has failed again.
	require.Regexp(t, `^Would send 1 letter to orders.\nSkipped.*\nthe first.*\ntopic orders.*\n$`,
		s.runLine("redrive dlt --dry-run -X minikafka.read.only=true"))
	require.Contains(t, s.runLine("redrive dlt --yes"), "Sent 1 letter")
	s.prepare("topic delete dlt", "topic create dlt")
	s.write("dlt", springLetter("a", "1", 0), old)
	require.Regexp(t, `(?s)"sent": 2.*warning: if the topic is a restored copy`, s.runLine("redrive dlt --yes -o json"))

	s.prepare("topic alter " + topics.Redriven + " -c cleanup.policy=delete --force --allow-data-loss")
	s.awaitOutput("redrive dlt --yes", "would forget the sent letters")
}

func TestRedriveReportsLettersThatItCannotSend(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders dlt", "topic create small -c max.message.bytes=1000",
		"topic create table -c cleanup.policy=compact", "topic create other -p 3")
	letterTo := func(topic, value string) *kgo.Record { return textLetter(connectErrors, "", value, topic, 0, 0) }
	s.write("dlt", newLetter("alice", "v"), letterTo("missing\n", "v"), letterTo(topics.ConsumerOffsets, "v"),
		letterTo(topics.Schemas, "v"), springLetter("k", "late", 0), letterTo("small", strings.Repeat("x", 1000)),
		letterTo("table", "v"), letterTo(strings.Repeat("x", 40_000), "v"), letterTo("orders", "good"))
	result := s.runLine("redrive dlt --yes")
	for _, want := range []string{
		"Sent 1 letter to orders.", "8 letters cannot be sent", "offset 0: its headers name no other topic",
		`offset 1: cannot write to topic "missing\n"`, "offset 2: its destination __consumer_offsets is an internal",
		"offset 3: its destination _schemas", "offset 4: topic orders has no partition 1", "offset 5: it exceeds",
		"offset 6: it has no key", "offset 7: its destination is too long", "status 1\n",
	} {
		require.Contains(t, result, want)
	}
	require.Contains(t, s.runLine("redrive dlt --yes --topic dlt"), "its destination is the dead-letter topic")

	s.prepare("topic alter orders -p 2", "produce other own -k alice")
	s.awaitOutput("redrive dlt --topic other --dry-run", "Would send 1 letter to orders")
	require.Contains(t, s.runLine("redrive dlt --topic other --yes"),
		"Sent 1 letter to orders.\nSent 1 letter to other.")
	s.awaitOutput("consume other --committed --count-by @partition -o csv", `^.*\n\d,2\n$`)
}

func TestRedriveSendsOriginalsOfPointers(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create tasks dlt")
	var originals []*kgo.Record
	for i := range 3000 {
		originals = append(originals, newLetter(fmt.Sprint("k", i), "v", "trace=7"))
	}
	originals[9].Timestamp = time.Now().Add(10 * time.Minute)
	s.write("tasks", originals...)
	aborted := beginTransaction(s, "writer", "tasks")
	require.NoError(t, aborted.EndTransaction(t.Context(), kgo.TryAbort))
	s.prepare("topic trim tasks --partition 0 --before 2")
	pointer := func(key, value string, offset int) *kgo.Record {
		return textLetter(shareErrors, key, value, "tasks", 0, offset)
	}
	s.write("dlt", pointer("", "", 2999), pointer("k5", "v", 5), pointer("", "", 0), pointer("k1", "copy", 1),
		pointer("", "", 9), pointer("", "open", 3000), pointer("", "", 1<<63-1), pointer("k7", "former", 7))
	result := s.runLine("redrive dlt --yes")
	for _, want := range []string{
		"Sent 4 letters", "4 letters cannot be sent", "without the headers of their originals",
		"offset 2: its original has been deleted", "offset 4: topic tasks has a newer record",
		"offset 5: its original in topic tasks is not committed",
	} {
		require.Contains(t, result, want)
	}
	s.awaitOutput("consume tasks --committed --offset 3000 -f '%k %s %h,'",
		`^k1 copy ,k5 v trace=7,k7 former ,k2999 v trace=7,$`)
}

func TestRedriveSendsOnlyCommittedLetters(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders dlt")
	require.NoError(t, beginTransaction(s, "aborted", "dlt").EndTransaction(t.Context(), kgo.TryAbort))
	s.prepare("produce dlt plain")
	open := beginTransaction(s, "open", "dlt")
	s.awaitOutput("redrive dlt --topic orders --yes", `(?s)Sent 1 letter.*an open transaction withholds`)
	require.NoError(t, open.EndTransaction(t.Context(), kgo.TryCommit))
	s.awaitOutput("redrive dlt --topic orders --yes", `Sent 1 letter`)
	require.Equal(t, "plain\nopen\n", s.runLine("consume orders -o value"))
}

func TestRedriveGuardsNewerValuesOfCompactedTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create table -c cleanup.policy=compact", "topic create dlt",
		"produce table -K : a:old b:current", "produce table -k a --tombstone")
	s.write("dlt", textLetter(connectErrors, "a", "old", "table", 0, 0),
		textLetter(connectErrors, "b", "current", "table", 0, 1))
	require.Regexp(t, `newer values, such as that of the key "a" in partition 0 at offset 2; `+
		`this requires --allow-data-loss\nNothing was changed`, s.runLine("redrive dlt --yes"))
	require.Contains(t, s.runLine("redrive dlt --yes --key b"), "Sent 1 letter")
	s.awaitOutput("redrive dlt --allow-data-loss", "Sent 1 letter")
}

func TestRedriveSkipsLettersThatBrokerRejects(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	// The low limit divides the letters into many batches, of which several are in flight.
	s.prepare("topic create orders -c confluent.value.schema.validation=true -c max.message.bytes=600",
		"topic create plain dlt")
	var letters []*kgo.Record
	var want strings.Builder
	for i := range 3000 {
		value := "" // A tombstone needs no schema.
		if i == 0 || i == 700 || i == 701 || i == 2000 || i == 2999 {
			value = "text"
		} else {
			fmt.Fprintln(&want, i)
		}
		letters = append(letters, textLetter(connectErrors, fmt.Sprint(i), value, "orders", 0, i))
	}
	s.write("dlt", append(letters, textLetter(connectErrors, "", "other", "plain", 0, 0))...)
	const line = "redrive dlt --yes"
	require.Regexp(t, `(?s)^Sent 2995 letters to orders.\nSent 1 letter to plain.*INVALID_RECORD.*`+
		`5 letters cannot be sent.*dlt-0 at offset 0: topic orders has rejected it.*status 1`, s.runLine(line))
	require.Regexp(t, `(?s)^Sent 0 letters.*5 letters cannot be sent`, s.runLine(line))
	// These consumers would also show aborted letters.
	require.Equal(t, want.String(), s.run("", "consume", "orders", "-f", `%k\n`))
	require.Equal(t, "other\n", s.runLine("consume plain -o value"))
	require.Equal(t, 2995, strings.Count(s.committed("orders"), "\n"))
	s.prepare("topic alter orders --unset confluent.value.schema.validation")
	s.awaitOutput(line, "Sent 5 letters")
}

func TestRedriveWarnsThatHeadersOverrideTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders staging dlt -p 2")
	s.write("dlt", springLetter("a", "1", 0))
	require.Contains(t, s.runLine("redrive dlt --topic staging --dry-run"), "go to that topic, and not to staging")
	require.NotContains(t, s.runLine("redrive dlt --topic orders --dry-run"), "warning")
}

func TestRedriveCountLimitsUnsentLetters(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders dlt", "produce dlt a b c d e")
	const line = "redrive dlt --topic orders --yes -n "
	require.Contains(t, s.runLine(line+"0"), "status 2")
	for _, want := range []string{"Sent 2 letters", "Sent 2 letters", "Sent 1 letter", "No letters"} {
		require.Contains(t, s.runLine(line+"2"), want)
	}
	require.Equal(t, "a\nb\nc\nd\ne\n", s.runLine("consume orders -o value"))
}

func TestRedriveOmitsLettersCommittedAfterPreview(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders dlt")
	open := beginTransaction(s, "open", "dlt")
	s.prepare("topic alter dlt -p 2", "produce dlt shown -p 1")
	s.redriveAfter("redrive dlt --topic orders --yes", func() {
		require.NoError(t, open.EndTransaction(t.Context(), kgo.TryCommit))
		s.awaitOutput("consume dlt --committed -p 0 -o value", "open")
	})
	require.Equal(t, "shown\n", s.runLine("consume orders -o value"))
}

func TestRedriveCountSendsOnlyPreviewedLetters(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders", "topic create dlt -p 3",
		"produce dlt a -p 0", "produce dlt b c -p 1", "produce dlt d -p 2")
	const line = "redrive dlt --topic orders --yes -n 2"
	s.redriveAfter(line, func() { require.Contains(t, s.runLine(line), "Sent 2 letters") })
	require.Equal(t, "a\nb\n", s.runLine("consume orders -o value"))
}

// redriveAfter runs a redrive, and calls onPreview between its two passes, where the preview is printed.
func (t testCLI) redriveAfter(line string, onPreview func()) {
	stderr := &firstLetterWriter{onPreview: onPreview}
	root := t.newRootCommand()
	root.SetOut(new(bytes.Buffer))
	root.SetErr(stderr)
	root.SetContext(t.Context())
	require.NoError(t, Execute(root, splitWords(line)))
	require.True(t, stderr.hasSeenPreview)
}

// firstLetterWriter calls onPreview when redrive prints its first letter.
type firstLetterWriter struct {
	onPreview      func()
	hasSeenPreview bool
}

func (w *firstLetterWriter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("the first letter")) {
		w.hasSeenPreview = true
		w.onPreview()
	}
	return len(p), nil
}

func TestRedriveSetChangesOnlyItsField(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const value = `{"id":9007199254740993,"currency":"%s","zip":%s,"count":0}`
	for topic, schema := range map[string]string{
		"avro": `{"type":"record","name":"R","fields":[{"name":"id","type":"long"},` +
			`{"name":"currency","type":"string"},{"name":"zip","type":["null","string"]},` +
			`{"name":"count","type":"int"}]}`,
		"proto": `syntax = "proto3"; message R { int64 id = 1; string currency = 2; optional string zip = 3; ` +
			`int32 count = 4; }`,
		"json": `{"type":"object","properties":{"zip":{"type":["null","string"]},"count":{"type":"integer"}}}`,
	} {
		require.NotContains(t, s.run(schema, "schema", "register", topic+"-value", "-"), "\nstatus ")
		s.prepare("topic create " + topic + " " + topic + "-dlt")
		encode := func(currency, zip string) string {
			require.Empty(t, s.run(fmt.Sprintf(value, currency, zip), "produce", topic, "--schema", topic+"-value"))
			encoded := s.run("", "consume", topic, "--offset", "-1", "--decode=false", "-f", "%s")
			if topic == "proto" {
				encoded += "\x78\x05" // The schema lacks field 15.
			}
			return encoded
		}
		want := encode("EUR", `"12345"`)
		s.write(topic+"-dlt", textLetter(connectErrors, "", encode("XXX", "null"), topic, 0, 1),
			textLetter(connectErrors, "", "garbage", topic, 0, 2))
		line := "redrive " + topic + "-dlt --yes --set "
		require.Regexp(t, `(?s)^No letters.*offset 0: failed to set a field.*count.*status 1`,
			s.runLine(line+"count=many"))
		if topic != "json" { // Its schema allows other fields.
			require.Regexp(t, `(?s)^No letters.*curency`, s.runLine(line+"curency=EUR"))
		}
		require.Regexp(t, `(?s)^Sent 1 letter.*"EUR".*offset 1: .* neither JSON nor`,
			s.runLine(line+"currency=EUR --set zip=12345"), topic)
		require.Equal(t, want, s.run("", "consume", topic, "--offset", "2", "--decode=false", "-f", "%s"), topic)
	}
	require.Contains(t, s.runLine("redrive avro-dlt --yes --set x"), "status 2")
}

func TestRedriveSetKeepsBytesOfOtherAvroFields(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	fields, rest := `{"name":"c","type":"string"}`, ""
	for i, field := range [][2]string{
		{`["int","long"]`, "\x02\x0a"},
		{`["string","bytes"]`, "\x02\x02\xff"},
		{`"float"`, "\xcd\xcc\xcc\x3d"},
		{`"double"`, "\x00\x00\x00\x00\x00\x00\xf8\x7f"},
		{`"double"`, "\x00\x00\x00\x00\x00\x00\x00\x80"},
		{`{"type":"map","values":"int"}`, "\x04\x02z\x02\x02a\x04\x00"},
		{`{"type":"long","logicalType":"timestamp-micros"}`, "\xfe\xff\xff\xff\xff\xff\x01"},
		{`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, "\x04\x01\x02"},
	} {
		fields, rest = fields+fmt.Sprintf(`,{"name":"f%d","type":%s}`, i, field[0]), rest+field[1]
	}
	schema := `{"type":"record","name":"R","fields":[` + fields + `,{"name":"text","type":"string"}]}`
	require.NotContains(t, s.run(schema, "schema", "register", "orders-value", "-"), "\nstatus ")
	s.prepare("topic create orders dlt")
	const start = "\x00\x00\x00\x00\x01\x06"
	s.write("dlt", newLetter("", start+"XXX"+rest+"\x02a"), newLetter("", start+"XXX"+rest+"\x02\xff"))
	require.Regexp(t, `(?s)^Sent 1 letter.*offset 1: failed to set a field`,
		s.runLine("redrive dlt --topic orders --set c=EUR --yes"), "JSON cannot hold the text of the second letter")
	require.Equal(t, start+"EUR"+rest+"\x02a", s.run("", "consume", "orders", "--decode=false", "-f", "%s"))
}

func TestConcurrentRedrivesSendNothingTwice(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders -p 2", "topic create dlt")
	var letters []*kgo.Record
	var want []string
	for i := range 5000 {
		want = append(want, fmt.Sprint(i))
		letters = append(letters, springLetter("", want[i], 0))
	}
	s.write("dlt", letters...)
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { // A run fails if another one takes over.
			_ = s.execute(t.Context(), "", new(bytes.Buffer), new(bytes.Buffer), "redrive", "dlt", "--yes")
		})
	}
	wg.Wait()
	s.prepare("redrive dlt --yes")
	s.awaitOutput("transaction list", "CompleteCommit|Empty")
	require.True(t, slices.Equal(want, strings.Fields(s.runLine("consume orders --committed -o value"))))
}

func TestRedriveWithoutTransactionsWarnsAndRemembers(t *testing.T) {
	t.Parallel()
	s, asAlice := startWithACLs(t)
	s.prepare("topic create orders -p 2", "topic create dlt", "acl allow alice read --topic dlt")
	s.write("dlt", springLetter("a", "1", 0))
	await := func(line, want string) {
		require.Eventually(t, func() bool { return strings.Contains(asAlice(line), want) }, time.Minute,
			20*time.Millisecond, line)
	}
	await("redrive dlt --yes", "cannot write to topic orders")
	s.prepare("acl allow alice write --topic orders")
	await("redrive dlt --dry-run", "failed to create or write topic "+topics.Redriven)
	require.Contains(t, asAlice("redrive dlt --yes"), "minikafka acl allow alice write --topic "+topics.Redriven)
	s.prepare("acl allow alice create read --topic " + topics.Redriven)
	s.awaitOutput("acl list alice", "read.*"+topics.Redriven)
	require.Contains(t, asAlice("redrive dlt --yes"), "failed to create or write topic "+topics.Redriven)
	require.Contains(t, asAlice("redrive dlt --dry-run"), "failed to create or write topic "+topics.Redriven)
	require.Empty(t, s.committed("orders"))
	s.prepare("acl allow alice write --topic " + topics.Redriven)
	s.awaitOutput("acl list alice", "write.*"+topics.Redriven)
	require.Regexp(t, `(?s)^Sent 1 letter.*warning: letters can be sent twice.*minikafka.redrive.dlt.*not permitted`+
		`.*acl allow USER write --transactional-id minikafka.redrive.dlt`, asAlice("redrive dlt --yes"))
	require.Contains(t, s.runLine("redrive dlt --yes"), "No letters to send")

	s.prepare("acl allow alice describe --transactional-id *")
	s.awaitOutput("acl list alice", "(?i)transactional")
	s.write("dlt", springLetter("b", "2", 1))
	require.Regexp(t, `(?s)^Sent 1 letter.*warning: letters can be sent twice`, asAlice("redrive dlt --yes"))
	require.Equal(t, "1 a 1 trace=7\n1 b 2 trace=7\n", s.committed("orders"))

	s.write("dlt", textLetter(shareErrors, "", "", "orders", 1, 0), springLetter("c", "3", 2))
	require.Regexp(t, `(?s)^Sent 1 letter.*offset 2: reading its original requires the Read ACL on topic orders`,
		asAlice("redrive dlt --yes"))
}
