package kafkatools

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/brokertest"
	"minikafka/cli"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/testutil/testtier"
)

// toolRunner runs tools against a test broker. "$B" in the arguments expands to --bootstrap-server
// and the broker's address.
type toolRunner struct {
	*testing.T
	broker string
}

func startBroker(t *testing.T) toolRunner {
	t.Helper()
	return toolRunner{t, brokertest.Start(t, "offsets.topic.num.partitions=3").Addr}
}

// mustRun runs a tool with the given stdin and arguments, requires success and returns its stdout.
func (s toolRunner) mustRun(tool *cobra.Command, input, args string) string {
	s.Helper()
	out, err := s.execute(tool, input, args)
	require.NoError(s, err, out)
	return out
}

func (s toolRunner) execute(tool *cobra.Command, input, args string) (string, error) {
	s.Helper()
	var out bytes.Buffer
	tool.SetIn(strings.NewReader(input))
	tool.SetOut(&out)
	tool.SetErr(&bytes.Buffer{})
	tool.SetArgs(strings.Fields(strings.ReplaceAll(args, "$B", "--bootstrap-server "+s.broker)))
	tool.SilenceErrors, tool.SilenceUsage = true, true
	err := tool.ExecuteContext(s.Context())
	return out.String(), err
}

func TestTopicsToolCreatesDescribesAndDeletesTopics(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	require.Equal(t, "Created topic t1.\n",
		s.mustRun(Topics(), "", "$B --create --topic t1 --partitions 2 --config retention.ms=5000"))
	out, err := s.execute(Topics(), "", "$B --create --topic t1")
	require.Error(t, err)
	require.Equal(t, "Error while executing topic command : Topic 't1' already exists.\n", out)
	require.Empty(t, s.mustRun(Topics(), "", "$B --create --topic t1 --if-not-exists"))
	require.Empty(t, s.mustRun(Topics(), "", "$B --alter --topic t1 --partitions 3"))
	described := regexp.MustCompile(`TopicId: \S+`).ReplaceAllString(
		s.mustRun(Topics(), "", "$B -describe -topic=t1"), "TopicId: x",
	)
	require.Contains(t, described, "Topic: t1\tTopicId: x\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: ")
	require.Contains(t, described, "retention.ms=5000")
	require.Contains(t, described, "\tTopic: t1\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n")
	require.Empty(t, s.mustRun(Topics(), "", "$B --describe --under-replicated-partitions"))
	require.Empty(t, s.mustRun(Topics(), "", "$B --delete --topic t.*"))
}

func TestConsoleProducerSendsRecordsUpToDefaultRequestSize(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	s.mustRun(Topics(), "", "$B --create --topic t1")
	s.mustRun(ConsoleProducer(), strings.Repeat("x", 1_048_000)+"\n", "$B --topic t1")
	require.Equal(t, "t1:0:1\n", s.mustRun(GetOffsets(), "", "$B --topic t1"))
}

func TestConsoleProducerAndConsumerRoundTrip(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	s.mustRun(Topics(), "", "$B --create --topic t1")
	s.mustRun(ConsoleProducer(), "a:1|k1=one\nk2=\n",
		"$B --topic t1 --reader-property parse.key=true --reader-property key.separator== "+
			"--reader-property parse.headers=true --reader-property headers.delimiter=| --reader-property ignore.error=true --reader-property null.marker=")
	require.Equal(t, "one\nnull\n", s.mustRun(ConsoleConsumer(), "", "$B --topic t1 --from-beginning --max-messages 2"))
	require.Equal(t, "Partition:0;Offset:0;a:1;k1;one\nPartition:0;Offset:1;NO_HEADERS;k2;null\n",
		s.mustRun(ConsoleConsumer(), "",
			"$B --topic t1 --group g --from-beginning --max-messages 2 --formatter-property print.key=true --formatter-property print.offset=true "+
				"--formatter-property print.partition=true --formatter-property print.headers=true --formatter-property key.separator=;"))
	require.Equal(t, "t1:0:2\n", s.mustRun(GetOffsets(), "", "$B --topic-partitions t.:0-1"))
	require.Empty(t, s.mustRun(ConsoleConsumer(), "", "$B --topic t1 --partition 0 --offset 2 --timeout-ms 50"))
}

func TestUsageErrorsMatchKafka(t *testing.T) {
	s := toolRunner{t, "127.0.0.1:1"}
	for _, c := range []struct {
		tool        *cobra.Command
		words, want string
	}{
		{Topics(), "$B --lst", "lst is not a recognized option\n"},
		{Topics(), "$B --list --topic", "Option topic requires an argument\n"},
		{Topics(), "$B --create --topic t --partitions x", "Cannot parse argument 'x' of option partitions\n"},
		{Topics(), "$B --create", "Missing required argument \"[topic]\"\n"},
		{ConsoleConsumer(), "$B --topic t --offset 3", "The partition is required when offset is specified.\n"},
		{Cluster(), "", "usage: kafka-cluster "},
		{Cluster(), "cluster-id", "usage: cluster cluster-id\n"},
	} {
		_, err := s.execute(c.tool, "", c.words)
		require.Error(t, err, c.words)
		require.True(t, strings.HasPrefix(err.Error(), c.want), "%s: %v", c.words, err)
	}
}

// No group coordinator can exist: the offsets topic needs three replicas and there is one broker.
func TestConsoleConsumerExitsWithoutGroupCoordinator(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	b := brokertest.Start(t, "offsets.topic.replication.factor=3")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		tool := ConsoleConsumer()
		tool.SetOut(io.Discard)
		tool.SetErr(io.Discard)
		tool.SetArgs([]string{"--bootstrap-server", b.Addr, "--topic", "t", "--group", "g"})
		done <- tool.ExecuteContext(ctx)
	}()
	select {
	case err := <-done:
		require.NoError(t, err)
	case <-time.After(15 * time.Second):
		t.Fatal("the consumer did not exit after cancellation")
	}
}

func TestConsoleConsumerWaitsWhileProxyClosesConnections(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for range 10 {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 1024)) // Unread bytes would reset the connection.
			_ = conn.Close()
		}
	}()
	var stderr strings.Builder
	tool := ConsoleConsumer()
	tool.SetOut(io.Discard)
	tool.SetErr(&stderr)
	tool.SetArgs([]string{"--bootstrap-server", listener.Addr().String(), "--topic", "t"})
	require.NoError(t, tool.ExecuteContext(ctx))
	require.Error(t, ctx.Err(), "the consumer gave up: %s", &stderr)
}

func TestUnreachableBrokerErrorIncludesAddress(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("default.api.timeout.ms=200\n"), 0o600))
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = unresponsive.Close() }()
	addresses := map[string]string{"refused": "127.0.0.1:1", "no response": unresponsive.Addr().String()}
	for name, address := range addresses {
		t.Run(name, func(t *testing.T) {
			out, err := toolRunner{t, address}.execute(Topics(), "", "$B --list --command-config "+file)
			require.Error(t, err)
			require.Contains(t, out,
				"Error while executing topic command : Timed out waiting for a node assignment. Call: listTopics\n")
			require.Contains(t, out, address)
		})
	}
}

func TestFormatJavaFloat(t *testing.T) {
	for number, want := range map[float64]string{
		1:        "1.0",
		0.001:    "0.001",
		1e7:      "1.0E7",
		1.5e-9:   "1.5E-9",
		123456.5: "123456.5",
		0:        "0.0",
	} {
		require.Equal(t, want, humanize.JavaFloat(number, 64))
	}
}

func TestConsumerGroupsToolDescribesResetsAndDeletesGroups(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	s.mustRun(ConsoleProducer(), "a\nb\nc\n", "$B --topic t1")
	s.mustRun(ConsoleConsumer(), "", "$B --topic t1 --group g --from-beginning --max-messages 2")
	require.Equal(t, "g\n", s.mustRun(ConsumerGroups(), "", "$B --list"))
	described := s.mustRun(ConsumerGroups(), "", "$B --describe --group g")
	require.Regexp(t, `(?m)^g +t1 +0 +2 +3 +1 +- +- +-$`, described)
	require.Regexp(t, `(?m)^g +t1 +0 +0$`, s.mustRun(
		ConsumerGroups(), "", "$B --reset-offsets --group g --topic t1 --shift-by -7 --execute",
	))
	require.Equal(t, "t1,0,3\n\n", s.mustRun(
		ConsumerGroups(), "", "$B --reset-offsets --group g --all-topics --to-latest --dry-run --export",
	))
	require.Regexp(t, `(?m)^g +t1 +0 +0 +3 +3 `, s.mustRun(ConsumerGroups(), "", "$B --describe --group g"),
		"a dry run must not change the committed offset")
	require.Contains(t, s.mustRun(ConsumerGroups(), "", "$B --delete-offsets --group g --topic t1"), "Successful")
	require.Equal(t, "Deletion of requested consumer groups ('g') was successful.\n",
		s.mustRun(ConsumerGroups(), "", "$B --delete --group g"))
}

func TestConfigsToolAltersAndDescribesTopicConfigs(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	s.mustRun(Topics(), "", "$B --create --topic t1")
	require.Equal(t, "Completed updating config for topic t1.\n",
		s.mustRun(
			Configs(),
			"",
			"$B --entity-type topics --entity-name t1 --alter --add-config cleanup.policy=[compact,delete],retention.ms=7",
		))
	require.Contains(t, s.mustRun(Configs(), "", "$B --topic t1 --describe"),
		"  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:")
	s.mustRun(Configs(), "", "$B --topic t1 --alter --delete-config retention.ms,cleanup.policy")
	require.Equal(t, "Dynamic configs for topic t1 are:\n", s.mustRun(Configs(), "", "$B --topic t1 --describe"))
	_, err := s.execute(Configs(), "", "$B --topic t1 --alter --add-config retention.ms=x")
	require.ErrorContains(t, err, "Invalid value x for configuration retention.ms")
}

func TestDeleteRecordsLogDirsElectionAndQuorumTools(t *testing.T) {
	t.Parallel()
	s := startBroker(t)
	s.mustRun(ConsoleProducer(), "a\nb\nc\n", "$B --topic t1")
	file := filepath.Join(t.TempDir(), "partitions.json")
	require.NoError(t, os.WriteFile(
		file, []byte(`{"partitions":[{"topic":"t1","partition":0,"offset":2}],"version":1}`), 0o600,
	))
	require.Contains(t, s.mustRun(DeleteRecords(), "", "$B --offset-json-file "+file),
		"partition: t1-0\tlow_watermark: 2\n")
	require.Contains(t, s.mustRun(LogDirs(), "", "$B --describe --topic-list t1"),
		`"partitions":[{"partition":"t1-0","size":`)
	require.Equal(t, "Valid replica already elected for partitions t1-0\n",
		s.mustRun(LeaderElection(), "", "$B --election-type preferred --path-to-json-file "+file))
	require.Contains(t, s.mustRun(MetadataQuorum(), "", "$B describe --status"), "\nLeaderId:               1\n")
	require.Regexp(t, `(?m)^1 .*Leader\t$`, s.mustRun(MetadataQuorum(), "", "$B describe --replication"))
	require.Regexp(t, "^GROUP +TYPE +PROTOCOL +\n$", s.mustRun(Groups(), "", "$B --list"))
}

func TestReassignPartitionsToolExecutesVerifiesAndCancels(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartWithSingleController(t, 3)
	s := toolRunner{t, strings.Join(cluster.Addrs(), ",")}
	s.mustRun(Topics(), "", "$B --create --topic t --replica-assignment 1,1")
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "plan.json")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	proposed := s.mustRun(
		ReassignPartitions(),
		"",
		"$B --generate --broker-list 2,3 --topics-to-move-json-file "+file(`{"topics":[{"topic":"t"}]}`),
	)
	_, plan, _ := strings.Cut(proposed, "Proposed partition reassignment configuration\n")
	require.Regexp(t, `"partition":0,"replicas":\[[23]\],"log_dirs":\["any"\]\},\{.*"partition":1,"replicas":\[[23]\]`,
		plan)
	moves := file(plan)
	started := s.mustRun(ReassignPartitions(), "", "$B --execute --throttle 10000000 --reassignment-json-file "+moves)
	require.Regexp(t, `"topic":"t","partition":0,"replicas":\[1\],"log_dirs":\["(/|[A-Z]:\\)`, started)
	require.Contains(t, started, "Successfully started partition reassignments for t-0,t-1\n")
	require.Eventually(t, func() bool {
		return strings.Count(
			s.mustRun(ReassignPartitions(), "", "$B --verify --reassignment-json-file "+moves), "is completed.",
		) == 2
	}, 30*time.Second, 20*time.Millisecond)
	require.Contains(t, s.mustRun(ReassignPartitions(), "", "$B --list"), "No partition reassignments found.")
	require.NotContains(t, s.mustRun(Configs(), "", "$B --describe --entity-type topics"), "throttled",
		"--verify must clear the throttles after the reassignment")

	cluster.StopNode(3)
	s.mustRun(Topics(), "", "$B --create --topic u --replica-assignment 1")
	stuck := file(`{"partitions":[{"topic":"u","partition":0,"replicas":[2]}]}`)
	_, err := s.execute(
		ReassignPartitions(),
		"",
		"$B --execute --reassignment-json-file "+file(`{"partitions":[{"topic":"u","partition":0,"replicas":[3]}]}`),
	)
	require.Error(t, err, "reassignment to stopped broker 3 must fail")
	// Produce more data than fits in one fetch response.
	s.mustRun(ConsoleProducer(), strings.Repeat(strings.Repeat("x", 900_000)+"\n", 3), "$B --topic u")
	s.mustRun(ReassignPartitions(), "", "$B --execute --throttle 1 --reassignment-json-file "+stuck)
	_, err = s.execute(MigratePlan(cli.WithClient), "", "$B --broker-map 1:2 --topic u")
	require.ErrorContains(t, err, "u-0 is being reassigned (replicas 2,1)",
		"an empty plan would wrongly imply that broker 1 has no replicas")
	s.mustRun(ReassignPartitions(), "", "$B --cancel --reassignment-json-file "+stuck)
}

func TestLeaderElectionDryRunListsPartitionsWithoutLeader(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartWithSingleController(t, 2)
	s := toolRunner{t, cluster.Node(1).Addr}
	s.mustRun(Topics(), "", "$B --create --topic t --replica-assignment 1,2")
	cluster.StopNode(2)
	const dryRun = "$B --election-type unclean --dry-run "
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		out, _ := s.execute(LeaderElection(), "", dryRun+"--all-topic-partitions")
		require.Equal(c, "Would elect an online replica of t-1, and lose the records that it lacks\n"+
			"Dry run: no leader was changed.\n", out)
	}, time.Minute, 20*time.Millisecond)
	require.Equal(t, "Dry run: no leader was changed.\n",
		s.mustRun(LeaderElection(), "", dryRun+"--topic t --partition 0"))
	_, err := s.execute(LeaderElection(), "", dryRun+"--topic t --partition 2")
	require.EqualError(t, err, "unknown partitions: [t-2]")
}
