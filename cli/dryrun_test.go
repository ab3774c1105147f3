package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startWithACLs returns CLIs for a super user and for alice, who may describe and read everything.
func startWithACLs(t *testing.T) (super testCLI, asAlice func(command string) string) {
	b := startBroker(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-256",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	super = newTestCLI(t, b.BoundAddress("PLAINTEXT").String())
	super.run("secret", "user", "create", "alice")
	super.run("", splitWords("acl allow alice describe describe-configs --topic * --group * --cluster")...)
	alice := newTestCLI(t, b.BoundAddress("SASL_PLAINTEXT").String())
	asAlice = func(command string) string {
		return alice.run("", splitWords("-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 "+
			"-X sasl.username=alice -X sasl.password=secret "+command)...)
	}
	require.Eventually(t, func() bool { return strings.Contains(asAlice("acl list"), "User:alice") },
		time.Minute, 20*time.Millisecond)
	return super, asAlice
}

// The dry runs of backups, mirrors, schemas, locks and the balancer are tested with those commands.
func TestDryRunChecksAndChangesNothing(t *testing.T) {
	t.Parallel()
	s, asAlice := startWithACLs(t)
	const stateFile = "version: 1\ntopics:\n  orders:\n    partitions: 5\n...\n"
	run := func(command string) string { return s.run(stateFile, splitWords(command)...) }
	for _, command := range []string{
		"topic create orders open", "topic create table -c cleanup.policy=compact", "produce orders a b",
		"consume orders --group billing", "quota set producer_byte_rate=1MB --user alice",
		"config set log.retention.ms=30d", "produce table a -k a",
	} {
		require.NotContains(t, run(command), "status", command)
	}
	beginTransaction(s, "payments", "open")
	state := func() string {
		return run("export") + run("topic show orders") + run("group list") + run("transaction list")
	}
	require.Eventually(t, func() bool { return strings.Contains(state(), "log.retention.ms") },
		time.Minute, 20*time.Millisecond)
	before := state()
	for command, want := range map[string]string{
		"topic delete orders":                         `^Would delete topic orders: up to 2 records .* in 1 partition.\n$`,
		"topic delete orders -o json":                 `^\[\n  "orders"\n\]\nWould delete topic orders`,
		"topic purge orders":                          `^Would purge topic orders: up to 2 records .*\n$`,
		"topic trim orders --before 1":                `orders +0 +0 +1\nDry run`,
		"topic alter orders -p 3":                     `^Would grow topic orders to 3 partitions.*\n$`,
		"topic alter orders -c retention.ms=1s":       `^Would change retention.ms .*\n.* deletes up to 2 records`,
		"group delete billing":                        `^Would delete group billing and its 1 offset.\n$`,
		"group delete-offsets billing --topic orders": `orders +0 +2 +none\nDry run`,
		"group reset billing --to earliest":           `orders +0 +2 +0\nDry run`,
		"acl delete alice describe --cluster":         `^Would delete 1 ACL:\n.*\nUser:alice .* cluster.*\n$`,
		"user delete alice":                           `^Would delete the SCRAM credentials of user alice.\nWould delete the ACL `,
		"quota unset producer_byte_rate --user alice": `^Would unset producer_byte_rate for user=alice.\n$`,
		"config set log.retention.ms=1s":              `^Would change log.retention.ms.\n.* requires --allow-data-loss`,
		"config unset log.retention.ms":               `^Would unset log.retention.ms.\n$`,
		"transaction abort payments":                  `open +0\n\nDry run`,
		"apply -f -":                                  `orders.*\nDry run: nothing was changed.\n$`,
	} {
		require.Regexp(t, want, run(command+" --dry-run"), command)
	}
	// A dry run fails as the real run does.
	for _, command := range []string{
		"topic delete nothing", "topic delete __consumer_offsets", "topic purge nothing", "topic purge table",
		"topic trim table --before 1", "topic alter orders -p 1", "topic alter orders -c retention.ms=never",
		"group delete nothing", "acl delete bob --topic orders", "user delete bob",
		"quota set producer_byte_rate=-1 --user alice", "config set log.retention.ms=never",
		"transaction abort nothing",
		"transaction abort-hanging open -p 0 --start-offset 0",
	} {
		dryRun := run(command + " --dry-run")
		require.Regexp(t, `status \d\n$`, dryRun, command)
		require.Equal(t, run(command), dryRun, command)
	}
	for _, command := range []string{
		"topic delete orders", "topic purge orders", "topic alter orders -p 3", "group delete billing",
		"acl delete alice --cluster", "user delete alice", "config unset log.retention.ms",
	} {
		require.Contains(t, asAlice(command+" --dry-run"), "minikafka acl allow", command)
	}
	require.Equal(t, before, state())
	require.Contains(t, run("topic purge table"), "cleanup.policy is only compact")
}

func TestDryRunOfPatternDeletionChecksACLs(t *testing.T) {
	t.Parallel()
	s, asAlice := startWithACLs(t)
	s.prepare("produce own a", "produce other a", "consume own --group own", "consume own --group other",
		"acl allow alice delete --topic own --group own")
	require.Eventually(t, func() bool { return strings.Contains(asAlice("acl list"), "delete") },
		time.Minute, 20*time.Millisecond)
	for _, kind := range []string{"topic", "group"} {
		require.Contains(t, asAlice(kind+" delete --regex ow. --dry-run"), "Would delete 1 "+kind)
		require.Regexp(t, `(?s)^cannot delete `+kind+` other: \w+_AUTHORIZATION_FAILED.*status 1\n$`,
			asAlice(kind+" delete --regex o.* --dry-run"))
		require.Regexp(t, `\nother .*\nown `, s.runLine(kind+" list"))
	}
}
