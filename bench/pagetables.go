package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The names of the two targets that every page run has. Any other target is an older binary.
const minikafkaTarget, kafkaTarget = "minikafka", "kafka"

// beforeTarget is the name that bench/run gives to the executable in $BEFORE.
const beforeTarget = "before"

// generatedBlocks returns the text of each generated block, by document and block name.
func (r *report) generatedBlocks() map[string]map[string]string {
	page := map[string]string{
		"run":         r.runDescription(),
		"summary":     r.summaryTable(func(s summaryRow) string { return s.english }),
		"targets":     r.comparisonTable(),
		"kafka-ahead": r.kafkaAheadTable(),
	}
	for _, s := range pageSections() {
		for _, table := range s.tables {
			page[table.name] = r.resultTable(table, s)
		}
	}
	return map[string]map[string]string{
		"docs/performance.md": page,
		"README.md":           {"summary": page["summary"]},
		"README.zh.md":        {"summary": r.summaryTable(func(s summaryRow) string { return s.chinese })},
	}
}

// updateDocuments replaces the generated blocks of the documents under root. If dryRun is set, it prints
// the blocks instead.
func updateDocuments(root string, r *report, dryRun bool) error {
	var all error
	for name, blocks := range r.generatedBlocks() {
		path := filepath.Join(root, name)
		old, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text := string(old)
		for block, content := range blocks {
			if text, err = replaceBlock(text, block, content); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if dryRun {
				fmt.Printf("\n%s, block %s:\n\n%s", name, block, content)
			}
		}
		if !dryRun {
			all = errors.Join(all, os.WriteFile(path, []byte(text), 0o644))
		}
	}
	return all
}

// replaceBlock replaces the text between the markers of a block.
func replaceBlock(text, name, content string) (string, error) {
	begin := "<!-- bench:" + name + " -->\n"
	end := "<!-- /bench:" + name + " -->\n"
	before, rest, hasBegin := strings.Cut(text, begin)
	_, after, hasEnd := strings.Cut(rest, end)
	if !hasBegin || !hasEnd {
		return "", fmt.Errorf("missing markers; add the lines %q and %q", begin, end)
	}
	return before + begin + "\n" + content + "\n" + end + after, nil
}

func (r *report) runDescription() string {
	var loads []float64
	for _, w := range r.Results {
		for _, run := range w.Runs {
			loads = append(loads, 100*run.BackgroundLoad)
		}
	}
	var b strings.Builder
	b.WriteString("| | |\n|---|---|\n")
	fmt.Fprintf(&b, "| Commit | `%s` |\n", r.Commit)
	fmt.Fprintf(&b, "| Start and duration | %s, %d s |\n", r.Date, r.Seconds)
	fmt.Fprintf(&b, "| Host | %s |\n", r.Machine)
	fmt.Fprintf(&b, "| Apache Kafka | %s |\n", r.Java)
	fmt.Fprintf(&b, "| Settings | `%s` |\n", r.Settings)
	fmt.Fprintf(&b, "| Host CPU in use at the start | %.0f %% |\n", 100*r.IdleLoad)
	if len(loads) > 0 {
		fmt.Fprintf(&b, "| Background CPU during the runs | median %.0f %%, maximum %.0f %% |\n",
			median(loads), slices.Max(loads))
	}
	b.WriteString("| All values and ranges | [report](../bench/results/performance.md), " +
		"[JSON](../bench/results/performance.json) |\n")
	return b.String()
}

// olderBinaries returns the targets that were given as NAME=PATH.
func (r *report) olderBinaries() []string {
	return slices.DeleteFunc(slices.Clone(r.Targets), func(name string) bool {
		return name == minikafkaTarget || name == kafkaTarget
	})
}

// median returns the median of a metric, and false if it was not measured.
func (r *report) median(workload, target, metric string) (float64, bool) {
	samples := r.result(workload).samples(target, metric)
	return median(samples), len(samples) > 0
}

// cell formats the median of a metric.
func (r *report) cell(workload, target, metric string) string {
	if x, ok := r.median(workload, target, metric); ok {
		return formatNumber(x)
	}
	return "–"
}

// resultTable shows each metric of Mini Kafka, and of each other target with the ratio to it.
func (r *report) resultTable(table pageTable, s pageSection) string {
	others := append([]string{kafkaTarget}, r.olderBinaries()...)
	var b strings.Builder
	b.WriteString("| Workload | Metric | Mini Kafka | Apache Kafka | Ratio |")
	for _, name := range others[1:] {
		fmt.Fprintf(&b, " `%s` | Ratio |", name)
	}
	fmt.Fprintf(&b, "\n|---|---|--:|%s\n", strings.Repeat("--:|--:|", len(others)))
	for _, row := range table.rows {
		name := resultName(row.workload, s.fsyncDelay)
		w := r.result(name)
		label := rowLabel(name) + w.noisyRunsMarker()
		if w == nil || w.Error != "" {
			label += " (incomplete)"
		}
		for _, metric := range row.metrics {
			fmt.Fprintf(&b, "| %s | %s | %s |", label, metricLabel(metric), r.cell(name, minikafkaTarget, metric))
			for _, other := range others {
				ratio := "–"
				if x := medianRatio(w.samples(minikafkaTarget, metric), w.samples(other, metric)); x != 0 {
					ratio = fmt.Sprintf("%.2f", x)
				}
				fmt.Fprintf(&b, " %s | %s |", r.cell(name, other, metric), ratio)
			}
			b.WriteString("\n")
			label = ""
		}
	}
	return b.String()
}

// rowLabel removes the parts of a workload name that its table's heading conveys or that -scale changes.
func rowLabel(name string) string {
	for _, prefix := range []string{"application: ", "three replicas: ", "live traffic: "} {
		name = strings.TrimPrefix(name, prefix)
	}
	return strings.TrimSuffix(name, ", 1 GB a run")
}

func metricLabel(metric string) string {
	switch metric {
	case startupMs:
		return "startup ms"
	case memoryRSS:
		return "RSS MiB"
	case cpuPerRequest, cpuPerRecord:
		return "CPU µs" + strings.TrimPrefix(metric, "us")
	}
	return metric
}

// kafkaAheadTable lists every value of the page in which Apache Kafka's median is better.
func (r *report) kafkaAheadTable() string {
	var b strings.Builder
	for _, s := range pageSections() {
		for _, table := range s.tables {
			for _, row := range table.rows {
				r.writeKafkaAheadRows(&b, resultName(row.workload, s.fsyncDelay), row.metrics)
			}
		}
	}
	if b.Len() == 0 {
		return "Apache Kafka had the better median in no row of this run.\n"
	}
	return "| Workload | Metric | Mini Kafka | Apache Kafka |\n|---|---|--:|--:|\n" + b.String()
}

func (r *report) writeKafkaAheadRows(b *strings.Builder, workload string, metrics []string) {
	for _, metric := range metrics {
		if metric == senderP99 { // It describes the host.
			continue
		}
		ours, haveOurs := r.median(workload, minikafkaTarget, metric)
		theirs, haveTheirs := r.median(workload, kafkaTarget, metric)
		if haveOurs && haveTheirs && ours != theirs && higherIsBetter[metric] == (theirs > ours) {
			fmt.Fprintf(b, "| %s | %s | %s | %s |\n",
				workload, metricLabel(metric), formatNumber(ours), formatNumber(theirs))
		}
	}
}

// summaryRow is a row of the table that the READMEs share with the page.
type summaryRow struct{ workload, metric, unit, english, chinese string }

func (r *report) summaryTable(label func(summaryRow) string) string {
	const threeNodeProduce = "three replicas: raw produce, 1 MB batches, 1 GB a run"
	var b strings.Builder
	b.WriteString("| | Mini Kafka | Apache Kafka |\n|---|--:|--:|\n")
	for _, s := range []summaryRow{
		{"resident when idle", startupMs, "ms", "Startup to first Metadata response", "从启动到首个 Metadata 响应"},
		{"resident when idle", memoryRSS, "MiB", "Idle resident memory", "空闲时常驻内存"},
		{
			"raw produce, 1 MB batches", throughput, "MB/s",
			"Produce throughput, 1 MB batches, one connection", "生产吞吐量（1 MB 批次，单连接）",
		},
		{"raw fetch, 4 MB", throughput, "MB/s", "Fetch throughput, one connection", "拉取吞吐量（单连接）"},
		{
			threeNodeProduce, cpuPerGB, "s",
			"CPU time per GB produced, three replicas, `acks=all`", "每生产 1 GB 的 CPU 时间（三副本，`acks=all`）",
		},
		{
			"three replicas: acknowledged at 1,000 records/s", p50, "ms",
			"Median produce latency, three replicas, `acks=all`", "生产延迟中位数（三副本，`acks=all`）",
		},
	} {
		fmt.Fprintf(&b, "| %s | %s %s | %s %[3]s |\n", label(s),
			r.cell(s.workload, minikafkaTarget, s.metric), s.unit, r.cell(s.workload, kafkaTarget, s.metric))
	}
	return b.String()
}

// comparison is a goal for the ratio of Mini Kafka's result to that of another workload or target.
type comparison struct {
	label, metric, workload    string
	otherWorkload, otherTarget string
	limit                      float64 // A maximum for costs and a minimum for rates.
}

func comparisons() []comparison {
	name := func(partitions, rate int, durable bool) string {
		return applicationTraffic(partitions, rate, noCompression, durable).name()
	}
	return []comparison{{
		"Durable with slow fsync: p50 of 100 partitions to 1 partition", p50,
		resultName(name(100, 2000, true), pageFsyncDelay),
		resultName(name(1, 2000, true), pageFsyncDelay), minikafkaTarget, 2,
	}, {
		"Unthrottled: durable throughput to Apache Kafka's without fsync", recordRate,
		name(100, unthrottled, true), name(100, unthrottled, false), kafkaTarget, 1,
	}, {
		"100 partitions, 2000 records/s: CPU to `before`", brokerCores,
		name(100, 2000, false), name(100, 2000, false), beforeTarget, 0.5,
	}, {
		"p99 of 1000 partitions to 100 partitions", p99,
		name(1000, 2000, false), name(100, 2000, false), minikafkaTarget, 2,
	}, {
		"Live p99 during a raw cold read to `before`", p99, liveWithColdRaw, liveWithColdRaw, beforeTarget, 1.0 / 3,
	}, {
		"Live p99 during a franz-go cold read to `before`", p99,
		liveWithColdFranz, liveWithColdFranz, beforeTarget, 1.0 / 3,
	}}
}

// comparisonTable shows the comparisons, and then the goals of the page's workloads.
func (r *report) comparisonTable() string {
	var b strings.Builder
	b.WriteString("| Comparison | Result | Goal | |\n|---|--:|---|---|\n")
	for _, c := range comparisons() {
		ours, haveOurs := r.median(c.workload, minikafkaTarget, c.metric)
		other, _ := r.median(c.otherWorkload, c.otherTarget, c.metric)
		if haveOurs && other != 0 {
			b.WriteString(goalRow(c.label, c.metric, ours/other, c.limit))
		}
	}
	for _, w := range r.Results {
		for _, g := range w.Goals {
			ratio := medianRatio(w.samples(minikafkaTarget, g.metric), w.samples(kafkaTarget, g.metric))
			if g.ratio == 0 || ratio == 0 {
				continue
			}
			label := strings.TrimSuffix(w.Workload, ", 1 GB a run") + ": " + metricLabel(g.metric)
			b.WriteString(goalRow(label+" to Apache Kafka's", g.metric, ratio, g.ratio))
		}
	}
	return b.String()
}

func goalRow(label, metric string, ratio, limit float64) string {
	sign := "≤"
	if higherIsBetter[metric] {
		sign = "≥"
	}
	verdict := formatVerdict(meetsLimit(metric, ratio, limit))
	return fmt.Sprintf("| %s | %.2f | %s %.2g | %s |\n", label, ratio, sign, limit, verdict)
}

func formatVerdict(met bool) string {
	if met {
		return "met"
	}
	return "**missed**"
}
