package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// This file measures the tables of docs/performance.md (-page). pagetables.go renders them.

// pageResults is the path of the stored results below the repository root, without the extension.
const pageResults = "bench/results/performance"

// pageTargets holds the columns of each table.
var pageTargets = []string{minikafkaTarget, kafkaTarget, kafkaSyncTarget}

// The names of the tables. They appear in the page's markers and are the prefixes of the workload names.
const (
	footprintTable  = "footprint"
	oneNodeTable    = "one-node"
	threeNodesTable = "three-nodes"
	realDiskTable   = "real-disk"
	slowDiskTable   = "slow-disk"
)

// The labels of the rows.
const (
	idleLabel        = "empty broker"
	rawProduceLabel  = "raw produce"
	rawFetchLabel    = "raw fetch"
	applicationLabel = "application"
	awaitedLabel     = "awaited send"
	endToEndLabel    = "end to end"
)

const (
	pagePartitions = 12     // The partitions of the application and awaited send workloads.
	pageRate       = 10_000 // The records per second of the end-to-end workloads.
	// The simulated disk has the limit of a default volume on AWS.
	slowDiskDelay, slowDiskLimit = time.Millisecond, 3000
)

// pageSection is a set of brokers and the rows that are measured on it. The brokers start and warm up once.
type pageSection struct {
	cluster, slowDisk bool
	warmupFactor      float64   // Factor for -warmup.
	warmup            []runFunc // Short forms of the rows' workloads.
	rows              []pageRow
}

// pageRow is a workload, and the metrics of it that a table shows.
type pageRow struct {
	table, label string
	workload     workload
	metrics      []string
}

// name returns the name of the row's result, which -workloads selects.
func (row pageRow) name() string { return row.table + "/" + row.label }

// pageSections returns the contents of the page. Rows are measured in this order.
func pageSections() []pageSection {
	return []pageSection{oneNodeSection(), slowDiskSection(), threeNodesSection()}
}

// pageRows returns the rows of all sections.
func pageRows() (rows []pageRow) {
	for _, s := range pageSections() {
		rows = append(rows, s.rows...)
	}
	return rows
}

// produceRows returns the rows that one node and three nodes have in common. A raw run writes 1 GB or more in all.
func produceRows(table string, replicas int64) []pageRow {
	total := max(gb, 2*gb/replicas)
	raw := workload{bytes: total * replicas, run: rawProduce(1000, 1024, total, 5)}
	application := applicationTraffic(pagePartitions, unthrottled, noCompression).workload()
	return []pageRow{
		{table, rawProduceLabel, raw, []string{throughput, cpuPerGB}},
		{table, applicationLabel, application, []string{recordRate, cpuPerRecord}},
		{table, awaitedLabel, workload{run: measureAwaitedSends}, []string{p50, p99}},
	}
}

// produceWarmup returns the warm-up for produceRows and the end-to-end rows. JIT compilation depends on the number of
// requests, so the first workload has the highest request rate.
func produceWarmup() []runFunc {
	steady := applicationTraffic(pagePartitions, pageRate, noCompression)
	return []runFunc{
		singleRecordProduce(8, 16_000), measureAwaitedSends, steady.run,
		whileSyncing(measureAwaitedSends), rawProduce(1000, 1024, gb/10, 5),
		applicationTraffic(pagePartitions, unthrottled, noCompression).run,
	}
}

// partitionsLabel returns the label of a row of the disk tables.
func partitionsLabel(partitions int) string {
	if partitions == 1 {
		return "1 partition"
	}
	return fmt.Sprintf("%d partitions", partitions)
}

// diskRow returns a row with the end-to-end latency, and with operations as the metric for the disk's load.
func diskRow(table string, partitions int, operations string) pageRow {
	t := applicationTraffic(partitions, pageRate, noCompression)
	t.countsWrites = operations == diskWrites
	return pageRow{table, partitionsLabel(partitions), t.workload(), []string{p50, operations}}
}

func oneNodeSection() pageSection {
	idle := workload{fresh: true, run: measureIdleMemory}
	fetch := workload{bytes: gb, readOnly: true, run: rawFetch(4*mib, 6*gb)}
	return pageSection{
		warmupFactor: 1,
		warmup:       append(produceWarmup(), rawFetch(4*mib, 2*gb)),
		rows: append(produceRows(oneNodeTable, 1),
			pageRow{oneNodeTable, rawFetchLabel, fetch, []string{throughput, cpuPerGB}},
			diskRow(realDiskTable, 1, diskWrites), diskRow(realDiskTable, 100, diskWrites),
			pageRow{footprintTable, idleLabel, idle, []string{startupMs, memoryRSS}}),
	}
}

// slowDiskSection needs its own brokers, because a seccomp filter cannot be added to a running process.
func slowDiskSection() pageSection {
	steady := applicationTraffic(1, pageRate, noCompression)
	return pageSection{
		slowDisk:     true,
		warmupFactor: 0.4,
		warmup:       []runFunc{steady.run, measureAwaitedSends, whileSyncing(steady.run)},
		rows: []pageRow{
			diskRow(slowDiskTable, 1, syncRate), diskRow(slowDiskTable, 100, syncRate),
			diskRow(slowDiskTable, 1000, syncRate),
		},
	}
}

func threeNodesSection() pageSection {
	// One producer and one partition per node keep the request rate low enough for three JVMs on two CPUs.
	steady := applicationTraffic(clusterSize, pageRate, noCompression)
	steady.producers = 1
	return pageSection{
		cluster:      true,
		warmupFactor: 2,
		warmup:       produceWarmup(),
		rows: append(produceRows(threeNodesTable, clusterSize),
			pageRow{threeNodesTable, endToEndLabel, steady.workload(), []string{p50, p99}}),
	}
}

// options returns o with the section's brokers and warm-up.
func (s pageSection) options(o options) options {
	o.cluster = s.cluster
	if s.slowDisk {
		o.fsyncDelay, o.syncLimit = slowDiskDelay, slowDiskLimit
	}
	o.pageWarmup = s.warmup
	o.warmup = time.Duration(s.warmupFactor * float64(o.warmup))
	return o
}

// pendingWorkloads returns the section's selected workloads that have no complete result in r.
func (s pageSection) pendingWorkloads(r *report, o options) []workload {
	var pending []workload
	for _, row := range s.rows {
		stored := r.result(row.name())
		isDone := stored != nil && stored.Error == ""
		if isDone || !o.workloads.MatchString(row.name()) {
			continue
		}
		w := row.workload
		w.name = row.name()
		pending = append(pending, w)
	}
	return pending
}

// canResume reports whether the stored results r come from the same build, host and settings as the run next.
func (r *report) canResume(next *report) bool {
	return r.Build == next.Build && r.Machine == next.Machine && r.Java == next.Java && r.Settings == next.Settings
}

// openPageReport returns the stored results if a published run can resume them, and otherwise an empty report.
func openPageReport(o options) (*report, error) {
	executable, err := os.ReadFile(o.binary)
	if err != nil {
		return nil, fmt.Errorf("%w; run make build", err)
	}
	r := newReport(o)
	r.Build = fmt.Sprintf("%x", sha256.Sum256(executable))
	if !o.publish {
		return r, nil
	}
	stored, err := readReport(o.out + ".json")
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if err == nil && stored.canResume(r) {
		return stored, nil
	}
	return r, nil
}

// maxIdleLoad is the fraction of the host's CPU that may be in use when a published run starts.
const maxIdleLoad = 0.1

// runPage measures the pending rows, and prints the tables and goals. A published run also rewrites the generated
// blocks of the documentation.
func runPage(o options) error {
	if !slices.ContainsFunc(pageRows(), func(row pageRow) bool { return o.workloads.MatchString(row.name()) }) {
		return fmt.Errorf("no row matches %q; rows have names such as %q", o.workloads, pageRows()[0].name())
	}
	r, err := openPageReport(o)
	if err != nil {
		return err
	}
	if o.publish {
		if err := requireIdleHost(); err != nil {
			return err
		}
	}
	var failed error
	for _, s := range pageSections() {
		if pending := s.pendingWorkloads(r, o); len(pending) > 0 {
			failed = errors.Join(failed, runWorkloads(s.options(o), r, pending))
		}
	}
	fmt.Print(r.pageOverview())
	if !o.publish {
		return failed
	}
	if failed != nil {
		failed = fmt.Errorf("%w\nrun the same command again to repeat only the failed workloads", failed)
	}
	return errors.Join(failed, r.writeJSON(o.out), updateDocuments(o.root, r))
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
