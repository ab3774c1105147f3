package main

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// This file lists what the harness measures, except for the record tools (toolrows.go). The whole
// page must take about 13 minutes on two CPUs, and a row of long runs takes more than one.

// The names of the metrics. They are keys in the stored results, and appear in the tables.
const (
	throughput      = "MB/s"     // 10^6 bytes per second.
	cpuPerGB        = "CPU s/GB" // The brokers' CPU seconds per 10^9 bytes.
	shareOfLimit    = "% of its limit"
	requestRate     = "requests/s"
	transactionRate = "transactions/s"
	p50             = "p50 ms"
	p99             = "p99 ms"
	startupMs       = "startup ms"
	residentMiB     = "resident MiB"

	// The following metrics only decide the marks of a cell.
	deliveredShare = "delivered %"  // The achieved share of a fixed record rate.
	backgroundLoad = "background %" // The share of the host's CPU that other processes used.
	compilerCores  = "JIT cores"    // The CPU seconds per second of Apache Kafka's JIT compilers.
)

// isRate reports whether a higher value of metric is better.
func isRate(metric string) bool {
	return slices.Contains([]string{throughput, shareOfLimit, requestRate, transactionRate}, metric)
}

// values holds the results of one run, by metric.
type values map[string]float64

// workload performs one run.
type workload func(*trial) (values, error)

// schedule determines the number and the duration of a row's runs.
type schedule int

const (
	threeShortRuns schedule = iota
	oneShortRun
	oneMediumRun
	oneLongRun
	threeStarts // Each run starts its own broker, and has no fixed duration.
)

// plan returns the number and the duration of the runs.
func (s schedule) plan(o settings) (runs int, duration time.Duration) {
	switch s {
	case threeShortRuns:
		runs, duration = 3, o.Short
	case oneShortRun:
		runs, duration = 1, o.Short
	case oneMediumRun:
		runs, duration = 1, max(o.Long/4, o.Short)
	case oneLongRun:
		runs, duration = 1, o.Long
	case threeStarts:
		runs = 3
	}
	if o.Runs > 0 {
		runs = o.Runs
	}
	return runs, duration
}

// scope determines the targets on which a row runs.
type scope int

const (
	allTargets    scope = iota
	withoutSyncs        // flush.messages cannot affect the result, so kafkaSyncTarget does not run.
	onlyMiniKafka       // Apache Kafka does not run.
	noBroker            // The result is stored as that of minikafkaTarget.
)

func (s scope) includes(target string) bool {
	switch s {
	case withoutSyncs:
		return target != kafkaSyncTarget
	case onlyMiniKafka:
		return !isKafka(target)
	case noBroker:
		return target == minikafkaTarget
	default:
		return true
	}
}

// text is a label in the languages of the two READMEs.
type text struct{ english, chinese string }

// row is a workload, and the metrics of it that a table shows.
type row struct {
	name     string // TABLE/WORKLOAD.
	label    text
	schedule schedule
	scope    scope
	disk     diskModel // It applies only in a section with a simulated disk.
	run      workload
	metrics  []string
}

func (r row) table() string { return path.Dir(r.name) }

// section is a set of rows that share their brokers, which start and warm up once.
type section struct {
	nodes           int // It is 0 if the rows start their own brokers.
	isDiskSimulated bool
	// Apache Kafka runs each of warmup for an equal share of warmupTime.
	warmup     []workload
	warmupTime time.Duration
	rows       []row
}

// extraTable is the table of the rows that are not on the page. They add code paths to the PGO profile.
const extraTable = "extra"

// sections returns all rows, in the order in which they are measured.
func sections() []section {
	idle := row{
		name: "footprint/idle", label: text{"Empty broker", "空 Broker"}, schedule: threeStarts, scope: withoutSyncs,
		run: measureStartup, metrics: []string{startupMs, residentMiB},
	}
	return []section{{rows: []row{idle}}, oneNodeSection(), threeNodesSection(), slowSection(1), slowSection(3)}
}

func allRows() (rows []row) {
	for _, s := range sections() {
		rows = append(rows, s.rows...)
	}
	return rows
}

// rowNames returns the names that -rows selects from.
func rowNames() (names []string) {
	for _, r := range allRows() {
		names = append(names, r.name)
	}
	for _, r := range toolRows {
		names = append(names, r.name())
	}
	return names
}

func bulkRow(name string, label text, run workload) row {
	return row{name: name, label: label, schedule: oneLongRun, run: run, metrics: []string{throughput, cpuPerGB}}
}

// awaitingRow returns a row whose name and label start with the given prefixes.
func awaitingRow(name string, label text, clients int, metrics ...string) row {
	label.english += fmt.Sprintf("%d awaiting client", clients)
	if clients > 1 {
		label.english += "s"
	}
	label.chinese += fmt.Sprintf("%d 个逐条等待确认的客户端", clients)
	name += fmt.Sprint("awaiting-", clients)
	return row{name: name, label: label, run: awaitingClients(clients), metrics: metrics}
}

func oneNodeSection() section {
	endToEnd := traffic{partitions: 100, rate: 10_000, producers: 4, linger: 5 * time.Millisecond}
	rows := []row{
		bulkRow("bulk/java", text{"Java's default producer", "默认配置的 Java 生产者"}, javaProducer.measure),
		bulkRow("bulk/librdkafka", text{"librdkafka's default producer", "默认配置的 librdkafka 生产者"},
			rdkafkaProducer.measure),
		bulkRow("bulk/raw", text{"Sustained writes of 1 MB batches", "持续写入 1 MB 的批次"}, rawProduce(largeBatch)),
		// Recently freed memory is cheaper to use, so this row follows a bulk run, as the previous row does.
		{
			name: "bulk/disk", label: text{english: "The disk alone"}, schedule: oneLongRun, scope: noBroker,
			run: measureDisk, metrics: []string{throughput},
		},
		awaitingRow("requests/", text{}, 1, p50, p99),
		awaitingRow("requests/", text{}, 64, requestRate, p99),
		{
			name: "requests/transactions", label: text{"Transactions of one client", "单个客户端的事务"},
			run: measureTransactions, metrics: []string{transactionRate},
		},
		{
			name: "requests/end-to-end", label: text{"End to end, 100 partitions", "端到端（100 个分区）"},
			run: endToEnd.measure, metrics: []string{p50, p99},
		},
		{
			name: "requests/light-topic", label: text{"A light topic beside a bulk load", "批量写入期间的低流量 Topic"},
			schedule: oneMediumRun, run: measureLightTopic, metrics: []string{p50, p99},
		},
		{
			name: "requests/fetch", label: text{"Fetch from the page cache", "从页缓存拉取"}, scope: withoutSyncs,
			run: measureFetch, metrics: []string{throughput, cpuPerGB},
		},
		extraRow("small-batches", rawProduce(smallBatch), throughput, cpuPerGB),
		extraRow("metadata", measureMetadata, requestRate),
		extraRow("1000-partitions", traffic{partitions: 1000, rate: 10_000, producers: 4}.measure, p50, p99),
	}
	for _, codec := range []struct {
		name  string
		codec kgo.CompressionCodec
	}{
		{"gzip", kgo.GzipCompression()}, {"snappy", kgo.SnappyCompression()},
		{"lz4", kgo.Lz4Compression()}, {"zstd", kgo.ZstdCompression()},
	} {
		compressed := traffic{partitions: 6, rate: 40_000, producers: 4, linger: endToEnd.linger, codec: codec.codec}
		rows = append(rows, extraRow(codec.name, compressed.measure, p50, p99))
	}
	// JIT compilation depends on the number of requests, so the workloads with many requests get most of the time.
	many := awaitingClients(64)
	warmup := []workload{
		many, javaProducer.measure, measureTransactions, whileSyncing(many), endToEnd.measure, measureFetch,
		many, endToEnd.measure, many, awaitingClients(1),
	}
	return section{nodes: 1, warmup: warmup, warmupTime: 40 * time.Second, rows: rows}
}

func extraRow(name string, run workload, metrics ...string) row {
	return row{name: extraTable + "/" + name, label: text{name, name}, run: run, metrics: metrics}
}

func threeNodesSection() section {
	few := awaitingClients(8)
	return section{
		nodes:      3,
		warmup:     []workload{few, rawProduce(smallBatch), whileSyncing(few), few, few, awaitingClients(1)},
		warmupTime: 48 * time.Second,
		rows: []row{
			bulkRow("three-nodes/raw", text{"Three nodes, sustained writes", "三节点，持续写入"}, rawProduce(largeBatch)),
			awaitingRow("three-nodes/", text{"Three nodes, ", "三节点，"}, 1, p50, p99),
			extraRow("three-nodes-awaiting", awaitingClients(64), requestRate, p99),
			extraRow("three-nodes-end-to-end", traffic{partitions: 100, rate: 2000, producers: 4}.measure, p50, p99),
		},
	}
}

// slowSection needs its own brokers, because a seccomp filter cannot be added to a running process.
func slowSection(nodes int) section {
	const delay = 10 * time.Millisecond
	s := section{
		nodes: nodes, isDiskSimulated: true, warmupTime: 10 * time.Second,
		warmup: []workload{awaitingClients(16), whileSyncing(awaitingClients(16)), awaitingClients(1)},
	}
	table, javaTable, targets, javaSchedule := "slow-disk/", "slow-producer/", allTargets, oneLongRun
	if nodes > 1 {
		table, targets, javaSchedule = "slow-three-nodes/", onlyMiniKafka, oneMediumRun
		javaTable = table
	}
	for _, disk := range []struct {
		name  string
		label text
		model diskModel
	}{
		{"overlapping", text{"Overlapping syncs of 10 ms, ", "刷盘 10 ms（可并行），"}, diskModel{delay: delay}},
		{"serial", text{"Serial syncs of 10 ms, ", "刷盘 10 ms（串行），"}, diskModel{delay: delay, isSerial: true}},
	} {
		for _, clients := range []int{1, 2, 16} {
			r := awaitingRow(table+disk.name+"-", disk.label, clients, p50)
			r.schedule, r.scope, r.disk = oneShortRun, targets, disk.model
			s.rows = append(s.rows, r)
		}
		s.rows = append(s.rows, row{
			name: javaTable + "java-" + disk.name, label: text{english: disk.label.english + "Java's producer"},
			schedule: javaSchedule, scope: onlyMiniKafka, disk: disk.model,
			run: measureJavaAgainstLimit, metrics: []string{throughput, shareOfLimit},
		})
	}
	return s
}

// whileSyncing returns run on the topics of kafkaSyncTarget, so that the warm-up covers Apache Kafka's flush path.
func whileSyncing(run workload) workload {
	return func(t *trial) (values, error) {
		t.target = kafkaSyncTarget
		return run(t)
	}
}
