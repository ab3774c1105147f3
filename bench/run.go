package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"
)

// The names of the built-in targets. kafkaSyncTarget uses the processes of kafkaTarget, and sets
// flush.messages=1 on its topics.
const minikafkaTarget, kafkaTarget, kafkaSyncTarget = "minikafka", "kafka", "kafka-sync"

// pageTargets holds the columns of the page's tables.
var pageTargets = []string{minikafkaTarget, kafkaTarget, kafkaSyncTarget}

func isKafka(target string) bool { return target == kafkaTarget || target == kafkaSyncTarget }

// environment holds the state that all runs share.
type environment struct {
	options
	results   *results
	started   time.Time
	slowDisk  *slowDisk                   // It is nil until a section needs it.
	producers map[string]*producerProcess // The running external producers, by name.
}

// measureAll measures the selected rows and prints the results. A row that fails does not stop the others.
func measureAll(o options) error {
	r, err := openResults(o)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	e := &environment{options: o, results: r, started: time.Now(), producers: map[string]*producerProcess{}}
	e.logf("measuring %s", cmp.Or(r.Conditions.Builds, r.Kafka))
	var failed error
	for _, s := range sections() {
		failed = errors.Join(failed, e.measureSection(s))
	}
	failed = errors.Join(failed, e.measureTools())
	fmt.Print(r.overview(o.targets))
	if failed != nil && o.out != "" {
		return fmt.Errorf("%w\nrun the same command again to repeat the rows that failed", failed)
	}
	return failed
}

// isPending reports whether the row with the given name must be measured.
func (e *environment) isPending(name string) bool {
	if e.rows != nil {
		return e.rows.MatchString(name)
	}
	stored, isStored := e.results.Rows[name]
	return !strings.HasPrefix(name, extraTable+"/") && (!isStored || stored.Error != "")
}

// logf reports progress, after the time since the start.
func (e *environment) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0fs %s\n", time.Since(e.started).Seconds(), fmt.Sprintf(format, args...))
}

// saveRow stores the result of a row, and returns failed together with any error of its own.
func (e *environment) saveRow(name string, result rowResult, failed error) error {
	if failed != nil {
		result.Error = failed.Error()
		e.logf("%s", failed)
	}
	e.results.Rows[name] = result
	return errors.Join(failed, e.results.save(e.out))
}

// measureSection starts the brokers that the section's pending rows need, and measures the rows.
func (e *environment) measureSection(s section) (failed error) {
	rows := slices.DeleteFunc(s.rows, func(r row) bool { return !e.isPending(r.name) })
	clusters := map[string]*cluster{}
	defer func() {
		for _, c := range clusters {
			failed = errors.Join(failed, c.discard())
		}
	}()
	for _, target := range e.targets {
		isNeeded := slices.ContainsFunc(rows, func(r row) bool { return r.scope.includes(target) })
		if !isNeeded || clusters[clusterName(target)] != nil {
			continue
		}
		c, err := e.newCluster(clusterName(target), s)
		if err != nil {
			return err
		}
		clusters[c.name] = c
		if s.nodes == 0 {
			continue
		}
		if err := e.startAndWarmUp(c, s); err != nil {
			// The rows are still measured on the other targets.
			e.logf("failed to start %s: %v", c.name, err)
			failed = errors.Join(failed, err, c.discard())
		}
	}
	for _, r := range rows {
		failed = errors.Join(failed, e.measureRow(r, clusters))
	}
	return failed
}

// startAndWarmUp starts c, and applies load so that the JVM compiles Apache Kafka's hot paths.
func (e *environment) startAndWarmUp(c *cluster, s section) error {
	e.logf("starting %s, nodes: %d", c.name, s.nodes)
	if _, err := c.start(); err != nil {
		return err
	}
	defer c.suspendJVMs()
	if !isKafka(c.name) || e.Warmup == 0 {
		return nil
	}
	duration := time.Duration(e.Warmup * float64(s.warmupTime) / float64(len(s.warmup)))
	for i, run := range s.warmup {
		r := row{name: fmt.Sprintf("warm-up %d of %d", i+1, len(s.warmup)), run: run}
		// A cold JVM can be too slow for a workload. The rows fail by themselves if it is broken.
		if _, err := e.runOnce(r, c, c.name, duration); err != nil {
			e.logf("%s failed: %v", r.name, err)
		}
	}
	return nil
}

// measureRow alternates between the targets, and saves the result.
func (e *environment) measureRow(r row, clusters map[string]*cluster) error {
	runs, duration := r.schedule.plan(e.settings)
	result := rowResult{Seconds: duration.Seconds(), Runs: map[string][]values{}}
	targets := slices.DeleteFunc(slices.Clone(e.targets), func(target string) bool { return !r.scope.includes(target) })
	var failed error
	for range runs {
		// A target that fails leaves the list and the result, and the others continue.
		targets = slices.DeleteFunc(targets, func(target string) bool {
			v, err := e.runOnce(r, clusters[clusterName(target)], target, duration)
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s failed on %s: %w", r.name, target, err))
				delete(result.Runs, target)
				return true
			}
			result.Runs[target] = append(result.Runs[target], v)
			return false
		})
		slices.Reverse(targets) // No target may always run first.
	}
	return e.saveRow(r.name, result, failed)
}

// trialTimeout limits the time that a run takes beyond its duration.
const trialTimeout = 90 * time.Second

func (e *environment) runOnce(r row, c *cluster, target string, duration time.Duration) (values, error) {
	if r.schedule != threeStarts {
		if err := c.checkRunning(); err != nil {
			return nil, err
		}
	}
	// A broker that syncs would wait for the writeback that the previous run has left.
	if err := syncFileSystem(e.dir); err != nil {
		return nil, err
	}
	c.resumeJVMs()
	defer c.suspendJVMs()
	ctx, cancel := context.WithTimeout(context.Background(), duration+trialTimeout)
	defer cancel()
	t := &trial{environment: e, ctx: ctx, row: r, cluster: c, target: target, duration: duration, marks: values{}}
	v, err := r.run(t)
	if err != nil {
		return nil, err
	}
	maps.Copy(v, t.marks)
	var parts []string
	for _, metric := range slices.Sorted(maps.Keys(v)) {
		parts = append(parts, formatNumber(v[metric])+" "+metric)
	}
	e.logf("%-41s %-10s %s", r.name, t.target, strings.Join(parts, ", "))
	return v, nil
}

// trial is one run of a row on one target.
type trial struct {
	*environment
	ctx      context.Context // It expires if the run hangs.
	row      row
	cluster  *cluster
	target   string
	duration time.Duration
	marks    values // The metrics of the last call of measure that decide the marks of a cell.
}

// usage holds the wall time and the CPU time of a measurement, in seconds.
type usage struct {
	seconds float64
	// brokerCPU excludes the JIT compilers, which a broker that has run for hours no longer needs.
	brokerCPU, compilerCPU float64
	clientCPU, hostCPU     float64
}

// measure returns what f uses. A simulated disk is slow only during f, so that the set-up is quick.
func (t *trial) measure(f func() error) (usage, error) {
	t.slowDisk.setModel(t.row.disk)
	defer t.slowDisk.setModel(diskModel{})
	awaitProfiles := t.startProfiles()
	compilers := t.cluster.compilerThreads()
	before, beforeErr := t.readUsage(compilers)
	err := f()
	after, afterErr := t.readUsage(compilers)

	allBrokerCPU := after.brokerCPU - before.brokerCPU
	u := usage{
		seconds: after.seconds - before.seconds, clientCPU: after.clientCPU - before.clientCPU,
		hostCPU: after.hostCPU - before.hostCPU,
		// The difference is negative if a compiler thread has exited.
		compilerCPU: min(max(0, after.compilerCPU-before.compilerCPU), allBrokerCPU),
	}
	u.brokerCPU = allBrokerCPU - u.compilerCPU
	otherCPU := max(0, u.hostCPU-allBrokerCPU-u.clientCPU)
	t.marks[backgroundLoad] = 100 * otherCPU / u.seconds / float64(runtime.NumCPU())
	if isKafka(t.target) {
		t.marks[compilerCores] = u.compilerCPU / u.seconds
	}
	return u, cmp.Or(err, beforeErr, afterErr, awaitProfiles())
}

// readUsage returns the current counters. Their brokerCPU includes compilerCPU.
func (t *trial) readUsage(compilers []string) (u usage, err error) {
	u.seconds = time.Since(t.started).Seconds()
	u.hostCPU = hostCPUSeconds()
	u.compilerCPU = compilerCPUSeconds(compilers)
	clients := []int{os.Getpid()}
	for _, p := range t.producers {
		clients = append(clients, p.cmd.Process.Pid)
	}
	var clientErr error
	u.clientCPU, clientErr = cpuSeconds(clients...)
	u.brokerCPU, err = cpuSeconds(t.cluster.pids()...)
	return u, cmp.Or(err, clientErr)
}

// measureStartup starts a broker on an empty directory, and reads its memory use after a second.
func measureStartup(t *trial) (values, error) {
	ready, err := t.cluster.start()
	var resident float64
	if err == nil {
		time.Sleep(time.Second)
		resident, err = processRSSMiB(t.cluster.pids()[0])
	}
	return values{startupMs: ready.Seconds() * 1000, residentMiB: resident}, errors.Join(err, t.cluster.discard())
}
