package kafkatools

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"minikafka/brokertest"
)

// shell runs tools against one broker.
type shell struct {
	*testing.T
	broker string
}

func start(t *testing.T) shell {
	t.Helper()
	return shell{t, brokertest.Start(t).Addr}
}

// run gives a tool its words and input, and wants it to succeed.
func (s shell) run(tool *cobra.Command, input, words string) string {
	s.Helper()
	out, err := s.try(tool, input, words)
	require.NoError(s, err, out)
	return out
}

func (s shell) try(tool *cobra.Command, input, words string) (string, error) {
	s.Helper()
	var out bytes.Buffer
	tool.SetIn(strings.NewReader(input))
	tool.SetOut(&out)
	tool.SetErr(&bytes.Buffer{})
	tool.SetArgs(strings.Fields(strings.ReplaceAll(words, "$B", "--bootstrap-server "+s.broker)))
	tool.SilenceErrors, tool.SilenceUsage = true, true
	err := tool.ExecuteContext(s.Context())
	return out.String(), err
}

func TestTopicsAreMadeShownAndDeleted(t *testing.T) {
	s := start(t)
	require.Equal(t, "Created topic t1.\n", s.run(Topics(), "", "$B --create --topic t1 --partitions 2 --config retention.ms=5000"))
	out, err := s.try(Topics(), "", "$B --create --topic t1")
	require.Error(t, err)
	require.Equal(t, "Error while executing topic command : Topic 't1' already exists.\n", out)
	require.Empty(t, s.run(Topics(), "", "$B --create --topic t1 --if-not-exists"))
	require.Empty(t, s.run(Topics(), "", "$B --alter --topic t1 --partitions 3"))
	described := regexp.MustCompile(`TopicId: \S+`).ReplaceAllString(s.run(Topics(), "", "$B -describe -topic=t1"), "TopicId: x")
	require.Contains(t, described, "Topic: t1\tTopicId: x\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: ")
	require.Contains(t, described, "retention.ms=5000")
	require.Contains(t, described, "\tTopic: t1\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n")
	require.Empty(t, s.run(Topics(), "", "$B --describe --under-replicated-partitions"))
	require.Empty(t, s.run(Topics(), "", "$B --delete --topic t.*"))
}

func TestRecordsGoInAndComeOut(t *testing.T) {
	s := start(t)
	s.run(Topics(), "", "$B --create --topic t1")
	s.run(ConsoleProducer(), "a:1|k1=one\nk2=\n", "$B --topic t1 --reader-property parse.key=true --reader-property key.separator== "+
		"--reader-property parse.headers=true --reader-property headers.delimiter=| --reader-property ignore.error=true --reader-property null.marker=")
	require.Equal(t, "one\nnull\n", s.run(ConsoleConsumer(), "", "$B --topic t1 --from-beginning --max-messages 2"))
	require.Equal(t, "Partition:0;Offset:0;a:1;k1;one\nPartition:0;Offset:1;NO_HEADERS;k2;null\n", s.run(ConsoleConsumer(), "",
		"$B --topic t1 --group g --from-beginning --max-messages 2 --formatter-property print.key=true --formatter-property print.offset=true "+
			"--formatter-property print.partition=true --formatter-property print.headers=true --formatter-property key.separator=;"))
	require.Equal(t, "t1:0:2\n", s.run(GetOffsets(), "", "$B --topic-partitions t.:0-1"))
	require.Empty(t, s.run(ConsoleConsumer(), "", "$B --topic t1 --partition 0 --offset 2 --timeout-ms 50"))
}

func TestWrongLinesAreRefusedAsByKafka(t *testing.T) {
	s := shell{t, "127.0.0.1:1"}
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
		_, err := s.try(c.tool, "", c.words)
		require.Error(t, err, c.words)
		require.True(t, strings.HasPrefix(err.Error(), c.want), "%s: %v", c.words, err)
	}
}

// The group's coordinator wants three brokers here, and there is one.
func TestConsumerEndsWhereNoGroupCanBe(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.replication.factor=3")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		tool := ConsoleConsumer()
		tool.SetOut(io.Discard)
		tool.SetErr(io.Discard)
		tool.SetArgs([]string{"--bootstrap-server", b.Addr, "--topic", "t", "--group", "g"})
		ended <- tool.ExecuteContext(ctx)
	}()
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(15 * time.Second):
		t.Fatal("SIGTERM does nothing")
	}
}

func TestUnreachableBrokerIsNamed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("default.api.timeout.ms=200\n"), 0o600))
	out, err := shell{t, "127.0.0.1:1"}.try(Topics(), "", "$B --list --command-config "+file)
	require.Error(t, err)
	require.Contains(t, out, "Error while executing topic command : Timed out waiting for a node assignment. Call: listTopics\n")
	require.Contains(t, out, "127.0.0.1:1")
}

func TestNumbersArePrintedAsByJava(t *testing.T) {
	for number, want := range map[float64]string{1: "1.0", 0.001: "0.001", 1e7: "1.0E7", 1.5e-9: "1.5E-9", 123456.5: "123456.5", 0: "0.0"} {
		require.Equal(t, want, javaFloat(number, 64))
	}
}

func TestGroupsAreShownMovedAndDeleted(t *testing.T) {
	s := start(t)
	s.run(ConsoleProducer(), "a\nb\nc\n", "$B --topic t1")
	s.run(ConsoleConsumer(), "", "$B --topic t1 --group g --from-beginning --max-messages 2")
	require.Equal(t, "g\n", s.run(ConsumerGroups(), "", "$B --list"))
	described := s.run(ConsumerGroups(), "", "$B --describe --group g")
	require.Regexp(t, `(?m)^g +t1 +0 +2 +3 +1 +- +- +-$`, described)
	require.Regexp(t, `(?m)^g +t1 +0 +0$`, s.run(ConsumerGroups(), "", "$B --reset-offsets --group g --topic t1 --shift-by -7 --execute"))
	require.Equal(t, "t1,0,3\n\n", s.run(ConsumerGroups(), "", "$B --reset-offsets --group g --all-topics --to-latest --dry-run --export"))
	require.Regexp(t, `(?m)^g +t1 +0 +0 +3 +3 `, s.run(ConsumerGroups(), "", "$B --describe --group g"), "the dry run changed it")
	require.Contains(t, s.run(ConsumerGroups(), "", "$B --delete-offsets --group g --topic t1"), "Successful")
	require.Equal(t, "Deletion of requested consumer groups ('g') was successful.\n", s.run(ConsumerGroups(), "", "$B --delete --group g"))
}

func TestConfigurationsAreSetShownAndRemoved(t *testing.T) {
	s := start(t)
	s.run(Topics(), "", "$B --create --topic t1")
	require.Equal(t, "Completed updating config for topic t1.\n",
		s.run(Configs(), "", "$B --entity-type topics --entity-name t1 --alter --add-config cleanup.policy=[compact,delete],retention.ms=7"))
	require.Contains(t, s.run(Configs(), "", "$B --topic t1 --describe"), "  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:")
	s.run(Configs(), "", "$B --topic t1 --alter --delete-config retention.ms,cleanup.policy")
	require.Equal(t, "Dynamic configs for topic t1 are:\n", s.run(Configs(), "", "$B --topic t1 --describe"))
	_, err := s.try(Configs(), "", "$B --topic t1 --alter --add-config retention.ms=x")
	require.ErrorContains(t, err, "Invalid value x for configuration retention.ms")
}

func TestOperatorsSeeAndClearTheDisk(t *testing.T) {
	s := start(t)
	s.run(ConsoleProducer(), "a\nb\nc\n", "$B --topic t1")
	file := filepath.Join(t.TempDir(), "partitions.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"partitions":[{"topic":"t1","partition":0,"offset":2}],"version":1}`), 0o600))
	require.Contains(t, s.run(DeleteRecords(), "", "$B --offset-json-file "+file), "partition: t1-0\tlow_watermark: 2\n")
	require.Contains(t, s.run(LogDirs(), "", "$B --describe --topic-list t1"), `"partitions":[{"partition":"t1-0","size":`)
	require.Equal(t, "Valid replica already elected for partitions t1-0\n", s.run(LeaderElection(), "", "$B --election-type preferred --path-to-json-file "+file))
	require.Contains(t, s.run(MetadataQuorum(), "", "$B describe --status"), "\nLeaderId:               1\n")
	require.Regexp(t, `(?m)^1 .*Leader\t$`, s.run(MetadataQuorum(), "", "$B describe --replication"))
	require.Regexp(t, "^GROUP +TYPE +PROTOCOL +\n$", s.run(Groups(), "", "$B --list"))
}

func TestPartitionsMoveBetweenBrokers(t *testing.T) {
	cluster := brokertest.Nodes(t, 3)
	s := shell{t, strings.Join(cluster.Addrs(), ",")}
	s.run(Topics(), "", "$B --create --topic t --replica-assignment 1,1")
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "plan.json")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	proposed := s.run(ReassignPartitions(), "", "$B --generate --broker-list 2,3 --topics-to-move-json-file "+file(`{"topics":[{"topic":"t"}]}`))
	_, plan, _ := strings.Cut(proposed, "Proposed partition reassignment configuration\n")
	require.Regexp(t, `"partition":0,"replicas":\[[23]\],"log_dirs":\["any"\]\},\{.*"partition":1,"replicas":\[[23]\]`, plan)
	moves := file(plan)
	started := s.run(ReassignPartitions(), "", "$B --execute --throttle 10000000 --reassignment-json-file "+moves)
	require.Contains(t, started, `"topic":"t","partition":0,"replicas":[1],"log_dirs":["/`)
	require.Contains(t, started, "Successfully started partition reassignments for t-0,t-1\n")
	require.Eventually(t, func() bool {
		return strings.Count(s.run(ReassignPartitions(), "", "$B --verify --reassignment-json-file "+moves), "is completed.") == 2
	}, 30*time.Second, 20*time.Millisecond)
	require.Contains(t, s.run(ReassignPartitions(), "", "$B --list"), "No partition reassignments found.")
	require.NotContains(t, s.run(Configs(), "", "$B --describe --entity-type topics"), "throttled", "the throttles went with the moves")

	cluster.StopNode(3)
	s.run(Topics(), "", "$B --create --topic u --replica-assignment 1")
	stuck := file(`{"partitions":[{"topic":"u","partition":0,"replicas":[2]}]}`)
	_, err := s.try(ReassignPartitions(), "", "$B --execute --reassignment-json-file "+file(`{"partitions":[{"topic":"u","partition":0,"replicas":[3]}]}`))
	require.Error(t, err, "broker 3 is away")
	s.run(ConsoleProducer(), strings.Repeat(strings.Repeat("x", 900_000)+"\n", 3), "$B --topic u") // more than one answer has
	s.run(ReassignPartitions(), "", "$B --execute --throttle 1 --reassignment-json-file "+stuck)
	_, err = s.try(MigratePlan(), "", "$B --move 1:2 --topic u")
	require.ErrorContains(t, err, "u-0 is moving, with the replicas 2,1", "an empty plan would say that broker 1 has nothing any more")
	s.run(ReassignPartitions(), "", "$B --cancel --reassignment-json-file "+stuck)
}
