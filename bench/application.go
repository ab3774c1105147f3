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
// records of about 500 bytes with acks=all, and one consumer of all partitions.
type traffic struct {
	partitions int
	rate       int // Records per second over all producers, or unthrottled.
	codec      string
	producers  int
	linger     time.Duration
	// countsWrites adds the diskWrites metric. It needs a fixed rate.
	countsWrites bool
}

const (
	unthrottled   = 0
	noCompression = "none"
	// drainTimeout limits the wait for the last records, which an overloaded broker delivers late.
	drainTimeout = 2 * time.Minute
)

// applicationTraffic returns the traffic of four producers with a linger of 5 ms.
func applicationTraffic(partitions, rate int, codec string) traffic {
	return traffic{
		partitions: partitions,
		rate:       rate,
		codec:      codec,
		producers:  4,
		linger:     5 * time.Millisecond,
	}
}

// applicationWorkloads returns all combinations of partition count, rate and codec on three nodes, and the partition
// counts on one node. Workloads that can share a topic are adjacent. All require the -full flag.
func applicationWorkloads() []workload {
	var list []workload
	for _, partitions := range []int{1, 100, 1000} {
		for _, rate := range []int{200, 2000, 20_000, unthrottled} {
			for _, codec := range []string{noCompression, "lz4", "zstd"} {
				w := applicationTraffic(partitions, rate, codec).workload()
				w.cluster = true
				list = append(list, w)
			}
		}
		w := applicationTraffic(partitions, pageRate, noCompression).workload()
		w.name = "one node, " + w.name
		list = append(list, w)
	}
	return list
}

func (t traffic) workload() workload {
	w := workload{name: t.name(), fullOnly: true, bytes: 50_000_000, run: t.run}
	if t.rate == unthrottled {
		w.bytesPerSecond = 600_000_000 // The sum over three replicas.
	} else if t.writesMuch() {
		w.bytesPerSecond = int64(t.rate) * clusterSize * 550
	}
	return w
}

// writesMuch reports whether the writeback of a run's records would disturb the next run.
func (t traffic) writesMuch() bool { return t.rate == unthrottled || t.rate > pageRate }

// name returns the workload name, such as "application: 100 partitions, 2000 records/s, lz4".
func (t traffic) name() string {
	name := fmt.Sprintf("application: %d partitions", t.partitions)
	if t.partitions == 1 {
		name = "application: 1 partition"
	}
	if t.rate == unthrottled {
		name += ", unthrottled"
	} else {
		name += fmt.Sprintf(", %d records/s", t.rate)
	}
	if t.codec != noCompression {
		name += ", " + t.codec
	}
	return name
}

// prepareTopic returns a topic with the partitions of t.
func (t traffic) prepareTopic(c *target, e *environment) (string, error) {
	return c.reuseTopic(e, strconv.Itoa(t.partitions), func(name string) error {
		return c.createBalancedTopic(name, int32(t.partitions))
	})
}

func (t traffic) run(c *target, e *environment) (metricValues, resourceUsage, error) {
	topic, err := t.prepareTopic(c, e)
	if err != nil {
		return nil, resourceUsage{}, err
	}
	v, u, err := t.measure(c, e, topic, func() error { return sleep(e.duration) })
	if t.writesMuch() {
		err = errors.Join(err, c.deleteReusedTopic())
	}
	return v, u, err
}

// delivery holds the scheduled send time and the receive time of a record, since the start of a run.
type delivery struct{ due, received time.Duration }

// trafficRun is the state of one run of a traffic.
type trafficRun struct {
	traffic
	start          time.Time
	values         [][]byte
	sent, received atomic.Int64
	acknowledged   atomic.Int64
	deliveries     []delivery // Owned by consume until it returns.
	sends          []delivery // The time of each Produce call. Owned by produceAtRate until it returns.
	fail           context.CancelCauseFunc
}

// trafficWarmup returns the time for which traffic runs before a measured period of the given duration.
func trafficWarmup(duration time.Duration) time.Duration { return min(time.Second, duration/3) }

// measure applies the traffic to topic. After a warm-up, it measures for as long as during runs.
func (t traffic) measure(
	c *target, e *environment, topic string, during func() error,
) (metricValues, resourceUsage, error) {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	producers := make([]*kgo.Client, t.producers)
	for i := range producers {
		cl, err := newClient(c, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(t.linger),
			producerCompressionOption(t.codec))
		if err != nil {
			return nil, resourceUsage{}, err
		}
		defer cl.Close()
		producers[i] = cl
	}
	ends, err := primePartitions(c, topic, t.partitions)
	if err != nil {
		return nil, resourceUsage{}, err
	}
	consumer, err := newClient(c, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: ends}))
	if err != nil {
		return nil, resourceUsage{}, err
	}
	defer consumer.Close()

	writesBefore, hasDisk := t.diskWrites(e)
	r := &trafficRun{traffic: t, values: jsonValues(), start: time.Now(), fail: fail}
	var consuming, producing sync.WaitGroup
	consuming.Go(func() { r.consume(ctx, consumer) })
	var stop atomic.Bool
	if t.rate == unthrottled {
		for _, cl := range producers {
			producing.Go(func() { r.produceUnthrottled(ctx, cl, &stop) })
		}
	} else {
		producing.Go(func() { r.produceAtRate(ctx, producers, &stop) })
	}
	time.Sleep(trafficWarmup(e.duration))
	var from, to time.Duration
	var acknowledged, syncs int64
	u, err := measureUsage(c, func() error {
		from = time.Since(r.start)
		acknowledgedBefore, syncsBefore := r.acknowledged.Load(), e.disk.syncCount()
		err := during()
		acknowledged, syncs = r.acknowledged.Load()-acknowledgedBefore, e.disk.syncCount()-syncsBefore
		to = time.Since(r.start)
		return err
	})
	stop.Store(true)
	timeout := time.AfterFunc(drainTimeout, func() {
		fail(fmt.Errorf("received only %d of %d records", r.received.Load(), r.sent.Load()))
	})
	defer timeout.Stop()
	producing.Wait()
	for ctx.Err() == nil && r.received.Load() < r.sent.Load() {
		time.Sleep(5 * time.Millisecond)
	}
	err = errors.Join(err, context.Cause(ctx))
	fail(nil)
	consuming.Wait()
	if err != nil {
		return nil, u, err
	}
	v := r.summarize(from, to, acknowledged, u)
	if e.disk != nil {
		v[syncRate] = float64(syncs) / u.seconds
	}
	if writesAfter, ok := t.diskWrites(e); ok && hasDisk {
		v[diskWrites] = (writesAfter - writesBefore) / to.Seconds()
	}
	return v, u, nil
}

// diskWrites returns the number of write operations that the brokers' disk has completed, if t counts them.
func (t traffic) diskWrites(e *environment) (count float64, ok bool) {
	if !t.countsWrites {
		return 0, false
	}
	return completedWrites(e.dir)
}

// primePartitions appends a record to each partition, so that all replicas are open before the run,
// and returns the log end offsets.
func primePartitions(c *target, topic string, partitions int) (map[int32]kgo.Offset, error) {
	records := make([]*kgo.Record, partitions)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: int32(i), Value: []byte("x")}
	}
	err := withClient(c, func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		return cl.ProduceSync(ctx, records...).FirstErr()
	}, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	ends := map[int32]kgo.Offset{}
	for _, r := range records {
		ends[r.Partition] = kgo.NewOffset().At(r.Offset + 1)
	}
	return ends, err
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
	value := slices.Clone(r.values[n%int64(len(r.values))])
	var raw [dueDigits / 2]byte
	binary.BigEndian.PutUint64(raw[:], uint64(due))
	hex.Encode(value[len(duePrefix):], raw[:])
	cl.Produce(ctx, &kgo.Record{Key: strconv.AppendInt(nil, n, 10), Value: value}, func(_ *kgo.Record, err error) {
		if err != nil {
			r.fail(fmt.Errorf("producing: %w", err))
		}
		r.acknowledged.Add(1)
	})
}

func (r *trafficRun) produceUnthrottled(ctx context.Context, cl *kgo.Client, stop *atomic.Bool) {
	for !stop.Load() && ctx.Err() == nil {
		r.produce(ctx, cl, time.Since(r.start))
	}
}

// sendInterval is the resolution of the schedule. At high rates, a sleep for each record would occupy a CPU.
const sendInterval = 500 * time.Microsecond

// produceAtRate uses the producers in turn. See sendAtRate for why it does not use a timer.
func (r *trafficRun) produceAtRate(ctx context.Context, producers []*kgo.Client, stop *atomic.Bool) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	for i := 0; !stop.Load() && ctx.Err() == nil; i++ {
		due := (time.Duration(i) * time.Second / time.Duration(r.rate)).Truncate(sendInterval)
		sleepUntil(r.start.Add(due))
		r.sends = append(r.sends, delivery{due, time.Since(r.start)})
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

// summarize returns the metrics of the measured period [from, to), in which the producers have
// received the given number of acknowledgments.
func (r *trafficRun) summarize(from, to time.Duration, acknowledged int64, u resourceUsage) metricValues {
	latenciesMs := delaysMs(r.deliveries, from, to)
	received := 0
	for _, d := range r.deliveries {
		if d.received >= from && d.received < to {
			received++
		}
	}
	v := metricValues{}
	switch {
	case r.rate == unthrottled:
		// One fetch response can hold seconds of compressed records, so the received count is too coarse.
		v[recordRate] = float64(acknowledged) / u.seconds / 1e3
		v[cpuPerRecord] = u.brokerCPU / float64(max(acknowledged, 1)) * 1e6
	case len(latenciesMs) > 0:
		v = latencyValues(latenciesMs, u)
		v[senderP99] = latencyValues(delaysMs(r.sends, from, to), u)[p99]
	}
	if r.rate != unthrottled {
		v[deliveredShare] = 100 * float64(received) / (to - from).Seconds() / float64(r.rate)
	}
	v[brokerCores] = u.brokerCPU / u.seconds
	v[hostUsage] = u.hostPercent()
	return v
}

// delaysMs returns the delays of the deliveries that were due in [from, to).
func delaysMs(deliveries []delivery, from, to time.Duration) (delays []float64) {
	for _, d := range deliveries {
		if d.due >= from && d.due < to {
			delays = append(delays, float64(d.received-d.due)/1e6)
		}
	}
	return delays
}
