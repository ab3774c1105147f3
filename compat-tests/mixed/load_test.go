//go:build kafka

package mixed

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// codecs are of the producers, one a partition.
var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(), kgo.SnappyCompression()}

// load is idempotent producers with acks=all, and a group of consumers, that go on whatever happens to the brokers.
type load struct {
	c                    *cluster
	stop, drain          context.CancelFunc // of the producers, and then of the consumers
	producers, consumers sync.WaitGroup

	mu     sync.Mutex
	acked  []int            // by partition: records 0 to acked-1 were acknowledged
	failed []error          // of any
	groups map[string][]int // by group and partition: how far it has read
}

// startLoad writes to the partitions of a topic, and reads them by one group for each coordinator.
func startLoad(c *cluster, topic string, groups []string) *load {
	return startPacedLoad(c, topic, groups, 5*time.Millisecond) // both brokers have to catch up with this on a busy machine
}

// startPacedLoad is startLoad with this pause after each batch.
func startPacedLoad(c *cluster, topic string, groups []string, pause time.Duration) *load {
	producing, stop := context.WithCancel(c.t.Context())
	consuming, drain := context.WithCancel(c.t.Context())
	l := &load{c: c, stop: stop, drain: drain, acked: make([]int, len(codecs)), groups: map[string][]int{}}
	for p, codec := range codecs {
		cl := c.client(kgo.ProducerBatchCompression(codec), kgo.StopProducerOnDataLossDetected(), kgo.RecordRetries(1<<30))
		l.producers.Go(func() { l.produce(producing, cl, topic, int32(p), pause) })
	}
	for _, group := range groups {
		l.groups[group] = make([]int, len(codecs))
		cl := c.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.SessionTimeout(10*time.Second),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		l.consumers.Go(func() { l.consume(consuming, cl, group) })
	}
	return l
}

func (l *load) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = append(l.failed, err)
}

func (l *load) produce(ctx context.Context, cl *kgo.Client, topic string, partition int32, pause time.Duration) {
	for n := 0; ctx.Err() == nil; {
		records := make([]*kgo.Record, 20)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Partition: partition, Value: strconv.AppendInt(nil, int64(n+i), 10)}
		}
		if err := cl.ProduceSync(context.WithoutCancel(ctx), records...).FirstErr(); err != nil {
			l.fail(fmt.Errorf("records from %d on of partition %d: %w", n, partition, err))
			return
		}
		n += len(records)
		l.mu.Lock()
		l.acked[partition] = n
		l.mu.Unlock()
		time.Sleep(pause)
	}
}

// consume reads until all is read that was acknowledged before the end of ctx. A record may come again, as a commit may
// fail; none may be left out.
func (l *load) consume(ctx context.Context, cl *kgo.Client, group string) {
	for {
		stopped := ctx.Err() != nil
		l.mu.Lock()
		done := slices.Equal(l.groups[group], l.acked)
		l.mu.Unlock()
		if stopped && done {
			if err := cl.CommitUncommittedOffsets(context.WithoutCancel(ctx)); err != nil {
				l.fail(fmt.Errorf("group %s: %w", group, err))
			}
			return
		}
		round, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		fetches := cl.PollFetches(round)
		l.mu.Lock()
		read := l.groups[group]
		fetches.EachRecord(func(r *kgo.Record) {
			switch n, err := strconv.Atoi(string(r.Value)); {
			case err != nil || n > read[r.Partition]:
				l.failed = append(l.failed, fmt.Errorf("group %s has record %q after %d of partition %d", group, r.Value, read[r.Partition]-1, r.Partition))
				read[r.Partition] = n + 1
			case n == read[r.Partition]:
				read[r.Partition]++
			}
		})
		l.mu.Unlock()
		_ = cl.CommitUncommittedOffsets(round)
		cancel()
	}
}

// end stops the producers, and requires that all they wrote is there once and in order, and was read by the groups.
func (l *load) end(topic string) {
	t := l.c.t
	t.Helper()
	over := make(chan struct{})
	go func() {
		l.stop()
		l.producers.Wait()
		l.drain()
		l.consumers.Wait()
		close(over)
	}()
	select {
	case <-over:
	case <-time.After(patience):
		l.mu.Lock()
		defer l.mu.Unlock()
		require.FailNow(t, "the load does not end", "acknowledged %v, read %v, failed %v", l.acked, l.groups, l.failed)
	}
	require.Empty(t, l.failed)
	for p, n := range l.acked {
		found := l.c.read(topic, int32(p))
		require.Len(t, found, n, "records of partition %d", p)
		for i, value := range found {
			require.Equal(t, strconv.Itoa(i), value, "record %d of partition %d", i, p)
		}
		for group := range l.groups {
			o, _ := l.c.offsetsOf(group).Lookup(topic, int32(p))
			require.Equal(t, int64(n), o.At, "the offset of group %s in partition %d", group, p)
		}
	}
	t.Logf("acknowledged and read: %v", l.acked)
}

// offsetsOf are those that a group has committed. The client that asks may know a coordinator from before a restart.
func (c *cluster) offsetsOf(group string) (offsets kadm.OffsetResponses) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		ctx, cancel := c.within()
		defer cancel()
		var err error
		offsets, err = c.admin.FetchOffsets(ctx, group)
		return err == nil
	}, patience, 50*time.Millisecond, "offsets of group %s", group)
	return offsets
}

// read is all that a consumer sees of a partition.
func (c *cluster) read(topic string, partition int32) (values []string) {
	c.t.Helper()
	ctx, cancel := c.within()
	defer cancel()
	start, end := c.offset(ctx, c.admin.ListStartOffsets, topic, partition), c.offset(ctx, c.admin.ListEndOffsets, topic, partition)
	if start == end {
		return nil
	}
	cl := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	for next := start; next < end; {
		fetches := cl.PollFetches(ctx)
		require.NoError(c.t, ctx.Err(), "%s-%d read to %d of %d", topic, partition, next, end)
		fetches.EachRecord(func(r *kgo.Record) {
			values = append(values, string(r.Value))
			next = r.Offset + 1
		})
	}
	return values
}

func (c *cluster) offset(ctx context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string, partition int32) int64 {
	c.t.Helper()
	var offset int64
	require.Eventually(c.t, func() bool {
		all, err := list(ctx, topic)
		o, ok := all.Lookup(topic, partition)
		offset = o.Offset
		return err == nil && ok && o.Err == nil
	}, patience, 50*time.Millisecond, "offsets of %s-%d", topic, partition)
	return offset
}
