package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// traffic describes the load of an application: idempotent franz-go producers that send keyed JSON
// records of about 500 bytes at a fixed rate, and one consumer of all partitions. Its latency starts
// when a record is due to be sent, which avoids coordinated omission.
type traffic struct {
	partitions int
	rate       int // Records per second, over all producers.
	producers  int
	linger     time.Duration
	codec      kgo.CompressionCodec
}

// measureLightTopic measures the latency of a few records while another topic is written in bulk.
func measureLightTopic(t *trial) (values, error) {
	return t.withBulkTopic(len(t.cluster.nodes), func(topic string) (values, error) {
		return traffic{partitions: 1, rate: 200, producers: 1}.measureDuring(t, func() error {
			_, err := t.produceRaw(topic, largeBatch)
			return err
		})
	})
}

func (load traffic) measure(t *trial) (values, error) {
	return load.measureDuring(t, func() error {
		time.Sleep(t.duration)
		return nil
	})
}

// delivery holds the scheduled send time and the receive time of a record, since the start of a run.
type delivery struct{ due, received time.Duration }

// trafficRun is the state of one run of a traffic.
type trafficRun struct {
	traffic
	start          time.Time
	sent, received atomic.Int64
	deliveries     []delivery // Owned by consume until it returns.
	fail           context.CancelCauseFunc
}

// trafficWarmup is the time in which the clients connect, before the measured period.
const trafficWarmup = 300 * time.Millisecond

// measureDuring applies the traffic, and measures it for as long as during runs.
func (load traffic) measureDuring(t *trial, during func() error) (values, error) {
	topic, err := t.sharedTopic(load.partitions)
	if err != nil {
		return nil, err
	}
	ends, err := t.primePartitions(topic, load.partitions)
	if err != nil {
		return nil, err
	}
	consumer, err := t.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: ends}))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	producers := make([]*kgo.Client, load.producers)
	for i := range producers {
		producers[i], err = t.newClient(
			kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(load.linger), kgo.ProducerBatchCompression(load.codec))
		if err != nil {
			return nil, err
		}
		defer producers[i].Close()
	}

	ctx, fail := context.WithCancelCause(t.ctx)
	defer fail(nil)
	jsonValues() // The first call is slow.
	r := &trafficRun{traffic: load, start: time.Now(), fail: fail}
	var consuming, producing sync.WaitGroup
	var stop atomic.Bool
	consuming.Go(func() { r.consume(ctx, consumer) })
	producing.Go(func() { r.produceAtRate(ctx, producers, &stop) })
	time.Sleep(trafficWarmup)
	var from, to time.Duration
	_, err = t.measure(func() error {
		from = time.Since(r.start)
		defer func() { to = time.Since(r.start) }()
		return during()
	})
	stop.Store(true)
	producing.Wait()
	for ctx.Err() == nil && r.received.Load() < r.sent.Load() {
		time.Sleep(5 * time.Millisecond)
	}
	err = errors.Join(err, context.Cause(ctx))
	fail(nil)
	consuming.Wait()
	if err != nil {
		return nil, fmt.Errorf("after %d of %d records: %w", r.received.Load(), r.sent.Load(), err)
	}
	return r.summarize(from, to), nil
}

// A value starts with duePrefix and the scheduled send time as 16 hexadecimal digits.
const duePrefix, dueDigits = `{"due":"`, 16

// jsonValues returns order events of about 500 bytes, which compress like real ones. There are so
// many that a batch rarely has one twice.
var jsonValues = sync.OnceValue(generateJSONValues)

func generateJSONValues() [][]byte {
	rng := rand.New(rand.NewPCG(1, 2))
	values := make([][]byte, 1<<15)
	for i := range values {
		b := fmt.Appendf(nil, `%s%0*d","order":"%016x","customer":%d,"status":"confirmed","currency":"EUR","items":[`,
			duePrefix, dueDigits, 0, rng.Uint64(), rng.IntN(1e7))
		for range 5 {
			b = fmt.Appendf(b, `{"sku":"SKU-%08d","quantity":%d,"price":%.2f,"warehouse":"central-%02d"},`,
				rng.IntN(1e8), 1+rng.IntN(9), rng.Float64()*1000, rng.IntN(20))
		}
		values[i] = append(b[:len(b)-1], "]}"...)
	}
	return values
}

func (r *trafficRun) produce(ctx context.Context, cl *kgo.Client, due time.Duration) {
	n := r.sent.Add(1)
	all := jsonValues()
	value := slices.Clone(all[n%int64(len(all))])
	var raw [dueDigits / 2]byte
	binary.BigEndian.PutUint64(raw[:], uint64(due))
	hex.Encode(value[len(duePrefix):], raw[:])
	cl.Produce(ctx, &kgo.Record{Key: strconv.AppendInt(nil, n, 10), Value: value}, func(_ *kgo.Record, err error) {
		if err != nil {
			r.fail(fmt.Errorf("producing: %w", err))
		}
	})
}

// sendInterval is the resolution of the schedule. At high rates, a sleep for each record would occupy a CPU.
const sendInterval = 500 * time.Microsecond

// produceAtRate uses the producers in turn. It calls nanosleep on a locked thread, because the timers
// of an idle Go process fire up to 1 ms late.
func (r *trafficRun) produceAtRate(ctx context.Context, producers []*kgo.Client, stop *atomic.Bool) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	for i := 0; !stop.Load() && ctx.Err() == nil; i++ {
		due := (time.Duration(i) * time.Second / time.Duration(r.rate)).Truncate(sendInterval)
		sleepUntil(r.start.Add(due))
		r.produce(ctx, producers[i%len(producers)], due)
	}
}

func (r *trafficRun) consume(ctx context.Context, cl *kgo.Client) {
	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.fail(fmt.Errorf("consuming: %w", err))
			return
		}
		now := time.Since(r.start)
		fetches.EachRecord(func(record *kgo.Record) {
			var raw [dueDigits / 2]byte
			if len(record.Value) < len(duePrefix)+dueDigits {
				r.fail(fmt.Errorf("unexpected record %q at offset %d", record.Value, record.Offset))
			} else if _, err := hex.Decode(raw[:], record.Value[len(duePrefix):][:dueDigits]); err != nil {
				r.fail(fmt.Errorf("invalid record at offset %d: %w", record.Offset, err))
			}
			r.deliveries = append(r.deliveries, delivery{time.Duration(binary.BigEndian.Uint64(raw[:])), now})
		})
		r.received.Add(int64(fetches.NumRecords()))
	}
}

// summarize returns the metrics of the measured period [from, to).
func (r *trafficRun) summarize(from, to time.Duration) values {
	var latenciesMs []float64
	received := 0
	for _, d := range r.deliveries {
		if d.due >= from && d.due < to {
			latenciesMs = append(latenciesMs, (d.received-d.due).Seconds()*1000)
		}
		if d.received >= from && d.received < to {
			received++
		}
	}
	v := values{}
	if len(latenciesMs) > 0 { // Otherwise the producers were so far behind that they sent none of these records.
		v = latencyValues(latenciesMs)
	}
	v[deliveredShare] = 100 * float64(received) / (to - from).Seconds() / float64(r.rate)
	return v
}
