package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordscan"
)

const (
	// prefillDuration is how long "perf consume" produces to its temporary topic before consuming.
	prefillDuration = 5 * time.Second
	// pollTimeout is how long "perf consume" waits for more existing records before it stops.
	pollTimeout = 10 * time.Second
)

// perfConsumer implements the "perf consume" command.
type perfConsumer struct {
	perfRun
	follow     bool
	endOffsets map[int32]int64 // Exclusive end offset of each partition.
}

func perfConsumeCommand() *cobra.Command {
	r := new(perfConsumer)
	cmd := &cobra.Command{
		Use:   "consume [TOPIC]",
		Short: "Measure consume throughput",
		Long: `Measure consume throughput, starting at the earliest offset. Without TOPIC, the command first
produces to a temporary topic for five seconds and deletes the topic afterward.

With --follow it consumes new records and reports end-to-end latency at millisecond resolution.
This requires the clocks of the producers and of this host to be synchronized.`,
		Example: `minikafka perf consume
minikafka perf consume orders --clients 4
minikafka perf consume orders --follow --duration 1m`,
	}
	f := cmd.Flags()
	r.registerFlags(f)
	f.Int64VarP(&r.count, "count", "n", 0,
		"stop after this many records; also the number produced to the temporary topic")
	f.IntVar(&r.clients, "clients", 1, "number of consumers, each of which reads all records")
	f.BoolVar(&r.follow, "follow", false, "consume new records until --duration elapses")
	return withCompletion(withOutputFlag(cmd, func(s *session, args []string) error {
		switch {
		case len(args) > 0 && f.Changed("record-size"):
			return usageError("--record-size %s applies only to a temporary topic, not to %s", r.recordSizeFlag,
				args[0])
		case len(args) == 0 && r.follow:
			return usageError("perf consume --follow: missing topic. Example: minikafka perf consume orders --follow")
		}
		return r.run(s, args, r.consumeAll)
	}), (*session).topicNames)
}

// consumeAll runs the consumers over the existing records, or over new records with --follow.
func (r *perfConsumer) consumeAll(ctx context.Context) (err error) {
	if r.tempTopic {
		if err := r.prefillTopic(ctx); err != nil {
			return err
		}
	}
	topic, err := r.lookupTopic(r.topic)
	if err != nil {
		return err
	}
	source := recordscan.Source{Cluster: r.recordCluster(), Topics: kadm.TopicDetails{r.topic: topic}}
	ranges, err := source.ListBounds(r.ctx)
	if err != nil {
		return err
	}
	r.endOffsets = map[int32]int64{}
	from := map[int32]kgo.Offset{}
	for _, span := range ranges {
		if r.follow {
			span.Start, span.End = span.End, math.MaxInt64
		}
		if span.Start < span.End {
			r.endOffsets[span.Partition] = span.End
			from[span.Partition] = kgo.NewOffset().At(span.Start)
		}
	}
	if len(from) == 0 {
		return fmt.Errorf("topic %s is empty; produce records with minikafka perf produce %[1]s", r.topic)
	}
	return r.runClients(ctx, func() (*kgo.Client, error) {
		return r.newClient(
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{r.topic: from}), kgo.KeepControlRecords(),
		)
	}, r.runConsumer)
}

func (r *perfConsumer) prefillTopic(ctx context.Context) error {
	r.printHint("producing test records:")
	w := perfProducer{acks: "all", compression: "none", batchSize: "1MB"}
	w.session = r.session
	w.topic = r.topic
	w.count = r.count
	w.recordSize = r.recordSize
	w.clients = 1
	w.duration = prefillDuration
	if r.flags.Changed("count") {
		w.duration = math.MaxInt64
	}
	return w.produceAll(ctx)
}

// runConsumer reads all partitions with one client, up to their end offsets or the record limit.
func (r *perfConsumer) runConsumer(ctx context.Context, client *kgo.Client) error {
	endOffsets := maps.Clone(r.endOffsets)
	remaining := cmp.Or(r.count, math.MaxInt64)
	for len(endOffsets) > 0 && remaining > 0 {
		fetches, err := r.poll(ctx, client)
		if err != nil {
			return err
		}
		if fetches.Empty() {
			return r.requireEveryBroker() // The unread partitions may be those of an unreachable broker.
		}
		now := time.Now()
		r.stats.Lock()
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			end, open := endOffsets[p.Partition]
			if !open {
				return
			}
			for _, record := range p.Records {
				if record.Offset+1 >= end {
					delete(endOffsets, p.Partition)
				}
				if record.Offset >= end || remaining == 0 || record.Attrs.IsControl() {
					continue
				}
				var age time.Duration
				if r.follow {
					age = max(now.Sub(record.Timestamp), time.Microsecond)
				}
				r.stats.Add(now, len(record.Key)+len(record.Value), age)
				remaining--
			}
		})
		r.stats.Unlock()
	}
	return nil
}

// poll waits for records. It returns none when the run ends or pollTimeout elapses, which happens
// if compaction removed the last records.
func (r *perfConsumer) poll(ctx context.Context, client *kgo.Client) (kgo.Fetches, error) {
	if !r.follow {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, pollTimeout)
		defer cancel()
	}
	fetches := client.PollFetches(ctx)
	if ctx.Err() != nil {
		return nil, nil
	}
	return fetches, fetches.Err()
}
