package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testcluster"
)

func TestMirrorCommandsReportErrorsWithExitCodes(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	source.CreateTopic("orders", 1)
	c := startBrokerAndCLI(t)
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"create", "dr"}, `--from is required.*\nstatus 2`},
		{[]string{"create", "d.r", "--from", source.Addr}, `invalid mirror name.*\nstatus 2`},
		{[]string{"create", "dr", "--from", source.Addr, "--rate", "fast"}, `invalid --rate fast.*\nstatus 2`},
		{[]string{"create", "dr", "--from", source.Addr, "--topics", "("}, `invalid regular expression.*\nstatus 2`},
		{[]string{"create", "dr", "--from", source.Addr, "--prefix", "a b"}, `invalid prefix.*\nstatus 2`},
		{[]string{"create", "dr", "--from", source.Addr, "--topics", "orders,tax"}, `selects no topic.*\nstatus 4`},
		{[]string{"create", "dr", "--from", source.Addr, "--topics", "new.*", "--dry-run"},
			`no source topic is selected`},
		{[]string{"show", "dr"}, `mirror "dr" does not exist.*\nstatus 4`},
		{[]string{"create", "dr", "--from", source.Addr}, `orders +orders +1\n(.*\n)+Created mirror dr`},
		{[]string{"alter", "dr", "--rate", "50MB"}, `^Changed mirror dr`},
		{
			[]string{"show", "dr", "--max-rpo", "1m"},
			`Rate limit: +50.0 MB/s(.*\n)+.*initial copy: orders\nstatus 5`,
		},
		{[]string{"failover", "dr", "--topic", "order"}, `mirror dr has no topic "order".*\nstatus 4`},
		{[]string{"resync", "dr", "--topic", "orders"}, `set either --save DIR or --discard.*\nstatus 2`},
		{[]string{"delete", "dr"}, `still has read-only topics: orders.*\nstatus 1`},
		{[]string{"failover", "dr"}, `orders +0 +0 (.*\n)+Failed over 1 topic`},
		{[]string{"delete", "dr"}, `^Deleted mirror dr and kept 1 topic. A failback is no longer possible`},
		{[]string{"list", "-o", "json"}, `^\[\]\n$`},
	} {
		require.Regexp(t, step.want, c.run("", append([]string{"mirror"}, step.args...)...), step.args)
		if step.args[0] == "alter" {
			require.Regexp(t, `the topic is read-only.*\nstatus 1`, c.run("", "produce", "orders", "rejected"))
		}
	}
}

func TestMirrorNeedsSourceCredentialsAndNeverPrintsThem(t *testing.T) {
	t.Parallel()
	source := startBroker(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
		"sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="hunter2";`)
	c := startBrokerAndCLI(t)
	create := func(password string) string {
		file := filepath.Join(t.TempDir(), "source.properties")
		require.NoError(t, os.WriteFile(
			file,
			[]byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=mirror\nsasl.password="+
				password),
			0o600,
		))
		return c.run("", "mirror", "create", "dr", "--from", source.Addr, "--source-config", file)
	}
	require.Regexp(t, `authentication to the source .* failed with SASL_AUTHENTICATION_FAILED.*\nstatus 1`,
		create("wrong"))
	require.Contains(t, create("hunter2"), "Created mirror dr")
	require.NotContains(t, c.run("", "mirror", "show", "dr", "-o", "json"), "hunter2")
	require.Contains(t, c.run("", "mirror", "alter", "dr", "--from", "attacker:9092"),
		"a new address needs --source-config")
	require.Contains(t, c.run("", "mirror", "promote", "dr"), "set --source-config")
	require.Contains(t, c.runLine("mirror alter dr --exclude salaries"), "Changed mirror dr")
	require.Regexp(t, "without --source-config; this requires --allow-wider-access(?s:.*)status 1",
		c.runLine("mirror alter dr --exclude other"))
}

func TestFailoverFromRunningSourceKeepsUncopiedRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	source, s := newTestCLI(t, b.Addr), startBrokerAndCLI(t)
	source.prepare("produce copied a", "produce accepted a", "produce lost a")
	s.prepare("mirror create dr --from " + b.Addr)
	s.awaitOutput("mirror show dr", `(?s)(.* complete\n){3}`)
	s.prepare("mirror pause dr")
	source.prepare("produce accepted b", "produce lost b")

	// A dry run is repeated, because a loaded source may not respond in time.
	s.awaitOutput("mirror failover dr --dry-run", "up to 2 records of accepted, lost .*promote dr.*--allow-data-loss")
	s.awaitOutput("mirror failover dr --topic copied",
		"(?s)both clusters accept writes to copied.*Failed over 1 topic")
	source.prepare("produce copied b")
	s.prepare("mirror failover dr --topic accepted --allow-data-loss")
	require.NoError(t, b.StopNode())
	s.prepare("mirror failover dr")
}

func TestTopicCommandsMarkReadOnlyTopics(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	source.CreateTopic("orders", 1)
	c := startBrokerAndCLI(t)
	c.runLine("topic create local")
	require.Contains(t, c.runLine("mirror create dr --from "+source.Addr), "Created mirror dr")
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.Regexp(t, `\nlocal .* ok .*\norders .* ok, read-only \(mirroring\) .*\n$`, c.runLine("topic list"))
	}, time.Minute, 200*time.Millisecond)
	require.Regexp(t, `"mirrorState": ?"mirroring"`, c.runLine("topic list -o json"))
	require.Regexp(t, `orders is read-only.*\n.*mirror dr.*\n.*mirror show dr`, c.runLine("topic show orders"))
	require.NotContains(t, c.runLine("topic show local"), "read-only")

	require.Contains(t, c.runLine("mirror failover dr"), "Failed over 1 topic")
	require.NotContains(t, c.runLine("topic list")+c.runLine("topic show orders"), "read-only")
}

func TestMirrorShowReportsWhySyncTaskCannotStart(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	source.CreateTopic("orders", 1)
	c := startBrokerAndCLI(t, "offsets.topic.replication.factor=3")
	require.Contains(t, c.runLine("mirror create dr --from "+source.Addr), "Created mirror dr")
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.Regexp(t, `awaiting checkpoint\n\nError: .*cannot create topic`, c.runLine("mirror show dr"))
	}, time.Minute, 200*time.Millisecond)
}

func TestPromoteSaysHowToContinueWithFrozenSource(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	source.CreateTopic("orders", 1)
	c := startBrokerAndCLI(t)
	require.Contains(t, c.runLine("mirror create dr --from "+source.Addr), "Created mirror dr")
	require.Regexp(t, `stay frozen.* with --reverse`, c.runLine("mirror promote dr"))
	reversed := c.runLine("mirror promote dr --reverse")
	require.Contains(t, reversed, "The old source now mirrors this cluster")
	require.NotContains(t, reversed, "stay frozen")
}

func TestMirrorKeepsDenialsOfItsSource(t *testing.T) {
	t.Parallel()
	_, source := startClusterThatDeniesSalaries(t)
	create := "mirror create dr --from " + source.Addr
	const refusal = ".*requires --allow-wider-access\n(?s:.*)status 1"

	open := startBrokerAndCLI(t)
	require.Regexp(t, "open to everyone"+refusal, open.runLine(create))
	require.NotContains(t, open.runLine("topic list")+open.runLine("mirror list"), "salaries")
	require.Regexp(t, "^TOPIC(?s:.*)requires --allow-wider-access\n", open.runLine(create+" --dry-run"))
	require.Contains(t, open.runOnTerminal("y\n", strings.Fields(create)...), "Created mirror dr")
	require.Regexp(t, "notice: .*open to everyone", open.runLine("mirror verify dr"))

	secured := startBrokerAndCLI(t, standardAuthorizer, "super.users=User:ANONYMOUS")
	require.NotContains(t, secured.runLine(create+" --dry-run"), "wider", "nobody may read the copies")
	secured.runLine("acl allow bob read --topic *")
	require.Regexp(t, "salaries.*User:bob"+refusal, secured.runLine(create))
	require.Contains(t, secured.runLine(create+" --exclude salaries"), "Created mirror dr")
	require.Regexp(t, "salaries.*User:bob"+refusal, secured.runLine("mirror alter dr --exclude other"))
	require.Contains(t, secured.runLine("mirror alter dr --exclude other --acls"), "Changed mirror dr")
}

func TestInterruptedMirrorCommandSaysHowToContinue(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	source.CreateTopic("orders", 1)
	b := startBroker(t)
	s := newTestCLI(t, b.Addr)
	require.Contains(t, s.runLine("mirror create dr --from "+source.Addr), "Created mirror dr")
	source.InjectFault(testcluster.Fault{API: "ListOffsets", Error: "LEADER_NOT_AVAILABLE"})
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	root := s.newRootCommand()
	root.SetContext(ctx)
	root.SetOut(io.Discard)
	root.SetErr(interruptingWriter(interrupt))
	require.Regexp(t, "^interrupted(?s:.*)run the same command again",
		Execute(root, []string{"mirror", "promote", "dr"}))
}

// interruptingWriter cancels a command at its first line of progress.
type interruptingWriter context.CancelFunc

func (w interruptingWriter) Write(p []byte) (int, error) {
	w()
	return len(p), nil
}

func TestMirrorKeepsClosedTopicFromClusterThatAllowsEveryone(t *testing.T) {
	t.Parallel()
	start := func(allowsEveryone string) testCLI {
		return startBrokerAndCLI(t, standardAuthorizer, "super.users=User:ANONYMOUS",
			"allow.everyone.if.no.acl.found="+allowsEveryone)
	}
	closed, open, s := start("false"), start("true"), start("true")
	closed.prepare("topic create salaries")
	open.prepare("topic create orders")
	require.Regexp(t, "salaries.*open to everyone(?s:.*)status 1", s.runLine("mirror create hr --from "+closed.broker))
	s.prepare("mirror create shop --from " + open.broker)
}

func TestFailoverKeepsExpiredRecordsOfDeletedSource(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "log.initial.task.delay.ms=3600000")
	source, s := newTestCLI(t, b.Addr), startBrokerAndCLI(t)
	for topic, retention := range map[string]string{"expired": "1", "followed": "1", "recent": "3600000"} {
		b.CreateTopic(topic, 1, "retention.ms="+retention)
		b.Seed(topic, "tea")
	}
	require.Contains(t, s.runLine("mirror create dr --from "+b.Addr), "Created mirror dr")
	await := func(pattern string) {
		require.EventuallyWithT(t, func(t *assert.CollectT) { require.Regexp(t, pattern, s.runLine("mirror show dr")) },
			time.Minute, 50*time.Millisecond)
	}
	await(`(?s)(.* complete\n){3}`)
	require.NotContains(t, source.runLine("topic delete expired recent"), "status")
	await(`(?s)expired[^\n]*source_deleted.*recent[^\n]*source_deleted`)

	require.Regexp(t, "^retention deletes all records of topic expired.*--allow-data-loss\nNothing was changed\nstatus 1",
		s.runLine("mirror failover dr"))
	require.NotContains(t, s.runLine("topic alter expired -c retention.ms=-1"), "status")
	require.Contains(t, s.runLine("mirror failover dr"), "Failed over 3 topics")
	require.Equal(t, "tea\n", s.runLine("consume expired -o value"))

	declined := s.runOnTerminal("n\n", "mirror", "delete", "dr")
	require.Regexp(t, `(?s)failback of 3 topics.*Continue\? .*canceled`, declined)
	require.Contains(t, s.runOnTerminal("y\n", "mirror", "delete", "dr"), "Deleted mirror dr")
}
