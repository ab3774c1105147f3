package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// This file measures the tables of docs/performance.md (-page). pagetables.go renders them.

// The names of the tables. They appear in the page's markers and are the prefixes of the workload names.
const (
	singleNodeTable  = "single-node"
	perfTestTable    = "perf-test"
	footprintTable   = "footprint"
	compressionTable = "compression"
	latencyTable     = "latency"
	threeNodesTable  = "three-nodes"
	durabilityTable  = "durability"
	buildsTable      = "builds"
	modesTable       = "modes"
)

// pageSection is a set of brokers and the rows that are measured on it. The brokers start and warm up once.
type pageSection struct {
	cluster    bool
	fsyncDelay time.Duration
	// versus names the targets that Mini Kafka is compared with. If it is empty, all NAME=PATH targets are.
	versus []string
	// warmup holds short forms of the rows' workloads.
	warmup []runFunc
	rows   []pageRow
}

// pageRow is a workload, and the metrics of it that a table shows.
type pageRow struct {
	table, label string
	workload     workload
	metrics      []string
}

// name returns the name of the row's result, which -workloads selects.
func (row pageRow) name() string { return row.table + "/" + row.label }

// namedWorkload returns the workload with the given name, which must exist.
func namedWorkload(name string) workload {
	all := allWorkloads()
	return all[slices.IndexFunc(all, func(w workload) bool { return w.name == name })]
}

// The labels of the rows that the summary quotes.
const (
	rawProduceLabel   = "raw produce, 1 MB batches"
	rawFetchLabel     = "raw fetch, 4 MB"
	oneRecordLabel    = "one-record produce, 1 connection"
	perfTestLabel     = "kafka-producer-perf-test"
	idleLabel         = "start and idle"
	acknowledgedLabel = "acknowledged at 1,000 records/s"
)

// pageFsyncDelay is typical of a network-attached SSD.
const pageFsyncDelay = 2 * time.Millisecond

// pageSections returns the contents of the page. Rows are measured in this order.
func pageSections() []pageSection {
	return []pageSection{
		singleNodeSection(), modesSection(0), modesSection(pageFsyncDelay), compressionSection(), clusterSection(),
		durabilitySection(0), durabilitySection(pageFsyncDelay), buildsSection(),
	}
}

func singleNodeSection() pageSection {
	perfTest := workload{bytes: 2 * gb, run: javaProducerPerfTest(1024, 2_000_000)}
	return pageSection{
		versus: []string{kafkaTarget},
		warmup: []runFunc{
			rawProduce(1000, 1024, 3*gb/10, 5), rawFetch(4*mib, gb), singleRecordProduce(1, 10_000, nil),
			javaProducerPerfTest(1024, 100_000),
		},
		rows: []pageRow{
			{singleNodeTable, rawProduceLabel, namedWorkload(rawProduceLabel), []string{throughput, cpuPerGB}},
			{singleNodeTable, rawFetchLabel, namedWorkload(rawFetchLabel), []string{throughput, cpuPerGB}},
			{singleNodeTable, oneRecordLabel, namedWorkload(oneRecordLabel), []string{cpuPerRequest}},
			{perfTestTable, perfTestLabel, perfTest, []string{recordRate, cpuPerGB}},
			{footprintTable, idleLabel, namedWorkload("resident when idle"), []string{startupMs, memoryRSS}},
		},
	}
}

func compressionSection() pageSection {
	s := pageSection{versus: []string{kafkaTarget, beforeTarget}, warmup: []runFunc{compressionWarmup().run}}
	for _, codec := range codecs {
		metrics := []string{cpuPerRecord, recordRate}
		s.rows = append(s.rows, pageRow{compressionTable, codec, compressionWorkload(codec), metrics})
	}
	return s
}

// latencyRates holds the records per second of the latency plot.
var latencyRates = []int{2000, 10_000, 40_000, 100_000}

// latencyTraffic returns the traffic of the latency plot. One producer and one partition per node keep the
// request rate low enough for three JVMs on two CPUs.
func latencyTraffic(rate int, durable bool) traffic {
	t := applicationTraffic(clusterSize, rate, noCompression, durable)
	t.producers = 1
	return t
}

func latencyRow(rate int, durable bool) pageRow {
	label := fmt.Sprintf("%d records/s", rate)
	if durable {
		label += ", durable"
	}
	return pageRow{latencyTable, label, latencyTraffic(rate, durable).workload(), []string{p50, p99}}
}

func clusterSection() pageSection {
	s := pageSection{
		cluster: true,
		versus:  []string{kafkaTarget},
		warmup: []runFunc{
			// The first two have the highest request rates, so they trigger the compilation of the request path.
			singleRecordProduce(1, 5_000, nil), produceLatency(5000),
			produceLatency(1000), rawProduce(1000, 1024, gb/5, 5),
			latencyTraffic(10_000, false).run, latencyTraffic(10_000, true).run,
		},
	}
	for _, durable := range []bool{false, true} {
		for i, rate := range latencyRates {
			row := latencyRow(rate, durable)
			if i > 0 {
				row.workload.lowerRate = latencyRow(latencyRates[i-1], durable).name()
			}
			s.rows = append(s.rows, row)
		}
	}
	// The summary quotes these rows, so they run last, when Apache Kafka has had the most load.
	produce := namedWorkload("three replicas: " + rawProduceLabel + ", 1 GB a run")
	acknowledged := namedWorkload("three replicas: " + acknowledgedLabel)
	s.rows = append(s.rows,
		pageRow{threeNodesTable, rawProduceLabel, produce, []string{throughput, cpuPerGB}},
		pageRow{threeNodesTable, acknowledgedLabel, acknowledged, []string{p50, p99}})
	return s
}

func durableRow(partitions int, fsyncDelay time.Duration) pageRow {
	w := applicationTraffic(partitions, 2000, noCompression, true).workload()
	label := resultName(strings.TrimPrefix(w.name, "application: "), fsyncDelay)
	return pageRow{durabilityTable, label, w, []string{p50, p99, brokerCores}}
}

func unthrottledRow(durable bool) pageRow {
	w := applicationTraffic(100, unthrottled, noCompression, durable).workload()
	return pageRow{durabilityTable, strings.TrimPrefix(w.name, "application: "), w, []string{recordRate, cpuPerRecord}}
}

func durabilitySection(fsyncDelay time.Duration) pageSection {
	s := pageSection{
		cluster:    true,
		fsyncDelay: fsyncDelay,
		versus:     []string{beforeTarget},
		warmup:     []runFunc{durableRow(1, fsyncDelay).workload.run},
		rows:       []pageRow{durableRow(1, fsyncDelay), durableRow(100, fsyncDelay), durableRow(1000, fsyncDelay)},
	}
	if fsyncDelay == 0 {
		s.rows = slices.Insert(s.rows, 0, unthrottledRow(false), unthrottledRow(true))
	}
	return s
}

func buildsSection() pageSection {
	// Two builds differ by less than two brokers do, so these rows have more runs.
	row := func(label string, runs int, metric string) pageRow {
		w := namedWorkload(label)
		w.minRuns = runs
		w.goals = nil // They refer to Apache Kafka.
		return pageRow{buildsTable, label, w, []string{metric}}
	}
	return pageSection{
		warmup: []runFunc{rawFetch(4*mib, gb), singleRecordProduce(1, 10_000, nil)},
		rows: []pageRow{
			row(rawFetchLabel, 9, cpuPerGB), row(oneRecordLabel, 9, cpuPerRequest),
			row("exec to first Metadata", 15, startupMs),
		},
	}
}

// runSetup describes how a row was measured. A stored row is measured again if its setup differs.
type runSetup struct {
	Commit   string `json:"commit"`
	Machine  string `json:"machine"`
	Settings string `json:"settings"`
	Java     string `json:"java,omitempty"`
	Builds   string `json:"builds,omitempty"` // The names and versions of the NAME=PATH targets.
}

// options returns o with the section's brokers and warm-up.
func (s pageSection) options(o options) (options, error) {
	o.cluster = s.cluster
	o.fsyncDelay = s.fsyncDelay
	o.pageWarmup = s.warmup
	if !s.cluster {
		o.warmup /= 2 // One JVM has the CPUs to itself.
	}
	o.targets = slices.DeleteFunc(slices.Clone(o.targets), func(name string) bool {
		isCompared := slices.Contains(s.versus, name)
		if len(s.versus) == 0 {
			isCompared = o.binaries[name] != ""
		}
		return name != minikafkaTarget && !isCompared
	})
	var builds []string
	for _, name := range o.targets {
		if path := o.binaries[name]; path != "" {
			version, err := exec.Command(path, "version").Output()
			if err != nil {
				return o, fmt.Errorf("running %s version: %w", path, err)
			}
			builds = append(builds, fmt.Sprintf("`%s` is %s", name, strings.TrimSpace(string(version))))
		}
	}
	o.setup.Builds = strings.Join(builds, ", ")
	if !slices.Contains(s.versus, kafkaTarget) {
		o.setup.Java = ""
	}
	return o, nil
}

// pendingWorkloads returns the section's selected workloads that have no complete result with o.setup in r.
func (s pageSection) pendingWorkloads(r *report, o options) []workload {
	var pending []workload
	for _, row := range s.rows {
		done := r.completeResult(row.name())
		if done != nil && done.Setup == o.setup || !o.workloads.MatchString(row.name()) {
			continue
		}
		w := row.workload
		w.name = row.name()
		w.maxRuns = 0
		if o.smoke {
			w.minRuns = 0
		}
		pending = append(pending, w)
	}
	return pending
}

// maxIdleLoad is the fraction of the host's CPU that may be in use when a page run starts.
const maxIdleLoad = 0.1

// runPage measures the pending rows, keeps the other stored rows, and rewrites the generated blocks of the
// documentation. With -smoke, it accepts a busy host and changes no documentation.
func runPage(o options) error {
	current := newReport(o)
	o.setup = runSetup{Commit: current.Commit, Machine: current.Machine, Settings: current.Settings, Java: current.Java}
	r := &report{Page: true}
	if _, err := os.Stat(o.out + ".json"); err == nil && !o.smoke {
		if r, err = readReport(o.out + ".json"); err != nil {
			return err
		}
	}
	for _, name := range o.targets {
		if !slices.Contains(r.Targets, name) {
			r.Targets = append(r.Targets, name)
		}
	}
	var failed error
	checkHost := !o.smoke
	for _, s := range pageSections() {
		so, err := s.options(o)
		if err != nil {
			return err
		}
		pending := s.pendingWorkloads(r, so)
		if len(pending) == 0 {
			continue
		}
		if checkHost {
			if err := requireIdleHost(); err != nil {
				return err
			}
			checkHost = false
		}
		failed = errors.Join(failed, runWorkloads(so, r, pending))
	}
	if failed != nil {
		failed = fmt.Errorf("%w\nrun the same command again to repeat only the failed workloads", failed)
	}
	return errors.Join(failed, r.printAndSave(o.out), updateDocuments(o.root, r, o.smoke))
}

// requireIdleHost waits briefly for the end of the build's writeback, and fails if the host stays busy.
func requireIdleHost() error {
	awaitIdleHost(10 * time.Second)
	if load := measureHostLoad(2 * time.Second); load > maxIdleLoad {
		return fmt.Errorf("the host is busy: %.0f %% of its CPU is in use, and the limit is %.0f %%; "+
			"stop the other processes, or use -smoke to test the harness", 100*load, 100*maxIdleLoad)
	}
	return nil
}

// gitRevision returns the abbreviated commit of the tree at root. Uncommitted changes add a suffix that
// identifies them, unless they affect only documentation and results.
func gitRevision(root string) string {
	commit, err := exec.Command("git", "-C", root, "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "unknown"
	}
	revision := string(commit[:len(commit)-1])
	diff, err := exec.Command(
		"git", "-C", root, "diff", "HEAD", "--", ".", ":!*.md", ":!"+filepath.Join("bench", "results"),
	).Output()
	if err != nil || len(diff) > 0 {
		sum := sha256.Sum256(diff)
		revision += fmt.Sprintf("-dirty-%x", sum[:3])
	}
	return revision
}
