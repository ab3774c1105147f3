package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file compares durable mode, which is the default of a single Mini Kafka server, with Apache Kafka's default.

const flushMessagesConfig = "log.flush.interval.messages"

// modePartitions is the number of partitions of the topics that compare the modes.
const modePartitions = 12

// modeWorkload is a workload that is measured in both modes.
type modeWorkload struct {
	label, metric string
	workload      workload
}

const modeThroughputLabel = "throughput"

func modeWorkloads() []modeWorkload {
	throughput := applicationTraffic(modePartitions, unthrottled, noCompression, false)
	return []modeWorkload{
		{"awaited send", p50, workload{run: sequentialLatency(sendRecord)}},
		{"transaction", p50, workload{run: sequentialLatency(commitRecord, kgo.TransactionalID("bench"))}},
		{modeThroughputLabel, recordRate, workload{run: throughput.run, bytesPerSecond: 400_000_000}},
	}
}

// row returns the row that measures m in one mode.
func (m modeWorkload) row(durable bool, fsyncDelay time.Duration) pageRow {
	w, label := m.workload, m.label
	w.durable = durable
	w.run = func(c *target, e *environment) (metricValues, resourceUsage, error) {
		if err := c.setDurableMode(durable); err != nil {
			return nil, resourceUsage{}, err
		}
		return m.workload.run(c, e)
	}
	if durable {
		label += ", durable"
	}
	return pageRow{modesTable, resultName(label, fsyncDelay), w, []string{m.metric}}
}

func modesSection(fsyncDelay time.Duration) pageSection {
	s := pageSection{fsyncDelay: fsyncDelay, versus: []string{kafkaTarget}, warmup: []runFunc{warmUpModes}}
	for _, m := range modeWorkloads() {
		s.rows = append(s.rows, m.row(false, fsyncDelay), m.row(true, fsyncDelay))
	}
	return s
}

// warmUpModes briefly runs each workload in both modes, and returns the values of the last run. The transactions
// are last, because they use the most code.
func warmUpModes(c *target, e *environment) (v metricValues, u resourceUsage, err error) {
	defer func(duration time.Duration) { e.duration = duration }(e.duration)
	e.duration = 300 * time.Millisecond
	all := modeWorkloads()
	for _, m := range []modeWorkload{all[2], all[0], all[1]} {
		for _, durable := range []bool{true, false} {
			v, u, err = m.row(durable, 0).workload.run(c, e)
			if err != nil {
				return nil, u, err
			}
		}
	}
	return v, u, nil
}

// setDurableMode sets log.flush.interval.messages for the cluster, and waits until the broker reports the value.
// A topic config would not cover the transaction log.
func (c *target) setDurableMode(durable bool) error {
	value := strconv.FormatInt(math.MaxInt64, 10)
	if durable {
		value = "1"
	}
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: flushMessagesConfig, Value: &value}},
	}}
	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{flushMessagesConfig}},
	}
	return withClient(c, func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		altered, err := alter.RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(altered.Resources[0].ErrorCode)
		}
		for err == nil {
			var resp *kmsg.DescribeConfigsResponse
			resp, err = describe.RequestWith(ctx, cl)
			if err == nil && len(resp.Resources[0].Configs) == 1 && *resp.Resources[0].Configs[0].Value == value {
				return nil
			}
			time.Sleep(5 * time.Millisecond)
		}
		return fmt.Errorf("failed to set %s=%s: %w", flushMessagesConfig, value, err)
	})
}

// sendRecord produces one record and waits for its acknowledgment.
func sendRecord(ctx context.Context, cl *kgo.Client, record *kgo.Record) error {
	return cl.ProduceSync(ctx, record).FirstErr()
}

// commitRecord produces one record in a transaction of its own.
func commitRecord(ctx context.Context, cl *kgo.Client, record *kgo.Record) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	return errors.Join(sendRecord(ctx, cl, record), cl.EndTransaction(ctx, kgo.TryCommit))
}

// sequentialLatency measures the median duration of send, which one producer calls in a loop. Each call goes to
// the next partition.
func sequentialLatency(send func(context.Context, *kgo.Client, *kgo.Record) error, opts ...kgo.Opt) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		topic, err := traffic{partitions: modePartitions}.prepareTopic(c, e)
		if err == nil {
			_, err = primePartitions(c, topic, modePartitions)
		}
		if err != nil {
			return nil, resourceUsage{}, err
		}
		// Retries wait as long as those of the Java producer after CONCURRENT_TRANSACTIONS, instead of seconds.
		const backoff = 20 * time.Millisecond
		cl, err := newClient(c, append(opts, kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))...)
		if err != nil {
			return nil, resourceUsage{}, err
		}
		defer cl.Close()
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		var latenciesMs []float64
		sendNext := func() error {
			partition := int32(len(latenciesMs) % modePartitions)
			record := &kgo.Record{Topic: topic, Partition: partition, Value: jsonValues()[0]}
			start := time.Now()
			err := send(ctx, cl, record)
			latenciesMs = append(latenciesMs, float64(time.Since(start))/1e6)
			return err
		}
		if err := sendNext(); err != nil { // The first call connects and obtains a producer ID.
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error {
			for start := time.Now(); ; {
				if err := sendNext(); err != nil || time.Since(start) >= e.duration {
					return err
				}
			}
		})
		return metricValues{p50: median(latenciesMs[1:])}, u, err
	}
}

// modesComparison shows each workload in both modes on both brokers.
func (r *report) modesComparison(rows []pageRow) string {
	var b strings.Builder
	b.WriteString("| Workload | Metric | Mini Kafka, durable (default) | Apache Kafka, durable | " +
		"Mini Kafka, not durable | Apache Kafka, not durable (default) |\n|---|---|--:|--:|--:|--:|\n")
	for _, delay := range []time.Duration{0, pageFsyncDelay} {
		for _, m := range modeWorkloads() {
			fmt.Fprintf(&b, "| %s | %s |", resultName(m.label, delay), metricLabel(m.metric))
			for _, durable := range []bool{true, false} {
				w := r.completeResult(m.row(durable, delay).name())
				fmt.Fprintf(&b, " %s | %s%s |",
					w.cell(minikafkaTarget, m.metric), w.cell(kafkaTarget, m.metric), w.noisyRunsMarker())
			}
			b.WriteString("\n")
		}
	}
	return b.String() + r.tableNotes(rows)
}

// modeGoals returns the goal for the throughput of the durable default.
func modeGoals() (goals []pageGoal) {
	for _, delay := range []time.Duration{0, pageFsyncDelay} {
		for _, m := range modeWorkloads() {
			if m.label == modeThroughputLabel {
				label := resultName("Single-node throughput, durable to not durable", delay)
				goals = append(goals,
					pageGoal{label, m.metric, m.row(true, delay), m.row(false, delay), minikafkaTarget, 0.8})
			}
		}
	}
	return goals
}
