package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// runInBackground returns a function that waits for the result of a command.
func (t testCLI) runInBackground(line string) (wait func() string) {
	result := make(chan string, 1)
	go func() { result <- t.runLine(line) }()
	return func() string { return <-result }
}

func TestConsumeWithTimeoutWaitsForRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "group.initial.rebalance.delay.ms=0")
	counted := s.runInBackground("consume bills --key b -n 2 --timeout 5m -o value")
	first := s.runInBackground("consume bills --key c --timeout 5m -o value")
	for _, record := range []string{"a one", "b two", "b three", "c four"} {
		require.NotContains(t, s.runLine("produce bills -k "+record), "status")
	}
	require.Regexp(t, "^two\nthree\n(waiting for topic .*\n)?$", counted())
	require.Regexp(t, "^four\n(waiting for topic .*\n)?$", first())
	require.Equal(t, "two\nthree\n", s.runLine("consume bills --key b --timeout 5m -o value"))
	require.Equal(t, "one\n", s.runLine("consume bills --group g -n 1 --timeout 5m -o value"))
	require.Equal(t, "two\n", s.runLine("consume bills --group g -n 1 --timeout 5m -o value"))
}

func TestConsumeWithTimeoutFailsWithoutRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.NotContains(t, s.runLine("produce bills -k a one"), "status")
	const offsets = ".*\n  bills-0: log start offset 0, high watermark 1\nstatus 1\n$"
	for flags, want := range map[string]string{
		"bills -n 2":             "waiting for 2 records in bills: printed [01]" + offsets,
		"bills --key b":          "waiting for a record in bills: printed 0" + offsets,
		"bills --key b --follow": "waiting for a record in bills: printed 0" + offsets,
		"bills -n 2 --group g":   "waiting for 2 records in bills: printed [01]" + offsets,
		"bils":                   `printed 0\n  topic "bils" does not exist; did you mean bills\?\nstatus 1\n$`,
		"bills --until 1":        "^--until cannot be combined with --timeout.*\nstatus 2\n$",
		"bills --sort time":      "^--sort cannot be combined with --timeout.*\nstatus 2\n$",
	} {
		require.Regexp(t, want, s.runLine("consume --timeout 100ms "+flags), flags)
	}
	require.Regexp(t, "^invalid --timeout 0s.*\nstatus 2\n$", s.runLine("consume bills --timeout 0s"))
}

func TestGroupWaitIgnoresWhatConsumerCannotRead(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	const check = "group wait billing --timeout 0"
	require.Regexp(t, "^timed out .*: the group does not exist, and no .*\n.* group list\nstatus 1\n$",
		s.runLine(check))
	require.Contains(t, s.runLine(check+" --topic orders"), "topic orders does not exist")
	require.NotContains(t, s.runLine("produce orders tea coffee"), "status")
	waiting := s.runInBackground("group wait billing --timeout 5m")
	require.Contains(t, s.runLine(check+" --topic orders"), "orders-0: no committed offset, next record at offset 0")
	require.NotContains(t, s.runLine("consume orders --group billing -n 1"), "status")
	require.Contains(t, s.runLine(check), "the group is Empty with 0 members\n"+
		"  orders-0: committed offset 1, next record at offset 1, end offset 2, assigned to no member\n"+
		"For more, run: minikafka group show billing\n")
	require.NotContains(t, s.runLine("consume orders --group billing"), "status")
	require.Empty(t, waiting())

	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.TransactionalID("t"), kgo.DefaultProduceTopic("orders"))
	require.NoError(t, err)
	defer client.Close()
	produce := func() {
		require.NoError(t, client.BeginTransaction())
		require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("cake")).FirstErr())
	}
	produce()
	require.NoError(t, client.EndTransaction(t.Context(), kgo.TryAbort))
	produce()
	require.Empty(t, s.runLine(check), "one transaction is aborted, and the other is open")
	require.NoError(t, client.EndTransaction(t.Context(), kgo.TryCommit))
	require.Equal(t, "cake\n", s.runLine("consume orders --offset 2 -n 1 --timeout 5m -o value"))
	require.Contains(t, s.runLine(check), "committed offset 2, next record at offset 4")
}

func TestOnlyOwnCommandsListGroupsOfLocks(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	require.NotContains(t, s.runLine("produce orders tea"), "status")
	require.NotContains(t, s.runLine("consume orders --group billing"), "status")
	require.NotContains(t, s.runLine("group reset minikafka.lock.job --create --topic orders --to earliest"), "status")
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker))
	require.NoError(t, err)
	defer client.Close()
	listed, err := kadm.NewClient(client).ListGroups(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"billing"}, listed.Groups())
	require.Regexp(t, `\njob +`, s.runLine("lock list"))
	require.Contains(t, s.runLine("group show minikafka.lock.job"), "is Empty")
}
