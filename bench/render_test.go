package main

import (
	"os"
	"strings"
	"testing"
)

// uniformResults returns results in which every figure is 1.
func uniformResults() *results {
	r := &results{Rows: map[string]rowResult{}}
	add := func(name string, targets, metrics []string) {
		r.Rows[name] = rowResult{Runs: map[string][]values{}}
		for _, target := range targets {
			v := values{}
			for _, metric := range metrics {
				v[metric] = 1
			}
			r.Rows[name].Runs[target] = []values{v}
		}
	}
	for _, row := range allRows() {
		add(row.name, pageTargets, row.metrics)
	}
	for _, row := range toolRows {
		add(row.name(), []string{minikafkaTarget, peerTarget}, []string{"Small", "Small, far", "Large"})
	}
	return r
}

func TestPageShowsEveryRowExceptTheExtraOnes(t *testing.T) {
	documents, err := uniformResults().documents()
	if err != nil {
		t.Fatal(err)
	}
	page := documents["../docs/performance.md"]
	for _, row := range allRows() {
		if isShown := strings.Contains(page, "\n| "+row.label.english+" |"); isShown == (row.table() == extraTable) {
			t.Errorf("%s: shown is %v", row.name, isShown)
		}
	}
	for path, document := range documents {
		if strings.Contains(document, "| not measured") || strings.Contains(document, "| 未测量") {
			t.Errorf("%s lacks a figure", path)
		}
	}
}

func TestTableShowsRunsRangesMarksAndMissingFigures(t *testing.T) {
	r := &results{Rows: map[string]rowResult{"three-nodes/awaiting-1": {Seconds: 1, Runs: map[string][]values{
		minikafkaTarget: {{p50: 6, backgroundLoad: 90}, {p50: 1, backgroundLoad: 0}, {p50: 2, backgroundLoad: 0}},
		kafkaTarget:     {{p50: 4, compilerCores: 1}, {p50: 4, compilerCores: 1}, {p50: 8, compilerCores: 0}},
	}}}}
	got, err := r.Table("three-nodes")
	const want = "| p50 ms | 3 × 1 s | 2.00 (1.00–6.00) | 4.00 (4.00–8.00)‡ | not measured |"
	hasOnlyItsNote := strings.Contains(got, "\n‡ The JIT") && !strings.Contains(got, "§")
	if err != nil || !strings.Contains(got, want) || !hasOnlyItsNote {
		t.Errorf("got error %v, want %q with only its note:\n%s", err, want, got)
	}
}

func TestSummaryEndsWithTheFigureWhereKafkaWinsByMost(t *testing.T) {
	r := uniformResults()
	check := func(wantRows int, wantLast string) {
		t.Helper()
		lines := strings.Split(strings.TrimSpace(r.summaryTable(english)), "\n")
		if len(lines) != 2+wantRows || !strings.HasPrefix(lines[len(lines)-1], "| "+wantLast) {
			t.Errorf("want %d rows that end with %q:\n%s", wantRows, wantLast, strings.Join(lines, "\n"))
		}
	}
	check(7, "Three nodes")
	r.Rows["extra/gzip"].Runs[minikafkaTarget][0][p50] = 100
	r.Rows["bulk/raw"].Runs[minikafkaTarget][0][throughput] = 50
	r.Rows["bulk/java"].Runs[kafkaTarget][0][throughput] = 2
	check(7, "Where Apache Kafka wins by most: Java's default producer, MB/s")
	r.Rows["slow-disk/serial-awaiting-2"].Runs[minikafkaTarget][0][p50] = 3
	check(8, "Where Apache Kafka wins by most: Serial syncs of 10 ms, 2 awaiting clients, p50 ms")
}

func TestReplaceSummaryKeepsTheSurroundingText(t *testing.T) {
	got, err := replaceSummary("a\n<!-- bench:summary -->\nold\n<!-- /bench:summary -->\nb\n", "new\n")
	if want := "a\n<!-- bench:summary -->\n\nnew\n\n<!-- /bench:summary -->\nb\n"; err != nil || got != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestDocumentsMatchTheStoredResults(t *testing.T) {
	r, err := readResults(pageResults)
	if err != nil {
		t.Fatal(err)
	}
	documents, err := r.documents()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range documents {
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s is stale (error %v); run `bench/run render`", path, err)
		}
	}
}
