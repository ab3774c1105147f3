package cli

import (
	"bytes"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testcluster"
)

// responseHook is a client hook that runs after each response is read, before the caller receives it.
type responseHook func(kmsg.Key)

func (h responseHook) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	h(kmsg.Key(key))
}

func TestConsumeFailsIfOffsetOfTimeIsUnavailable(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "produce", "orders", "first")
	var responses atomic.Int32
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.RequestRetries(0),
		kgo.WithHooks(responseHook(func(key kmsg.Key) {
			if key == kmsg.ListOffsets && responses.Add(1) == 2 { // Listing the bounds takes two requests.
				s.run("", "topic", "delete", "orders")
			}
		})))
	require.NoError(t, err)
	defer client.Close()
	c := newValueConsumer(t, client, io.Discard, "orders")
	c.from = "2001-01-01T00:00:00Z"
	_, err = c.initRanges()
	require.ErrorContains(t, err, `topic "orders" does not exist`)
}

func TestConsumeWaitsForLeader(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	b.Seed("orders", "first")
	var out strings.Builder
	c := newValueConsumer(t, b.NewClient(), &out, "orders")
	c.source.Topics["orders"].Partitions[0] = kadm.PartitionDetail{Topic: "orders", Leader: -1}
	ranges, err := c.initRanges()
	require.NoError(t, err)
	require.NoError(t, c.printRanges(ranges))
	require.Equal(t, "first\n", out.String())
}

func TestFollowPrintsFirstRecordsOfAwaitedTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	var out strings.Builder
	c := newValueConsumer(t, b.NewClient(), &out)
	c.names, c.from, c.follow, c.remaining = []string{"orders"}, "newest", true, 1
	c.stderr = writerFunc(func(string) { // It receives the notice that the topic does not exist yet.
		b.CreateTopic("orders", 1)
		b.Seed("orders", "first")
	})
	require.NoError(t, c.run())
	require.Equal(t, "first\n", out.String())
}

func TestConsumeRejectsSelectionThatWouldMislead(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "produce", "orders", `{"at":1769860800000}`)
	require.Regexp(t, `(?s)^--key is empty.*status 2`, s.run("", "consume", "orders", "--key", ""))
	require.Regexp(t, `(?s)^--until @\S+ is before --offset.*status 2`,
		s.runLine("consume orders --offset @15m --until @1h"))
	require.Regexp(t, `(?s)^failed to filter.*at is a number, but "2020-01-01" is not.*status 2`,
		s.runLine("consume orders --field at<2020-01-01"))
}

func TestConsumeFailsIfOpenTransactionWithholdsOtherRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "orders", "-p", "1")
	s.run("", "produce", "refunds", "refund")
	consume := func(flags ...string) string {
		return s.run("", append([]string{"consume", "orders", "refunds", "-o", "value"}, flags...)...)
	}
	const printed = "refund\nwarning: an open transaction blocks orders-0 at offset 0; to read past it, " +
		"use --isolation-level read_uncommitted\n"
	const incomplete = printed + "the output is incomplete: records follow an open transaction; " +
		"see minikafka transaction list --open\nstatus 3\n"
	beginTransaction(s, "first", "orders")
	second := beginTransaction(s, "second", "orders")
	require.Equal(t, printed, consume(), "no record is committed")

	require.NoError(t, second.EndTransaction(t.Context(), kgo.TryCommit))
	require.NoError(t, second.BeginTransaction())
	// This write succeeds only after the marker of the previous transaction.
	require.NoError(t, second.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	require.Equal(t, incomplete, consume())
	require.Equal(t, printed, consume("--until", "1"))
	require.Equal(t, printed, consume("-n", "1"))
	require.Equal(t, printed, consume("--group", "billing"))
	require.Equal(t, "refund\n", consume("--follow", "-n", "1"))
}

func TestRedirectedOutputWithSchemaHintsAtDecode(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.run(orderSchema, "schema", "register", "orders-value", "-")
	s.prepare(`produce orders --schema orders-value {"total":1} {"total":2}`, "produce plain text")
	s.write("binary", kgo.StringRecord("\x00\x00\x00\x00\x63data"))
	for line, want := range map[string]int{
		"orders": 1, "orders -o value": 1, "orders plain --search total": 1,
		"orders --decode": 0, "orders --decode=false": 0, "orders -f %o": 0, "orders -o csv": 0, "plain binary": 0,
	} {
		var out, stderr bytes.Buffer
		require.NoError(t, s.execute(t.Context(), "", &out, &stderr, strings.Fields("consume "+line)...))
		assert.Len(t, decodeHint.FindAllString(stderr.String(), -1), want, line)
		assert.NotContains(t, out.String(), "--decode", line)
	}
}

func TestBlockedOffsetIsLastStableOffset(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "orders", "-p", "1")
	producer := beginTransaction(s, "payments", "orders")
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr())
	assert.Contains(t, s.run("", "consume", "orders", "--offset", "-1"), "blocks orders-0 at offset 0;")

	require.NotContains(t, s.run("", "topic", "trim", "orders", "--before", "1"), "status")
	assert.Regexp(t, `(?s)blocked at offset 1, 2 behind.*transactional.id payments `, s.run("",
		"topic", "show", "orders"))
}

func TestFencingTokenCannotBeChangedAsOffset(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	for range 2 {
		require.Empty(t, s.run("", "lock", "run", "job", "--ttl", "5m", "--", "true"))
	}
	before := s.run("", "lock", "show", "job", "-o", "json")
	require.Regexp(t, `"token": [1-9]`, before)
	for _, line := range []string{
		"group reset minikafka.lock.job --to 0",
		"group reset minikafka.lock.job --shift-by -1",
		"group reset minikafka.lock.new --create --to latest --topic __minikafka_locks",
		"group delete-offsets minikafka.lock.job --topic __minikafka_locks",
		"consume __minikafka_locks --group minikafka.lock.job",
	} {
		assert.Regexp(t, `(?s)fencing token.*status`, s.run("", strings.Fields(line)...), line)
	}
	require.Equal(t, before, s.run("", "lock", "show", "job", "-o", "json"))
}

func TestFilterSkipsRecordsOfGroupOnlyWithConsent(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("tea\ncake\npen\n", "produce", "orders")
	for _, flags := range []string{
		"--group g --search cake", "--group g --follow --key k", "--group g -H trace", "--share-group w --field a",
	} {
		require.Regexp(t, `(?s)^group . would skip.*--allow-data-loss.*status 1`, s.runLine("consume orders "+flags))
	}
	require.Equal(t, "cake\n", s.runLine("consume orders -o value --search cake"))
	require.Equal(t, "tea\n", s.runLine("consume orders -o value --group g -n 1"))
	require.Equal(t, "cake\n", s.runLine("consume orders -o value --group g --search cake --allow-data-loss"))
	require.Empty(t, s.runLine("consume orders --group g"))
}

func TestCommitOfConsumeIsNoReset(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "minikafka.activity.enable=true")
	s.prepare("topic create orders -p 2", "produce orders tea -p 0")
	require.Equal(t, "tea\n", s.runLine("consume orders -g billing -o value"))
	require.Empty(t, s.runLine("consume orders -g billing -o value"))
	require.NotContains(t, s.runLine("trace --events"), "reset billing")
	require.NotContains(t, s.runLine("group reset billing --to earliest"), "status")
	require.Contains(t, s.runLine("trace --events"), "reset billing to 0")
}

func TestConsumeWaitsForGroupCoordinator(t *testing.T) {
	t.Parallel()
	for api, flags := range map[string]string{"OffsetFetch": "", "OffsetCommit": "", "JoinGroup": " --follow"} {
		t.Run(api, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t)
			s := newTestCLI(t, b.Addr)
			s.runLine("produce orders a b")
			const line = "consume orders --group billing -o value -n 1"
			require.Equal(t, "a\n", s.runLine(line))
			// The client itself gives up after about 30 attempts.
			b.InjectFault(testcluster.Fault{API: api, Error: "NOT_COORDINATOR", Times: 35})
			output := s.runLine(line + flags)
			require.Regexp(t, `(?m)^b$`, output)
			require.NotContains(t, output, "status")
		})
	}
}
