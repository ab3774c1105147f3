package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// This file measures the tables of docs/performance.md (-page). pagetables.go renders them.

// pageSection is a set of brokers and the tables that are measured on it. The brokers start once.
type pageSection struct {
	cluster    bool
	fsyncDelay time.Duration
	// warmupFactor scales -warmup. Three JVMs share the CPUs, and a slow disk hides the JIT's progress.
	warmupFactor float64
	tables       []pageTable
}

// pageTable is one generated table. Its name appears in the page's markers.
type pageTable struct {
	name string
	rows []pageRow
}

// pageRow selects the metrics of a workload that a table shows.
type pageRow struct {
	workload string
	metrics  []string
	// withoutKafka is true if Apache Kafka would need minutes for the workload.
	withoutKafka bool
}

func row(workload string, metrics ...string) pageRow {
	return pageRow{workload: workload, metrics: metrics}
}

func applicationRow(partitions, rate int, codec string, durable bool) pageRow {
	name := applicationTraffic(partitions, rate, codec, durable).name()
	if rate == unthrottled {
		return row(name, recordRate, cpuPerRecord)
	}
	return row(name, p50, p99, brokerCores, hostUsage)
}

// pageFsyncDelay is typical of a network-attached SSD.
const pageFsyncDelay = 2 * time.Millisecond

// pageSections returns the contents of the page. Rows are measured in this order.
func pageSections() []pageSection {
	return []pageSection{{
		warmupFactor: 1,
		tables: []pageTable{{"single-node", []pageRow{
			row("raw produce, 1 MB batches", cpuPerGB, throughput),
			row("raw fetch, 4 MB", cpuPerGB, throughput),
			row("franz-go produce 1 KB, acks=all, idempotent", cpuPerGB, throughput),
			row("one-record produce, 1 connection", cpuPerRequest),
			row("one-record produce, 64 connections", cpuPerRequest),
		}}, {"backlog", []pageRow{
			row(liveAlone, p50, p99, senderP99),
			row(liveWithColdRaw, p50, p99, senderP99, throughput),
			row(liveWithColdFranz, p50, p99, senderP99, throughput),
		}}, {"footprint", []pageRow{
			row("resident when idle", startupMs, memoryRSS),
			{"partitions: 10000", []string{topicCreationSeconds, cleanRestartMs, uncleanRestartMs, memoryRSS}, true},
		}}},
	}, {
		cluster:      true,
		warmupFactor: 2,
		tables: []pageTable{{"three-nodes", []pageRow{
			row("three replicas: raw produce, 1 MB batches, 1 GB a run", cpuPerGB, throughput),
			row("three replicas: acknowledged at 1,000 records/s", p50, p99),
		}}, {"application", []pageRow{
			applicationRow(100, 200, noCompression, false),
			applicationRow(100, 2000, noCompression, false),
			applicationRow(100, 2000, "zstd", false),
			applicationRow(100, unthrottled, noCompression, false),
			applicationRow(100, 2000, noCompression, true),
			applicationRow(100, unthrottled, noCompression, true),
			applicationRow(1000, 2000, noCompression, false),
		}}},
	}, {
		cluster:      true,
		fsyncDelay:   pageFsyncDelay,
		warmupFactor: 0.5,
		tables: []pageTable{{"slow-fsync", []pageRow{
			applicationRow(1, 2000, noCompression, true),
			applicationRow(100, 2000, noCompression, true),
			row(mixedDurability, p50, p99),
		}}},
	}}
}

// pendingWorkloads returns the section's selected workloads that have no complete result in r.
func (s pageSection) pendingWorkloads(r *report, o options) ([]workload, error) {
	all := allWorkloads()
	var pending []workload
	for _, table := range s.tables {
		for _, row := range table.rows {
			i := slices.IndexFunc(all, func(w workload) bool { return w.name == row.workload })
			if i < 0 {
				return nil, fmt.Errorf("table %s names the unknown workload %q", table.name, row.workload)
			}
			w := all[i]
			w.withoutKafka = row.withoutKafka
			w.maxRuns = 0
			name := resultName(w.name, s.fsyncDelay)
			if done := r.result(name); o.workloads.MatchString(name) && (done == nil || done.Error != "") {
				pending = append(pending, w)
			}
		}
	}
	return pending, nil
}

// maxIdleLoad is the fraction of the host's CPU that may be in use when a page run starts.
const maxIdleLoad = 0.1

// runPage measures the rows that the stored results lack, and then rewrites the generated blocks of the
// documentation. With -smoke, it accepts a busy host and changes no documentation.
func runPage(o options) error {
	load := measureHostLoad(2 * time.Second)
	if load > maxIdleLoad && !o.smoke {
		return fmt.Errorf("the host is busy: %.0f %% of its CPU is in use, and the limit is %.0f %%; "+
			"stop the other processes, or use -smoke to test the harness", 100*load, 100*maxIdleLoad)
	}
	r, err := resumeOrStartReport(o)
	if err != nil {
		return err
	}
	r.IdleLoad = max(r.IdleLoad, load)
	var failed error
	for _, s := range pageSections() {
		pending, err := s.pendingWorkloads(r, o)
		if err != nil {
			return err
		}
		so := o
		so.cluster = s.cluster
		so.fsyncDelay = s.fsyncDelay
		so.warmup = time.Duration(float64(o.warmup) * s.warmupFactor)
		failed = errors.Join(failed, runWorkloads(so, r, pending))
	}
	if failed != nil {
		failed = fmt.Errorf("%w\nrun the same command again to repeat only the failed workloads", failed)
	}
	fmt.Print(r.markdown())
	return errors.Join(failed, updateDocuments(o.root, r, o.smoke))
}

// resumeOrStartReport returns the stored report if it has the same source, host and settings, and an
// empty report otherwise.
func resumeOrStartReport(o options) (*report, error) {
	r := newReport(o)
	stored, err := readReport(o.out + ".json")
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, nil
	case err != nil:
		return nil, err
	case o.smoke || stored.Commit != r.Commit || stored.Machine != r.Machine || stored.Settings != r.Settings ||
		!slices.Equal(stored.Targets, r.Targets):
		return r, nil
	}
	fmt.Fprintf(os.Stderr, "resuming %s.json; delete it to start over\n", o.out)
	return stored, nil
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
