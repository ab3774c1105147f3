package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	transactionalTopic = "orders"
	compactedTopic     = "table"
	// markerTopic is also compacted, and loses its markers while it is being backed up. It has no tombstones.
	markerTopic     = "volatile"
	idempotentTopic = "events"
	partitions      = 3
	group           = "billing"

	loadInterval = 20 * time.Millisecond
	paddingBytes = 16_000
)

func allTopics() []string {
	return []string{transactionalTopic, compactedTopic, markerTopic, idempotentTopic}
}

func isCompacted(topic string) bool { return topic == compactedTopic || topic == markerTopic }

// newRecord returns a record with random padding. The ID is in a header, so that tombstones have one.
func newRecord(topic string, partition int32, id string) *kgo.Record {
	r := &kgo.Record{
		Topic: topic, Partition: partition, Offset: -1, Key: []byte(id), Value: make([]byte, paddingBytes),
		Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}},
	}
	_, _ = rand.Read(r.Value) // It never fails.
	if isCompacted(topic) {
		// Some keys are replaced at once, and others only after the backup has read them.
		r.Key = fmt.Append(nil, "key", mathrand.IntN(1+mathrand.IntN(100)))
		if topic == compactedTopic && mathrand.IntN(10) == 0 {
			r.Value = nil
		}
	}
	return r
}

func describeRecords(records ...*kgo.Record) (list []record) {
	for _, r := range records {
		list = append(list, record{
			topicPartition{r.Topic, r.Partition}, r.Offset, string(r.Headers[0].Value), string(r.Key), r.Value == nil,
		})
	}
	return list
}

// startLoad runs transactional and idempotent producers and a consumer group until stop is called.
func (s *site) startLoad(l *ledger) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	// repeat calls step with a new client after each error.
	repeat := func(name string, step func(*kgo.Client, string, int) error, opts ...kgo.Opt) {
		clients.Go(func() {
			for n := 0; ctx.Err() == nil; {
				client := s.Client(append(opts, kgo.WithContext(ctx))...)
				// Only Close fails the records that were in flight when all brokers died.
				keepOpen := context.AfterFunc(ctx, client.Close)
				for err := error(nil); err == nil && ctx.Err() == nil; n++ {
					err = step(client, fmt.Sprint(name, ".", n), n)
					time.Sleep(loadInterval)
				}
				if keepOpen() {
					client.Close()
				}
			}
		})
	}
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression(), kgo.Lz4Compression()} {
		name := fmt.Sprint("transactions", i)
		repeat(name, func(client *kgo.Client, id string, n int) error {
			return runTransaction(ctx, client, l, id, n%4 != 3)
		}, kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Second), kgo.ProducerBatchCompression(codec))
	}
	repeat("idempotent", func(client *kgo.Client, id string, n int) error {
		r := newRecord(idempotentTopic, int32(n%partitions), id)
		l.allow(describeRecords(r)...)
		err := client.ProduceSync(ctx, r).FirstErr()
		if err == nil {
			l.commit(describeRecords(r)...)
		}
		return err
	})
	repeat("consumer", func(client *kgo.Client, _ string, _ int) error { return consumeAndCommit(ctx, client, l) },
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(transactionalTopic), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(time.Second))
	stop = func() {
		cancel()
		clients.Wait()
	}
	s.t.Cleanup(stop)
	return stop
}

// runTransaction writes two records to each partition of the transactional and the compacted topics.
func runTransaction(ctx context.Context, client *kgo.Client, l *ledger, id string, commit bool) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for i := range int32(2 * partitions) {
		for _, topic := range []string{transactionalTopic, compactedTopic, markerTopic} {
			records = append(records, newRecord(topic, i%partitions, fmt.Sprint(id, ".", topic, i)))
		}
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	time.Sleep(3 * loadInterval) // Transactions are open most of the time.
	if !commit {
		return client.EndTransaction(ctx, kgo.TryAbort)
	}
	l.allow(describeRecords(records...)...)
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	l.commit(describeRecords(records...)...)
	return nil
}

// consumeAndCommit processes a few records, so that the group stays behind the producers.
func consumeAndCommit(ctx context.Context, client *kgo.Client, l *ledger) error {
	records := client.PollRecords(ctx, 2).Records()
	for _, r := range describeRecords(records...) {
		l.consume(r.id)
	}
	if err := client.CommitRecords(ctx, records...); err != nil {
		return err
	}
	for _, r := range describeRecords(records...) {
		l.commitOffset(r.topicPartition, r.offset+1)
	}
	return nil
}
