package mixed

import (
	"context"
	"fmt"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// preservedState tracks state that must survive a migration: a SCRAM user, an ACL, a quota, dynamic
// configs and a compacted topic.
type preservedState struct {
	*migration
	described []string
	// Latest value per key of the compacted topic, without deleted keys.
	latestValues map[string]string
	written      int
}

const compactedTopic = "last"

// describeCommands lists the commands that print the preserved state, each with a pattern that its
// output must match.
var describeCommands = []struct {
	args        []string
	wantPattern string
}{
	{
		[]string{"kafka-configs", "--describe", "--entity-type", "users", "--entity-name", "alice"},
		`(?s)producer_byte_rate=1234567.*SCRAM-SHA-512`,
	},
	{
		[]string{"kafka-configs", "--describe", "--entity-type", "brokers", "--entity-default"},
		`message.max.bytes=2000000`,
	},
	{
		[]string{"kafka-configs", "--describe", "--entity-type", "topics", "--entity-name", compactedTopic},
		`cleanup.policy=compact`,
	},
	{[]string{"kafka-acls", "--list"}, `User:alice`},
}

func (m *migration) createPreservedState() *preservedState {
	for _, args := range [][]string{
		{
			"kafka-configs", "--alter", "--entity-type", "users", "--entity-name", "alice", "--add-config",
			"SCRAM-SHA-512=[password=secret]",
		},
		{
			"kafka-configs", "--alter", "--entity-type", "users", "--entity-name", "alice", "--add-config",
			"producer_byte_rate=1234567",
		},
		{
			"kafka-configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config",
			"message.max.bytes=2000000",
		},
		{"kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", compactedTopic},
		{
			"kafka-topics", "--create", "--topic", compactedTopic, "--partitions", "1", "--replication-factor", "3",
			"--config", "cleanup.policy=compact", "--config", "segment.ms=1000", "--config",
			"min.cleanable.dirty.ratio=0.01",
		},
	} {
		m.mustRunCLI(append(args, "--bootstrap-server", m.bootstrap)...)
	}
	return &preservedState{migration: m, latestValues: map[string]string{}}
}

// writeCompactedTopic updates and deletes keys. Each call also writes one key that is never
// overwritten.
func (b *preservedState) writeCompactedTopic() {
	var records []*kgo.Record
	for i := range 30 {
		b.written++
		r := kgo.KeyStringRecord(fmt.Sprint("k", b.written%41), fmt.Sprint(b.written))
		if i == 0 {
			r.Key = fmt.Appendf(nil, "once-%d", b.written)
		}
		if b.latestValues[string(r.Key)] = string(r.Value); i%7 == 6 {
			r.Value = nil
			delete(b.latestValues, string(r.Key))
		}
		records = append(records, r)
	}
	client := b.Client(kgo.SeedBrokers(b.bootstrap), kgo.DefaultProduceTopic(compactedTopic))
	defer client.Close()
	require.NoError(b.t, client.ProduceSync(b.t.Context(), records...).FirstErr())
}

// verify checks the compacted topic and access control, and that describeCommands print the same
// output as in the first call.
func (b *preservedState) verify() {
	for i, d := range describeCommands {
		out := b.mustRunCLI(append(d.args, "--bootstrap-server", b.bootstrap)...)
		require.Regexp(b.t, d.wantPattern, out)
		if i == len(b.described) {
			b.described = append(b.described, out)
		}
		require.Equal(b.t, b.described[i], out, d.args)
	}
	b.requireAccessControl()
	actual, records := b.readCompactedTopic()
	require.Equal(b.t, b.latestValues, actual)
	b.t.Logf("compacted topic retains %d of %d records, including the latest value of each key", records, b.written)
}

func (b *preservedState) readCompactedTopic() (last map[string]string, records int) {
	client := b.Client(kgo.SeedBrokers(b.bootstrap), kgo.ConsumeTopics(compactedTopic))
	defer client.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), waitTimeout)
	defer cancel()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, compactedTopic)
	require.NoError(b.t, err)
	require.NoError(b.t, ends.Error())
	require.EqualValues(b.t, b.written, ends[compactedTopic][0].Offset)
	last = map[string]string{}
	for next := 0; next < b.written; {
		fetches := client.PollFetches(ctx)
		require.NoError(b.t, ctx.Err(), "consumed to offset %d of %d", next, b.written)
		for r := range fetches.RecordsAll() {
			if last[string(r.Key)] = string(r.Value); r.Value == nil {
				delete(last, string(r.Key))
			}
			next = int(r.Offset) + 1
			records++
		}
	}
	return last, records
}
