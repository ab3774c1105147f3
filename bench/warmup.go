package main

import (
	"fmt"
	"os"
	"slices"
	"time"
)

const (
	// levelRuns is the number of runs in each of the two groups that isLevel compares.
	levelRuns = 3
	// levelTolerance is the largest improvement between the two groups that counts as level.
	levelTolerance = 0.05
	// maxCompilerCores limits the CPU usage of the JIT compilers of a level broker. While they have a backlog,
	// they use more, and the results can stay on a plateau.
	maxCompilerCores = 0.2
	// compilerCores is the metric for the CPU seconds per second of the JIT compilers. Only warm-up runs have it.
	compilerCores = "JIT cores"
)

// warmupResult describes the warm-up of one target.
type warmupResult struct {
	Target  string `json:"contender"`
	Seconds int    `json:"seconds"`
	Level   bool   `json:"level"` // Level is false if the warm-up ended at its maximum duration.
}

// warmUp applies load so that the JVM compiles Apache Kafka's hot paths, and appends the outcome to
// e.warmups.
func (e *environment) warmUp(c *target) error {
	if c.isBaseline() {
		return nil
	}
	fmt.Fprintf(os.Stderr, "warming up %s\n", c.name)
	duration, scale := e.duration, e.scale
	defer func() { e.duration, e.scale = duration, scale }()
	e.duration = 2 * time.Second
	e.scale = 1
	load := e.warmupWorkloads()
	minimum, maximum := e.warmupLimits(c)
	start := time.Now()
	level, err := repeatUntilLevel(len(load), minimum, maximum, func(i int) (metricValues, error) {
		v, u, err := e.runWarmup(load[i], c)
		if e.page && err == nil {
			fmt.Fprintf(os.Stderr, "warm-up %d at %3.0f s: %s\n", i+1, time.Since(start).Seconds(), formatRun(v, u))
		}
		return v, err
	})
	if err != nil {
		return err
	}
	e.warmups = append(e.warmups, warmupResult{c.name, int(time.Since(start).Seconds()), level})
	return c.deleteReusedTopic()
}

// runWarmup calls run and adds compilerCores to its values.
func (e *environment) runWarmup(run runFunc, c *target) (metricValues, resourceUsage, error) {
	start := time.Now()
	before, err := c.sumOverNodes(compilerCPUSeconds)
	if err != nil {
		return nil, resourceUsage{}, err
	}
	v, u, err := run(c, e)
	if err != nil {
		return nil, u, err
	}
	after, err := c.sumOverNodes(compilerCPUSeconds)
	v[compilerCores] = max(0, after-before) / time.Since(start).Seconds()
	return v, u, err
}

// warmupLimits returns the minimum and maximum duration of a target's warm-up. They are equal without -page.
func (e *environment) warmupLimits(c *target) (minimum, maximum time.Duration) {
	switch {
	case e.page && c.name == kafkaTarget:
		return e.warmup, 2 * e.warmup
	case e.page:
		return 0, 2 * e.warmup
	case c.name == kafkaTarget:
		return e.warmup, e.warmup
	}
	return e.warmup / 10, e.warmup / 10
}

// warmupWorkloads returns short forms of the workloads that will be measured.
func (e *environment) warmupWorkloads() []runFunc {
	switch {
	case e.page:
		return e.pageWarmup
	case e.tls:
		return tlsWarmup()
	case e.cluster:
		return clusterWarmup()
	}
	return []runFunc{
		rawProduce(1000, 1024, 3*gb/10, 5), rawProduce(16, 1000, gb/10, 5), singleRecordProduce(64, 12_800, nil),
		singleRecordProduce(1, 2_000, nil),
		rawFetch(4*mib, gb), measureMetadataRequests(64, 12_800), franzProduce(1024, 200_000),
		franzConsume(1024, 200_000),
		singleRecordProduce(64, 3_200, []string{"flush.messages=1"}),
	}
}

// repeatUntilLevel calls run for the workloads 0 to count-1 in rotation. After minimum, a workload leaves the
// rotation when its results are level. It reports whether all have done so before maximum.
func repeatUntilLevel(count int, minimum, maximum time.Duration, run func(int) (metricValues, error)) (bool, error) {
	runs := make([][]metricValues, count)
	level := make([]bool, count)
	start := time.Now()
	for i := 0; slices.Contains(level, false); i = (i + 1) % count {
		if time.Since(start) >= maximum {
			return false, nil
		}
		if level[i] {
			continue
		}
		v, err := run(i)
		if err != nil {
			return false, err
		}
		runs[i] = append(runs[i], v)
		level[i] = time.Since(start) >= minimum && isLevel(runs[i])
	}
	return true, nil
}

// isLevel reports whether CPU cost and median latency have stopped improving, and the JIT compilers have no
// backlog. It compares the median of the latest runs with that of the runs before them. A test for agreement
// between consecutive runs would accept a slow, steady improvement, and reject a noisy host.
func isLevel(runs []metricValues) bool {
	if len(runs) < 2*levelRuns {
		return false
	}
	latest := runs[len(runs)-levelRuns:]
	earlier := runs[len(runs)-2*levelRuns:][:levelRuns]
	for _, metric := range []string{cpuPerGB, cpuPerRequest, cpuPerRecord, p50} {
		if medianOf(latest, metric) < (1-levelTolerance)*medianOf(earlier, metric) {
			return false
		}
	}
	return medianOf(latest, compilerCores) <= maxCompilerCores
}

func medianOf(runs []metricValues, metric string) float64 {
	var values []float64
	for _, v := range runs {
		values = append(values, v[metric])
	}
	return median(values)
}
