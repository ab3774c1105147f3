package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// writeRows stores records such as "a:DE", or "a" for a tombstone. The country is in the value and in a header.
func (t testCLI) writeRows(topic string, partition int32, timestamp time.Time, rows string) {
	t.Helper()
	var records []*kgo.Record
	for row := range strings.FieldsSeq(rows) {
		key, country, hasValue := strings.Cut(row, ":")
		r := &kgo.Record{Partition: partition, Timestamp: timestamp, Key: []byte(key)}
		if hasValue {
			r.Value = fmt.Appendf(nil, `{"country":%q,"row":%q}`, country, key)
			r.Headers = []kgo.RecordHeader{{Key: "country", Value: []byte(country)}}
		}
		records = append(records, r)
	}
	t.write(topic, records...)
}

// dropFirstRecord stands for the compaction of a record that a later one has replaced.
func (t testCLI) dropFirstRecord(topic string) {
	t.Helper()
	t.dropRecords(topic, 1)
}

func (t testCLI) dropRecords(topic string, end int64) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(t.broker))
	require.NoError(t, err)
	defer client.Close()
	offsets := kadm.Offsets{topic: {0: {Topic: topic, At: end}}}
	deleted, err := kadm.NewClient(client).DeleteRecords(t.Context(), offsets)
	require.NoError(t, errors.Join(err, deleted.Error()))
}

// currentRows returns the sorted field row of each current key.
func (t testCLI) currentRows(topic string) string {
	t.Helper()
	rows := strings.Fields(t.runLine("consume --latest-per-key --select row -o csv " + topic))[1:]
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

func TestFilteredCopyOfCompactedTopicHasCurrentState(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t), time.Now()
	s.prepare("topic create table -p 2 -c cleanup.policy=compact", "topic create events")
	const rows = "a:DE b:DE c:DE d:FR e:FR late:DE moved:DE c:FR a d e:DE"
	s.writeRows("table", 0, now.Add(-time.Minute), rows)
	s.writeRows("table", 0, now.Add(-2*time.Hour), "late")
	s.writeRows("table", 1, now, "moved:FR")
	producer := beginTransaction(s, "aborted", "events")
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "table", Key: []byte("b")}).FirstErr())
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	s.awaitOutput("transaction list", "CompleteAbort")

	for i, c := range [][2]string{
		{"--field country=DE", "b e"},
		{"--search DE", "b e"},
		{"--header country=DE", "b e"},
		{"--field country=DE --decode=false", "b e"},
		{"--field country=DE --mask @key", "b e"},
		{"--field country=DE --mask country", "b e"},
		{"--field country=DE -n 3", "b"},
		{"--field country=DE --offset 2 -p 0", "e moved"},
		{"--field country=DE --until 8 -p 0", "a b late moved"},
		{"--key a", ""},
		{"-n 2", "b"},
		{"--offset @1h", "b c e moved"},
	} {
		topic := fmt.Sprint("copy", i)
		line := "copy table --as " + topic + " " + c[0]
		require.NotContains(t, s.runLine(line), "status", c)
		assert.Equal(t, c[1], s.currentRows(topic), c)
		require.Regexp(t, `^Copied 0 records`, s.runLine(line), c)
		assert.Equal(t, c[1], s.currentRows(topic), c)
	}
	assert.Empty(t, s.runLine("consume copy0 --key d"), "the key never matched")
	assert.Equal(t, 10, strings.Count(s.runLine("consume copy0"), "\n"), "six copies and four tombstones")
	assert.NotRegexp(t, `"key":"\w{1,5}"`, s.runLine("consume copy4"))

	s.writeRows("events", 0, now, rows)
	assert.Regexp(t, `^Copied 6 records[^;]*$`, s.runLine("copy events --as log --field country=DE"))
}

func TestContinuedCopyDeletesKeysOfEarlierRun(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t), time.Now()
	s.prepare("topic create table -c cleanup.policy=compact,delete")
	s.writeRows("table", 0, now.Add(-time.Minute), "1:DE 2:DE 3:DE 4:DE 4:FR")
	const plain = "copy table --field country=DE --as plain"
	const masked = "copy table --field country=DE --as masked --mask @key"
	require.Contains(t, s.runLine(plain), "deleted 1 key")
	require.Contains(t, s.runLine(masked), "deleted 1 key")

	s.writeRows("table", 0, now, "2")
	require.NotContains(t, s.runLine(masked), "status")
	require.Equal(t, "1 3", s.currentRows("masked"))
	s.writeRows("table", 0, now, "1:FR")
	s.dropFirstRecord("table")
	require.Regexp(t, `masked keys whose records the source no longer has.*--yes`, s.runLine(masked))

	s.writeRows("table", 0, now, "4:DE")
	require.Regexp(t, `^Copied 1 record.*3 already there; deleted 2 keys`, s.runLine(plain))
	require.Equal(t, "3 4", s.currentRows("plain"))
}

func TestFilteredCopyDeletesOtherRecordsOnlyIfTheyAreStale(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t), time.Now()
	s.prepare("topic create table local -c cleanup.policy=compact")
	s.writeRows("local", 0, now.Add(-time.Hour), "other:IT stale:DE own:DE")
	s.writeRows("table", 0, now.Add(-time.Minute), "other:FR stale:FR edited:FR")
	s.writeRows("local", 0, now, "edited:DE")
	const line = "copy table --as local --field country=DE"
	require.Regexp(t, `would delete.*requires --allow-data-loss\nNothing was changed`, s.runLine(line+" --yes"))
	require.Contains(t, s.runLine(line+" --allow-data-loss"), "deleted 1 key")
	require.Equal(t, "edited other own", s.currentRows("local"))
}

func TestFilteredCopyDeletesKeysWithSchemaIDOfDestination(t *testing.T) {
	t.Parallel()
	p := startCopyPair(t, withSchemaRegistry)
	p.to.run(orderSchema, "schema", "register", "other-value", "-")
	p.from.run(`"string"`, "schema", "register", "table-key", "-", "--type", "avro")
	produce := func(key, country string) {
		p.from.prepare(fmt.Sprintf(`produce table --key-schema table-key --key '"%s"' {"country":"%s","row":"%[1]s"}`,
			key, country))
	}
	p.from.prepare("topic create table -c cleanup.policy=compact,delete")
	produce("a", "DE")
	produce("b", "DE")
	produce("c", "DE")
	produce("c", "FR")
	require.Contains(t, p.copy("table --field country=DE"), "deleted 1 key")
	produce("a", "FR")
	p.from.dropFirstRecord("table")
	require.Contains(t, p.copy("table --field country=DE"), "deleted 1 key")
	require.Equal(t, "b", p.to.currentRows("table"))
}

func TestFilteredCopyNeedsConsentToDataLossOnlyIfItDeletesOtherRecords(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t), time.Now()
	s.prepare("topic create table c0 c1 c2 c3 -c cleanup.policy=compact")
	s.writeRows("table", 0, now, "new:DE stale:FR moved:DE moved:FR")
	for i, c := range [][2]string{
		{"stale:DE", "allow-data-loss"}, {"moved:IT", "allow-data-loss"}, {"stale:IT own:DE", "yes"}, {"own:DE", "yes"},
	} {
		topic := fmt.Sprint("c", i)
		s.writeRows(topic, 0, now.Add(-time.Hour), c[0])
		line := "copy table --field country=DE --as " + topic
		if c[1] != "yes" {
			assert.Contains(t, s.runLine(line+" --yes"), "requires --allow-data-loss\nNothing was changed", c)
		}
		assert.Regexp(t, `^Copied 2 records`, s.runLine(line+" --"+c[1]), c)
	}
	s.writeRows("table", 0, now, "own:FR")
	assert.Contains(t, s.runLine("copy table --field country=DE --as c3"), "requires --allow-data-loss")
}

func TestCopyContinuesAfterCompactionOfDestination(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t, "log.cleaner.backoff.ms=20"), time.Now().Add(-time.Minute)
	s.prepare("topic create table -c cleanup.policy=compact", "topic create c0 c1 c2 late -c cleanup.policy=compact "+
		"-c segment.ms=100 -c min.cleanable.dirty.ratio=0.01 -c delete.retention.ms=0")
	lines := []string{
		"copy table --as c0", "copy table --as c1 --field country=DE", "copy table --as c2 --mask country --yes",
		"copy table --as late --offset 1",
	}
	// A later timestamp starts a segment, so that the cleaner takes the earlier one. Its second pass drops tombstones.
	for i, step := range []struct{ rows, keys string }{
		{"k:DE a:DE a:DE b:DE d:DE a:DE b:FR d", "."}, {"y:DE", "^k?a[bd]*y$"}, {"z:DE", "^k?ab?yz$"},
	} {
		s.writeRows("table", 0, now.Add(time.Duration(i)*time.Second), step.rows)
		for _, line := range lines {
			require.NotRegexp(t, "status|other records", s.runLine(line), line)
			s.awaitOutput("consume -f %k "+strings.Fields(line)[3], step.keys)
		}
	}
	for _, line := range lines {
		assert.Regexp(t, `^Copied 0 records[^;]*; \d+ already there\.\n`, s.runLine(line), line)
	}
	assert.Contains(t, s.runLine("copy table --as late"), "has other records", "k was never copied")

	s.writeRows("table", 0, time.Now(), "a k:DE")
	assert.Regexp(t, `^Copied 2 records`, s.runLine(lines[0]))
	assert.Equal(t, "b k y z", s.currentRows("c0"))
	// A gap does not stand for a tombstone that no copy follows.
	assert.Regexp(t, `^Copied 1 record`, s.runLine(lines[3]+" --offset 10 --until 11 --yes"))
	assert.Equal(t, "b y z", s.currentRows("late"))
}

func TestContinuedCopyTakesLaterRecordForCopyOnlyIfSourceHasLaterGap(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t, "log.cleaner.backoff.ms=20"), time.Now().Add(-time.Minute)
	s.prepare("topic create own shared -c cleanup.policy=compact",
		"topic create early -c cleanup.policy=compact,delete",
		"topic create late -c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0.01")
	s.writeRows("early", 0, now, "a:FR a:DE")
	s.dropFirstRecord("early")
	const shared, own = "copy early --as shared --field country=DE", "copy late --as own --field country=DE"
	require.Regexp(t, `^Copied 1 record`, s.runLine(shared))
	s.writeRows("shared", 0, now, "k:DE")
	s.writeRows("early", 0, now.Add(time.Second), "k:FR")
	assert.Contains(t, s.runLine(shared), "requires --allow-data-loss\nNothing was changed")
	assert.Equal(t, "a k", s.currentRows("shared"))

	s.writeRows("late", 0, now, "a:DE k:DE")
	require.Regexp(t, `^Copied 2 records`, s.runLine(own))
	s.writeRows("late", 0, now.Add(time.Second), "k:FR")
	s.writeRows("late", 0, now.Add(2*time.Second), "z:FR")
	s.awaitOutput("consume -f %k late", "^akz$")
	assert.Contains(t, s.runLine(own), "deleted 1 key")
	assert.Equal(t, "a", s.currentRows("own"))
}

func TestCopyContinuesAfterGapThatStandsForNoCopy(t *testing.T) {
	t.Parallel()
	s, now := startBrokerAndCLI(t), time.Now()
	for i, c := range []struct{ flags, first, later, summary, rows string }{
		{"-n 2", "k:DE j:DE", "k", "0 records.*2 already there; deleted 1 key", "j"},
		{"--field country=DE", "k:DE j:DE", "k:FR", "0 records.*2 already there; deleted 1 key", "j"},
		{"--field country=DE", "k:DE j:DE", "k:FR j:FR", "0 records.*2 already there; deleted 2 keys", ""},
		{"", "k:DE k:FR", "k:IT", "1 record.*2 already there", "k"},
		{"", "k:DE k:FR", "k:DE", "1 record.*2 already there", "k"},
		{"", "k:DE j:DE", "k:FR j:FR", "2 records.*2 already there", "j k"},
		{"", "k:DE", "k:FR k:IT", "2 records.*1 already there", "k"},
	} {
		from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
		s.prepare("topic create " + from + " " + to + " -c cleanup.policy=compact,delete")
		s.writeRows(to, 0, now, "x:IT y:IT z:IT")
		s.dropRecords(to, 3)
		s.writeRows(from, 0, now, c.first)
		line := "copy " + from + " --as " + to + " " + c.flags
		require.NotContains(t, s.runLine(line), "status", c)
		s.writeRows(from, 0, now, c.later)
		assert.Regexp(t, "^Copied "+c.summary, s.runLine(line), c)
		assert.Equal(t, c.rows, s.currentRows(to), c)
	}
}
