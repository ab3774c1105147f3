package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// environment holds the options and state shared by all workloads.
type environment struct {
	options
	numCPU    float64
	topics    int
	baselines []*target
	total     int // number of selected workloads
	startTime time.Time
}

// newTopicName returns an unused topic name.
func (e *environment) newTopicName() string {
	e.topics++
	return fmt.Sprintf("bench%d", e.topics)
}

func runBenchmarks(o options) error {
	e := &environment{options: o, numCPU: float64(runtime.NumCPU())}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	var list []*target
	start := newTarget
	if o.cluster {
		start = newCluster
	}
	for _, name := range o.targets {
		c, err := start(name, o)
		if err != nil {
			return err
		}
		list = append(list, c)
	}
	for _, name := range []string{streamBaseline, requestBaseline} {
		if o.cluster || o.tls {
			break
		}
		c, err := newTarget(name, o)
		if err != nil {
			return err
		}
		e.baselines = append(e.baselines, c)
	}
	r := newReport(e)
	startTime := time.Now()
	err := e.runAll(r, list)
	r.Seconds = int(time.Since(startTime).Seconds())
	for _, c := range slices.Concat(list, e.baselines) {
		err = errors.Join(err, c.stop())
		if err == nil && c.dir != "" {
			err = c.removeData()
		}
	}
	return errors.Join(err, r.printAndSave(o.out))
}

// runAll first runs the workloads that share long-running brokers, then the workloads that start a
// new broker for each run.
func (e *environment) runAll(r *report, list []*target) error {
	var shared, fresh []workload
	for _, c := range allWorkloads() {
		switch {
		case c.cluster != e.cluster || c.tls != e.tls || !e.workloads.MatchString(c.name) || c.fullOnly && !e.full ||
			c.rdkafka && !e.hasRdkafka():
		case c.fresh:
			fresh = append(fresh, c)
		default:
			shared = append(shared, c)
		}
	}
	e.total = len(shared) + len(fresh)
	e.startTime = time.Now()
	if len(shared) > 0 {
		for _, c := range slices.Concat(list, e.baselines) {
			if _, err := c.start(e.dir); err != nil {
				return err
			}
			if err := e.warmUp(c); err != nil {
				return fmt.Errorf("warming up %s: %w", c.name, err)
			}
		}
		if e.profile != "" {
			return e.profileAll(shared, list[0])
		}
		for i := range shared {
			e.runWorkload(r, &shared[i], list)
		}
		for _, c := range slices.Concat(list, e.baselines) {
			if err := errors.Join(c.stop(), c.removeData()); err != nil {
				return err
			}
		}
	}
	for i := range fresh {
		e.runWorkload(r, &fresh[i], list)
	}
	return r.workloadErrors()
}

// warmUp applies a mixed load so that the JVM compiles Apache Kafka's hot paths. Other brokers get
// a tenth of the duration.
func (e *environment) warmUp(c *target) error {
	if c.isBaseline() {
		return nil
	}
	duration := e.warmup
	if c.name != "kafka" {
		duration /= 10
	}
	fmt.Fprintf(os.Stderr, "warming up %s for %s\n", c.name, duration)
	load := []runFunc{
		rawProduce(1000, 1024, 3*gb/10, 5), rawProduce(16, 1000, gb/10, 5), singleRecordProduce(64, 12_800, nil),
		singleRecordProduce(1, 2_000, nil),
		rawFetch(4*mib, gb), measureMetadataRequests(64, 12_800), franzProduce(1024, 200_000),
		franzConsume(1024, 200_000),
		singleRecordProduce(64, 3_200, []string{"flush.messages=1"}),
	}
	if e.cluster {
		load = clusterWarmup()
	}
	if e.tls {
		load = tlsWarmup()
	}
	for deadline := time.Now().Add(duration); time.Now().Before(deadline); {
		for _, f := range load {
			if _, _, err := f(c, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// runWorkload runs one workload and saves the results so far. A failure is recorded and does not
// stop later workloads.
func (e *environment) runWorkload(r *report, c *workload, list []*target) {
	result := r.addWorkload(c)
	e.printProgress(len(r.Results), c.name)
	if err := e.runInterleaved(result, c, list); err != nil {
		result.Error = err.Error()
		fmt.Fprintln(os.Stderr, "bench:", err)
	}
	if err := r.writeFiles(e.out); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
	}
}

// printProgress prints the next workload and the remaining time, estimated from the average so far.
func (e *environment) printProgress(n int, name string) {
	remaining := ""
	if done := n - 1; done > 0 {
		spent := time.Since(e.startTime)
		remaining = fmt.Sprintf(", about %s left",
			(spent / time.Duration(done) * time.Duration(e.total-done)).Round(10*time.Second))
	}
	fmt.Fprintf(os.Stderr, "workload %d of %d%s: %s\n", n, e.total, remaining, name)
}

func (e *environment) runInterleaved(result *workloadResult, c *workload, list []*target) error {
	n := e.runs
	if c.maxRuns > 0 && c.fullOnly == e.full {
		n = min(n, c.maxRuns)
	}
	for pair := range n {
		targets := list
		for _, b := range e.baselines {
			if b.name == c.baseline {
				targets = append(slices.Clone(list), b)
			}
		}
		for _, b := range targets {
			if b.name == "kfake" && !c.kfake {
				continue
			}
			awaitIdleHost(e.quietWait)
			// Prefault memory last, immediately before the run uses it.
			release, err := prefaultMemory(e.dir, c.bytes)
			if err != nil {
				return err
			}
			v, u, err := c.run(b, e)
			if err = errors.Join(err, release()); err != nil {
				return fmt.Errorf("workload %q failed on %s in run %d: %w", c.name, b.name, pair+1, err)
			}
			result.addRun(b.label(), v, u)
			fmt.Fprintf(os.Stderr, "%-46s %d %-10s %s\n", c.name, pair+1, b.name, formatRun(v, u))
		}
	}
	return nil
}

// formatRun formats the measurements of one run for the terminal.
func formatRun(v metricValues, u resourceUsage) string {
	var parts []string
	for _, m := range orderedMetrics(v) {
		parts = append(parts, fmt.Sprintf("%s %s", formatNumber(v[m]), m))
	}
	return strings.Join(parts, ", ") + fmt.Sprintf(" (background CPU %.0f %%)", u.backgroundLoad*100)
}

// produceToAllPartitions produces one record to each partition of the topics from createTopics.
func produceToAllPartitions(c *target, topics []string, partitions int) error {
	return withClient(c, func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		records := make([]*kgo.Record, partitions)
		for i := range records {
			records[i] = &kgo.Record{
				Topic:     topics[i/maxPartitionsPerTopic],
				Partition: int32(i % maxPartitionsPerTopic),
				Value:     []byte("x"),
			}
		}
		return cl.ProduceSync(ctx, records...).FirstErr()
	}, kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

// gitRevision returns the git description of the tree at root.
func gitRevision(root string) string {
	out, err := exec.Command("git", "-C", root, "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
