package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestPageMeasuresOnlyMissingAndFailedWorkloads(t *testing.T) {
	o := options{workloads: regexp.MustCompile(".")}
	for _, s := range pageSections() {
		r := &report{}
		all, err := s.pendingWorkloads(r, o)
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range all {
			if w.cluster != s.cluster {
				t.Errorf("workload %q is in a section with the wrong number of nodes", w.name)
			}
			r.Results = append(r.Results, &workloadResult{Workload: resultName(w.name, s.fsyncDelay)})
		}
		r.Results[1].Error = "failed"
		pending, err := s.pendingWorkloads(r, o)
		if err != nil || len(pending) != 1 || pending[0].name != all[1].name {
			t.Errorf("got %d pending workloads and error %v, want only %q", len(pending), err, all[1].name)
		}
	}
}

func TestDocumentsHaveAllMarkers(t *testing.T) {
	if err := updateDocuments("..", &report{}, true); err != nil {
		t.Fatal(err)
	}
}

func TestReplaceBlockKeepsTheSurroundingText(t *testing.T) {
	got, err := replaceBlock("a\n<!-- bench:x -->\nold\n<!-- /bench:x -->\nb\n", "x", "new\n")
	if want := "a\n<!-- bench:x -->\n\nnew\n\n<!-- /bench:x -->\nb\n"; err != nil || got != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestKafkaAheadTableListsHigherRatesAndLowerCosts(t *testing.T) {
	result := func(name string, ours, theirs metricValues) *workloadResult {
		return &workloadResult{Workload: name, Runs: []runResult{
			{Target: minikafkaTarget, Values: ours}, {Target: kafkaTarget, Values: theirs},
		}}
	}
	r := &report{Results: []*workloadResult{
		result("raw fetch, 4 MB", metricValues{cpuPerGB: 1, throughput: 100},
			metricValues{cpuPerGB: 2, throughput: 200}),
		result(liveAlone, metricValues{p50: 1, p99: 4}, metricValues{p50: 2, p99: 3}),
	}}
	_, got, _ := strings.Cut(r.kafkaAheadTable(), "--:|\n")
	want := "| raw fetch, 4 MB | MB/s | 100 | 200 |\n| " + liveAlone + " | p99 ms | 4.00 | 3.00 |\n"
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestEachComparisonUsesRowsOfThePage(t *testing.T) {
	r := &report{}
	for _, s := range pageSections() {
		for _, table := range s.tables {
			for _, row := range table.rows {
				w := &workloadResult{Workload: resultName(row.workload, s.fsyncDelay)}
				values := metricValues{}
				for _, metric := range row.metrics {
					values[metric] = 1
				}
				for _, target := range []string{minikafkaTarget, kafkaTarget, beforeTarget} {
					w.Runs = append(w.Runs, runResult{Target: target, Values: values})
				}
				r.Results = append(r.Results, w)
			}
		}
	}
	for _, c := range comparisons() {
		if !strings.Contains(r.comparisonTable(), "| "+c.label+" | 1.00 |") {
			t.Errorf("the goals lack the row %q", c.label)
		}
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
