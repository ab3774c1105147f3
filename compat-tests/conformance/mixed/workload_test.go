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

// codecs holds the compression codec of each partition's producer.
var codecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(), kgo.SnappyCompression(),
}

// workload runs idempotent acks=all producers and consumer groups that retry through broker
// failures.
type workload struct {
	c                    *cluster
	stop, drain          context.CancelFunc // stop the producers and the consumers, respectively
	producers, consumers sync.WaitGroup

	mu     sync.Mutex
	acked  []int            // number of acknowledged records per partition
	failed []error          // errors from all clients
	groups map[string][]int // number of consumed records per group and partition
}

// startWorkload produces to the partitions of topic and consumes them with each of groups.
func startWorkload(c *cluster, topic string, groups []string) *workload {
	// The rate is low enough for a restarted broker to catch up on a loaded host.
	return startPacedWorkload(c, topic, groups, 5*time.Millisecond)
}

// startPacedWorkload is like startWorkload, but sleeps for pause after each batch.
func startPacedWorkload(c *cluster, topic string, groups []string, pause time.Duration) *workload {
	producing, stop := context.WithCancel(c.t.Context())
	consuming, drain := context.WithCancel(c.t.Context())
	l := &workload{c: c, stop: stop, drain: drain, acked: make([]int, len(codecs)), groups: map[string][]int{}}
	for p, codec := range codecs {
		cl := c.Client(
			kgo.ProducerBatchCompression(codec), kgo.StopProducerOnDataLossDetected(), kgo.RecordRetries(1<<30),
		)
		l.producers.Go(func() { l.produce(producing, cl, topic, int32(p), pause) })
	}
	for _, group := range groups {
		l.groups[group] = make([]int, len(codecs))
		cl := c.Client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
			kgo.SessionTimeout(10*time.Second),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		l.consumers.Go(func() { l.consume(consuming, cl, group) })
	}
	return l
}

func (l *workload) recordError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = append(l.failed, err)
}

func (l *workload) produce(ctx context.Context, cl *kgo.Client, topic string, partition int32, pause time.Duration) {
	for n := 0; ctx.Err() == nil; {
		records := make([]*kgo.Record, 20)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Partition: partition, Value: strconv.AppendInt(nil, int64(n+i), 10)}
		}
		if err := cl.ProduceSync(context.WithoutCancel(ctx), records...).FirstErr(); err != nil {
			l.recordError(fmt.Errorf("producing batch at record %d to partition %d: %w", n, partition, err))
			return
		}
		n += len(records)
		l.mu.Lock()
		l.acked[partition] = n
		l.mu.Unlock()
		time.Sleep(pause)
	}
}

// consume polls until ctx is done and all acknowledged records are consumed. Redelivery is allowed,
// because an offset commit may fail; gaps are not.
func (l *workload) consume(ctx context.Context, cl *kgo.Client, group string) {
	for {
		stopped := ctx.Err() != nil
		l.mu.Lock()
		done := slices.Equal(l.groups[group], l.acked)
		l.mu.Unlock()
		if stopped && done {
			if err := cl.CommitUncommittedOffsets(context.WithoutCancel(ctx)); err != nil {
				l.recordError(fmt.Errorf("group %s: %w", group, err))
			}
			return
		}
		pollCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		fetches := cl.PollFetches(pollCtx)
		l.mu.Lock()
		read := l.groups[group]
		fetches.EachRecord(func(r *kgo.Record) {
			switch n, err := strconv.Atoi(string(r.Value)); {
			case err != nil || n > read[r.Partition]:
				l.failed = append(l.failed, fmt.Errorf("group %s got record %q after record %d in partition %d",
					group, r.Value, read[r.Partition]-1, r.Partition))
				read[r.Partition] = n + 1
			case n == read[r.Partition]:
				read[r.Partition]++
			}
		})
		l.mu.Unlock()
		_ = cl.CommitUncommittedOffsets(pollCtx)
		cancel()
	}
}

// stopAndVerify stops the clients and checks that every acknowledged record is stored exactly once,
// in order, and was consumed by every group.
func (l *workload) stopAndVerify(topic string) {
	t := l.c.t
	t.Helper()
	done := make(chan struct{})
	go func() {
		l.stop()
		l.producers.Wait()
		l.drain()
		l.consumers.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(waitTimeout):
		l.mu.Lock()
		defer l.mu.Unlock()
		require.FailNow(t, "timed out stopping the workload", "acknowledged %v, read %v, failed %v", l.acked, l.groups,
			l.failed)
	}
	require.Empty(t, l.failed)
	for p, n := range l.acked {
		found := l.c.readPartition(topic, int32(p))
		require.Len(t, found, n, "records of partition %d", p)
		for i, value := range found {
			require.Equal(t, strconv.Itoa(i), value, "record %d of partition %d", i, p)
		}
		for group := range l.groups {
			o, _ := l.c.fetchGroupOffsets(group).Lookup(topic, int32(p))
			require.Equal(t, int64(n), o.At, "the offset of group %s in partition %d", group, p)
		}
	}
	t.Logf("acknowledged and read: %v", l.acked)
}

// fetchGroupOffsets returns a group's committed offsets. It retries, because the client may have
// cached a stale coordinator.
func (c *cluster) fetchGroupOffsets(group string) (offsets kadm.OffsetResponses) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		ctx, cancel := c.timeoutContext()
		defer cancel()
		var err error
		offsets, err = c.admin.FetchOffsets(ctx, group)
		return err == nil
	}, waitTimeout, 50*time.Millisecond, "offsets of group %s", group)
	return offsets
}

// awaitValue waits until value is visible in partition 0 and returns the partition's values. A record
// written with acks=1 is not visible until the follower has fetched it.
func (c *cluster) awaitValue(topic, value string) (values []string) {
	c.t.Helper()
	c.Await(fmt.Sprintf("record %q in %s", value, topic), func(context.Context) error {
		if values = c.readPartition(topic, 0); !slices.Contains(values, value) {
			return fmt.Errorf("the partition has %q", values)
		}
		return nil
	})
	return values
}

// readPartition returns all record values of a partition up to its high watermark.
func (c *cluster) readPartition(topic string, partition int32) (values []string) {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	start := c.listOffset(ctx, c.admin.ListStartOffsets, topic, partition)
	end := c.listOffset(ctx, c.admin.ListEndOffsets, topic, partition)
	if start == end {
		return nil
	}
	cl := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {
		partition: kgo.NewOffset().AtStart(),
	}}))
	defer cl.Close()
	for next := start; next < end; {
		fetches := cl.PollFetches(ctx)
		require.NoError(c.t, ctx.Err(), "%s-%d: consumed to offset %d of %d", topic, partition, next, end)
		fetches.EachRecord(func(r *kgo.Record) {
			values = append(values, string(r.Value))
			next = r.Offset + 1
		})
	}
	return values
}

func (c *cluster) listOffset(
	ctx context.Context,
	list func(context.Context, ...string) (kadm.ListedOffsets, error),
	topic string,
	partition int32,
) int64 {
	c.t.Helper()
	var offset int64
	require.Eventually(c.t, func() bool {
		all, err := list(ctx, topic)
		o, ok := all.Lookup(topic, partition)
		offset = o.Offset
		return err == nil && ok && o.Err == nil
	}, waitTimeout, 50*time.Millisecond, "offsets of %s-%d", topic, partition)
	return offset
}
