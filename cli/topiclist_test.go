package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

func (t testCLI) listTopics(args ...string) map[string]listedTopic {
	t.Helper()
	var listed []listedTopic
	text := t.run("", append([]string{"topic", "list", "-o", "json"}, args...)...)
	require.NoError(t, json.NewDecoder(strings.NewReader(text)).Decode(&listed), text)
	byName := map[string]listedTopic{}
	for _, topic := range listed {
		byName[topic.Name] = topic
	}
	return byName
}

func TestTopicListNeverShowsUnknownLastWriteAsIdle(t *testing.T) {
	t.Parallel()
	oldVersions := eventHubsVersions()
	oldVersions[kmsg.DeleteRecords] = 1
	for name, versions := range map[string]map[kmsg.Key]int16{"current": nil, "before KIP-734": oldVersions} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := startGateway(t, versions)
			g.run("", "topic", "create", "new", "old", "active", "future", "emptied", "partly", "-p", "2",
				"-c", "retention.ms=-1", "-c", "message.timestamp.after.max.ms=9223372036854775807")
			now := time.Now().Truncate(time.Second).UTC()
			old := now.AddDate(0, 0, -40)
			write := func(topic, partition string, times ...time.Time) {
				var input strings.Builder
				for _, at := range times {
					fmt.Fprintf(&input, `{"value":"v","timestamp":%d}`+"\n", at.UnixMilli())
				}
				out := g.run(input.String(), "produce", topic, "--json", "-p", partition, "--allow-data-loss")
				require.Empty(t, out)
			}
			write("old", "0", old.Add(-time.Hour), old, old.Add(-2*time.Hour))
			write("active", "0", old)
			write("active", "1", old, now, old)
			write("future", "0", old, now.AddDate(50, 0, 0))
			write("emptied", "0", now)
			write("partly", "0", old)
			write("partly", "1", now)
			g.run("", "topic", "purge", "emptied")
			g.run("", "topic", "trim", "partly", "-p", "1", "--before", "latest")

			got := map[string]string{}
			for name, topic := range g.listTopics() {
				got[name] = formatLastWrite(topic.LastWrite)
			}
			require.Equal(t, map[string]string{
				"new": "never", "old": old.Format(time.RFC3339), "active": now.Format(time.RFC3339), "future": "?",
				"emptied": "?", "partly": ">=" + old.Format(time.RFC3339),
			}, got)
			idle := g.run("", "topic", "list", "--idle", "30d")
			require.Regexp(t, `^TOPIC .*\nnew .*\nold .*\nnote: `, idle)
			require.Contains(t, idle, "the last write is unknown: emptied, future, partly;")
			require.Len(t, g.listTopics("--idle", "41d"), 1)
			require.Contains(t, g.run("", "topic", "list", "--idle", "0"), "status 2")
		})
	}
}

func TestTopicListShowsGroupsWithAndWithoutMembers(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "group.initial.rebalance.delay.ms=0")
	s := newTestCLI(t, b.Addr)
	s.run("", "topic", "create", "orders", "unread")
	s.run("", "produce", "orders", "tea")
	s.run("", "group", "reset", "audit", "--create", "--topic", "orders", "--to", "earliest")
	s.run("", "consume", "orders", "--share-group", "workers", "--offset", "earliest", "-n", "1")
	consumer := b.NewClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	require.Equal(t, 1, consumer.PollFetches(t.Context()).NumRecords())

	topics := s.listTopics()
	require.Regexp(t, `^billing, .*audit \(no members\)`, topics["orders"].formatGroups())
	require.Contains(t, topics["orders"].formatGroups(), "workers")
	require.Equal(t, "none", topics["unread"].formatGroups())

	refusal := s.run("", "group", "delete", "--regex", "audit|bill.*")
	require.Equal(t, "note: skipped billing: a group with members cannot be deleted\n"+
		"deleting group audit deletes its offsets in orders\n"+
		"A deletion by pattern requires --yes. Nothing was changed\nstatus 1\n", refusal)
	require.Contains(t, s.run("", "group", "delete", "a.*"), "status 4")
	require.Equal(t, "Deleted group audit.\n", s.run("", "group", "delete", "--regex", "a.*", "--yes"))
	require.NotContains(t, s.run("", "group", "list"), "audit")
}

func TestTopicListDoesNotShowHiddenGroupsAsNone(t *testing.T) {
	t.Parallel()
	old := eventHubsVersions()
	old[kmsg.DescribeACLs] = 1
	for name, versions := range map[string]map[kmsg.Key]int16{"current": nil, "without DescribeCluster": old} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := startGateway(t, versions, "allow.everyone.if.no.acl.found=true",
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
			g.run("", "topic", "create", "orders")
			g.run("", "produce", "orders", "tea")
			require.Equal(t, "none", g.listTopics()["orders"].formatGroups())

			client, err := kgo.NewClient(kgo.SeedBrokers(g.backend))
			require.NoError(t, err)
			defer client.Close()
			errs, err := kclient.CreateACLs(t.Context(), client.SeedBrokers()[0], kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceTypeCluster, ResourceName: clusterResource,
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:ANONYMOUS", Host: "*",
				Operation: kmsg.ACLOperationDescribe, PermissionType: kmsg.ACLPermissionTypeDeny,
			})
			require.NoError(t, cmp.Or(err, errors.Join(errs...)))
			g.awaitOutput("topic list", `(?m)^orders .* ok +\d\S+Z +\?$`)
			require.NotContains(t, g.run("", "topic", "list"), "status")
		})
	}
}

func TestPatternDeletionCoversOnlyTopicsThatWereShown(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create test-1 test-2")
	answer := &lateAnswer{meanwhile: func() { s.prepare("topic delete test-1", "topic create test-3") }}
	out := s.runWithAnswers(answer, "topic", "delete", "--regex", "test-.*", "--if-exists")
	require.Contains(t, out, "Deleted topic test-2.\n")
	require.NotContains(t, out, "status")
	require.Equal(t, []string{"test-3"}, slices.Collect(maps.Keys(s.listTopics())))
}

func TestPatternDeletionShowsMatchesAndSparesInternalTopics(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "a.b", "axb", "axbc", "_schemas", "_confluent-command")
	s.run("", "produce", "axb", "tea")
	s.run("", "group", "reset", "audit", "--create", "--topic", "axb", "--to", "earliest")

	require.Contains(t, s.run("", "topic", "delete", "ax.*"), "status 4")
	require.Contains(t, s.run("", "topic", "delete", "--regex", "a)|(b", "--yes"), "status 2")
	require.Contains(t, s.run("", "topic", "delete", "--regex", "ax", "--yes"), "status 4")
	require.Empty(t, s.run("", "topic", "delete", "--regex", "ax", "--if-exists"))
	require.Contains(t, s.run("", "topic", "delete", "--regex", "a.b"), "requires --yes")
	require.Contains(t, s.run("", "topic", "delete", "--regex", "a.b", "--dry-run"), "Would delete 2 topics.")
	require.Contains(t, s.runOnTerminal("n\n", "topic", "delete", "--regex", "a.b"),
		"  deleting topic a.b deletes no records\n  deleting topic axb deletes up to 1 record,")
	require.Len(t, s.listTopics("a"), 5)

	require.Contains(t, s.runOnTerminal("y\n", "topic", "delete", "--regex", "a.b"),
		"Deleted topic a.b.\nDeleted topic axb.\n")
	all := s.run("", "topic", "delete", "--regex", ".*", "--yes", "--force")
	require.Regexp(t, `^Deleted topic axbc.\nnote: skipped __consumer_offsets, .*_schemas: a pattern never `, all)
	require.Contains(t, all, "note: skipped _confluent-command: only a pattern that starts with _")
	require.Regexp(t, `^Deleted topic _confluent-command.\nnote: `,
		s.run("", "topic", "delete", "--regex", "_.*", "-y"))
	require.Contains(t, s.listTopics("--internal"), "__consumer_offsets")
}
