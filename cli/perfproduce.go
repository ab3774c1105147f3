package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/cli/kafkatools"
)

// batchHead is more than a batch has beside the value of its only record.
const batchHead = 512

// writing is perf produce.
type writing struct {
	load
	rate              float64
	acks, compression string
	batch             string
	linger            time.Duration

	text []byte       // which the values are parts of
	left atomic.Int64 // records to write
}

func perfProduce() *cobra.Command {
	w := new(writing)
	cmd := &cobra.Command{
		Use:   "produce [TOPIC]",
		Short: "Measure how fast records are written, and how long each takes",
		Long: `Measure how fast records are written, and how long each takes until it is acknowledged.

They are random letters, and go to a topic of its own, which is deleted at the end, or to TOPIC, where they stay. Without --rate there
are as many as possible: then they wait for each other, and most of the latency is that.`,
		Args: named("topic", 0, 1),
		Example: `minikafka perf produce
minikafka perf produce --rate 10000
minikafka perf produce orders -n 1000000 --size 200 -z zstd --clients 4`,
	}
	f := cmd.Flags()
	w.register(f)
	f.Int64VarP(&w.count, "count", "n", 0, "end after so many records")
	f.IntVar(&w.clients, "clients", 1, "how many producers write, each with connections of its own")
	f.Float64Var(&w.rate, "rate", 0, "records in a second, of all clients together; 0: as many as possible")
	f.StringVar(&w.acks, "acks", "all", "who has to have a record before it is acknowledged: all replicas in sync, 1 for the leader, 0 for nobody")
	f.StringVarP(&w.compression, "compression", "z", "none", "none, gzip, snappy, lz4 or zstd")
	f.StringVar(&w.batch, "batch", "1MB", "bytes that a batch has at most")
	f.DurationVar(&w.linger, "linger", 0, "how long a batch waits for more records")
	return completes(shows(cmd, func(s *session, args []string) error { return w.run(s, args, w.write) }), (*session).topicNames)
}

// write writes all records.
func (w *writing) write(ctx context.Context) error {
	batch, err := parseSize("batch", w.batch)
	if err != nil {
		return err
	}
	w.text = make([]byte, max(w.bytes, 2<<20)) // longer than a batch, which would be compressed too well otherwise
	_, _ = rand.Read(w.text)                   // it does not fail
	for i, b := range w.text {
		w.text[i] = 'a' + b%26
	}
	if w.left.Store(w.count); w.count == 0 {
		w.left.Store(math.MaxInt64)
	}
	w.props["acks"] = w.acks
	p := producing{compression: w.compression, partition: -1}
	err = w.measure(ctx, func() (*kgo.Client, error) {
		return p.client(w.session, kgo.ProducerBatchMaxBytes(int32(max(batch, w.bytes+batchHead))), kgo.ProducerLinger(w.linger), kgo.AllowIdempotentProduceCancellation())
	}, w.client)
	if w.own && !w.flags.Changed("count") && w.left.Load() < 0 {
		_, _ = fmt.Fprintln(w.err, "It ends early, as half of what a broker's disk had left is written. A topic with retention.bytes can take more: perf produce TOPIC")
	}
	if err == nil && w.failures > 0 {
		err = fmt.Errorf("%s not written to topic %s: %w", plural(w.failures, "record"), w.topic, w.failure)
	}
	return err
}

// client writes its share. The latency of its first record is left out: that waits for the connections.
func (w *writing) client(ctx context.Context, client *kgo.Client) error {
	whole := context.WithoutCancel(ctx) // records that are on their way at the end count, too
	begin, at := time.Now(), 0
	for sent := int64(1); w.left.Add(-1) >= 0 && ctx.Err() == nil; sent++ {
		if at+w.bytes > len(w.text) {
			at = 0
		}
		record := &kgo.Record{Topic: w.topic, Value: w.text[at : at+w.bytes]}
		at += w.bytes
		given, timed := time.Now(), sent > 1
		client.Produce(whole, record, func(_ *kgo.Record, err error) { w.done(given, timed, err) })
		if sent == 1 {
			if err := client.Flush(whole); err != nil || w.failed() {
				return err
			}
			begin = time.Now()
		}
		kafkatools.KeepPace(ctx, begin, sent, w.rate/float64(w.clients))
	}
	return client.Flush(whole)
}

// done is called for each record. timed says whether its latency counts.
func (w *writing) done(given time.Time, timed bool, err error) {
	now, took := time.Now(), time.Duration(0)
	if timed {
		took = now.Sub(given)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.add(now, w.bytes, took)
	} else if w.failures++; w.failure == nil {
		w.failure = err
	}
}

func (w *writing) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures > 0
}
