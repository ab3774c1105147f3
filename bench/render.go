package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

// This file turns results into docs/performance.md, the tables of the READMEs, and terminal output.

const pageResults = "results/performance.json"

//go:embed performance.md.tmpl
var pageTemplate string

var (
	notMeasured = text{"not measured", "未测量"}
	sameAsLeft  = text{"same", "同左"}
	titles      = map[string]text{
		minikafkaTarget: {"Mini Kafka, default (syncs)", "Mini Kafka，默认配置（刷盘）"},
		kafkaTarget:     {"Apache Kafka, default (does not sync)", "Apache Kafka，默认配置（不刷盘）"},
		kafkaSyncTarget: {"Apache Kafka, `flush.messages=1`", "Apache Kafka，`flush.messages=1`"},
	}
	// chineseMetrics lacks the metrics that need no translation.
	chineseMetrics = map[string]string{
		cpuPerGB: "CPU 秒/GB", requestRate: "请求/秒", transactionRate: "事务/秒",
		startupMs: "启动时间 ms", residentMiB: "常驻内存 MiB",
	}
)

// language selects one side of a text.
type language func(text) string

func english(t text) string { return t.english }
func chinese(t text) string { return t.chinese }

// mark qualifies a cell if a metric of its median run shows that the figure may mislead.
type mark struct {
	sign, metric string
	applies      func(float64) bool
	note         text
}

var marks = []mark{
	{"†", deliveredShare, func(percent float64) bool { return percent < 95 }, text{
		"The consumer received less than 95% of the record rate, so a longer run could show a higher latency.",
		"消费者收到的消息不足设定速率的 95%，运行更久时延迟可能更高。",
	}},
	{"‡", compilerCores, func(cores float64) bool { return cores > 0.2 }, text{
		"The JIT compilers still used over a fifth of a CPU, so Apache Kafka could do better after a longer warm-up.",
		"JIT 编译器仍占用超过五分之一个 CPU，预热更久后 Apache Kafka 的结果可能更好。",
	}},
	{"§", backgroundLoad, func(percent float64) bool { return percent > 20 }, text{
		"Other processes, including the kernel's threads, used more than 20% of the host's CPU.",
		"其他进程（包括内核线程）占用了主机 20% 以上的 CPU。",
	}},
}

// withNotes appends the explanations of the marks that table contains.
func withNotes(table string, in language) string {
	for _, m := range marks {
		if strings.Contains(table, m.sign) {
			table += "\n" + m.sign + " " + in(m.note) + "\n"
		}
	}
	return table
}

func formatNumber(x float64) string {
	switch {
	case x >= 100 || x == 0:
		return fmt.Sprintf("%.0f", x)
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	case x >= 1:
		return fmt.Sprintf("%.2f", x)
	}
	return fmt.Sprintf("%.3f", x)
}

// tableLine returns a line of a Markdown table.
func tableLine(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// tableHeader returns the header of a table whose columns of figures follow its columns of labels.
func tableHeader(labels, figures []string) string {
	return tableLine(slices.Concat(labels, figures)...) +
		strings.Repeat("|---", len(labels)) + strings.Repeat("|--:", len(figures)) + "|\n"
}

func targetTitles(targets []string, in language) (list []string) {
	for _, target := range targets {
		list = append(list, cmp.Or(in(titles[target]), target))
	}
	return list
}

// cell returns the median of a metric, with its range if there were several runs, and its marks.
func (r rowResult) cell(target, metric string, in language) string {
	samples := r.samples(target, metric)
	if len(samples) == 0 {
		return in(notMeasured)
	}
	var cell strings.Builder
	cell.WriteString(formatNumber(median(samples)))
	if len(samples) > 1 {
		fmt.Fprintf(&cell, " (%s–%s)", formatNumber(slices.Min(samples)), formatNumber(slices.Max(samples)))
	}
	for _, m := range marks {
		if samples := r.samples(target, m.metric); len(samples) > 0 && m.applies(median(samples)) {
			cell.WriteString(m.sign)
		}
	}
	return cell.String()
}

// runs returns the number and the duration of the runs, such as "3 × 1 s".
func (r rowResult) runs() string {
	count := 0
	for _, runs := range r.Runs {
		count = max(count, len(runs))
	}
	if r.Seconds == 0 {
		return fmt.Sprint(count)
	}
	return fmt.Sprintf("%d × %g s", count, r.Seconds)
}

// cells returns the runs of a row, and then the figure of each target.
func (r *results) cells(row row, metric string, targets []string, in language) []string {
	result := r.Rows[row.name]
	cells := []string{result.runs()}
	for _, target := range targets {
		if !row.scope.includes(target) && row.scope != onlyMiniKafka {
			cells = append(cells, in(sameAsLeft))
		} else {
			cells = append(cells, result.cell(target, metric, in))
		}
	}
	return cells
}

// Table returns a table of the page. A table of onlyMiniKafka rows has only that column.
func (r *results) Table(name string) (string, error) {
	rows := slices.DeleteFunc(allRows(), func(row row) bool { return row.table() != name })
	if len(rows) == 0 {
		return "", fmt.Errorf("table %q has no rows", name)
	}
	targets := pageTargets
	if rows[0].scope == onlyMiniKafka {
		targets = targets[:1]
	}
	var table strings.Builder
	table.WriteString(tableHeader([]string{"Workload", "Metric", "Runs"}, targetTitles(targets, english)))
	for _, row := range rows {
		label := row.label.english
		for _, metric := range row.metrics {
			table.WriteString(tableLine(append([]string{label, metric}, r.cells(row, metric, targets, english)...)...))
			label = ""
		}
	}
	return withNotes(table.String(), english), nil
}

// Warmup returns how long Apache Kafka warmed up for the rows of a table.
func (r *results) Warmup(table string) (string, error) {
	for _, s := range sections() {
		if slices.ContainsFunc(s.rows, func(row row) bool { return row.table() == table }) {
			return fmt.Sprintf("%.0f s", r.Conditions.Settings.Warmup*s.warmupTime.Seconds()), nil
		}
	}
	return "", fmt.Errorf("table %q has no rows", table)
}

// toolCells returns both median times of each column of a toolRow.
func toolCells(r rowResult) (cells []string) {
	for _, c := range toolColumns(0) {
		cell := notMeasured.english
		if ours := r.samples(minikafkaTarget, c.title); len(ours) > 0 {
			cell = fmt.Sprintf("%.0f/%.0f", median(ours), median(r.samples(peerTarget, c.title)))
		}
		cells = append(cells, cell)
	}
	return cells
}

// ToolTable returns the page's table of the record tools.
func (r *results) ToolTable() string { return r.toolTable(toolRows) }

func (r *results) toolTable(rows []toolRow) string {
	var columns []string
	for _, c := range toolColumns(0) {
		columns = append(columns, c.title)
	}
	var table strings.Builder
	table.WriteString(tableHeader([]string{"Mini Kafka", "Peer", "Runs"}, columns))
	for _, row := range rows {
		result := r.Rows[row.name()]
		labels := []string{row.feature, row.peer.name, result.runs()}
		table.WriteString(tableLine(append(labels, toolCells(result)...)...))
	}
	return table.String()
}

// overview returns the measured rows, for the terminal. The last column is the advantage
// of the first target over the second.
func (r *results) overview(targets []string) string {
	columns := slices.Clone(targets)
	if len(targets) > 1 {
		columns = append(columns, fmt.Sprintf("Advantage of %s over %s", targets[0], targets[1]))
	}
	table := tableHeader([]string{"Row", "Metric", "Runs"}, columns)
	for _, row := range allRows() {
		result, isMeasured := r.Rows[row.name]
		if !isMeasured {
			continue
		}
		for _, metric := range row.metrics {
			cells := append([]string{row.name, metric}, r.cells(row, metric, targets, english)...)
			if len(targets) > 1 {
				cells = append(cells, formatNumber(result.advantage(targets[0], targets[1], metric)))
			}
			table += tableLine(cells...)
		}
	}
	table = "\n" + withNotes(table, english)
	tools := slices.DeleteFunc(slices.Clone(toolRows), func(row toolRow) bool { return r.Rows[row.name()].Runs == nil })
	if len(tools) > 0 {
		table += "\n" + r.toolTable(tools)
	}
	return table
}

// figure identifies a line of a table.
type figure struct{ row, metric string }

// summaryFigures holds the lines of the READMEs, except for the last one.
var summaryFigures = []figure{
	{"footprint/idle", startupMs}, {"footprint/idle", residentMiB}, {"bulk/raw", throughput}, {"bulk/raw", cpuPerGB},
	{"bulk/java", throughput}, {"requests/awaiting-64", requestRate}, {"three-nodes/raw", throughput},
}

// kafkasBestFigure returns the figure of the page in which Apache Kafka's default is better by the
// largest factor. ok is false if it is better in none.
func (r *results) kafkasBestFigure() (best figure, ok bool) {
	largest := 1.0
	for _, row := range allRows() {
		for _, metric := range row.metrics {
			x := r.Rows[row.name].advantage(kafkaTarget, minikafkaTarget, metric)
			if x > largest && row.table() != extraTable {
				best, largest = figure{row.name, metric}, x
			}
		}
	}
	return best, largest > 1
}

// summaryTable returns the table of a README.
func (r *results) summaryTable(in language) string {
	figures := slices.Clone(summaryFigures)
	best, hasBest := r.kafkasBestFigure()
	if hasBest {
		figures = append(slices.DeleteFunc(figures, func(f figure) bool { return f == best }), best)
	}
	labels := []string{in(text{"Median (range)", "中位数（范围）"}), in(text{"Runs", "运行次数"})}
	var table strings.Builder
	table.WriteString(tableHeader(labels, targetTitles(pageTargets, in)))
	rows := allRows()
	for _, f := range figures {
		row := rows[slices.IndexFunc(rows, func(row row) bool { return row.name == f.row })]
		label := in(row.label) + in(text{", " + f.metric, "，" + cmp.Or(chineseMetrics[f.metric], f.metric)})
		if f == best {
			label = in(text{"Where Apache Kafka wins by most: ", "Apache Kafka 优势最大的一项："}) + label
		}
		table.WriteString(tableLine(append([]string{label}, r.cells(row, f.metric, pageTargets, in)...)...))
	}
	return withNotes(table.String(), in)
}

// documents returns the new text of each document that shows r, by path.
func (r *results) documents() (map[string]string, error) {
	var page strings.Builder
	t, err := template.New("page").Parse(pageTemplate)
	if err == nil {
		err = t.Execute(&page, r)
	}
	if err != nil {
		return nil, err
	}
	documents := map[string]string{filepath.Join(root, "docs", "performance.md"): page.String()}
	for name, in := range map[string]language{"README.md": english, "README.zh.md": chinese} {
		path := filepath.Join(root, name)
		old, err := os.ReadFile(path)
		if err == nil {
			documents[path], err = replaceSummary(string(old), r.summaryTable(in))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return documents, nil
}

// writeDocuments updates the documents from the stored results.
func writeDocuments() error {
	r, err := readResults(pageResults)
	if err != nil {
		return err
	}
	if len(r.Rows) == 0 {
		return fmt.Errorf("%s has no results of this harness; run `make bench NAME=page`", pageResults)
	}
	documents, err := r.documents()
	for path, text := range documents {
		err = cmp.Or(err, os.WriteFile(path, []byte(text), 0o644))
	}
	return err
}

// replaceSummary replaces the text between the markers of a README.
func replaceSummary(readme, table string) (string, error) {
	const begin, end = "<!-- bench:summary -->\n", "<!-- /bench:summary -->\n"
	before, rest, hasBegin := strings.Cut(readme, begin)
	_, after, hasEnd := strings.Cut(rest, end)
	if !hasBegin || !hasEnd {
		return "", fmt.Errorf("missing markers; add the lines %q and %q", begin, end)
	}
	return before + begin + "\n" + table + "\n" + end + after, nil
}
