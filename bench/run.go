package main

import (
	"context"
	"errors"
	"fmt"
	"os"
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
	done      int // number of workloads started
	startTime time.Time
	lastSaved time.Time // time up to which the report's duration is counted
}

// newTopicName returns an unused topic name.
func (e *environment) newTopicName() string {
	e.topics++
	return fmt.Sprintf("bench%d", e.topics)
}

// runBenchmarks runs the workloads that the flags select.
func runBenchmarks(o options) error {
	hasRdkafka := (&environment{options: o}).hasRdkafka()
	selected := slices.DeleteFunc(allWorkloads(), func(w workload) bool {
		return w.cluster != o.cluster || w.tls != o.tls || !o.workloads.MatchString(w.name) || w.fullOnly && !o.full ||
			w.rdkafka && !hasRdkafka
	})
	if len(selected) == 0 {
		return fmt.Errorf("no workload matches %q; some need -full, -cluster or -tls", o.workloads)
	}
	r := newReport(o)
	return errors.Join(runWorkloads(o, r, selected), r.printAndSave(o.out))
}

// runWorkloads runs workloads that need the same kind of brokers, and adds their results to r. It keeps
// the brokers' directories if there is an error.
func runWorkloads(o options, r *report, workloads []workload) error {
	e := &environment{options: o, numCPU: float64(runtime.NumCPU()), total: len(workloads)}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	if o.fsyncDelay > 0 || o.syncLimit > 0 {
		var err error
		if o.disk, err = newSlowDisk(o.fsyncDelay, o.syncLimit); err != nil {
			return err
		}
		e.disk = o.disk
	}
	var list []*target
	start := newTarget
	if o.cluster {
		start = newCluster
	}
	for _, name := range o.targets {
		if name == kafkaSyncTarget {
			continue
		}
		c, err := start(name, o)
		if err != nil {
			return err
		}
		list = append(list, c)
	}
	for _, name := range []string{streamBaseline, requestBaseline} {
		if o.cluster || o.tls || o.page {
			break
		}
		c, err := newTarget(name, o)
		if err != nil {
			return err
		}
		e.baselines = append(e.baselines, c)
	}
	err := e.runAll(r, list, workloads)
	for _, c := range slices.Concat(list, e.baselines) {
		err = errors.Join(err, c.stop())
	}
	return err
}

// runAll first runs the workloads that share long-running brokers, then the workloads that start a
// new broker for each run.
func (e *environment) runAll(r *report, list []*target, workloads []workload) error {
	shared := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return w.fresh })
	fresh := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !w.fresh })
	e.startTime = time.Now()
	e.lastSaved = e.startTime
	var failed error
	if len(shared) > 0 {
		for _, c := range slices.Concat(list, e.baselines) {
			if err := e.startAndWarmUp(c); err != nil {
				return err
			}
		}
		e.startTime = time.Now() // The estimate of the remaining time excludes the warm-up.
		if e.profile != "" {
			failed = e.profileAll(shared, list[0])
			fresh = nil
		} else {
			for i := range shared {
				failed = errors.Join(failed, e.runWorkload(r, &shared[i], list))
			}
		}
		for _, c := range slices.Concat(list, e.baselines) {
			release := c.discard
			if failed != nil {
				release = c.stop
			}
			if err := release(); err != nil {
				return errors.Join(failed, err)
			}
		}
	}
	for i := range fresh {
		failed = errors.Join(failed, e.runWorkload(r, &fresh[i], list))
	}
	return failed
}

// runWorkload runs one workload, replaces its result in r and saves r. A failure is also recorded in the
// result.
func (e *environment) runWorkload(r *report, c *workload, list []*target) error {
	result := &workloadResult{Workload: c.name, Goals: c.goals}
	e.done++
	e.printProgress(e.done, result.Workload)
	err := e.runInterleaved(result, c, list)
	if err != nil {
		result.Error = err.Error()
		fmt.Fprintln(os.Stderr, "bench:", err)
	}
	r.setResult(result)
	r.Seconds += int(time.Since(e.lastSaved).Round(time.Second).Seconds())
	e.lastSaved = time.Now()
	return errors.Join(err, r.writeJSON(e.out))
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
	targets := c.targets(slices.Concat(list, e.baselines))
	var failed error
	for pair := range n {
		// A target that fails leaves the list and the result, and the others continue.
		targets = slices.DeleteFunc(targets, func(b *target) bool {
			v, u, err := e.runOnce(c, b)
			if err != nil {
				failed = errors.Join(failed,
					fmt.Errorf("workload %q failed on %s in run %d: %w", c.name, b.label(), pair+1, err))
				result.Runs = slices.DeleteFunc(result.Runs, func(r runResult) bool { return r.Target == b.label() })
				return true
			}
			result.addRun(b.label(), v, u)
			fmt.Fprintf(os.Stderr, "%-46s %d %-10s %s\n", c.name, pair+1, b.label(), formatRun(v, u))
			return false
		})
		slices.Reverse(targets) // Neither target may always run first.
	}
	return failed
}

// targets returns the targets on which w runs, given the brokers and baselines.
func (w *workload) targets(servers []*target) (list []*target) {
	for _, c := range servers {
		if !c.isBaseline() || c.name == w.baseline {
			list = append(list, c)
		}
		if c.syncing != nil && w.dependsOnSyncs() {
			list = append(list, c.syncing)
		}
	}
	return list
}

// dependsOnSyncs reports whether kafkaSyncTarget can have another result than kafkaTarget.
func (w *workload) dependsOnSyncs() bool { return !w.fresh && !w.readOnly }

func (e *environment) runOnce(c *workload, b *target) (metricValues, resourceUsage, error) {
	b.resumeJVMs()
	defer b.suspendJVMs()
	// A broker that syncs would wait for the writeback that the previous run has left.
	if err := syncFileSystem(e.dir); err != nil {
		return nil, resourceUsage{}, err
	}
	awaitIdleHost(e.quietWait)
	// Prefault memory last, immediately before the run uses it.
	release, err := prefaultMemory(e.dir, e.bytesWritten(c))
	if err != nil {
		return nil, resourceUsage{}, err
	}
	v, u, err := c.run(b, e)
	if err == nil && b.name == kafkaTarget && !c.fresh && u.seconds > 0 {
		v[compilerCores] = u.compilerCPU / u.seconds
	}
	return v, u, errors.Join(err, release())
}

// bytesWritten returns an upper estimate of the page cache that a run of w fills.
func (e *environment) bytesWritten(w *workload) int64 {
	seconds := (e.duration + trafficWarmup(e.duration)).Seconds()
	return scaled(e, w.bytes) + min(int64(float64(w.bytesPerSecond)*seconds), maxTimedBytes)
}

// maxTimedBytes limits the memory that is prefaulted for a long run.
const maxTimedBytes = 4 * gb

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
