package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/protocol"
	"minikafka/records/recordwriter"
)

func newWriter(t *testing.T, client *kgo.Client, options recordwriter.Options) *recordwriter.Writer {
	t.Helper()
	return newWriterUntil(t.Context(), t, client, options)
}

func newWriterUntil(
	ctx context.Context, t *testing.T, client *kgo.Client, options recordwriter.Options,
) *recordwriter.Writer {
	t.Helper()
	options.ClientOpts = append(options.ClientOpts,
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	w, err := recordwriter.New(ctx, client, "orders", options)
	require.NoError(t, err)
	return w
}

func batchBytes(limit int) func() int32 { return func() int32 { return int32(limit) } }

// onLostResponse is a hook that is called before franz-go retries a Produce request whose connection has ended.
type onLostResponse func()

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (f onLostResponse) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == kmsg.Produce.Int16() && e2e.Err() != nil {
		f()
	}
}

// numberedRecord returns a record of one of three partitions. Its key is its number.
func numberedRecord(number int) *kgo.Record {
	random := rand.New(rand.NewPCG(uint64(number), 0))
	r := &kgo.Record{
		Key: []byte(strconv.Itoa(number)), Partition: random.Int32N(3),
		Timestamp: time.Now().Truncate(24 * time.Hour).Add(-time.Duration(random.IntN(1000)) * time.Millisecond),
	}
	if size := random.IntN(100) - 5; size >= 0 {
		r.Value = bytes.Repeat([]byte{byte(number)}, size)
	}
	for i := range random.IntN(3) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: fmt.Sprint("h", i), Value: r.Value})
	}
	return r
}

// paddedRecord is numberedRecord with spaces after the key, so that few records fill a window.
func paddedRecord(number, padding int) *kgo.Record {
	r := numberedRecord(number)
	r.Key = append(r.Key, bytes.Repeat([]byte{' '}, padding)...)
	return r
}

// readNumbered reads orders with franz-go's consumer, and returns the offset of each record by its number. It fails if
// a record is not that of numberedRecord, is repeated, or is out of order.
func readNumbered(t *testing.T, f testcluster.Fixtures) map[int]int64 {
	t.Helper()
	client := f.NewClient(kgo.ConsumeTopics("orders"))
	ends, err := kadm.NewClient(client).ListEndOffsets(t.Context(), "orders")
	require.NoError(t, errors.Join(err, ends.Error()))
	total := 0
	ends.Each(func(end kadm.ListedOffset) { total += int(end.Offset) })
	content := func(r *kgo.Record) []any {
		return []any{r.Partition, r.Value, r.Timestamp.Nanosecond(), fmt.Sprint(r.Headers)}
	}
	offsets, previous := map[int]int64{}, map[int32]int{}
	for len(offsets) < total {
		fetches := client.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			number, _ := strconv.Atoi(string(bytes.TrimSpace(r.Key)))
			require.Greater(t, number, previous[r.Partition], "partition %d, offset %d", r.Partition, r.Offset)
			want := numberedRecord(number)
			require.Equal(t, content(want), content(r))
			offsets[number], previous[r.Partition] = r.Offset, number
		}
	}
	return offsets
}

func injectTransientFaults(f testcluster.Fixtures) {
	for _, fault := range []testcluster.Fault{
		{Error: "NOT_LEADER_OR_FOLLOWER"}, {Error: "NOT_ENOUGH_REPLICAS", Partition: new(int32(1))},
		{Error: "REQUEST_TIMED_OUT", After: true},
		{Error: "NOT_LEADER_OR_FOLLOWER", After: true, Partition: new(int32(2))},
		{Disconnect: "before"}, {Disconnect: "after"},
	} {
		fault.API, fault.Probability, fault.Times = "Produce", 0.05, 2
		f.InjectFault(fault)
	}
}

func TestWriterStoresEachRecordOnceDespiteFaults(t *testing.T) {
	t.Parallel()
	for run := range (testtier.Size{Quick: 5, Endurance: 50}).Get(t) {
		codec := protocol.Codec(run % 5)
		padding := []int{10_000, 0, 0}[run%3] // With it, the window fills.
		t.Run(fmt.Sprint(run, codec), func(t *testing.T) {
			t.Parallel()
			b := startBroker(t)
			b.CreateTopic("orders", 3)
			injectTransientFaults(b.Fixtures)
			offsets, retries := map[int]int64{}, new(atomic.Int32)
			client := b.NewClient(kgo.WithHooks(onLostResponse(func() { retries.Add(1) })))
			w := newWriter(t, client, recordwriter.Options{
				BatchBytes: batchBytes(600 + 8*padding), Codec: codec,
				OnStored: func(number int, offset int64) { offsets[number] = offset },
			})
			const count = 2000
			for number := 1; number <= count; number++ {
				require.NoError(t, w.Write(t.Context(), paddedRecord(number, padding)))
				if number%700 == 0 && padding == 0 {
					w.Flush()
				}
			}
			require.NoError(t, w.Close())
			require.Positive(t, retries.Load())
			require.Len(t, offsets, count)
			require.Equal(t, offsets, readNumbered(t, b.Fixtures))
		})
	}
}

func TestWriterKnowsWhichRecordsAreStoredAfterFailure(t *testing.T) {
	t.Parallel()
	errGaveUp := errors.New("gave up")
	for name, c := range map[string]struct {
		fault      testcluster.Fault
		want       error
		hasUnknown bool
	}{
		"rejection": {testcluster.Fault{Error: "INVALID_RECORD", Partition: new(int32(1))}, kerr.InvalidRecord, false},
		"below ISR": {testcluster.Fault{Error: "NOT_ENOUGH_REPLICAS"}, errGaveUp, false},
		"timeout":   {testcluster.Fault{Error: "REQUEST_TIMED_OUT", After: true}, errGaveUp, true},
		"demotion":  {testcluster.Fault{Error: "NOT_LEADER_OR_FOLLOWER", After: true}, errGaveUp, true},
		"lost ack":  {testcluster.Fault{Disconnect: "after"}, errGaveUp, true},
		"bug":       {testcluster.Fault{Error: "UNKNOWN_SERVER_ERROR", After: true}, kerr.UnknownServerError, true},
	} {
		c.fault.API = "Produce"
		for _, padding := range []int{0, 60_000} { // With it, the window fills.
			t.Run(fmt.Sprint(name, padding), func(t *testing.T) {
				t.Parallel()
				b := startBroker(t)
				b.CreateTopic("orders", 3)
				w := newWriter(t, b.NewClient(), recordwriter.Options{
					BatchBytes: batchBytes(600 + 3*padding),
					OnStall: func(_ context.Context, stall recordwriter.Stall) error {
						if stall.Cause != nil {
							return errGaveUp
						}
						return nil
					},
				})
				for number := 1; number <= 300 && w.Write(t.Context(), paddedRecord(number, padding)) == nil; number++ {
					if number == 100 {
						w.Flush()
						b.InjectFault(c.fault)
					}
				}
				require.ErrorIs(t, w.Close(), c.want)
				requireLedgerMatchesLog(t, b.Fixtures, w.Ledger(), c.hasUnknown)
			})
		}
	}
}

// requireLedgerMatchesLog compares the outcomes of numbered records with the topic.
func requireLedgerMatchesLog(t *testing.T, f testcluster.Fixtures, ledger *recordwriter.Ledger, hasUnknown bool) {
	t.Helper()
	unexplained := readNumbered(t, f)
	for _, r := range ledger.Ranges(recordwriter.Stored) {
		for number := r[0]; number <= r[1]; number++ {
			require.Contains(t, unexplained, number)
			delete(unexplained, number)
		}
	}
	unknown := ledger.Ranges(recordwriter.Unknown)
	require.Equal(t, hasUnknown, len(unknown) > 0)
	require.Equal(t, hasUnknown, len(unexplained) > 0)
	for _, r := range unknown {
		maps.DeleteFunc(unexplained, func(number int, _ int64) bool { return r[0] <= number && number <= r[1] })
	}
	require.Empty(t, unexplained, "the ledger calls these records not stored")
}

func TestWriterSendsBoundedNumberOfRecordsAhead(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 2)
	repair := b.InjectFault(testcluster.Fault{API: "Produce", Error: "NOT_ENOUGH_REPLICAS", Partition: new(int32(0))})
	var stalls atomic.Int32
	w := newWriter(t, b.NewClient(kgo.ProducerLinger(time.Minute)), recordwriter.Options{
		OnStall: func(_ context.Context, stall recordwriter.Stall) error {
			if stall.Cause != nil {
				stalls.Add(1)
			}
			return nil
		},
	})
	const count, blocked = 25, 4
	closed := make(chan error, 1)
	go func() {
		value := make([]byte, 900_000)
		for number := 1; number <= count; number++ {
			r := &kgo.Record{Partition: 1, Value: value}
			if number == blocked {
				r.Partition = 0
			}
			_ = w.Write(t.Context(), r) // Close returns the error.
		}
		closed <- w.Close()
	}()
	require.Eventually(t, func() bool { return stalls.Load() >= 3 }, time.Minute, time.Millisecond)
	require.Less(t, w.Sent(), blocked+10, "a window has 8 MiB")
	repair()
	require.NoError(t, <-closed)
	require.EqualValues(t, count, w.Stored())
}

// franz-go would continue with the records that follow a failed batch.
func TestWriterLeavesNoGapInPartition(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	w := newWriter(t, b.NewClient(kgo.ProducerLinger(0)), recordwriter.Options{})
	for number := 1; w.Write(t.Context(), kgo.StringRecord(strconv.Itoa(number))) == nil; number++ {
		if number == 5000 {
			b.InjectFault(testcluster.Fault{API: "Produce", Error: "INVALID_RECORD", Times: 1})
		}
	}
	require.ErrorIs(t, w.Close(), kerr.InvalidRecord)
	require.Empty(t, w.Ledger().Ranges(recordwriter.Unknown))
	require.Equal(t, numberLines(1, int(w.Stored())), newTestCLI(t, b.Addr).runLine("consume orders -o value"))
}

func TestWriterFindsUnknownLimitOfTopic(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]kgo.Opt{
		"acks=all": nil, "acks=1": {kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t, "message.max.bytes=5000")
			b.CreateTopic("orders", 3)
			w := newWriter(t, b.NewClient(), recordwriter.Options{ClientOpts: opts})
			const count = 3000
			for number := 1; number <= count; number++ {
				require.NoError(t, w.Write(t.Context(), paddedRecord(number, 4500*(number%1000/999))))
			}
			require.NoError(t, w.Write(t.Context(), paddedRecord(count+1, 5000)))
			failed, _ := errors.AsType[*recordwriter.RecordError](w.Close())
			require.ErrorIs(t, failed, kerr.MessageTooLarge)
			require.Equal(t, count+1, failed.Number)
			require.Len(t, readNumbered(t, b.Fixtures), count)
			requireLedgerMatchesLog(t, b.Fixtures, w.Ledger(), false /* hasUnknown */)
		})
	}
}

func TestWriterStoresRecordThatFitsOnlyCompressed(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	w := newWriter(t, b.NewClient(), recordwriter.Options{BatchBytes: batchBytes(1 << 20)})
	large := make([]byte, 2<<20)
	require.NoError(t, w.Write(t.Context(), kgo.StringRecord("a")))
	w.SetCodec(protocol.CodecZstd)
	require.NoError(t, errors.Join(w.Write(t.Context(), kgo.SliceRecord(large)), w.Write(t.Context(), new(kgo.Record))))
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	require.ErrorIs(t, w.Write(t.Context(), kgo.SliceRecord(large)), kerr.MessageTooLarge)
	require.Error(t, w.Close())
	require.Equal(t, "1 2097152 -1 ", newTestCLI(t, b.Addr).run("", "consume", "orders", "-f", "%S "))
}

// filteredConn passes what a client writes through write.
type filteredConn struct {
	net.Conn
	write func(net.Conn, []byte) (int, error)
}

func (c filteredConn) Write(p []byte) (int, error) { return c.write(c.Conn, p) }

func filterWrites(write func(net.Conn, []byte) (int, error)) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return filteredConn{conn, write}, err
	})
}

// largestRequest is a hook that keeps the size of the largest request.
type largestRequest struct{ atomic.Int64 }

// OnBrokerWrite implements kgo.HookBrokerWrite. The writes to one broker do not overlap.
func (l *largestRequest) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	if key == kmsg.Produce.Int16() {
		l.Store(max(l.Load(), int64(bytes)))
	}
}

// Event Hubs closes the connection on a request of 1,046,529 bytes.
func TestWriterKeepsRequestsBelowOneMegabyte(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 3)
	largest := new(largestRequest)
	w := newWriter(t, b.NewClient(kgo.WithHooks(largest), kgo.ProducerLinger(time.Minute)), recordwriter.Options{})
	for number := 1; number <= 6000; number++ {
		require.NoError(t, w.Write(t.Context(), paddedRecord(number, 1000)))
	}
	require.NoError(t, w.Close())
	require.LessOrEqual(t, largest.Load(), int64(1_000_000))
}

func TestWriterPreparesBeforeFirstRecordAndSendsOneRequest(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 3)
	requests := new(requestCounter)
	w := newWriter(t, b.NewClient(kgo.WithHooks(requests), kgo.ProducerLinger(time.Minute)), recordwriter.Options{})
	hasProducerID := func() bool { return requests[kmsg.InitProducerID].Load() == 1 }
	require.Eventually(t, hasProducerID, time.Minute, time.Millisecond)
	for range 100 {
		require.NoError(t, w.Write(t.Context(), kgo.SliceRecord(make([]byte, 300))))
	}
	require.NoError(t, w.Close())
	require.Equal(t, [2]int32{1, 1}, [2]int32{requests[kmsg.InitProducerID].Load(), requests[kmsg.Produce].Load()})
	require.Equal(t, strings.Repeat("300 ", 100), newTestCLI(t, b.Addr).run("", "consume", "orders", "-f", "%S "))
}

func TestWriterTakesBytesOnSlowLinkAsProgress(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	const timeout, size = 4 * time.Second, 900_000
	link := filterWrites(func(conn net.Conn, p []byte) (int, error) {
		time.Sleep(3 * timeout / 2 * time.Duration(len(p)) / size)
		return conn.Write(p)
	})
	w := newWriter(t, b.NewClient(link, kgo.RequestTimeoutOverhead(timeout)), recordwriter.Options{Timeout: timeout})
	require.NoError(t, errors.Join(w.Write(t.Context(), kgo.SliceRecord(make([]byte, size))), w.Close()))
}

func TestWriterWaitsForNewTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	isWaiting := make(chan struct{})
	notify := sync.OnceFunc(func() { close(isWaiting) })
	w := newWriter(t, b.NewClient(), recordwriter.Options{
		OnStall: func(_ context.Context, stall recordwriter.Stall) error {
			if errors.Is(stall.Cause, kerr.UnknownTopicOrPartition) && stall.Duration > 1500*time.Millisecond {
				notify()
			}
			return nil
		},
	})
	closed := make(chan error, 1)
	go func() { closed <- errors.Join(w.Write(t.Context(), kgo.StringRecord("a")), w.Close()) }()
	<-isWaiting
	b.CreateTopic("orders", 1)
	require.NoError(t, <-closed)
}

// writeAfterFaults writes a, b and c to a new topic, each in its own batch. The requests for b meet the faults. It
// returns the closed writer, the topic's values and the error.
func writeAfterFaults(t *testing.T, faults ...testcluster.Fault) (*recordwriter.Writer, string, error) {
	t.Helper()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	inject := func() {
		if len(faults) > 0 {
			faults[0].API = "Produce"
			b.InjectFault(faults[0])
			faults = faults[1:]
		}
	}
	w := newWriter(t, b.NewClient(kgo.WithHooks(onLostResponse(inject))), recordwriter.Options{})
	for _, value := range []string{"a", "b", "c"} {
		if value == "b" {
			inject()
		}
		_ = w.Write(t.Context(), kgo.StringRecord(value)) // Close returns the error.
		w.Flush()
	}
	err := w.Close()
	return w, newTestCLI(t, b.Addr).runLine("consume orders -o value"), err
}

// From the old producer, the broker would take b for a repetition of a.
func TestWriterStartsNewProducerIfLeaderHasForgottenProducer(t *testing.T) {
	t.Parallel()
	_, values, err := writeAfterFaults(t, testcluster.Fault{Error: "UNKNOWN_PRODUCER_ID", Times: 1})
	require.NoError(t, err)
	require.Equal(t, "a\nb\nc\n", values)
}

// After a restart, Apache Kafka recognizes only the last batch of a producer, and calls the earlier ones out of order.
func TestWriterDoesNotRepeatBatchThatLeaderCannotRecognize(t *testing.T) {
	t.Parallel()
	w, values, err := writeAfterFaults(t, testcluster.Fault{Disconnect: "after", Times: 1},
		testcluster.Fault{Error: "OUT_OF_ORDER_SEQUENCE_NUMBER", Times: 1})
	require.Equal(t, "a\nb\n", values)
	require.ErrorContains(t, err, "a retry could duplicate or reorder records")
	require.Equal(t, recordwriter.Ranges{{2, 2}}, w.Ledger().Ranges(recordwriter.Unknown))
}

func TestWriterWaitsForLeaderWhoseMetadataLags(t *testing.T) {
	t.Parallel()
	// The retries outlast the checks for a deleted topic.
	_, values, err := writeAfterFaults(t, testcluster.Fault{Error: "UNKNOWN_TOPIC_OR_PARTITION", Times: 25})
	require.NoError(t, err)
	require.Equal(t, "a\nb\nc\n", values)
}

func TestWriterFailsIfTopicIsDeleted(t *testing.T) {
	t.Parallel()
	for _, isCreatedAgain := range []bool{false, true} {
		b := startBroker(t)
		b.CreateTopic("orders", 1)
		client := b.NewClient()
		w := newWriter(t, client, recordwriter.Options{CreatesTopic: true})
		require.NoError(t, w.Write(t.Context(), kgo.StringRecord("old")))
		w.Flush()
		_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "orders")
		require.NoError(t, err)
		if isCreatedAgain {
			b.CreateTopic("orders", 1)
		}
		require.NoError(t, w.Write(t.Context(), kgo.StringRecord("new")))
		require.ErrorIs(t, w.Close(), recordwriter.ErrTopicDeleted)
		require.Empty(t, w.Ledger().Ranges(recordwriter.Unknown))
		require.Equal(t, isCreatedAgain, strings.Contains(newTestCLI(t, b.Addr).runLine("topic list"), "orders"))
	}
}

// A record that is sent alone goes through a client that has never seen the deleted topic.
func TestWriterDoesNotSendLargeRecordToSuccessorOfTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	client := b.NewClient()
	w := newWriter(t, client, recordwriter.Options{})
	require.NoError(t, w.Write(t.Context(), kgo.StringRecord("old")))
	w.Flush()
	_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "orders")
	require.NoError(t, err)
	b.CreateTopic("orders", 1)
	require.NoError(t, w.Write(t.Context(), kgo.SliceRecord(make([]byte, 1_000_000))))
	require.ErrorIs(t, w.Close(), recordwriter.ErrTopicDeleted)
	require.Empty(t, newTestCLI(t, b.Addr).runLine("consume orders -f %S"))
}

func TestWriterAsksWhetherBrokerCreatesMissingTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "auto.create.topics.enable=false")
	requests := new(requestCounter)
	w := newWriter(t, b.NewClient(kgo.WithHooks(requests)), recordwriter.Options{CreatesTopic: true})
	require.ErrorIs(t, w.Write(t.Context(), kgo.StringRecord("a")), kerr.UnknownTopicOrPartition)
	require.Error(t, w.Close())
	require.LessOrEqual(t, requests[kmsg.DescribeConfigs].Load(), int32(1))
	// The full wait for a creation takes about 30 requests.
	require.Less(t, requests[kmsg.Metadata].Load(), int32(22))
}

func TestProduceKnowsOutcomesOverTLSAndSASL(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	certified := httptest.NewTLSServer(nil)
	defer certified.Close()
	keyStore, trustStore := writeKeyStore(t, certified)
	b := startBroker(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0", "connections.max.reauth.ms=4000",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "ssl.keystore.type=PEM", "ssl.keystore.location="+keyStore)
	plain := newTestCLI(t, b.BoundAddress("PLAINTEXT").String())
	plain.run("secret", "user", "create", "alice")
	b.CreateTopic("orders", 1, "cleanup.policy=compact")
	produce := func(input string, flags ...string) string {
		return newTestCLI(t, b.BoundAddress("SASL_SSL").String()).run(input, append([]string{
			"produce", "orders", "--json", "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location=" + trustStore,
			"-X", "sasl.mechanism=SCRAM-SHA-512", "-X", "sasl.username=alice", "-X", "sasl.password=secret",
		}, flags...)...)
	}
	const keyed, keyless = `{"key":"k","value":1}` + "\n", `{"value":2}`
	// The records outlast a SASL session.
	output := produce(strings.Repeat(keyed, 3)+keyless, "--rate", "0.7")
	require.Regexp(t, `^failed to produce record 4 .*needs a key`, output)
	require.NotContains(t, output, "may be stored")

	b.InjectFault(testcluster.Fault{API: "Produce", Error: "UNKNOWN_SERVER_ERROR", After: true})
	require.Contains(t, produce(keyed), "1 record (1) got no acknowledgement, but may be stored")
}

func TestLimiterMakesUpForLateTimerButNotForPause(t *testing.T) {
	t.Parallel()
	require.Nil(t, newLimiter(0))
	limiter := newLimiter(100).(*rate.Limiter)
	afterPause := time.Now().Add(time.Hour)
	require.True(t, limiter.AllowN(afterPause, 6), "one record, and those of 50 ms")
	require.False(t, limiter.AllowN(afterPause, 1))
}

func TestWriterFollowsLeadersThatFail(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	c := starter().StartCluster(t, 3, "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=200")
	client := c.NewClient()
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), 3, 3, nil, "orders")
	require.NoError(t, err)
	var stored atomic.Int64
	w := newWriter(t, client, recordwriter.Options{
		BatchBytes: batchBytes(600), OnStored: func(int, int64) { stored.Add(1) },
	})
	const count = 5000
	for number := 1; number <= count; number++ {
		require.NoError(t, w.Write(t.Context(), numberedRecord(number)))
	}
	require.Eventually(t, func() bool { return stored.Load() > 100 }, time.Minute, time.Millisecond)
	c.KillNode(2)
	for number := count + 1; number <= count+100; number++ {
		require.NoError(t, w.Write(t.Context(), numberedRecord(number)))
	}
	require.NoError(t, w.Close())
	require.Len(t, readNumbered(t, c.Fixtures), count+100)
}

// freezer stands between a client and one broker. Once it is frozen, the client receives nothing from that broker, not
// even the end of a connection, until thawed is closed.
type freezer struct {
	address               string
	isFrozen, hasWithheld atomic.Bool
	thawed                <-chan struct{}
}

func (f *freezer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	broker, err := new(net.Dialer).DialContext(ctx, network, address)
	if address != f.address || err != nil && !f.isFrozen.Load() {
		return broker, err
	}
	client, proxy := net.Pipe()
	if err != nil {
		return client, nil //nolint:nilerr // the kernel accepts connections for a frozen process
	}
	go func() {
		defer func() { _ = broker.Close() }()
		_, _ = io.Copy(broker, proxy)
	}()
	go func() {
		for buffer := make([]byte, 4096); ; {
			n, err := broker.Read(buffer)
			if f.isFrozen.Load() {
				f.hasWithheld.Store(true)
				<-f.thawed
			}
			if _, writeErr := proxy.Write(buffer[:n]); err != nil || writeErr != nil {
				return
			}
		}
	}()
	return client, nil
}

func TestWriterLeavesFrozenLeader(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	c := starter().StartCluster(t, 3, "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=200")
	_, err := kadm.NewClient(c.NewClient()).CreateTopic(t.Context(), 3, 3, nil, "orders")
	require.NoError(t, err)
	f := &freezer{address: c.Node(2).Addr, thawed: t.Context().Done()}
	// No timeout of the client ends a request before ctx does.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := c.NewClient(kgo.Dialer(f.dial), kgo.SeedBrokers(f.address), kgo.RequestTimeoutOverhead(10*time.Minute))
	w := newWriterUntil(ctx, t, client, recordwriter.Options{BatchBytes: batchBytes(600)})
	const count = 350 // They fit into the smallest window.
	for number := 1; number <= count; number++ {
		require.NoError(t, w.Write(ctx, numberedRecord(number)))
		if number == 100 {
			w.Flush()
			f.isFrozen.Store(true)
		}
	}
	// The new leader must recognize the batch whose acknowledgement is lost.
	require.Eventually(t, f.hasWithheld.Load, time.Minute, time.Millisecond)
	c.KillNode(2)
	require.NoError(t, w.Close())
	require.Len(t, readNumbered(t, c.Fixtures), count)
}

// metadataCounter counts the Metadata responses that a client receives.
type metadataCounter struct{ atomic.Int32 }

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *metadataCounter) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == kmsg.Metadata.Int16() && e2e.Err() == nil {
		m.Add(1)
	}
}

// The old leader stays in the metadata, so franz-go keeps the connection on which the response to b is withheld.
func TestWriterLeavesReplacedLeaderOnlyIfIdempotent(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	for name, acks := range map[string]kgo.Acks{"acks=all": kgo.AllISRAcks(), "acks=1": kgo.LeaderAck()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := starter().StartCluster(t, 3)
			adm := kadm.NewClient(c.NewClient())
			_, err := adm.CreateTopic(t.Context(), 1, 3, nil, "orders")
			require.NoError(t, err)
			moveLeader(t, adm, 1, 2, 3)
			// No timeout of the client ends a request before ctx does.
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			frozen, thaw := context.WithCancel(t.Context())
			defer thaw()
			f, polls := &freezer{address: c.Node(1).Addr, thawed: frozen.Done()}, new(metadataCounter)
			client := c.NewClient(kgo.Dialer(f.dial), kgo.RequestTimeoutOverhead(10*time.Minute), kgo.WithHooks(polls))
			var options recordwriter.Options
			if acks == kgo.LeaderAck() {
				options.ClientOpts = []kgo.Opt{kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite()}
			}
			w := newWriterUntil(ctx, t, client, options)
			require.NoError(t, w.Write(ctx, kgo.StringRecord("a")))
			w.Flush()
			f.isFrozen.Store(true)
			require.NoError(t, w.Write(ctx, kgo.StringRecord("b")))
			require.Eventually(t, func() bool {
				ends, _ := adm.ListEndOffsets(ctx, "orders")
				return ends["orders"][0].Offset == 2
			}, time.Minute, 10*time.Millisecond)
			moveLeader(t, adm, 2, 1, 3)
			if acks == kgo.LeaderAck() { // The writer has acted on one poll before it starts the next.
				polls.Store(0)
				require.Eventually(t, func() bool { return polls.Load() >= 3 || w.Stored() == 2 },
					time.Minute, time.Millisecond)
				thaw()
			}
			require.NoError(t, errors.Join(w.Write(ctx, kgo.StringRecord("c")), w.Close()))
			values := newTestCLI(t, c.Node(2).Addr).runLine("consume orders -o value --follow --offset start -n 3")
			require.Equal(t, "a\nb\nc\n", values)
		})
	}
}

// moveLeader reorders the replicas of orders-0, and elects the first.
func moveLeader(t *testing.T, adm *kadm.Client, replicas ...int32) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := adm.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"orders": {0: replicas}})
		require.NoError(c, err)
		_, err = adm.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"orders": {0: {}}})
		require.NoError(c, err)
		topics, err := adm.ListTopics(t.Context(), "orders")
		require.NoError(c, err)
		require.Equal(c, replicas[0], topics["orders"].Partitions[0].Leader)
	}, time.Minute, 50*time.Millisecond)
}

func TestProduceNamesFullDisk(t *testing.T) {
	t.Parallel()
	values, _, err := config.Load(config.Sources{
		Defaults: config.DevDefaults("/d"), Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0"},
	})
	require.NoError(t, err)
	disk := vfstest.Faulty(vfstest.NewMem(), vfstest.FailNth(vfstest.OpWrite, "orders-0/00000000000000000000.log", 1,
		true /* sticky */, syscall.ENOSPC))
	b, err := broker.New(broker.Options{Config: values, FS: disk})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	defer func() { require.NoError(t, b.Stop(t.Context())) }()
	output := newTestCLI(t, b.Endpoints()[0].Address()).runLine("produce orders a b -X delivery.timeout.ms=2000")
	require.Regexp(t,
		`(?s)no acknowledgement for 2s \(.*the broker's disk is full.*No record was stored\nstatus 3`, output)
}

func TestProduceNamesQuotaThatDelaysIt(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create orders")
	s.prepare("quota set producer_byte_rate=1000 --client-id minikafka")
	input := strings.Repeat(strings.Repeat("x", 600_000)+"\n", 2)
	output := s.run(input, "produce", "orders", "-X", "delivery.timeout.ms=4000")
	require.Contains(t, output, "no acknowledgement for 4s (a broker has reported a quota delay, which ends in ")
	require.Contains(t, output, "Stored 1 record (1)")
	require.Equal(t, 1, strings.Count(output, "a client quota slows the writes to topic orders"), output)
}

func TestWritersThatShareClientKeepTheirRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	client := b.NewClient()
	for _, value := range []string{"a", "b"} {
		w := newWriter(t, client, recordwriter.Options{})
		require.NoError(t, errors.Join(w.Write(t.Context(), kgo.StringRecord(value)), w.Close()))
	}
	require.Equal(t, "a\nb\n", newTestCLI(t, b.Addr).runLine("consume orders -o value"))
}

func TestProduceKeepsLinesThatSpanBuffersAndWindows(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s := newTestCLI(t, b.Addr)
	var input strings.Builder
	random := rand.New(rand.NewPCG(1, 0))
	for i := 0; input.Len() < 14<<20; i++ {
		input.WriteString(strings.Repeat(strconv.Itoa(i), random.IntN(1<<random.IntN(17))) + "\n")
	}
	for _, acks := range []string{"0", "1", "all"} {
		topic := "acks" + acks
		require.Contains(t, s.run(input.String(), "produce", topic, "-X", "acks="+acks), "created topic")
		// With acks=0, the command ends before the broker has read its requests.
		count := strings.Count(input.String(), "\n")
		output := s.runLine(fmt.Sprintf("consume %s -o value --follow --offset start -n %d", topic, count))
		require.True(t, input.String() == output, acks) //nolint:testifylint // A difference would print 28 MiB.
	}
}

func TestProduceNamesRecordThatBrokerRejects(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create prices -c cleanup.policy=compact")
	output := s.run(`{"key":"a","value":1}`+"\n"+`{"value":2}`, "produce", "prices", "--json", "-X", "linger.ms=5000")
	require.Regexp(t, `(?s)^failed to produce record 2 .*every record needs a key.*No record was stored`, output)
}

func TestProduceRejectsPartitionThatNewTopicLacks(t *testing.T) {
	t.Parallel()
	output := startBrokerAndCLI(t).runLine("produce new tea -p 3")
	require.Contains(t, output, "it belongs to partition 3, but the topic has 1 partition\nstatus 1")
}
