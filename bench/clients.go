package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// franzProduce produces count records of size bytes with franz-go's defaults of idempotence and
// acks=all.
func franzProduce(size, count int, opts ...kgo.Opt) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		var u resourceUsage
		err := withClient(c, func(cl *kgo.Client) (err error) {
			u, err = measureUsage(c, func() error { return produceAll(cl, size, count) })
			return err
		}, append(opts, kgo.DefaultProduceTopic(topic))...)
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		v[recordRate] = float64(count) / u.seconds / 1e3
		return v, u, c.deleteTopic(topic)
	}
}

func newClient(c *target, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.addr), kgo.DialTLSConfig(clientTLSConfig), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1), // Some nodes learn of a new topic late.
	}, opts...)...)
}

func withClient(c *target, f func(*kgo.Client) error, opts ...kgo.Opt) error {
	cl, err := newClient(c, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return f(cl)
}

func produceAll(cl *kgo.Client, size, count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	value := generatePayload(size)
	var failed atomic.Pointer[error]
	done := func(_ *kgo.Record, err error) {
		if err != nil {
			failed.CompareAndSwap(nil, &err)
		}
	}
	for range count {
		cl.Produce(ctx, &kgo.Record{Value: value}, done)
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// franzConsume consumes count records of size bytes from the earliest offset with franz-go.
func franzConsume(size, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if _, _, err := fillTopic(c, topic, size, int64(count)*int64(size+12)); err != nil {
			return nil, resourceUsage{}, err
		}
		var u resourceUsage
		err := withClient(c, func(cl *kgo.Client) (err error) {
			u, err = measureUsage(c, func() error { return consumeRecords(cl, count) })
			return err
		}, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		v[recordRate] = float64(count) / u.seconds / 1e3
		return v, u, c.tearDownTopic(topic)
	}
}

func consumeRecords(cl *kgo.Client, count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for n := 0; n < count; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetch failed after %d of %d records: %w", n, count, err)
		}
		n += fetches.NumRecords()
	}
	return nil
}

// endToEndLatency produces rate records per second without lingering and measures the latency until
// the consumer receives each. Latency starts at the scheduled send time, which avoids coordinated
// omission.
func endToEndLatency(rate int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		const warm = time.Second
		count := int(float64(rate) * (e.duration + warm).Seconds())
		latenciesMs := make([]float64, 0, count)
		var u resourceUsage
		err := withClient(c, func(consumer *kgo.Client) error {
			return withClient(c, func(producer *kgo.Client) error {
				received := make(chan error, 1)
				startTime := time.Now().Add(50 * time.Millisecond)
				go func() { received <- collectLatencies(consumer, startTime, count, &latenciesMs) }()
				sendAtRate(producer, startTime, rate, int(float64(rate)*warm.Seconds()), 0, nil)
				var err error
				u, err = measureUsage(c, func() error {
					sendAtRate(producer, startTime, rate, count, int(float64(rate)*warm.Seconds()), nil)
					return <-received
				})
				return err
			}, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
		}, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		if err != nil {
			return nil, u, err
		}
		latenciesMs = latenciesMs[int(float64(rate)*warm.Seconds()):]
		return latencyValues(latenciesMs, u), u, c.deleteTopic(topic)
	}
}

// latencyValues returns the percentiles and growth of latenciesMs, and the broker CPU time per record.
// latenciesMs must be in the order of arrival, and is sorted in place.
func latencyValues(latenciesMs []float64, u resourceUsage) metricValues {
	third := max(1, len(latenciesMs)/3)
	growth := median(latenciesMs[len(latenciesMs)-third:]) / median(latenciesMs[:third])
	slices.Sort(latenciesMs)
	quantile := func(q float64) float64 {
		return latenciesMs[min(len(latenciesMs)-1, int(q*float64(len(latenciesMs))))]
	}
	return metricValues{
		p50:           quantile(0.5),
		p99:           quantile(0.99),
		p999:          quantile(0.999),
		cpuPerRecord:  u.brokerCPU / float64(len(latenciesMs)) * 1e6,
		latencyGrowth: growth,
	}
}

// sendAtRate sends records first through count-1 at their scheduled times. It calls nanosleep on a
// locked thread because timers in an idle Go process fire up to 1 ms late, which would dominate the
// measurement.
func sendAtRate(cl *kgo.Client, startTime time.Time, rate, count, first int, acked func(*kgo.Record, error)) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	for i := first; i < count; i++ {
		due := startTime.Add(time.Duration(i) * time.Second / time.Duration(rate))
		sleepUntil(due)
		value := make([]byte, 1024)
		binary.BigEndian.PutUint64(value, uint64(due.Sub(startTime)))
		cl.Produce(context.Background(), &kgo.Record{Value: value}, acked)
	}
}

// collectLatencies consumes count records and appends the latency of each to latenciesMs.
func collectLatencies(cl *kgo.Client, startTime time.Time, count int, latenciesMs *[]float64) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for len(*latenciesMs) < count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetch failed after %d of %d records: %w", len(*latenciesMs), count, err)
		}
		now := time.Since(startTime)
		fetches.EachRecord(func(r *kgo.Record) {
			due := time.Duration(binary.BigEndian.Uint64(r.Value))
			*latenciesMs = append(*latenciesMs, float64(now-due)/1e6)
		})
	}
	return nil
}

// javaProducerPerfTest runs kafka-producer-perf-test, the most widely quoted Kafka benchmark.
func javaProducerPerfTest(size, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		args := []string{
			"--bootstrap-server", c.addr, "--topic", topic, "--num-records", strconv.Itoa(count),
			"--record-size", strconv.Itoa(size), "--throughput", "-1",
		}
		var out string
		u, err := measureUsage(c, func() (err error) {
			out, err = e.runKafkaTool("org.apache.kafka.tools.ProducerPerformance", args...)
			return err
		})
		if err != nil {
			return nil, u, err
		}
		recordsPerSecond, err := parseProducerSummary(out, count)
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		// The tool's own rate excludes the start of its JVM.
		v[recordRate] = recordsPerSecond / 1e3
		v[throughput] = recordsPerSecond * float64(size) / 1e6
		return v, u, c.deleteTopic(topic)
	}
}

// parseProducerSummary returns the rate in the summary line of kafka-producer-perf-test. It fails unless
// count records were sent, because the tool exits with status 0 after failed sends.
func parseProducerSummary(out string, count int) (recordsPerSecond float64, err error) {
	match := regexp.MustCompile(fmt.Sprintf(`(?m)^%d records sent, ([\d.]+) records/sec.*99\.9th.*$`, count)).
		FindStringSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("kafka-producer-perf-test printed no summary of %d records:\n%s", count, out)
	}
	return strconv.ParseFloat(match[1], 64)
}

// javaConsumerPerfTest runs kafka-consumer-perf-test.
func javaConsumerPerfTest(size, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if _, _, err := fillTopic(c, topic, size, int64(count)*int64(size+12)); err != nil {
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error {
			_, err := e.runKafkaTool("org.apache.kafka.tools.ConsumerPerformance", "--topic", topic, "--num-records",
				strconv.Itoa(count),
				"--group", topic, "--bootstrap-server", c.addr)
			return err
		})
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		v[recordRate] = float64(count) / u.seconds / 1e3
		return v, u, c.deleteTopic(topic)
	}
}

// runKafkaTool runs an Apache Kafka tool and returns its output.
func (e *environment) runKafkaTool(class string, args ...string) (string, error) {
	java := []string{
		"-Xmx512m", "-XX:+UseG1GC", "-Duser.language=en",
		"-Dlog4j2.configurationFile=" + filepath.Join(e.root, "compat-tests/harness/kafka/log4j2.properties"),
		"-cp", filepath.Join(e.cache, "tools-"+e.kafkaVersion, "*"), class,
	}
	cmd := exec.Command("java", append(java, args...)...)
	out, err := combinedOutput(cmd)
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", class, err, out)
	}
	return string(out), nil
}
