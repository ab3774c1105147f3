package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func startServerAndCLI(t *testing.T, properties ...string) testCLI {
	t.Helper()
	server := starter()
	server.IsServer = true
	return newTestCLI(t, server.Start(t, properties...).Addr)
}

// connect returns a client of the broker.
func (t testCLI) connect(options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(t.broker))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// commitStart gives a group without members an offset in a topic.
func (t testCLI) commitStart(group, topic string) {
	t.Helper()
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, 0, -1)
	require.NoError(t, kadm.NewClient(t.connect()).CommitAllOffsets(t.Context(), group, offsets))
}

func TestGenerateAsksBeforeItFeedsServerConsumers(t *testing.T) {
	t.Parallel()
	s := startServerAndCLI(t)
	s.prepare("topic create stopped shared used unread", "produce used real")
	s.commitStart("billing", "stopped")
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest() // franz-go's consumer does not join for a missing topic.
	join.Group, join.MemberID, join.RebalanceTimeoutMillis = "early", "member", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"awaited"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	joined, err := join.RequestWith(t.Context(), s.connect())
	require.NoError(t, err)
	require.Zero(t, joined.ErrorCode)
	s.connect(kgo.ShareGroup("workers"), kgo.ConsumeTopics("shared"))
	s.awaitOutput("group show -o json workers", `"memberCount": ?1`)

	for topic, reason := range map[string]string{
		"stopped": "group billing consumes", "shared": "group workers consumes", "awaited": "group early consumes",
		"used": "topic used has records",
	} {
		require.Regexp(t, `^`+reason+`.* made-up records; this requires --yes\nNothing was changed\nstatus 1`,
			s.runLine("produce "+topic+` --generate {"id":1}`))
	}
	require.Regexp(t, `^group billing .* random letters; this requires --yes`, s.runLine("perf produce stopped -n 1"))
	require.Contains(t, s.runOnTerminal("n\n", "produce", "stopped", "--generate"), "canceled")
	require.Empty(t, s.runLine("consume stopped"))

	require.Contains(t, s.runOnTerminal("y\n", "produce", "stopped", "--generate", "-n", "1"), "1 record written")
	for _, arguments := range []string{"stopped --yes", "stopped --allow-data-loss", "unread", "new"} {
		require.NotContains(t, s.runLine("produce "+arguments+` --generate -n 1 {"id":1}`), "status")
	}
	require.Equal(t, "0,1,2,", s.runLine("consume stopped -f %o,"))
}

func TestGenerateAsksIfGroupsAreHidden(t *testing.T) {
	t.Parallel()
	s := startServerAndCLI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	s.prepare("topic create orders")
	builder := kadm.NewACLs().Clusters().Allow("User:other").Operations(kadm.OpDescribe).
		ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := kadm.NewClient(s.connect()).CreateACLs(t.Context(), builder)
	require.NoError(t, err)
	s.awaitOutput("acl list", "status")

	require.Regexp(t, `^the consumers of topic orders are unknown \(.*Describe ACL on the cluster\).*--yes`,
		s.runLine(`produce orders --generate {"id":1}`))
	require.Empty(t, s.runLine(`produce orders --generate {"id":1} --yes`))
}

func TestGenerateAsksOnDevelopmentBrokerOnlyBeforeItReplacesKeys(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders", "topic create prices -p 3 -c cleanup.policy=compact")
	s.commitStart("billing", "orders")
	generate := func(arguments string) string { return s.runLine("produce " + arguments + ` --generate {"id":1}`) }
	for range 2 {
		require.Empty(t, generate("orders --key-field id"))
	}

	require.Empty(t, s.run("2:\n3:real\n4:real\n1:real\n1:\nother:real\n", "produce", "prices", "-K", ":", "-Z",
		"--partitioner", "murmur2"))
	for arguments, count := range map[string]string{"--key-field id --yes": "2 keys", "--key other": "1 key"} {
		require.Regexp(t, `^.* values of `+count+` in compacted topic prices; this requires --allow-data-loss\n`,
			generate("prices "+arguments))
	}
	require.Empty(t, generate("prices --key-field id -n 2"), "these keys are deleted")
	require.Empty(t, generate("prices --key new"))
	require.Equal(t, "real", s.runLine("consume prices --key 3 -f %s"))
	require.Empty(t, generate("prices --key-field id --allow-data-loss"))
}

func TestProduceUsesMessageThatTopicHolds(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.run(`syntax = "proto3"; message First { string a = 1; } message Second { string b = 1; }
		message Third { string c = 1; }`, "schema", "register", "t-value", "-")
	s.prepare("topic create new t")
	require.Empty(t, s.runLine(`produce new --schema t-value {"a":"first"}`))
	require.Empty(t, s.runLine(`produce t --schema t-value --message Second {"b":"named"}`))
	require.Empty(t, s.runLine(`produce t --schema t-value {"b":"found"}`))
	require.Empty(t, s.runLine("produce t --generate -n 1"))
	require.Regexp(t, `^({"b":"\w+"}\n){3}$`, s.runLine("consume t --decode -o value"))

	require.Empty(t, s.runLine(`produce t --schema t-value --message Third {"c":"other"}`))
	require.Regexp(t, `^missing --message: topic t has several messages; select one of Second, Third\n`,
		s.runLine("produce t --generate"))

	// The consumers of a topic that has the first message expect it too.
	require.Empty(t, s.runLine(`produce t --schema t-value --message First {"a":"named"}`))
	require.Empty(t, s.runLine(`produce t --schema t-value {"a":"default"}`))
}
