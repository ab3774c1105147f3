package explain

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/activity"
	"minikafka/internal/testutil/testtier"
)

//go:generate go test -count=1 -vet=off -run AreCurrent . -update

var update = flag.Bool("update", false, "rewrite docs/reference/findings.md")

// Parts of scripts; see parseScript.
const (
	written  = "0 p produced t-0 0..5;"
	assigned = written + "1 c joins t; 1 c assigned t-0;"
	received = assigned + "1 c starts t-0 0 from=earliest; 2 c fetched t-0 0..5;"
	finished = received + "3 c committed t-0 5;"

	// The log has five records and a transaction marker.
	transaction = "0 p produced t-0 0..5 txn=x; 0.5 p committedTransaction txn=x; log t-0 6..6;"
	pollTimeout = "{i}0 c#{i} joins t; {i}5 c#{i} left cause=pollTimeout"
	shortRun    = "{i}0 c#{i} connected; {i}0 c#{i} joins t; {i}0 c#{i} assigned t-0;"
	unknown     = " api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION;"
	fenced      = " rejected api=EndTxn error=PRODUCER_FENCED txn=x;"
	// A consumer without a group lists the earliest offset, and reads from there.
	kcatRun = "{i}0 c listedOffset t-0 0 timestamp=-2; {i}0 c fetched t-0 0..3; {i}1 c fetched t-0 3..5"

	// The member returns on the same connection, and receives the last record again.
	slowRun = "{i}0 c#{i} joins t; {i}0 c#{i} assigned t-0; {i}0 c fetched t-0 4..5; {i}4 c committed t-0 4;" +
		"{i}6 c#{i} left"
	// The consumer commits every 15 seconds.
	batching = received + "17 c committed t-0 5; 18 p produced t-0 5..9; 18 c fetched t-0 5..9;"

	typoOfProducer = "1 c joins orders; 1 c assigned orders-0; 1 c waiting orders-0 0;" +
		"2 p createdTopic ordres; 2 p produced ordres-0 0..5"
	typoOfConsumer = "log orders-0 0..0; 1 c foundCoordinator; 1-12 c rejected ordres" + unknown
	rejectedRecord = "1 c joins t; 1 c assigned t-0; 1 c waiting t-0 0; 2 p rejected t api=Produce error="
)

// ruleCase is a script with the names of all rules that report it.
type ruleCase struct{ name, want, script string }

// ruleCases has each mistake, followed by the nearest correct applications. The first case of a rule is its
// example in docs/reference/findings.md.
var ruleCases = []ruleCase{
	{"correct application", "", finished + "3-60 c waiting t-0 5; 60 c left"},

	{"record too large", "rejected", "log t-0 0..0; 1 p rejected t api=Produce error=MESSAGE_TOO_LARGE"},
	{"closed connection", "rejected", "1 p rejected"},
	{"rejection long ago", "", "1 p rejected; now 1000"},
	{"commit that the client repeats", "", finished + "2 c rejected t api=OffsetCommit error=STALE_MEMBER_EPOCH"},

	{"subscription to a missing topic", "unknown-topic", "log orders-0 0..0; 1 c joins ordres; 1 c assigned; now 9"},
	{"consumer that does not join", "unknown-topic", "1 c foundCoordinator; 1 c rejected ordres" + unknown},
	{"topic created later", "", "0 c rejected t" + unknown + finished},
	{"topic deleted after the test", "", "0 c rejected t" + unknown + finished + "4 c left; deleted t"},
	{"consumer corrects the name", "", typoOfConsumer + "13 c connected; 13 c joins orders"},
	{"producer corrects the name", "", "1 p rejected ordres" + unknown + "9 p connected; 9 p produced orders-0 0..1"},
	{"producer with the ID of a misspelling consumer", "unknown-topic", typoOfConsumer +
		"13 c connected; 13 c produced orders-0 0..1"},
	{"consumer with the ID of a misspelling producer", "unknown-topic", "log orders-0 0..0; 1 c rejected ordres" +
		unknown + "2 c connected; 2 c foundCoordinator; 2 c joins orders"},
	{"topic deleted under a consumer", "unknown-topic", finished + "deleted t"},

	{"misspelling creates a topic", "misspelled-topic", "0 p createdTopic ordres; 0 p produced ordres-0 0..5;" +
		"1 c createdTopic orders; 1 c joins orders; 1 c assigned orders-0; 1 c waiting orders-0 0"},
	{"producer misspells a consumer's topic", "misspelled-topic", typoOfProducer},
	{"similar topic in use", "", "log order-0 0..0; 1 p createdTopic orders; 1 p produced orders-0 0..1;" +
		"2 c fetched orders-0 0..1"},

	{"new group at the end", "started-at-latest", assigned + "1 c starts t-0 5 from=latest; 1-9 c waiting t-0 5"},
	{"no group at the end", "started-at-latest", written + "1 c listedOffset t-0 5 timestamp=-1; 1 c waiting t-0 5"},
	{"latest offset of an empty log", "", "1 c joins t; 1 c assigned t-0; 1 c starts t-0 0 from=latest;" +
		"2 p produced t-0 0..5; 2 c fetched t-0 0..5"},
	{"consumer asks for its lag", "", "1 c listedOffset t-0 5 timestamp=-1;" + finished + "3 c waiting t-0 5"},
	{"seek to the beginning", "", assigned + "1 c starts t-0 5 from=latest; 1 c waiting t-0 5; 2 c fetched t-0 0..5"},
	{"reset after the start at the end", "", assigned + "1 c starts t-0 5 from=latest; 2 c waiting t-0 5; 3 c left;" +
		"4 minikafka committed t-0 0 group=g"},
	{"commit was deleted before the start at the end", "started-at-latest", assigned + "1 c committed t-0 0;" +
		"2 c starts t-0 5 from=latest; 2-9 c waiting t-0 5"},
	{"two groups with one client ID", "", received + "1 c joins t group=h; 1 c assigned t-0 group=h;" +
		"1 c starts t-0 5 from=latest group=h; 2-20 c waiting t-0 5; 3 c committed t-0 5"},
	{"second test with the same client ID", "started-at-latest", finished + "3 c left; 4 c joins t group=h;" +
		"4 c assigned t-0 group=h; 4 c starts t-0 5 from=latest group=h; 4 c waiting t-0 5"},

	{"second run", "resumed-at-end", finished + "4 c left; 5 c connected; 5 c#2 joins t; 5 c#2 assigned t-0;" +
		"5 c starts t-0 5; 5 c waiting t-0 5"},
	{"reset after a second run", "", assigned + "1 c starts t-0 5; 2 c waiting t-0 5; 9 c left;" +
		"10 minikafka committed t-0 0 group=g"},
	{"idle after a rebalance", "", finished + "5 d joins t; 6 c left; 6 d assigned t-0; 6 d starts t-0 5;" +
		"6 d waiting t-0 5"},

	{"nothing was written", "empty-topic", "0 p produced u-0 0..1; 1 c joins t; 1 c assigned t-0; 1 c waiting t-0 0"},
	{"rejection explains the empty topic", "rejected", rejectedRecord + "INVALID_RECORD"},
	{"new Connect worker", "", "1 connect-configs waiting t-0 0; 1 connect-offsets waiting u-0 0;" +
		"1 connect-statuses waiting v-0 0"},
	{"member is named like a Connect worker", "empty-topic", "1 a-offsets joins t; 1 a-offsets assigned t-0;" +
		"1 a-offsets waiting t-0 0"},
	{"empty retry topic", "", finished + "3 c assigned t-0 u-0; 3 c waiting u-0 0"},

	{"one of two partitions", "unread-partitions", written + "0 p produced t-1 0..1; 1 c fetched t-0 0..5;" +
		"1-3 c waiting t-0 5"},
	{"partitions divided by hand", "", written + "0 p produced t-1 0..1; 1 d fetched t-1 0..1; 1-3 c waiting t-0 5"},
	{"Streams restores a partition", "", written + "0 p produced t-1 0..1; 1-3 a-StreamThread-1 waiting t-0 5"},
	{"hidden group", "", written + "0 p produced t-1 0..1; 1-3 c waiting t-0 5; filtered"},

	{"one poll", "left-before-fetching", written + "1 c joins t; 1.2 c left"},
	{"closed during the join", "left-before-fetching", written + "1 c joins t; 46 c left cause=disconnect"},
	{"wait was replaced by that of a later consumer", "", written + "1 c joins t; 1 c assigned t-0; 2 c left id=2;" +
		"3 c joins t group=h; 3 c assigned t-0 group=h; 4 c waiting t-0 5 id=1"},
	{"kcat after one poll", "left-before-fetching", written + "1 c joins t; 1 c assigned t-0; 2 c left id=1;" +
		"9 c fetched t-0 0..5 id=2; 9 c waiting t-0 5 id=3"},
	{"one poll of an empty topic", "", "log t-0 0..0; 1 c joins t; 1.2 c left"},
	{"fetches on a missing broker", "", assigned + "2 c left; missing"},
	{"share consumer without records", "", assigned + "9 c left"},
	{"member joins a group that stops", "", finished + "4 d joins t; 5 d left; 5 c left"},

	{"paused consumer", "", finished + "3 c waiting t-0 5; 4 p produced t-0 5..9; now 20"},
	{"share consumer", "", assigned + "2 c fetched t-0 0..2 group=g; now 20"},

	{"seek back to a record", "repeated-offset", received + "2 c committed t-0 2;" +
		"3 c fetched t-0 2..5; 4 c fetched t-0 2..5"},
	{"seek back to the last record", "repeated-offset", received + "2.5 c committed t-0 4;" +
		"3 c fetched t-0 4..5; 4 c fetched t-0 4..5; now 30"},
	{"automatic commit past the record", "repeated-offset", received + "3 c committed t-0 1;" +
		repeat(3, "{i}0 c fetched t-0 0..5")},
	{"crash loop", "repeated-offset", written + "0 c committed t-0 2;" +
		repeat(3, shortRun+"{i}1 c fetched t-0 2..5; {i}2 c committed t-0 2; {i}2 c#{i} left")},
	{"crash loop before the first commit", "repeated-offset never-commits", written +
		repeat(3, shortRun+"{i}0 c starts t-0 0 from=earliest; {i}1 c fetched t-0 0..5; {i}2 c#{i} left")},
	{"kcat with the group's client ID", "", finished + repeat(3, kcatRun)},
	{"kcat beside a stuck group", "repeated-offset", received + "2.5 c committed t-0 2;" +
		"3 c fetched t-0 2..5; 4 c fetched t-0 2..5;" + repeat(1, kcatRun)},
	{"retry that succeeds", "", received + "3 c fetched t-0 2..5; 4 c fetched t-0 2..5; 5 c committed t-0 5"},
	{"rebalances discard what was fetched ahead", "", received + "3 c assigned t-0; 3 c fetched t-0 0..5;" +
		"4 c assigned t-0; 4 c fetched t-0 0..5"},
	{"partition moves to a new member", "", "log t-1 0..0;" + received + "3 c fetched t-0 2..5; 3 d joins t;" +
		"4 c assigned t-1; 4 d assigned t-0; 4 d fetched t-0 2..5; 5 d fetched t-0 2..5"},
	{"partition moves while the group shrinks", "", written + repeat(3, "{i} c{i} connected; {i} c{i} joins t;"+
		"{i} c{i} assigned t-0; {i}.2 c{i} fetched t-0 0..5; {i}.4 c{i} committed t-0 0; {i}.5 c{i} left")},
	{"restarts at a transaction marker", "", transaction +
		repeat(3, shortRun+"{i}0 c starts t-0 5; {i}1 c fetched t-0 5..6; {i}2 c#{i} left")},
	{"tests recreate the topic", "", repeat(2, "{i}0 p produced t-0 0..5;"+shortRun+
		"{i}1 c fetched t-0 0..5; {i}2 c#{i} left") + "30 p produced t-0 0..5; 30 c connected; 30 c joins t;" +
		"30 c assigned t-0; 31 c fetched t-0 0..5"},

	{"blocked handler", "stalled-commit", received + "3 c committed t-0 2; 3-20 c waiting t-0 5"},
	{"Connect sink between two commits", "", asSink(received + "3 c committed t-0 2; 3-62 c waiting t-0 5")},
	{"blocked Connect sink", "stalled-commit", asSink(received + "3 c committed t-0 2; 3-70 c waiting t-0 5")},
	{"slow handler", "", received + "15 c committed t-0 2; 3-20 c waiting t-0 5"},
	{"killed consumer before its session expires", "", received + "3 c committed t-0 2; 3-8 c waiting t-0 5; now 50"},
	{"silent member outlasts its session timeout", "stalled-commit", received + "3 c committed t-0 2; now 55"},
	{"next batch is not due", "", batching + "18-32 c waiting t-0 9"},
	{"next batch is overdue", "stalled-commit", batching + "18-65 c waiting t-0 9"},
	{"franz-go does not commit past aborted records", "", finished + "4 p produced t-0 5..8 txn=x;" +
		"4 p abortedTransaction txn=x; log t-0 9..9; 5 c fetched t-0 5..9 isolation=committed; now 30"},
	{"handler is busy with another partition", "", received + "3 c committed t-0 2; 19 c committed t-1 7; now 20"},

	{"offset of the record", "commit-last-offset", received + "3 c committed t-0 4; now 20"},
	{"offset of the record, in two runs", "commit-last-offset", received + "3 c committed t-0 4; 4 c left;" +
		"5 c connected; 5 c#2 joins t; 5 c#2 assigned t-0; 5 c fetched t-0 4..5; 6 c committed t-0 4"},
	{"offset of the record, after a pause", "commit-last-offset", received + "2.1 c committed t-0 4;" +
		"60 p produced t-0 5..6; 60 c fetched t-0 5..6; 60.1 c committed t-0 5; now 68"},
	{"slow handler reaches the last record", "", received + "7 c committed t-0 3; 17 c committed t-0 4;" +
		"2-32 c waiting t-0 5"},
	{"last record is in progress", "", received + "3 c committed t-0 4"},
	{"offset of a transaction marker", "", transaction + "1 c joins t; 1 c assigned t-0; 2 c fetched t-0 0..6;" +
		"3 c committed t-0 5; now 30"},

	{"commit beyond the position", "commit-unfetched", received + "3 c committed t-0 9"},
	{"commit after a seek", "", received + "3 p produced t-0 5..9; 3 c waiting t-0 9; 4 c committed t-0 9"},
	{"fetches were evicted", "", received + "3 c committed t-0 9; truncated c 2"},

	{"no commit", "never-commits", received + "2-10 c waiting t-0 5"},
	{"exit before the first commit", "never-commits", received + "3 c left"},
	{"automatic commit is not due", "", received + "now 6"},
	{"Streams commits every 30 seconds", "", strings.ReplaceAll(received, " c ", " a-StreamThread-1 ") + "now 30"},
	{"Connect sink before its first commit", "", asSink(received + "now 62")},
	{"Connect sink never commits", "never-commits", asSink(received + "now 70")},
	{"only aborted records", "", "0 p produced t-0 0..5 txn=x; 0 p abortedTransaction txn=x; log t-0 6..6;" +
		"1 c joins t; 1 c assigned t-0; 2 c fetched t-0 0..6 isolation=committed; now 30"},
	{"manual assignment", "", written + "1 c starts t-0 0 from=earliest; 2 c fetched t-0 0..5; now 20"},
	{"hidden transactional commits", "", assigned + "2 c fetched t-0 0..5 isolation=committed; now 20; filtered"},
	{"topic is recreated and empty", "", received + "3 c left; log t-0 0..0"},

	{"two members, one partition", "idle-member", finished + "4 d joins t; 4 d assigned; now 6"},
	{"cooperative rebalance", "", "log t-1 0..0;" + finished + "4 d joins t; 4 d assigned; now 7"},
	{"cooperative rebalance of small topics", "", "log u-0 0..0; log t-0 0..0; 1 c joins t u; 1 c assigned t-0 u-0;" +
		"4 d joins t u; 4 d assigned; now 7"},
	{"range assignor with small topics", "idle-member", "log u-0 0..0; log t-0 0..0; 1 c joins t u;" +
		"1 c assigned t-0 u-0; 4 d joins t u; 4 d assigned; now 20"},
	{"rolling deployment", "", finished + "4 d joins t; 4 d assigned t-0; 4 c assigned; 8 c left"},

	{"two applications in a group", "different-subscriptions", finished + "4 d joins u; 4 d assigned u-0; now 6"},
	{"deployment changes the subscription", "", finished + "4 d joins u; 4 d assigned u-0; 8 c left"},

	{"member does not rejoin", "blocked-rebalance", finished + "4 d joins t; now 9"},
	{"successor with the same client ID", "blocked-rebalance", received + "3 c committed t-0 2;" +
		"20 c connected; 20 c#2 joins t; now 40"},
	{"rebalance awaits a heartbeat", "", finished + "4 d joins t; now 7"},
	{"KIP-848 awaits two heartbeats", "", finished + "4 d joins t member=uuid; now 14"},

	{"poll timeout", "poll-timeout", finished + "9 c left cause=pollTimeout"},
	{"librdkafka leaves and returns", "poll-timeout", finished + "9 c left; 12 c#2 joins t"},
	{"poll timeouts repeat the last record", "poll-timeout", written + repeat(4, slowRun)},
	{"poll timeouts with a reason", "poll-timeout", written + repeat(4, slowRun+" cause=pollTimeout")},
	{"poll timeouts before the first commit", "poll-timeout", received + "9 c left; 12 c#2 joins t;" +
		"12 c#2 assigned t-0; 12 c fetched t-0 0..5; now 20"},
	{"retries after a poll timeout", "repeated-offset poll-timeout", received + "5 c left cause=pollTimeout;" +
		"6 c#2 joins t; 6 c#2 assigned t-0;" + repeat(3, "{i}0 c fetched t-0 0..5")},
	{"restart", "", finished + "9 c left; 12 c connected; 12 c#2 joins t"},
	{"resubscription", "", finished + "9 c left; 9.01 c#2 joins t"},

	{"session timeout", "session-timeout", received + "50 c left cause=sessionTimeout"},
	{"removal by an administrator", "", finished + "50 c left cause=admin"},

	{"killed consumer", "not-closed", finished + "50 c left cause=disconnect"},
	{"static member", "", "50 c left cause=disconnect member=instance-00000000-0000-0000-0000-000000000000"},
	{"closed Streams application", "", "50 a-StreamThread-1 left cause=disconnect"},

	{"consumer for each request", "frequent-rebalances", repeat(6, shortRun+"{i}5 c#{i} left")},
	{"rolling deployment of five instances", "", "log t-9 0..0;" + repeat(5, "{i} old{i} joins t;"+
		"{i} old{i} assigned t-{i}; {i}0 old{i} left; {i}1 new{i} joins t; {i}1 new{i} assigned t-{i}")},
	{"group starts and stops", "", "log t-9 0..0;" + repeat(6, shortRun+"70 c#{i} left")},

	{"producer for each record", "client-per-record",
		repeat(20, "{i} producer-{i} connected; {i} producer-{i} produced t-0 {i}..99")},
	{"numbered workers", "", repeat(20, "{i} worker-{i} connected; {i} worker-{i} produced t-0 {i}..99")},
	{"busy producers", "", repeat(20, "{i} producer-{i} connected; {i} producer-{i} produced t-0 {i}..99 count=9")},

	{"seconds", "timestamp-in-seconds", "0 p produced t-0 0..1 timestamp=1767268800"},
	{"milliseconds", "", "0 p produced t-0 0..1 timestamp=1767268800000"},
	{"synthetic time", "", "0 p produced t-0 0..1 timestamp=1000"},

	{"producers fence each other", "rejected shared-transactional-id",
		"1 p initializedProducer txn=x; 2 q initializedProducer txn=x; 3 p" + fenced},
	{"producer restarts", "", "1 p initializedProducer txn=x; 2 p initializedProducer txn=x"},

	{"open transaction", "open-transaction", "0 p produced t-0 0..5 txn=x; log t-0 0..5;" +
		"1-4 c waiting t-0 0 isolation=committed"},
	{"short transaction", "", "3 p produced t-0 0..5 txn=x; log t-0 0..5; 1-4 c waiting t-0 0 isolation=committed"},
	{"consumer left before the transaction", "", "3 p produced t-0 0..5 txn=x; log t-0 0..5;" +
		"1 c waiting t-0 0 isolation=committed; now 9"},

	{"transaction timeout", "transaction-timeout", "0 p produced t-0 0..5 txn=x;" +
		"60 p abortedTransaction txn=x cause=timeout"},
	{"timeout fences a restarted producer", "rejected transaction-timeout", "1 p initializedProducer txn=x;" +
		"2 p initializedProducer txn=x; 62 p abortedTransaction txn=x cause=timeout; 63 p" + fenced},

	{"aborted before the fetch", "reads-aborted", written + "1 c fetched t-0 0..5 cause=aborted"},
	{"aborted after the fetch", "reads-aborted", "0 p produced t-0 0..5 txn=x; 1 c fetched t-0 0..5;" +
		"2 p abortedTransaction txn=x"},
	{"read_committed", "", "0 p produced t-0 0..5 txn=x; 1 p abortedTransaction txn=x;" +
		"2 c fetched t-0 0..5 isolation=committed"},
	{"a later transaction is aborted", "", transaction + "1 c fetched t-0 0..6; 2 p produced t-0 6..7 txn=x;" +
		"3 p abortedTransaction txn=x"},
}

// asSink makes the client c of a script the consumer of a Kafka Connect sink task.
func asSink(script string) string {
	return strings.ReplaceAll(script, " c ", " connector-consumer-a-0 ")
}

func ruleNames(findings []Finding) string {
	var names []string
	for _, f := range findings {
		names = append(names, f.Rule)
	}
	return strings.Join(names, " ")
}

func TestRulesReportOnlyMistakes(t *testing.T) {
	for _, c := range ruleCases {
		a := Analyze(parseScript(t, c.script))
		assert.Equal(t, c.want, ruleNames(a.Findings(Selector{})), "%s:\n%s", c.name, a.Report(Selector{}))
	}
}

// scriptOf returns the script of one of ruleCases.
func scriptOf(t *testing.T, name string) string {
	i := slices.IndexFunc(ruleCases, func(c ruleCase) bool { return c.name == name })
	require.GreaterOrEqual(t, i, 0, name)
	return ruleCases[i].script
}

func TestOverviewOmitsFindingsOfCorrectApplications(t *testing.T) {
	for name, want := range map[string]string{
		"second run": "", "nothing was written": "", "one of two partitions": "", "no group at the end": "",
		"new group at the end": "started-at-latest",
	} {
		a := Analyze(parseScript(t, scriptOf(t, name)))
		assert.Equal(t, want, ruleNames(a.Findings(Selector{IsOverview: true})), name)
	}
}

func TestEmptyTopicIsOmittedOnlyIfItsExplanationIsSelected(t *testing.T) {
	a := Analyze(parseScript(t, rejectedRecord+"INVALID_RECORD"))
	assert.Equal(t, "empty-topic", ruleNames(a.Findings(Selector{Group: "g"})))

	a = Analyze(parseScript(t, typoOfProducer))
	for _, s := range []Selector{{Group: "g"}, {Topic: "orders"}, {Topic: "ordres"}} {
		findings := a.Findings(s)
		require.Equal(t, "misspelled-topic", ruleNames(findings), "%+v", s)
		assert.Contains(t, findings[0].Cause, "orders is read by g. ordres is written by p.")
	}
}

func TestReplicationErrorsDoNotBlameProducer(t *testing.T) {
	for _, name := range []string{"NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT"} {
		remedy := Analyze(parseScript(t, rejectedRecord+name)).Findings(Selector{})[0].Remedy
		assert.Contains(t, remedy, "minikafka cluster health", name)
		assert.NotContains(t, remedy, "not stored", name)
	}
}

func TestRemedyForRepeatedOffsetStartsWithMissingCommits(t *testing.T) {
	remedy := func(script string) string {
		return Analyze(parseScript(t, scriptOf(t, script))).Findings(Selector{})[0].Remedy
	}
	assert.Regexp(t, "^First check that it commits", remedy("crash loop before the first commit"))
	assert.Regexp(t, "^Look for an error", remedy("crash loop"))
}

func TestRemedyForMissingCommitsCoversMarks(t *testing.T) {
	s := parseScript(t, scriptOf(t, "no commit"))
	for i := range s.Events {
		s.Events[i].Client.Software = "kgo"
	}
	assert.Contains(t, Analyze(s).Findings(Selector{})[0].Remedy, "kgo.AutoCommitMarks()")
}

func TestNotesThatRestOnTimeGiveLegitimateReading(t *testing.T) {
	for script, want := range map[string]bool{
		scriptOf(t, "no commit"):                    true,
		scriptOf(t, "blocked handler"):              true,
		received + "7 c committed t-0 4; now 30":    true,
		scriptOf(t, "offset of the record"):         false,
		scriptOf(t, "exit before the first commit"): false,
	} {
		text := Analyze(parseScript(t, script)).Findings(Selector{})[0].String()
		assert.Equal(t, want, strings.Contains(text, "is still processing"), text)
	}
}

func TestFindingsNameOnlyRecordsThatExist(t *testing.T) {
	const (
		compacted = "; compacted t-0"
		retries   = "1 c joins t; 1 c assigned t-0; 2 c committed t-0 2;" +
			"3 c fetched t-0 2..4; 4 c fetched t-0 2..4; 5 c fetched t-0 2..4"
		endOfBatch = assigned + "2 c fetched t-0 0..3; 3 c committed t-0 2; now 60"
	)
	for _, c := range []struct {
		script, rule string
		namesRecord  bool
	}{
		{written + retries, "repeated-offset", true},
		{written + retries + compacted, "repeated-offset", false},
		{"log t-0 5..5;" + retries, "repeated-offset", false},
		{scriptOf(t, "seek back to the last record") + compacted, "repeated-offset", true},
		{scriptOf(t, "blocked handler"), "stalled-commit", true},
		{scriptOf(t, "blocked handler") + compacted, "stalled-commit", false},
		{endOfBatch, "commit-last-offset", true},
		{endOfBatch + compacted, "stalled-commit", false},
	} {
		findings := Analyze(parseScript(t, c.script)).Findings(Selector{})
		require.Equal(t, c.rule, ruleNames(findings), c.script)
		text := strings.ToLower(findings[0].String())
		assert.Equal(t, c.namesRecord, strings.Contains(text, "that record"), text)
		if !c.namesRecord {
			assert.NotRegexp(t, "inspect|deserializer", text)
		}
	}
}

func TestRemedyForSASLNamesSecuritySettings(t *testing.T) {
	a := Analyze(parseScript(t, "1 p rejected api=SaslHandshake error=ILLEGAL_SASL_STATE"))
	assert.Contains(t, a.Findings(Selector{})[0].Remedy, "security protocol")
}

func TestUnusualGroupNames(t *testing.T) {
	analyze := func(group string) *Analysis {
		s := parseScript(t, scriptOf(t, "new group at the end"))
		for i := range s.Events {
			if s.Events[i].Group != "" {
				s.Events[i].Group = group
			}
		}
		return Analyze(s)
	}
	assert.Contains(t, analyze("-g").Findings(Selector{})[0].Remedy,
		"minikafka group reset --create --to earliest --topic t -- -g")

	a := analyze(`a\nb`)
	assert.NotEmpty(t, a.Findings(Selector{Group: "a\nb"}))
	assert.NotEmpty(t, a.Timeline(Selector{Group: "a\nb"}))
}

func TestReportSuggestsNoCommand(t *testing.T) {
	for _, c := range ruleCases {
		assert.NotContains(t, Analyze(parseScript(t, c.script)).Report(Selector{}), ": minikafka ", c.name)
	}
}

func TestEarlierTestsDoNotAddUp(t *testing.T) {
	for _, script := range []string{
		repeat(6, shortRun+"{i}5 c#{i} left"),
		repeat(6, "{i}0 p connected count=4; {i}0 p produced t-0 {i}..99 count=2"),
	} {
		a := Analyze(parseScript(t, script))
		assert.NotEmpty(t, a.Findings(Selector{}), script)
		assert.Empty(t, a.Findings(Selector{Since: scriptTime(59)}), script)
	}
}

func TestOnlyRepeatedPollTimeoutsAreWarnings(t *testing.T) {
	assert.Equal(t, "poll-timeout", ruleNames(Warnings(parseScript(t, repeat(3, pollTimeout)))))
	assert.Empty(t, Warnings(parseScript(t, repeat(2, pollTimeout))))
	onePause := repeat(3, "{i} c#{i} joins t; {i}0 c#{i} left cause=pollTimeout")
	assert.Empty(t, Warnings(parseScript(t, onePause)))
}

func TestIsMisspelling(t *testing.T) {
	for _, pair := range []string{
		"orders ordres", "orders order", "orders oders", "orders ordars", "Orders orders", "order_events order-events",
		"orderEvents order-events", "shop.orders.v1 shop.ordres.v1",
	} {
		a, b, _ := strings.Cut(pair, " ")
		assert.True(t, isMisspelling(a, b) && isMisspelling(b, a), pair)
	}
	for _, pair := range []string{
		"orders-1 orders-2", "orders orders2", "topic-a topic-b", "topicA topicB", "orders-eu orders-us", "in on",
		"input output", "orders payments", "test-a3f9 test-a3e9",
	} {
		a, b, _ := strings.Cut(pair, " ")
		assert.False(t, isMisspelling(a, b) || isMisspelling(b, a), pair)
	}
}

// examine calls every function that reads a snapshot.
func examine(s *activity.Snapshot, selector Selector) {
	Analyze(s).Report(selector)
	Warnings(s)
}

// TestIncompleteSnapshotsDoNotPanic combines the cases, and removes and changes events at random.
func TestIncompleteSnapshotsDoNotPanic(t *testing.T) {
	var snapshots []*activity.Snapshot
	for _, c := range ruleCases {
		snapshots = append(snapshots, parseScript(t, c.script))
	}
	for seed := range uint64(testtier.Size{Quick: 3000, Release: 100_000}.Get(t)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		pick := func() *activity.Snapshot { return snapshots[rng.IntN(len(snapshots))] }
		s := activity.Merge(pick(), pick())
		s.Now = s.Now.Add(time.Duration(rng.IntN(40)) * time.Second)
		s.Events = slices.DeleteFunc(s.Events, func(activity.Event) bool { return rng.IntN(6) == 0 })
		for i := range s.Events {
			e, other := &s.Events[i], &s.Events[rng.IntN(len(s.Events))]
			switch rng.IntN(30) {
			case 0:
				e.Client = activity.Client{}
			case 1:
				e.Kind = other.Kind
			case 2:
				e.Group = other.Group
			case 3:
				e.Offset = other.End - 1
			case 4:
				e.Last = other.Time
			}
		}
		if rng.IntN(8) == 0 {
			s.Topics = nil
		}
		selector := []Selector{{}, {Group: "g"}, {Topic: "t", Since: scriptTime(3)}}[rng.IntN(3)]
		require.NotPanics(t, func() { examine(s, selector) }, "seed %d", seed)
	}
}

// BenchmarkFullSnapshot measures snapshots of the largest size, which repeat one pattern of events.
func BenchmarkFullSnapshot(b *testing.B) {
	const events, clients = 14_000, 4 // A client can have a quarter of a Store.
	for name, pattern := range map[string]string{
		"partitions": "{i} p produced t-{i} 0..5; {i} c assigned t-{i}; {i} c starts t-{i} 0 from=latest;" +
			"{i} c fetched t-{i} 0..5; {i} c committed t-{i} 4",
		"groups":    "{i} c joins t group=g{i}; {i} c assigned t-0 group=g{i}; {i} c fetched t-0 0..5",
		"members":   "{i} c#{i} joins t; {i} c#{i} assigned t-0; {i} c starts t-0 0 from=latest; {i} c#{i} left",
		"retries":   "{i} c assigned t-0; {i} c fetched t-0 {i}..99999; {i} c fetched t-0 {i}..99999; log t-0 0..99999",
		"manual":    "{i} c starts t-0 {i} from=latest group=g{i}; {i} c waiting t-0 {i}",
		"unknown":   "{i} c foundCoordinator group=g; {i} c rejected u{i}" + unknown + "{i} c createdTopic topic{i}-0",
		"transacts": "{i} p produced t-0 {i}..99999 txn=x; {i} p abortedTransaction txn=x; {i} c fetched t-0 0..5",
	} {
		b.Run(name, func(b *testing.B) {
			var script string
			perPattern := len(parseScript(b, repeat(1, pattern)).Events)
			for client := range clients {
				id := fmt.Sprint(" c", client)
				renamed := strings.NewReplacer(" c ", id+" ", " c#", id+"#")
				script += repeat(events/clients/perPattern, renamed.Replace(pattern))
			}
			s := parseScript(b, script)
			for b.Loop() {
				Analyze(s).Findings(Selector{})
			}
		})
	}
}

// TestDocsAreCurrent checks docs/reference/findings.md, or regenerates it with -update.
func TestDocsAreCurrent(t *testing.T) {
	const path = "../../../docs/reference/findings.md"
	want := `<!-- Generated by go test ./internal/spec/explain -run TestDocsAreCurrent -update; do not edit. -->
# Findings

A finding names a mistake of an application, the evidence and a fix.
` + "`minikafka trace`, `group show`, `topic show`, `doctor`" + `, the console and the test fixtures show them; see
[Why does my consumer get nothing?](../getting-started/silent-consumer.md)

A finding is a note unless its rule says otherwise: the behavior can be intended, or the evidence is ambiguous. A
warning is also logged. A finding disappears 15 minutes after its last evidence, and each rule shows its latest ten.
In JSON, the field ` + "`rule`" + ` has the name under which it is listed here.
`
	names := strings.NewReplacer("t-", "orders-", " t ", " orders ", " t;", " orders;", " u", " payments",
		" c ", " billing-1 ", " c#", " billing-1#", " d ", " billing-2 ", " p ", " shop-1 ", " q ", " shop-2 ",
		"txn=x", "txn=checkout")
	for _, rule := range Rules {
		i := slices.IndexFunc(ruleCases, func(c ruleCase) bool { return strings.HasSuffix(c.want, rule.Name) })
		require.GreaterOrEqual(t, i, 0, "ruleCases lacks the rule %s", rule.Name)
		s := parseScript(t, names.Replace(ruleCases[i].script))
		for j := range s.Events {
			if s.Events[j].Group == "g" {
				s.Events[j].Group = "billing"
			}
		}
		findings := Analyze(s).Findings(Selector{})
		require.NotEmpty(t, findings, rule.Name)
		example := findings[len(findings)-1]
		require.Equal(t, rule.Name, example.Rule)

		want += fmt.Sprintf("\n## %s\n\n%s\n\nEvidence: %s", rule.Name, rule.Mistake, rule.Evidence)
		if rule.WarnsIf != "" {
			want += " It is a warning if " + rule.WarnsIf + "."
		}
		if rule.IsOftenIntended {
			want += " Correct applications do this too, so `doctor` and the console's first page omit it."
		}
		want += fmt.Sprintf("\n\n> %s. %s\n>\n> %s\n", example.Problem, example.Cause, example.Remedy)
	}
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, string(have), "run: make gen")
}
