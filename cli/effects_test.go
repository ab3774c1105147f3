package cli

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// prepare runs command lines in a script, and fails if one of them does.
func (t testCLI) prepare(lines ...string) {
	t.Helper()
	for _, line := range lines {
		require.NotContains(t, t.run("", splitWords(line)...), "\nstatus ", line)
	}
}

// awaitOutput waits until a command's output matches want, because brokers apply changes with a delay.
func (t testCLI) awaitOutput(line, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		require.Regexp(c, want, t.run("", splitWords(line)...), line)
	}, time.Minute, 20*time.Millisecond)
}

func (t testCLI) writeFile(text string) string {
	path := filepath.Join(t.TempDir(), "state.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestSideEffectsAreRefusedOrAskedAbout(t *testing.T) {
	t.Parallel()
	s, _ := startWithACLs(t)
	s.prepare("topic create orders pinned", "topic create table -c cleanup.policy=compact", "produce orders a b c",
		"produce table a -k a", "produce pinned a", "topic alter pinned -c retention.bytes=-1 -c flush.messages=1",
		"config set log.flush.interval.messages=1",
		"acl allow bob read --topic *", "acl deny bob read --topic orders")
	s.awaitOutput("acl list bob", "deny")
	file := s.writeFile("version: 1\ntopics: {orders: {config: {retention.ms: 30}}}\n")
	growth := s.writeFile("version: 1\ntopics: {table: {partitions: 2, config: {cleanup.policy: compact}}}\n")
	before := s.run("", "export")
	const loses, opens = "--allow-data-loss", "--allow-wider-access"
	for _, c := range []struct{ line, effect, flag string }{
		{"topic alter orders -c retention.ms=30 -p 2",
			"retention.ms from 7d to 30ms deletes up to 3 records of topic orders", loses},
		{"topic alter orders -c retention.ms=1m", "deletes up to 3 records", loses},
		{"topic alter orders -c retention.bytes=10", "from unlimited to 10 B deletes up to 3 records", loses},
		{"topic alter orders -c cleanup.policy=compact", "from delete to compact deletes up to 3 records", loses},
		{"topic alter table -c cleanup.policy=delete", "deletes up to 1 record of topic table", loses},
		{"topic alter table --unset cleanup.policy", "resetting cleanup.policy from compact to delete", loses},
		{"topic alter table -c delete.retention.ms=1", "deletes up to 1 record of topic table", loses},
		{"topic alter table -p 2", "moves keys of compacted topic table", loses},
		{"apply -f " + growth, "moves keys of compacted topic table", loses},
		{"topic alter orders -c flush.messages=1000", "lets a power failure lose acknowledged records", loses},
		{"config set log.retention.ms=30", "deletes up to 3 records of topic orders", loses},
		{"config set log.retention.ms=30 --broker 1", "deletes up to 3 records of topic orders", loses},
		{"config set log.retention.bytes=10", "deletes up to 3 records of topic orders", loses},
		{"config set log.cleanup.policy=compact", "deletes up to 3 records of topic orders", loses},
		{"config set log.flush.interval.messages=9", "power failure lose acknowledged records of topic orders", loses},
		{"apply -f " + file, "deletes up to 3 records of topic orders", loses},
		{"acl delete bob --topic orders", "grants access through the ACL User:bob allow read on topic *", opens},
	} {
		args := strings.Fields(c.line)
		refusal := s.run("", args...)
		require.Contains(t, refusal, c.effect, c.line)
		require.Regexp(t, `(?s)this requires `+c.flag+`.*\nstatus 1\n$`, refusal, c.line)
		question := s.runOnTerminal("n\n", args...)
		require.Contains(t, question, "On cluster "+s.broker+":\n", c.line)
		require.Regexp(t, `(?s)`+regexp.QuoteMeta(c.effect)+`.*Continue\? .*canceled.*\nstatus 1\n$`, question, c.line)
	}
	require.NotContains(t, s.runLine("config set log.retention.bytes=10"), "pinned", "it overrides the default")
	require.Equal(t, before, s.run("", "export"))

	require.Contains(t, s.runLine("topic alter table -c cleanup.policy=delete "+loses), "Changed topic table.")
	require.Contains(t, s.runOnTerminal("y\n", "apply", "-f", file), "Applied 1 change.")
	require.NotContains(t, s.runLine("acl delete bob --topic orders "+opens), "status")
	s.awaitOutput("acl list bob", `^[^\n]*\nUser:bob +allow[^\n]*\n$`)
}

func TestRemovedOverrideIsComparedWithWhatItReveals(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "log.retention.minutes=2")
	s.prepare("topic create own -c retention.ms=30d", "topic create inherits", "produce own a", "produce inherits a")
	require.Contains(t, s.runLine("topic alter own --unset retention.ms"),
		"resetting retention.ms from 30d to 2m deletes up to 1 record of topic own")
	s.prepare("config set log.retention.ms=1d")
	s.awaitOutput("config unset log.retention.ms --dry-run",
		`resetting log.retention.ms from 1d to 2m deletes up to 1 record of topic inherits; [^\n]*\n$`)
	s.prepare("config set log.retention.ms=2d --broker 1", "config unset log.retention.ms --broker 1",
		"topic alter own --unset retention.ms")
}

func TestLessRedundancyIsDataLoss(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 2, "min.insync.replicas=2", "default.replication.factor=2")
	s := newTestCLI(t, nodes.Addrs()[0])
	require.Contains(t, s.runLine("config set min.insync.replicas=1"), "the records of new topics; this requires")
	s.prepare("topic create payments", "topic create single -r 1")
	s.awaitOutput("topic list", `(?s)payments.*single`)
	s.awaitOutput("topic alter payments -r 1 --dry-run", `^PARTITION`) // An empty topic causes no refusal.
	s.prepare("produce payments tea")
	for line, want := range map[string]string{
		"config set min.insync.replicas=1":                            "from 2 to 1 lets fewer replicas acknowledge",
		"config set unclean.leader.election.enable=true":              "lets a replica that lacks acknowledged records",
		"topic alter payments -c min.insync.replicas=1":               "from 2 to 1 lets fewer replicas acknowledge",
		"topic alter payments -c unclean.leader.election.enable=TRUE": "lets a replica that lacks acknowledged records",
		"topic alter payments -r 1":                                   "from 2 to 1 deletes replicas",
	} {
		s.awaitOutput(line+" --dry-run", want+`[^\n]* topic payments`)
		refusal := s.runLine(line)
		require.Contains(t, refusal, "--allow-data-loss\nNothing was changed\nstatus 1", line)
		require.NotContains(t, refusal, "single", line)
	}
	require.Contains(t, s.run("version: 1\nbrokers: {default: {min.insync.replicas: 1}}", "apply", "-f", "-"),
		"<stdin>:2: broker default: changing min.insync.replicas from 2 to 1")
	s.prepare("topic alter single -c min.insync.replicas=1 -c unclean.leader.election.enable=true")
}

func TestUnreadableStateCountsAsLoss(t *testing.T) {
	t.Parallel()
	s, asAlice := startWithACLs(t)
	s.prepare("topic create secret", "acl allow alice alter-configs --cluster", "acl deny alice all --topic secret")
	s.awaitOutput("acl list alice", "deny")
	require.Contains(t, asAlice("config set log.retention.ms=6d"),
		"can delete records of topic secret, whose contents cannot be read; this requires --allow-data-loss")
	require.Contains(t, asAlice("config set log.retention.ms=8d"), "Changed")
}

func TestClusterThatDeniesByDefaultExplicitlyRevokesWithoutConsent(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, standardAuthorizer, "super.users=User:ANONYMOUS", "allow.everyone.if.no.acl.found=false")
	s.prepare("acl allow bob read --topic orders", "acl allow bob read --topic shop.orders")
	s.awaitOutput("acl list bob", `(?s)allow.*allow`)
	pruning := s.writeFile("version: 1\nscope: {prefixes: [shop.]}\ntopics: {shop.kept: {}}\nacls: []\n...\n")
	s.prepare("acl delete bob --topic orders", "apply --prune -f "+pruning)
	s.awaitOutput("acl list bob -o json", `^\[\]`)
}

func TestDeletionsAskOnlyOnTerminal(t *testing.T) {
	t.Parallel()
	s, _ := startWithACLs(t)
	s.prepare("produce orders a b c", "produce other a", "consume orders --group billing -n 1",
		"acl allow bob read --topic orders")
	s.awaitOutput("acl list bob", "allow")
	s.prepare("topic create open")
	beginTransaction(s, "payments", "open")
	state := func() string { return s.runLine("export") + s.runLine("topic list") + s.runLine("group list") }
	before := state()
	for line, want := range map[string]string{
		"topic delete orders other":                   "deletes up to 3 records.*\n.*deletes up to 1 record",
		"topic purge orders":                          "deletes up to 3 records of topic orders",
		"transaction abort payments":                  "discards what payments has written to 1 topic",
		"topic trim orders --before 1":                "deletes up to 1 record of topic orders",
		"group reset billing --to latest":             "group billing skips up to 2 unread records of topic orders",
		"group reset billing --shift-by 1":            "group billing skips up to 1 unread record of topic orders",
		"group delete billing":                        "group billing loses its position in 1 partition",
		"group delete-offsets billing --topic orders": "group billing loses its position in 1 partition",
		"acl delete bob --topic orders":               "deletes the ACL User:bob allow read on topic orders",
	} {
		require.Regexp(t,
			`^On cluster `+regexp.QuoteMeta(s.broker)+":\n.*"+want+`.*\nContinue\? .*canceled.*\nstatus 1\n$`,
			s.runOnTerminal("n\n", splitWords(line)...), line)
	}
	require.Equal(t, before, state())
	require.Regexp(t, `orders +0 +1 +3\n`, s.runOnTerminal("y\n", splitWords("group reset billing --to latest")...))
	require.Equal(t, "Deleted group billing.\n", s.runOnTerminal("n\n", "group", "delete", "billing", "--yes"))
	require.Equal(t, "Deleted topic other.\n", s.run("n\n", "topic", "delete", "other"))
}

func TestSoftDeletionOfSchemaAsks(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "minikafka.schema.registry.listeners=127.0.0.1:0")
	require.NotContains(t, s.run(`"string"`, "schema", "register", "orders-value", "-"), "\nstatus ")
	require.Regexp(t, `(?s)soft-deleting 1 version of orders-value.*status 1`,
		s.runOnTerminal("n\n", "schema", "delete", "orders-value"))
	require.Contains(t, s.runLine("schema delete orders-value"), "Soft-deleted 1 version")
}

func TestDenialThatMatchesNothingIsRejected(t *testing.T) {
	t.Parallel()
	s, _ := startWithACLs(t)
	for _, line := range []string{"acl deny bob read --topic secret-*", "acl deny bob write --group billing"} {
		require.Contains(t, s.runLine(line), "status 2", line)
	}
	require.NotContains(t, s.runLine("acl list"), "bob")
	s.prepare("acl deny User:bob READ write --topic secret- --group billing --prefix")
}

// lateAnswer runs a function while the question is open, and then answers yes.
type lateAnswer struct {
	meanwhile func()
	answer    io.Reader
}

func (a *lateAnswer) Read(p []byte) (int, error) {
	if a.answer == nil {
		a.meanwhile()
		a.answer = strings.NewReader("y\n")
	}
	return a.answer.Read(p)
}

func TestAnswerCoversOnlyRecordsThatWereShown(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("produce orders a b", "consume orders --group billing -n 1")
	produce := func(value string) *lateAnswer {
		return &lateAnswer{meanwhile: func() { s.run("", "produce", "orders", value) }}
	}
	require.Regexp(t, `orders +0 +1 +2\n`,
		s.runWithAnswers(produce("c"), splitWords("group reset billing --to latest")...))
	require.Contains(t, s.runWithAnswers(produce("d"), "topic", "purge", "orders"), "Purged")
	require.Regexp(t, `^[^\n]*"d"[^\n]*\n$`, s.runLine("consume orders"))
}

func TestRoutineDayMeetsNoRefusalAndNoQuestion(t *testing.T) {
	t.Parallel()
	s, _ := startWithACLs(t)
	s.prepare("topic create orders empty unused pruned.empty", "topic create table -c cleanup.policy=compact",
		"produce orders a b c", "produce table a -k a", "consume orders --group billing -n 2",
		"acl allow bob read --topic orders")
	s.awaitOutput("acl list bob", "allow")
	pruning := s.writeFile("version: 1\nscope: {prefixes: [pruned.]}\ntopics: {pruned.kept: {}}\n...\n")
	for _, line := range []string{
		"topic alter orders -c retention.ms=30d", "topic alter orders -c retention.ms=1h",
		"topic alter orders -c retention.bytes=1GB", "topic alter orders --unset retention.ms,retention.bytes",
		"topic alter orders -c min.compaction.lag.ms=0 -c delete.retention.ms=1", "topic alter orders -p 2",
		"topic alter orders -c min.insync.replicas=1 -c unclean.leader.election.enable=true",
		"topic alter table -c retention.ms=1", "topic alter empty -c retention.ms=1 -c cleanup.policy=compact,delete",
		"topic alter empty -p 2",
		"config set log.retention.ms=14d", "config set log.retention.ms=1d log.retention.bytes=1GB",
		"config unset log.retention.ms log.retention.bytes", "config set message.max.bytes=10MB",
		"topic purge empty", "topic trim orders --before @7d", "topic delete unused",
		"group reset billing --to earliest", "group reset reports --create --to latest --topic orders",
		"acl allow carol read --topic orders", "topic delete nothing --if-exists",
		"apply -f " + pruning + " --prune",
	} {
		require.NotRegexp(t, `Continue\?|requires|warning|\nstatus `, s.runOnTerminal("", strings.Fields(line)...),
			line)
	}
	again := s.writeFile(s.runLine("export"))
	require.Equal(t, "No changes.\n", s.runOnTerminal("", "apply", "-f", again))
}
