package benchgroups

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// shareDuration is the maximum duration of one throughput measurement.
const shareDuration = 5 * time.Second

var (
	shareMaxBytes = flag.Int("share-max-bytes", 1<<20,
		"fetch.max.bytes of the share consumers; Java's default is 50 MiB")
)

const (
	shareTopic       = "queue"
	shareRecords     = 4_000_000
	shareRecordBytes = 100
	// shareBatchBytes is the Java producer's default batch.size.
	shareBatchBytes = 16 << 10
)

// shareResult is one throughput measurement.
type shareResult struct {
	perSecond float64
	cpu       time.Duration // Broker CPU time per million records.
}

// TestShareGroupPerformanceVsKafka compares share groups on one partition, alternating between the
// two brokers. It reports the measurements and asserts nothing about them.
func TestShareGroupPerformanceVsKafka(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kafka)
	kafka, ours := startKafka(t), startMiniKafka(t)
	logRow := func(label string, k, o any) { t.Logf("%-52s %14v %14v", label, k, o) }
	logRow("", "Apache Kafka", "minikafka")
	ids := map[*broker][16]byte{}
	for _, b := range []*broker{kafka, ours} {
		ids[b] = b.createTopic(t, shareTopic, 1)
		fillShareTopic(t, b)
	}
	logRow("first record of the first share group", timeToFirstShareRecord(t, kafka, "first", 1)[0],
		timeToFirstShareRecord(t, ours, "first", 1)[0])
	k, o := timeToFirstShareRecord(t, kafka, "new", 3), timeToFirstShareRecord(t, ours, "new", 9)
	logRow("first record of a later share group, p50", median(k), median(o))
	logRow("  max", slices.Max(k), slices.Max(o))
	for i := range 3 { // JIT warm-up
		measureShareThroughput(t, kafka, ids[kafka], fmt.Sprint("warm-up-", i), 10)
	}
	for _, members := range []int{1, 10, 100} {
		results := map[*broker][]shareResult{}
		for round := range rounds {
			for _, b := range []*broker{kafka, ours} {
				results[b] = append(results[b], measureShareThroughput(
					t, b, ids[b], fmt.Sprintf("load-%d-%d", members, round), members,
				))
			}
		}
		k, o := medianShareResult(results[kafka]), medianShareResult(results[ours])
		logRow(fmt.Sprintf("records/s with %d consumers, median", members), int(k.perSecond), int(o.perSecond))
		logRow("  broker CPU time per million records", k.cpu, o.cpu)
	}
}

func medianShareResult(results []shareResult) shareResult {
	var rates []float64
	var cpu []time.Duration
	for _, r := range results {
		rates, cpu = append(rates, r.perSecond), append(cpu, r.cpu)
	}
	slices.Sort(rates)
	return shareResult{rates[len(rates)/2], median(cpu)}
}

func fillShareTopic(t *testing.T, b *broker) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(shareTopic),
		kgo.ProducerBatchMaxBytes(shareBatchBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer client.Close()
	value, produced := make([]byte, shareRecordBytes), kgo.AbortingFirstErrPromise(client)
	for range shareRecords {
		client.Produce(t.Context(), &kgo.Record{Value: value}, produced.Promise())
	}
	require.NoError(t, produced.Err())
}

// timeToFirstShareRecord measures the time from creating a franz-go client to its first record, for
// the given number of new groups.
func timeToFirstShareRecord(t *testing.T, b *broker, prefix string, times int) (elapsed []time.Duration) {
	c, err := dial(b.addr)
	require.NoError(t, err)
	defer c.Close()
	for i := range times {
		group := fmt.Sprintf("%s-%d", prefix, i)
		resp, err := c.roundTrip(
			&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
					Name:  "share.auto.offset.reset",
					Value: new("earliest"),
				}},
			}}}, 1)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		start := time.Now()
		client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ShareGroup(group), kgo.ConsumeTopics(shareTopic))
		require.NoError(t, err)
		fetches := client.PollFetches(ctx)
		elapsed = append(elapsed, time.Since(start).Round(100*time.Microsecond))
		require.NoError(t, fetches.Err0())
		require.NotZero(t, fetches.NumRecords())
		client.Close()
		cancel()
	}
	return elapsed
}

// measureShareThroughput consumes the topic in a new group until it ends or the time is up. The
// members send the requests of a Java consumer with implicit acknowledgement, but do not decode
// the records. Only records whose acceptance is confirmed count.
func measureShareThroughput(t *testing.T, b *broker, topicID [16]byte, group string, members int) shareResult {
	conns := make([]*conn, members)
	for i := range conns {
		c, err := dial(b.addr)
		require.NoError(t, err)
		defer c.Close()
		conns[i] = c
	}
	require.Eventually(t, func() bool {
		resp, err := conns[0].roundTrip(
			&kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
				{Topic: shareTopic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}},
			}}, 0)
		altered, _ := resp.(*kmsg.AlterShareGroupOffsetsResponse)
		return err == nil && altered.ErrorCode == 0 && altered.Topics[0].Partitions[0].ErrorCode == 0
	}, time.Minute, 50*time.Millisecond)
	ctx, stop := context.WithTimeout(t.Context(), shareDuration)
	defer stop()
	var accepted atomic.Int64
	var consumers sync.WaitGroup
	before, start := b.cpuTime(t), time.Now()
	for i, c := range conns {
		consumers.Go(func() {
			// Stop before the end of the log, where a response waits for further records.
			err := consumeShare(ctx, c, topicID, group, fmt.Sprint("member-", i), func(n int64) {
				if accepted.Add(n) >= shareRecords*99/100 {
					stop()
				}
			})
			if err != nil {
				t.Errorf("%s: %v", b.name, err)
			}
		})
	}
	<-ctx.Done()
	n, elapsed, spent := float64(accepted.Load()), time.Since(start), b.cpuTime(t)-before
	consumers.Wait()
	return shareResult{n / elapsed.Seconds(), time.Duration(float64(spent) * 1e6 / max(n, 1))}
}

// consumeShare accepts the records of each response in the next request, until ctx is done.
func consumeShare(
	ctx context.Context, c *conn, topicID [16]byte, group, member string, onAccepted func(records int64),
) error {
	req := &kmsg.ShareFetchRequest{
		GroupID:       &group,
		MemberID:      &member,
		MaxWaitMillis: 500,
		MinBytes:      1,
		MaxBytes:      int32(*shareMaxBytes),
		MaxRecords:    500,
		BatchSize:     500,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{}},
		}},
	}
	acks, held := &req.Topics[0].Partitions[0].AcknowledgementBatches, int64(0)
	for ; ctx.Err() == nil; req.ShareSessionEpoch++ {
		response, err := c.roundTrip(req, 2)
		if err != nil {
			return err
		}
		resp, p := response.(*kmsg.ShareFetchResponse), kmsg.ShareFetchResponseTopicPartition{}
		if len(resp.Topics) > 0 {
			p = resp.Topics[0].Partitions[0]
		}
		if resp.ErrorCode != 0 || p.ErrorCode != 0 || p.AcknowledgeErrorCode != 0 {
			return fmt.Errorf("ShareFetch failed with error codes %d, %d and %d",
				resp.ErrorCode, p.ErrorCode, p.AcknowledgeErrorCode)
		}
		onAccepted(held)
		*acks, held = (*acks)[:0], 0
		for _, r := range p.AcquiredRecords {
			*acks = append(*acks, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				FirstOffset:      r.FirstOffset,
				LastOffset:       r.LastOffset,
				AcknowledgeTypes: []int8{1},
			})
			held += r.LastOffset - r.FirstOffset + 1
		}
	}
	return nil
}
