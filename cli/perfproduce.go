package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/cli/benchmark"
	"minikafka/internal/lib/humanize"
)

// maxBatchOverhead is an upper bound on the size of a single-record batch, excluding the record's
// value.
const maxBatchOverhead = 512

// perfProducer implements the "perf produce" command.
type perfProducer struct {
	perfRun
	rate              float64
	acks, compression string
	batchSize         string
	linger            time.Duration

	payload   []byte       // Random letters from which record values are sliced.
	remaining atomic.Int64 // Number of records left to produce.
}

func perfProduceCommand() *cobra.Command {
	w := new(perfProducer)
	cmd := &cobra.Command{
		Use:   "produce [TOPIC]",
		Short: "Measure produce throughput and latency",
		Long: `Measure produce throughput and acknowledgment latency.

Record values are random letters. Without TOPIC, they go to a temporary topic that is deleted
afterward. Without --rate, the producers run at full speed and queueing dominates the latency.

The command asks first if TOPIC has an application's records, or is empty and has consumer groups
on a server; a script needs --yes. If retention.bytes could then delete those records, it needs
--allow-data-loss.`,
		Example: `minikafka perf produce
minikafka perf produce --rate 10000
minikafka perf produce orders -n 1000000 --record-size 200 -z zstd --clients 4`,
	}
	f := cmd.Flags()
	w.registerFlags(f)
	f.Int64VarP(&w.count, "count", "n", 0, "stop after this many records")
	f.IntVar(&w.clients, "clients", 1, "number of producers, each with its own connections")
	f.Float64Var(&w.rate, "rate", 0, "target records per second across all clients; 0 means unlimited")
	f.StringVar(&w.acks, "acks", "all", "required acknowledgments: all (in-sync replicas), 1 (leader) or 0 (none)")
	f.StringVarP(&w.compression, "compression", "z", "none", "compression codec: none, gzip, snappy, lz4 or zstd")
	f.StringVar(&w.batchSize, "batch-size", "1MB", "maximum batch size")
	f.DurationVar(&w.linger, "linger", 0, "how long a batch waits for more records")
	w.writesToTopic = true
	withGuard(cmd, admin.DataLoss, admin.Disruption)
	return withCompletion(withOutputFlag(cmd, func(s *session, args []string) error {
		return w.run(s, args, w.produceAll)
	}), (*session).topicNames)
}

// produceAll generates the payload and runs the producers.
func (w *perfProducer) produceAll(ctx context.Context) error {
	batch, err := parseSize("batch-size", w.batchSize)
	if err != nil {
		return err
	}
	// The payload is larger than a default batch, because repeated values would inflate the
	// compression ratio.
	w.payload = make([]byte, max(w.recordSize, 2<<20))
	_, _ = rand.Read(w.payload) // crypto/rand.Read never fails.
	for i, b := range w.payload {
		w.payload[i] = 'a' + b%26
	}
	w.remaining.Store(w.count)
	if w.count == 0 {
		w.remaining.Store(math.MaxInt64)
	}
	w.props["acks"] = w.acks
	const (
		maxWriteBytes    = 1 << 30  // The largest value that franz-go accepts.
		maxBufferedBytes = 16 << 20 // A slow network can drain it within the delivery timeout.
	)
	batchBytes := int32(max(batch, w.recordSize+maxBatchOverhead))
	opts, err := w.producerOpts(w.compression)
	if err != nil {
		return err
	}
	err = w.runClients(ctx, func() (*kgo.Client, error) {
		return w.newClient(append(slices.Clip(opts),
			kgo.AllowAutoTopicCreation(),
			kgo.ProducerBatchMaxBytes(batchBytes),
			// A node with little memory accepts 1 MiB more than a batch, whereas franz-go combines up to 100 MiB.
			kgo.BrokerMaxWriteBytes(min(batchBytes+1<<20, maxWriteBytes)),
			kgo.MaxBufferedBytes(maxBufferedBytes),
			kgo.ProducerLinger(w.linger),
			kgo.AllowIdempotentProduceCancellation(),
		)...)
	}, w.runProducer)
	if w.tempTopic && !w.flags.Changed("count") && w.remaining.Load() < 0 {
		_, _ = fmt.Fprintln(w.stderr, "Stopped early after using half of a broker's free disk space. For longer runs, use a topic with retention.bytes: perf produce TOPIC")
	}
	if err == nil && w.stats.Failures > 0 {
		err = fmt.Errorf("failed to produce %s to topic %s: %w",
			humanize.Count(w.stats.Failures, "record"), w.topic, w.firstErr)
	}
	return err
}

// runProducer produces records with one client until the run ends.
func (w *perfProducer) runProducer(ctx context.Context, client *kgo.Client) error {
	values := int64(len(w.payload) / w.recordSize)
	next := func(i int64) *kgo.Record {
		if w.remaining.Add(-1) < 0 {
			return nil
		}
		return &kgo.Record{Topic: w.topic, Value: w.payload[int(i%values)*w.recordSize:][:w.recordSize]}
	}
	load := benchmark.Load{Next: next, Rate: w.rate / float64(w.clients), Probes: true, Drains: true}
	return w.stats.Produce(ctx, client, load)
}
