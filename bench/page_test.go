package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pairedResult returns a result with one pair of runs for each two values: Mini Kafka's, then Apache Kafka's.
func pairedResult(name string, values ...metricValues) *workloadResult {
	w := &workloadResult{Workload: name}
	for i, v := range values {
		w.addRun([]string{minikafkaTarget, kafkaTarget}[i%2], v, resourceUsage{})
	}
	return w
}

// fixedRateRun returns the values of a run at a fixed rate.
func fixedRateRun(p50Ms, hostPercent float64) metricValues {
	return metricValues{p50: p50Ms, p99: 2 * p50Ms, deliveredShare: 100, latencyGrowth: 1, hostUsage: hostPercent}
}

func TestPageMeasuresOnlyMissingAndFailedWorkloads(t *testing.T) {
	o := options{workloads: regexp.MustCompile(".")}
	r := &report{}
	for _, s := range pageSections() {
		all := s.pendingWorkloads(r, o)
		if len(all) != len(s.rows) {
			t.Fatalf("the section of %q shares a row name with an earlier section", s.rows[0].name())
		}
		for _, w := range all[1:] {
			r.setResult(&workloadResult{Workload: w.name})
		}
		r.result(all[1].name).Error = "failed"
		pending := s.pendingWorkloads(r, o)
		if len(pending) != 2 || pending[0].name != all[0].name || pending[1].name != all[1].name {
			t.Errorf("got %d pending workloads, want only %q and %q", len(pending), all[0].name, all[1].name)
		}
	}
}

func TestPageKeepsStoredResultsOnlyForTheSameBuildAndSettings(t *testing.T) {
	dir := t.TempDir()
	o := options{publish: true, binary: filepath.Join(dir, "minikafka"), out: filepath.Join(dir, "results"), runs: 3}
	open := func(o options, executable string) *report {
		if err := os.WriteFile(o.binary, []byte(executable), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := openPageReport(o)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	first := open(o, "first build")
	first.setResult(&workloadResult{Workload: "row"})
	if err := first.writeJSON(o.out); err != nil {
		t.Fatal(err)
	}
	if open(o, "first build").result("row") == nil {
		t.Error("the same build did not resume")
	}
	if open(o, "second build").result("row") != nil {
		t.Error("another build kept a row")
	}
	o.runs++
	if open(o, "first build").result("row") != nil {
		t.Error("other settings kept a row")
	}
}

func TestOnlyAWholeRunIsPublished(t *testing.T) {
	for args, want := range map[string]bool{
		"-page": true, "-page -workloads disk/": false, "-page -targets minikafka": false, "-smoke": false,
	} {
		o, err := parseFlags(strings.Fields(args))
		if err != nil || o.publish != want || strings.HasSuffix(o.out, pageResults) != want {
			t.Errorf("%s: got publish %v, path %s and error %v, want publish %v", args, o.publish, o.out, err, want)
		}
	}
}

func TestDocumentsMatchTheStoredResults(t *testing.T) {
	const fix = "run `bench/run page-tables`"
	r, err := readReport("results/performance.json")
	if err != nil {
		t.Fatal(err)
	}
	for name, blocks := range r.generatedBlocks() {
		text, err := os.ReadFile(filepath.Join("..", name))
		if err != nil {
			t.Fatal(err)
		}
		for block, content := range blocks {
			if want, err := replaceBlock(string(text), block, content); err != nil || want != string(text) {
				t.Errorf("block %s of %s is stale (error %v); %s", block, name, err, fix)
			}
		}
	}
}

func TestReplaceBlockKeepsTheSurroundingText(t *testing.T) {
	got, err := replaceBlock("a\n<!-- bench:x -->\nold\n<!-- /bench:x -->\nb\n", "x", "new\n")
	if want := "a\n<!-- bench:x -->\n\nnew\n\n<!-- /bench:x -->\nb\n"; err != nil || got != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestResultTableShowsRangesSaturationAndMissingValues(t *testing.T) {
	row := diskRow(slowDiskTable, 1, syncRate)
	r := &report{Results: []*workloadResult{
		pairedResult(row.name(), fixedRateRun(1, 50), fixedRateRun(4, 99), fixedRateRun(2, 50), fixedRateRun(4, 99),
			fixedRateRun(6, 99), fixedRateRun(8, 50)),
	}}
	const want = "| 1 partition | p50 ms | 2.00 (1.00–6.00) | 4.00 (4.00–8.00)† | not measured |"
	if got := r.resultTable([]pageRow{row}); !strings.Contains(got, want) {
		t.Errorf("the table lacks %q:\n%s", want, got)
	}
}

func TestEachSaturationCriterionSuffices(t *testing.T) {
	for metric, value := range map[string]float64{deliveredShare: 94, hostUsage: 86, latencyGrowth: 2.1} {
		v := fixedRateRun(1, 50)
		if isSaturated(v) {
			t.Fatalf("%v is saturated", v)
		}
		if v[metric] = value; !isSaturated(v) {
			t.Errorf("%v is not saturated", v)
		}
	}
	if growth := latencyValues([]float64{2, 2, 1, 1, 6, 6}, resourceUsage{})[latencyGrowth]; growth != 3 {
		t.Errorf("got a growth of %v, want 3", growth)
	}
}

// uniformReport returns results in which every value of the page is 1.
func uniformReport() *report {
	r := &report{}
	for _, row := range pageRows() {
		w := &workloadResult{Workload: row.name()}
		for _, target := range pageTargets {
			values := metricValues{}
			for _, metric := range row.metrics {
				values[metric] = 1
			}
			w.addRun(target, values, resourceUsage{})
		}
		r.setResult(w)
	}
	return r
}

func TestGoalsAndSummaryUseRowsOfThePage(t *testing.T) {
	r := uniformReport()
	if text := r.goalTable() + r.summaryTable(); strings.Contains(strings.ToLower(text), notMeasured) {
		t.Errorf("a value is missing:\n%s", text)
	}
}

func TestGoalTableMarksMissedGoals(t *testing.T) {
	r := uniformReport()
	r.result("slow-disk/100 partitions").Runs[0].Values[p50] = 2.5
	r.result("slow-disk/1000 partitions").Runs[0].Values[p50] = 2.5
	r.result("one-node/raw produce").Runs[0].Values[throughput] = 1.5
	got := r.goalTable()
	for _, line := range []string{
		"| slow-disk/100 partitions, p50 ms | 1 partition | 2.50 MISSED | ≤2 |",
		"| slow-disk/1000 partitions, p50 ms | 1 partition | 2.50 |",
		"| one-node/raw produce, MB/s | Kafka, syncing | 1.50 MISSED | ≥2 |",
		"| one-node/raw produce, MB/s | Kafka, default | 1.50 |",
	} {
		if !strings.Contains(got, line) {
			t.Errorf("the table lacks %q:\n%s", line, got)
		}
	}
	if got := (&report{}).goalTable(); !strings.Contains(got, "Goals met: 0. Missed: 0. Not measured:") {
		t.Errorf("got %q without results", got)
	}
}

func TestProducerSummaryRequiresAllRecords(t *testing.T) {
	const summary = "1000 records sent, 2500.5 records/sec (2.44 MB/sec), 9.10 ms avg latency, 30.00 ms max latency, " +
		"8 ms 50th, 20 ms 95th, 25 ms 99th, 30 ms 99.9th."
	const out = "1000 records sent, 7.0 records/sec (0.01 MB/sec), 1.0 ms avg latency, 2.0 ms max latency.\n" + summary
	if rate, err := parseProducerSummary(out, 1000); rate != 2500.5 || err != nil {
		t.Errorf("got rate %v and error %v", rate, err)
	}
	if _, err := parseProducerSummary(out, 2000); err == nil {
		t.Error("a summary of half of the records was accepted")
	}
}

func TestAbsoluteGoalsHaveAVerdictOnlyForMemory(t *testing.T) {
	for metric, want := range map[string]string{cpuPerRequest: "", memoryRSS: formatVerdict(false)} {
		w := &workloadResult{
			Goals: []performanceGoal{{metric: metric, absolute: 25}},
			Runs:  []runResult{{Target: minikafkaTarget, Values: metricValues{metric: 40}}},
		}
		if limits, got := w.checkGoal(minikafkaTarget, metric); got != want || !strings.Contains(limits, "25") {
			t.Errorf("%s: got limits %q and verdict %q, want verdict %q", metric, limits, got, want)
		}
	}
}
