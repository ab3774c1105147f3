package soak

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/internal/spec/topics"
)

const (
	eventsTopic   = "events"
	bufferedTopic = "payments"
	// movingTopic has two replicas, so that the balancer can move them.
	movingTopic  = "moving"
	schemasTopic = topics.Schemas

	classicGroup  = "app.classic"
	consumerGroup = "app.consumer"
	shareGroup    = "app.share"

	// maxGap is the time within which each feature must make progress, in spite of the faults.
	maxGap          = 5 * time.Minute
	stepTimeout     = 90 * time.Second
	produceInterval = time.Second
	maxViolations   = 50
)

var (
	partitionCounts = map[string]int32{eventsTopic: 3, bufferedTopic: 2, compactedTopic: 2, movingTopic: 9}
	sequenceTopics  = slices.Sorted(maps.Keys(partitionCounts))
	// expiringTopics have retention. Consumers must receive each of their records.
	expiringTopics = []string{eventsTopic, bufferedTopic, movingTopic}
	txncheckTopics = []string{"tx-a", "tx-b", "tx-c", "copies", "plain"}

	// appLogin authenticates the user whose ACLs and quotas are in the state file.
	appLogin = login("app", "app-password")
)

// stateFile returns the topics, user, ACLs, quotas and configs of the workload. revision is stored in a
// config that has no effect on it. A negative retention keeps all records.
func stateFile(nodes int, retention time.Duration, revision int) string {
	return fmt.Sprintf(`version: 1
topics:
  events: {partitions: 3, config: {retention.ms: %[1]d}}
  payments: {partitions: 2, config: {retention.ms: %[1]d, flush.messages: 1000}}
  table: {partitions: 2, config: {cleanup.policy: compact, segment.ms: 10000}}
  moving: {partitions: 9, replicationFactor: %[2]d, config: {retention.ms: %[1]d}}
  throttled: {partitions: 1, config: {retention.ms: %[1]d}}
  forbidden: {partitions: 1, config: {max.message.bytes: %[3]d}}
users:
  app: {password: app-password}
acls:
  - {principal: "User:app", allow: [read, write], topic: "*"}
  - {principal: "User:app", deny: [write], topic: forbidden}
  - {principal: "User:app", allow: [read], group: app., patternType: prefixed}
quotas:
  - {user: app, producer_byte_rate: 10MB, consumer_byte_rate: 10MB}
  - {user: app, clientId: throttled, producer_byte_rate: 2000}
brokers:
  default: {max.connections: 5000}
groups:
  app.share: {share.auto.offset.reset: earliest}
  app.streams: {streams.initial.rebalance.delay.ms: 0}
...
`, max(retention.Milliseconds(), -1), min(nodes, 2), revision)
}

// firstRevision is a valid value of the configs that carry a revision.
const firstRevision = 1_000_000

// workerSet is a set of goroutines that stop together.
type workerSet struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newWorkerSet(t *testing.T) *workerSet {
	s := &workerSet{}
	s.ctx, s.cancel = context.WithCancel(t.Context())
	t.Cleanup(s.stop)
	return s
}

func (s *workerSet) stop() {
	s.cancel()
	s.running.Wait()
}

// workload runs clients against a site. Operations may fail while a node is faulty; wrong results and a
// lack of progress fail the test.
type workload struct {
	*site
	retention time.Duration
	progress  progress
	// The sets stop in this order. steps holds the features that are not a producer or a consumer.
	steps, producers, consumers *workerSet
	errorLog                    *os.File
	violations                  atomic.Int64

	mu     sync.Mutex
	sentAt map[history.Partition][]int64 // The timestamp of each record in Unix ms.
	acked  map[history.Partition]int64
	// delivered holds the deliveries by the name of a group or reader.
	delivered map[string]map[history.Partition]*deliveries
}

func newWorkload(s *site, retention time.Duration) *workload {
	errorLog, err := os.Create(filepath.Join(s.Dir, "client-errors.log"))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = errorLog.Close() })
	return &workload{
		site:      s,
		retention: retention,
		errorLog:  errorLog,
		steps:     newWorkerSet(s.t),
		producers: newWorkerSet(s.t),
		consumers: newWorkerSet(s.t),
		sentAt:    map[history.Partition][]int64{},
		acked:     map[history.Partition]int64{},
		delivered: map[string]map[history.Partition]*deliveries{},
	}
}

// violate fails the test, which continues in order to find further violations.
func (w *workload) violate(format string, args ...any) {
	if w.violations.Add(1) <= maxViolations {
		w.t.Errorf("%s VIOLATION: %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
	}
}

// record notes the result of an operation of a feature.
func (w *workload) record(name string, err error) {
	w.progress.record(name, err, time.Now())
	if err == nil {
		return
	}
	_, _ = fmt.Fprintf(w.errorLog, "%s %s: %v\n", time.Now().Format(time.StampMilli), name, err)
	// No fault excuses these errors, and applications do not retry them.
	var dataLoss *kgo.ErrDataLoss
	if errors.As(err, &dataLoss) || errors.Is(err, kerr.SaslAuthenticationFailed) ||
		errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) {
		w.violate("%s: %v", name, err)
	}
}

// repeat runs step as a feature, with a pause after each success.
func (w *workload) repeat(set *workerSet, name string, pause time.Duration, step func(context.Context) error) {
	w.progress.expect(name, maxGap, time.Now())
	set.running.Go(func() {
		for delay := time.Duration(0); sleep(set.ctx, delay); {
			ctx, cancel := context.WithTimeout(set.ctx, stepTimeout)
			err := step(ctx)
			cancel()
			if set.ctx.Err() != nil {
				return
			}
			w.record(name, err)
			if delay = pause; err != nil {
				delay = min(pause, 3*time.Second)
			}
		}
	})
}

// awaitProgress waits until the named features have made progress, or all if none is named.
func (w *workload) awaitProgress(names ...string) {
	w.t.Helper()
	since := time.Now()
	w.await("progress", func(context.Context) error { return w.progress.checkSince(since, time.Now(), names...) })
}

// startClients starts the producers and the groups.
func (w *workload) startClients() {
	for topic, codec := range map[string]kgo.CompressionCodec{
		eventsTopic:    kgo.Lz4Compression(),
		bufferedTopic:  kgo.NoCompression(),
		compactedTopic: kgo.ZstdCompression(),
		movingTopic:    kgo.SnappyCompression(),
	} {
		w.progress.expect("produce "+topic, maxGap, time.Now())
		w.producers.running.Go(func() { w.produce(topic, codec) })
	}
	w.startConsumers(classicGroup, 2, w.consumeInGroup)
	w.startConsumers(consumerGroup, 2, w.consumeInGroup)
	w.startConsumers(shareGroup, 2, w.consumeInShareGroup)
}

// produce writes the sequences of a topic until the producers stop, and then waits for the acknowledgments.
func (w *workload) produce(topic string, codec kgo.CompressionCodec) {
	client := w.newClient(appLogin, kgo.ProducerBatchCompression(codec), kgo.UnknownTopicRetries(-1),
		kgo.StopProducerOnDataLossDetected(), kgo.ProducerLinger(20*time.Millisecond))
	defer client.Close()
	for tick := int32(0); sleep(w.producers.ctx, produceInterval); tick++ {
		p := history.Partition{Topic: topic, Index: tick % partitionCounts[topic]}
		for range 20 {
			now := time.Now()
			w.mu.Lock()
			offset := int64(len(w.sentAt[p]))
			w.sentAt[p] = append(w.sentAt[p], now.UnixMilli())
			w.mu.Unlock()
			r := newRecord(topic, p.Index, offset)
			r.Timestamp = now
			client.Produce(w.t.Context(), r, func(r *kgo.Record, err error) { w.checkAck(r, offset, err) })
		}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	_ = client.Flush(ctx) // Close fails the remaining records, which checkAck reports.
}

func (w *workload) checkAck(r *kgo.Record, offset int64, err error) {
	switch {
	case w.t.Context().Err() != nil:
	case err != nil:
		w.violate("failed to produce record %d of %v: %v", offset, partitionOf(r), err)
	case r.Offset != offset:
		w.violate("record %d of %v was acknowledged at offset %d", offset, partitionOf(r), r.Offset)
	default:
		w.mu.Lock()
		w.acked[partitionOf(r)] = offset + 1
		w.mu.Unlock()
		w.record("produce "+r.Topic, nil)
	}
}

// startConsumers runs members that consume expiringTopics. Each is replaced after about a minute.
func (w *workload) startConsumers(name string, members int, consume func(ctx context.Context, name string)) {
	delivered := map[history.Partition]*deliveries{}
	for _, topic := range expiringTopics {
		for index := range partitionCounts[topic] {
			delivered[history.Partition{Topic: topic, Index: index}] = &deliveries{}
		}
	}
	w.mu.Lock()
	w.delivered[name] = delivered
	w.mu.Unlock()
	w.progress.expect(name, maxGap, time.Now())
	for range members {
		w.consumers.running.Go(func() {
			for w.consumers.ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(w.consumers.ctx, 30*time.Second+rand.N(time.Minute))
				consume(ctx, name)
				cancel()
			}
		})
	}
}

// pollAndCheck polls once, and notes the deliveries of the records that keep accepts.
func (w *workload) pollAndCheck(ctx context.Context, client *kgo.Client, name string, keep func(*kgo.Record) bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(topic string, partition int32, err error) {
		if !errors.Is(err, ctx.Err()) {
			w.record(name, fmt.Errorf("%s-%d: %w", topic, partition, err))
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for r := range fetches.RecordsAll() {
		if keep != nil && !keep(r) {
			continue
		}
		d := w.delivered[name][partitionOf(r)]
		before := d.next
		err := checkRecord(r)
		if name == shareGroup {
			d.addInAnyOrder(r.Offset)
		} else {
			err = errors.Join(err, d.addInOrder(r.Offset))
		}
		if err != nil {
			w.violate("%s, partition %v: %v", name, partitionOf(r), err)
		}
		if d.next > before {
			w.record(name, nil)
		}
	}
}

func (w *workload) consumeInGroup(ctx context.Context, group string) {
	opts := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(expiringTopics...),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(15 * time.Second),
	}
	if group == consumerGroup {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	client := w.newClient(appLogin, opts...)
	defer client.CloseAllowingRebalance()
	for sleep(ctx, time.Second) {
		w.pollAndCheck(ctx, client, group, nil)
		if err := client.CommitUncommittedOffsets(ctx); err != nil && ctx.Err() == nil {
			w.record(group, err)
		}
		client.AllowRebalance()
	}
}

// consumeInShareGroup releases some records once, so that they must be delivered again.
func (w *workload) consumeInShareGroup(ctx context.Context, group string) {
	client := w.newClient(appLogin, kgo.ShareGroup(group), kgo.ConsumeTopics(expiringTopics...))
	defer client.Close()
	for sleep(ctx, produceInterval) {
		w.pollAndCheck(ctx, client, group, func(r *kgo.Record) bool {
			if r.Offset%97 == 0 && r.DeliveryCount() == 1 {
				r.Ack(kgo.AckRelease)
				return false
			}
			r.Ack(kgo.AckAccept)
			return true
		})
	}
}

// readFrom returns a consumer without a group, which continues after the last delivered records.
func (w *workload) readFrom(s *site) func(context.Context, string) {
	return func(ctx context.Context, name string) {
		offsets := map[string]map[int32]kgo.Offset{}
		w.mu.Lock()
		for p, d := range w.delivered[name] {
			if offsets[p.Topic] == nil {
				offsets[p.Topic] = map[int32]kgo.Offset{}
			}
			offsets[p.Topic][p.Index] = kgo.NewOffset().At(d.next)
		}
		w.mu.Unlock()
		client := s.newClient(s.adminLogin(), kgo.ConsumePartitions(offsets))
		defer client.Close()
		for sleep(ctx, time.Second) {
			w.pollAndCheck(ctx, client, name, nil)
		}
	}
}

// runTransactions runs the clients of package txncheck until script returns, and checks their history.
// The context of script expires after duration.
func (w *workload) runTransactions(seed uint64, duration time.Duration, script func(context.Context)) {
	names := map[string]string{"txn": "transactions", "copy": "exactly-once processing", "plain": "idempotent writes"}
	for _, name := range names {
		w.progress.expect(name, maxGap, time.Now())
	}
	result, err := txncheck.Run(w.t.Context(), txncheck.Config{
		Broker:              w.Cluster,
		Seed:                seed,
		Duration:            duration + 2*waitTimeout, // The clients must outlast the script.
		Producers:           2,
		Processors:          1,
		IdempotentProducers: 1,
		TxnTimeout:          30 * time.Second,
		TxnTimeoutGrace:     maxGap,
		Replicas:            int16(len(w.Nodes)),
		Steady:              true,
		TLS:                 w.TLS,
		SASL:                w.adminLogin(),
		OnCommit: func(id string) {
			kind, _, _ := strings.Cut(id, "-")
			w.record(names[kind], nil)
		},
		Log: func(format string, args ...any) { w.record("txncheck", fmt.Errorf(format, args...)) },
		InjectFaults: func(ctx context.Context) error {
			// These topics have no retention, so frequent rolls would accumulate segments.
			configs := []kadm.AlterConfig{{Name: "segment.ms", Value: new("86400000")}}
			w.await("the topic configs", func(ctx context.Context) error {
				responses, err := w.admin.AlterTopicConfigs(ctx, configs, txncheckTopics...)
				for _, r := range responses {
					err = errors.Join(err, r.Err)
				}
				return err
			})
			ctx, cancel := context.WithTimeout(ctx, duration)
			defer cancel()
			script(ctx)
			return nil
		},
	})
	require.NoError(w.t, err)
	report := history.Check(result.History)
	w.t.Log(result.Summary(report))
	for _, anomaly := range report.Anomalies {
		w.violate("%v", anomaly)
	}
	require.Positive(w.t, report.Committed)
	require.Positive(w.t, report.Copied)
}

// stopAndVerify stops the clients, and checks that every record is stored and was delivered to each group.
func (w *workload) stopAndVerify() {
	w.steps.stop()
	w.producers.stop()
	w.await("the consumers", func(ctx context.Context) error {
		return errors.Join(w.checkDelivered(), w.checkCommittedOffsets(ctx, w.site))
	})
	w.consumers.stop()
	logs := w.mustReadLogs(sequenceTopics...)
	var total int64
	for p, sentAt := range w.sentAt {
		acked := int64(len(sentAt))
		total += acked
		cutoff := time.Now().Add(-w.retention)
		if err := errors.Join(checkLog(logs[p], acked), checkRetention(logs[p].start, sentAt, cutoff)); err != nil {
			w.violate("partition %v: %v", p, err)
		}
	}
	w.t.Logf("checked %d sequence records, and their delivery to %v", total, slices.Sorted(maps.Keys(w.delivered)))
}

func (w *workload) checkDelivered() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, partitions := range w.delivered {
		for p, d := range partitions {
			if d.next != w.acked[p] {
				return fmt.Errorf("%s has not received offset %d of %v, which ends at %d", name, d.next, p, w.acked[p])
			}
		}
	}
	return nil
}

// checkCommittedOffsets returns an error unless the groups' offsets in s are at the ends of the logs. The
// producers must have stopped.
func (w *workload) checkCommittedOffsets(ctx context.Context, s *site) error {
	for _, group := range []string{classicGroup, consumerGroup} {
		offsets, err := s.admin.FetchOffsets(ctx, group)
		if err != nil {
			return err
		}
		for p, end := range w.acked {
			if got := offsets[p.Topic][p.Index].At; p.Topic != compactedTopic && got != end {
				return fmt.Errorf("group %s is at offset %d of %v, which ends at %d", group, got, p, end)
			}
		}
	}
	return nil
}
