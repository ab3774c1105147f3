package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// notMeasured replaces a value that the stored results lack.
	notMeasured = "not measured"
	// sameAsDefault replaces a value that flush.messages cannot affect.
	sameAsDefault = "same"
	// saturatedMark follows the latency of a saturated broker.
	saturatedMark = "†"
	columnHeaders = " Mini Kafka, default (syncs) | Apache Kafka, default (does not sync) | " +
		"Apache Kafka, `flush.messages=1` |\n"
)

// rowsByTable returns the rows of each table.
func rowsByTable() map[string][]pageRow {
	tables := map[string][]pageRow{}
	for _, row := range pageRows() {
		tables[row.table] = append(tables[row.table], row)
	}
	return tables
}

// generatedBlocks returns the text of each generated block, by document and block name.
func (r *report) generatedBlocks() map[string]map[string]string {
	page := map[string]string{"run": r.runDescription()}
	for name, rows := range rowsByTable() {
		page[name] = r.resultTable(rows)
	}
	return map[string]map[string]string{
		"docs/performance.md": page,
		"README.md":           {"summary": r.summaryTable()},
		"README.zh.md":        {"summary": translateSummary(r.summaryTable())},
	}
}

// pageOverview returns the measured rows and all their goals, for the terminal.
func (r *report) pageOverview() string {
	var b strings.Builder
	tables := rowsByTable()
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		rows := slices.DeleteFunc(tables[name], func(row pageRow) bool { return r.result(row.name()) == nil })
		if len(rows) > 0 {
			fmt.Fprintf(&b, "\n%s\n\n%s", name, r.resultTable(rows))
		}
	}
	return b.String() + "\n" + r.goalTable()
}

// rewriteTables updates the documents under root from the stored results.
func rewriteTables(root string) error {
	r, err := readReport(filepath.Join(root, pageResults+".json"))
	if err != nil {
		return err
	}
	return updateDocuments(root, r)
}

// updateDocuments replaces the generated blocks of the documents under root.
func updateDocuments(root string, r *report) error {
	for name, blocks := range r.generatedBlocks() {
		if err := updateDocument(filepath.Join(root, name), blocks); err != nil {
			return err
		}
	}
	return nil
}

// updateDocument replaces blocks of one document, by name.
func updateDocument(path string, blocks map[string]string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := string(old)
	for block, content := range blocks {
		if text, err = replaceBlock(text, block, content); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return os.WriteFile(path, []byte(text), 0o644)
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

// runDescription states the host and settings of the run, and what disturbed it.
func (r *report) runDescription() string {
	var loads, compilers []float64
	for _, w := range r.Results {
		compilers = slices.Concat(
			compilers, w.samples(kafkaTarget, compilerCores), w.samples(kafkaSyncTarget, compilerCores))
		for _, run := range w.Runs {
			loads = append(loads, 100*run.BackgroundLoad)
		}
	}
	settings := notMeasured
	if r.Settings != "" {
		settings = "`" + r.Settings + "`"
	}
	return fmt.Sprintf("| | |\n|---|---|\n| Host | %s |\n| Apache Kafka | %s |\n| Settings | %s |\n"+
		"| Background CPU, %% | %s |\n| JIT compilation, cores | %s |\n",
		cmp.Or(r.Machine, notMeasured), cmp.Or(r.Java, notMeasured), settings,
		formatMedianAndRange(loads), formatMedianAndRange(compilers))
}

// cells formats the median and range of a row's metric for each of pageTargets, and ends the line.
func (r *report) cells(row pageRow, metric string) string {
	w := r.result(row.name())
	text := ""
	for _, target := range pageTargets {
		cell := notMeasured
		if samples := w.samples(target, metric); len(samples) > 0 {
			cell = formatMedianAndRange(samples)
		}
		if target == kafkaSyncTarget && !row.workload.dependsOnSyncs() {
			cell = sameAsDefault
		}
		if (metric == p50 || metric == p99) && w.saturated(target) {
			cell += saturatedMark
		}
		text += " " + cell + " |"
	}
	return text + "\n"
}

// resultTable shows each metric of the rows.
func (r *report) resultTable(rows []pageRow) string {
	var b strings.Builder
	b.WriteString("| Workload | Metric |" + columnHeaders + "|---|---|--:|--:|--:|\n")
	for _, row := range rows {
		label := row.label + r.result(row.name()).noisyRunsMarker()
		for _, metric := range row.metrics {
			fmt.Fprintf(&b, "| %s | %s |%s", label, metricLabel(metric), r.cells(row, metric))
			label = ""
		}
	}
	return b.String()
}

func metricLabel(metric string) string {
	switch metric {
	case startupMs:
		return "startup ms"
	case memoryRSS:
		return "RSS MiB"
	case cpuPerRecord:
		return "CPU µs/record"
	case recordRate:
		return "1,000 records/s"
	}
	return metric
}

// summaryRow is a value of the page that the READMEs repeat.
type summaryRow struct{ table, label, metric, english, chinese string }

var summaryRows = []summaryRow{
	{footprintTable, idleLabel, startupMs, "Startup, ms", "启动时间，ms"},
	{footprintTable, idleLabel, memoryRSS, "Idle resident memory, MiB", "空闲时常驻内存，MiB"},
	{oneNodeTable, rawProduceLabel, throughput, "Produce, 1 MB batches, MB/s", "生产吞吐量（1 MB 批次），MB/s"},
	{oneNodeTable, rawProduceLabel, cpuPerGB, "CPU seconds per GB produced", "每生产 1 GB 的 CPU 秒数"},
	{oneNodeTable, rawFetchLabel, throughput, "Fetch, MB/s", "拉取吞吐量，MB/s"},
	{
		oneNodeTable, applicationLabel, recordRate,
		"Four franz-go producers, 1,000 records/s", "四个 franz-go 生产者，千条/秒",
	},
	{oneNodeTable, awaitedLabel, p50, "One awaited send, p50 in ms", "发送一条并等待确认，p50，ms"},
	{
		slowDiskTable, partitionsLabel(100), p50,
		"End to end, 100 partitions, simulated cloud disk, p50 in ms", "端到端延迟（100 个分区，模拟云盘），p50，ms",
	},
	{
		threeNodesTable, rawProduceLabel, throughput,
		"Three replicas: produce, 1 MB batches, MB/s", "三副本：生产吞吐量（1 MB 批次），MB/s",
	},
	{
		threeNodesTable, awaitedLabel, p50,
		"Three replicas: one awaited send, p50 in ms", "三副本：发送一条并等待确认，p50，ms",
	},
}

const saturatedNote = "The broker or the host was saturated."

// summaryTable returns the table of the READMEs.
func (r *report) summaryTable() string {
	text := "| Median (range) |" + columnHeaders + "|---|--:|--:|--:|\n"
	rows := pageRows()
	for _, s := range summaryRows {
		i := slices.IndexFunc(rows, func(row pageRow) bool { return row.table == s.table && row.label == s.label })
		text += "| " + s.english + " |" + r.cells(rows[i], s.metric)
	}
	if strings.Contains(text, saturatedMark) {
		text += "\n" + saturatedMark + " " + saturatedNote + "\n"
	}
	return text
}

// translateSummary translates a summaryTable into Chinese.
func translateSummary(table string) string {
	pairs := []string{
		"Median (range)", "中位数（范围）", notMeasured, "未测量", sameAsDefault, "同左",
		saturatedNote, "Broker 或主机已饱和。",
		columnHeaders, " Mini Kafka，默认配置（刷盘） | Apache Kafka，默认配置（不刷盘） | Apache Kafka，`flush.messages=1` |\n",
	}
	for _, s := range summaryRows {
		pairs = append(pairs, s.english, s.chinese)
	}
	return strings.NewReplacer(pairs...).Replace(table)
}
