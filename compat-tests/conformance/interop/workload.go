package interop

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var codecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
}

func (n *node) timeoutContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(n.t.Context(), waitTimeout)
}

// createTopic creates a topic. configs holds alternating keys and values.
func (n *node) createTopic(name string, partitions int32, configs ...string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	set := map[string]*string{}
	for i := 0; i < len(configs); i += 2 {
		set[configs[i]] = &configs[i+1]
	}
	adm := kadm.NewClient(n.newClient())
	resp, err := adm.CreateTopic(ctx, partitions, 1, set, name)
	require.NoError(n.t, err)
	require.NoError(n.t, resp.Err, resp.ErrMessage)
	n.waitFor("topic "+name, func() bool { return n.awaitLeaders(ctx, adm)[name].ID == resp.ID })
}

// waitFor polls cond until it is true. Apache Kafka's controller responds before its broker applies
// a change, and transaction coordinators respond before the markers are written.
func (n *node) waitFor(description string, cond func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(waitTimeout); !cond(); time.Sleep(50 * time.Millisecond) {
		require.True(n.t, time.Now().Before(deadline), "%s: timed out waiting for %s", n.Implementation, description)
	}
}

func (n *node) deleteTopic(name string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	_, err := adm.DeleteTopic(ctx, name)
	require.NoError(n.t, err)
	n.waitFor("deletion of topic "+name, func() bool { return !n.awaitLeaders(ctx, adm).Has(name) })
}

func (n *node) alterTopicConfig(topic, name, value string) {
	n.t.Helper()
	n.setConfig(kmsg.ConfigResourceTypeTopic, topic, name, value)
}

// ackedRecords tracks acknowledged records, which every later clusterView must contain.
type ackedRecords struct {
	mu sync.Mutex
	// acked maps topic, partition and offset to the record's key and value.
	acked map[string]map[int32]map[int64][2]string
}

func (l *ackedRecords) add(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acked == nil {
		l.acked = map[string]map[int32]map[int64][2]string{}
	}
	if l.acked[r.Topic] == nil {
		l.acked[r.Topic] = map[int32]map[int64][2]string{}
	}
	if l.acked[r.Topic][r.Partition] == nil {
		l.acked[r.Topic][r.Partition] = map[int64][2]string{}
	}
	l.acked[r.Topic][r.Partition][r.Offset] = [2]string{formatNullableBytes(r.Key), formatNullableBytes(r.Value)}
}

func (l *ackedRecords) count() (records int) {
	for _, partitions := range l.acked {
		for _, offsets := range partitions {
			records += len(offsets)
		}
	}
	return records
}

func (l *ackedRecords) requirePresentIn(n *node, v *clusterView) {
	n.t.Helper()
	for topic, partitions := range l.acked {
		for p, offsets := range partitions {
			found := 0
			for _, r := range v.topics[topic].partitions[p].records {
				if want, ok := offsets[r.offset]; ok {
					found++
					require.Equal(n.t, want, [2]string{r.key, r.value},
						"acknowledged record of %s-%d at offset %d changed", topic, p, r.offset)
				}
			}
			require.Equal(n.t, len(offsets), found, "acknowledged records are missing from %s-%d", topic, p)
		}
	}
}

// produce writes records with every codec to every partition of topic. They cover keys, headers and
// null values, plus size random bytes in total. All producers but the first are idempotent.
func (n *node) produce(l *ackedRecords, topic string, partitions int32, size int, opts ...kgo.Opt) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	bytesPerPartition := size / len(codecs) / int(partitions)
	for i, codec := range codecs {
		o := append([]kgo.Opt{
			kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(codec),
			kgo.ProducerLinger(5 * time.Millisecond), kgo.ProducerBatchMaxBytes(64 << 10),
		}, opts...)
		if i == 0 {
			o = append(o, kgo.DisableIdempotentWrite())
		}
		cl := n.newClient(o...)
		records := n.generateRecords(topic, partitions, bytesPerPartition)
		require.NoError(n.t, cl.ProduceSync(ctx, records...).FirstErr())
		for _, r := range records {
			l.add(r)
		}
		cl.Close()
	}
}

func (n *node) generateRecords(topic string, partitions int32, randomBytes int) []*kgo.Record {
	var out []*kgo.Record
	now := time.Now().Truncate(time.Millisecond)
	for p := range partitions {
		for i := range 12 {
			r := &kgo.Record{
				Topic:     topic,
				Partition: p,
				Key:       fmt.Appendf(nil, "k%d", i%5),
				Value:     fmt.Appendf(nil, "%s %d %s", n.Implementation, i, strings.Repeat("x", i*9)),
				Timestamp: now.Add(time.Duration(i*7%5) * time.Second),
			}
			switch i % 6 {
			case 1:
				r.Headers = []kgo.RecordHeader{
					{Key: "a", Value: []byte{0, 255}},
					{Key: "a", Value: nil},
					{Key: "ü", Value: []byte{}},
				}
			case 2:
				r.Value = []byte{}
			case 3:
				r.Value = nil
			}
			out = append(out, r)
		}
		for pos := 0; pos < randomBytes; pos += 16 << 10 {
			value := make([]byte, min(16<<10, randomBytes-pos))
			for i := range value {
				value[i] = byte(rand.Uint32())
			}
			out = append(out, &kgo.Record{
				Topic:     topic,
				Partition: p,
				Key:       []byte("noise"),
				Value:     value,
				Timestamp: now.Add(time.Second),
			})
		}
	}
	return out
}

// runTransaction writes records in a transaction and commits or aborts it according to end. If end
// is nil, the transaction stays open.
func (n *node) runTransaction(topic, id string, end *kgo.TransactionEndTry) *kgo.Client {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	cl := n.newClient(kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionTimeout(10*time.Minute))
	require.NoError(n.t, cl.BeginTransaction())
	require.NoError(n.t, cl.ProduceSync(ctx, n.generateRecords(topic, 2, 0)...).FirstErr())
	if end != nil {
		require.NoError(n.t, cl.EndTransaction(ctx, *end))
	}
	return cl
}

// openTransaction is an ongoing transaction with one offset commit and one record in each of two
// partitions. The record value is the transactional ID.
type openTransaction struct {
	cl               *kgo.Client
	id, topic, group string
	offset           int64
	// commit selects whether finish commits or aborts the transaction.
	commit kgo.TransactionEndTry
}

func (n *node) beginOpenTransaction(topic, id string, commit bool) *openTransaction {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	o := &openTransaction{
		id:     id,
		topic:  topic,
		group:  "in-transactions",
		offset: rand.Int64N(1 << 40),
		commit: kgo.TransactionEndTry(commit),
	}
	o.cl = n.newClient(
		kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionTimeout(10*time.Minute),
	)
	require.NoError(n.t, o.cl.BeginTransaction())
	for p := range int32(2) {
		require.NoError(n.t,
			o.cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte(id)}).FirstErr())
	}
	topics, err := kadm.NewClient(o.cl).ListTopics(ctx, topic)
	require.NoError(n.t, err)
	producerID, epoch, err := o.cl.ProducerID(ctx)
	require.NoError(n.t, err)
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = id
	req.Group = o.group
	req.ProducerID = producerID
	req.ProducerEpoch = epoch
	req.Generation = -1
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	t.Topic, t.TopicID = topic, topics[topic].ID
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset = o.offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	require.Eventually(n.t, func() bool { // Retry until the coordinator has loaded.
		resp, err := req.RequestWith(ctx, o.cl)
		if err != nil || !kerr.IsRetriable(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)) {
			require.NoError(n.t, err)
			require.NoError(n.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
			return true
		}
		return false
	}, waitTimeout, 100*time.Millisecond)
	return o
}

// finish commits or aborts the transaction on the running server and waits for its markers.
func (o *openTransaction) finish(n *node) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	require.NoError(n.t, o.cl.EndTransaction(ctx, o.commit), "failed to end transaction %s", o.id)
	o.cl.Close()
	n.awaitMarkers(o.topic)
}

// awaitMarkers waits until no transaction is open in a topic.
func (n *node) awaitMarkers(topic string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	n.waitFor("transaction markers in "+topic, func() bool {
		ends, err := adm.ListEndOffsets(ctx, topic)
		require.NoError(n.t, err)
		stable, err := adm.ListCommittedOffsets(ctx, topic)
		require.NoError(n.t, err)
		return len(ends[topic]) > 0 && ends.Error() == nil && stable.Error() == nil &&
			maps.EqualFunc(ends[topic], stable[topic], func(end, stable kadm.ListedOffset) bool {
				return end.Offset == stable.Offset
			})
	})
}

// commitOffsets commits a group's offset for partition 0 of topic.
func (n *node) commitOffsets(group, topic string, offset int64) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, offset, -1)
	require.NoError(n.t, kadm.NewClient(n.newClient()).CommitAllOffsets(ctx, group, offsets))
}

// committedOffset returns the group's offset for partition 0 of topic, or -1 if it has none.
func (n *node) committedOffset(group, topic string) int64 {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	offsets, err := kadm.NewClient(n.newClient()).FetchOffsets(ctx, group)
	require.NoError(n.t, err)
	if o, ok := offsets.Lookup(topic, 0); ok {
		return o.At
	}
	return -1
}

// allocateProducerID requests a new producer ID.
func (n *node) allocateProducerID() int64 {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.ProducerID = -1
	req.ProducerEpoch = -1
	req.TransactionTimeoutMillis = 60000
	resp, err := req.RequestWith(ctx, n.newClient())
	require.NoError(n.t, err)
	require.Zero(n.t, resp.ErrorCode)
	return resp.ProducerID
}

// killUnderLoad kills the server while a producer writes to two partitions of topic. It adds the
// acknowledged records to l.
func (n *node) killUnderLoad(l *ackedRecords, topic string) {
	n.t.Helper()
	ctx, cancel := context.WithCancel(n.t.Context())
	cl := n.newClient(
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(20<<10),
		kgo.ProducerLinger(time.Millisecond),
	)
	var acked sync.WaitGroup
	acked.Add(20)
	delivered := 0
	for _, r := range n.generateRecords(topic, 2, 6_000_000) {
		// franz-go runs produce callbacks one at a time, so delivered needs no lock.
		cl.Produce(ctx, r, func(r *kgo.Record, err error) {
			if err != nil {
				return
			}
			l.add(r)
			if delivered++; delivered <= 20 {
				acked.Done()
			}
		})
	}
	acked.Wait()
	n.kill()
	cancel()
	cl.Close()
}
