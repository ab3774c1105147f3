//go:build kafka

package mixed

import (
	"context"
	"fmt"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// belongings are what a cluster has beside its load, and has to keep when it moves: a user, a rule, a quota, settings, and a compacted topic.
type belongings struct {
	*migration
	described []string
	last      map[string]string // the values of the compacted topic; deleted keys are missing
	written   int
}

const compactedTopic = "last"

// descriptions are the tools' commands that show them, and something that each has to say.
var descriptions = []struct {
	args []string
	says string
}{
	{[]string{"kafka-configs", "--describe", "--entity-type", "users", "--entity-name", "alice"}, `(?s)producer_byte_rate=1234567.*SCRAM-SHA-512`},
	{[]string{"kafka-configs", "--describe", "--entity-type", "brokers", "--entity-default"}, `message.max.bytes=2000000`},
	{[]string{"kafka-configs", "--describe", "--entity-type", "topics", "--entity-name", compactedTopic}, `cleanup.policy=compact`},
	{[]string{"kafka-acls", "--list"}, `User:alice`},
}

func (m *migration) furnish() *belongings {
	for _, args := range [][]string{
		{"kafka-configs", "--alter", "--entity-type", "users", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[password=secret]"},
		{"kafka-configs", "--alter", "--entity-type", "users", "--entity-name", "alice", "--add-config", "producer_byte_rate=1234567"},
		{"kafka-configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "message.max.bytes=2000000"},
		{"kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", compactedTopic},
		{
			"kafka-topics", "--create", "--topic", compactedTopic, "--partitions", "1", "--replication-factor", "3",
			"--config", "cleanup.policy=compact", "--config", "segment.ms=1000", "--config", "min.cleanable.dirty.ratio=0.01",
		},
	} {
		m.minikafka(append(args, "--bootstrap-server", m.bootstrap)...)
	}
	return &belongings{migration: m, last: map[string]string{}}
}

// write changes and deletes some keys. Each call leaves one key that no later one touches.
func (b *belongings) write() {
	var records []*kgo.Record
	for i := range 30 {
		b.written++
		r := kgo.KeyStringRecord(fmt.Sprint("k", b.written%41), fmt.Sprint(b.written))
		if i == 0 {
			r.Key = fmt.Appendf(nil, "once-%d", b.written)
		}
		if b.last[string(r.Key)] = string(r.Value); i%7 == 6 {
			r.Value = nil
			delete(b.last, string(r.Key))
		}
		records = append(records, r)
	}
	client := b.client(kgo.SeedBrokers(b.bootstrap), kgo.DefaultProduceTopic(compactedTopic))
	defer client.Close()
	require.NoError(b.t, client.ProduceSync(b.t.Context(), records...).FirstErr())
}

// check compares with what the first check saw.
func (b *belongings) check() {
	for i, d := range descriptions {
		out := b.minikafka(append(d.args, "--bootstrap-server", b.bootstrap)...)
		require.Regexp(b.t, d.says, out)
		if i == len(b.described) {
			b.described = append(b.described, out)
		}
		require.Equal(b.t, b.described[i], out, d.args)
	}
	b.requireGuarded()
	has, records := b.read()
	require.Equal(b.t, b.last, has)
	b.t.Logf("the compacted topic has %d of %d records, and the last value of each key", records, b.written)
}

func (b *belongings) read() (last map[string]string, records int) {
	client := b.client(kgo.SeedBrokers(b.bootstrap), kgo.ConsumeTopics(compactedTopic))
	defer client.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), patience)
	defer cancel()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, compactedTopic)
	require.NoError(b.t, err)
	require.NoError(b.t, ends.Error())
	require.EqualValues(b.t, b.written, ends[compactedTopic][0].Offset)
	last = map[string]string{}
	for next := 0; next < b.written; {
		fetches := client.PollFetches(ctx)
		require.NoError(b.t, ctx.Err(), "read up to %d of %d", next, b.written)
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
