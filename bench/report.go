package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// report holds the results of one invocation. Its JSON keys must match the files in results/.
type report struct {
	Date    string   `json:"date"`
	Commit  string   `json:"commit"`
	Machine string   `json:"machine"`
	Java    string   `json:"java,omitempty"`
	Targets []string `json:"contenders"`
	// Settings holds the flags that determine the size of a run.
	Settings string `json:"settings,omitempty"`
	// Build is the SHA-256 of the minikafka executable. Only the results of -page have it.
	Build   string            `json:"build,omitempty"`
	Seconds int               `json:"seconds"`
	Results []*workloadResult `json:"rows"`
}

// workloadResult holds all runs of one workload.
type workloadResult struct {
	Workload string            `json:"cell"`
	Goals    []performanceGoal `json:"-"`
	Runs     []runResult       `json:"runs"`
	Error    string            `json:"error,omitempty"` // the error that aborted the remaining runs
}

// runResult holds the measurements of one run against one target.
type runResult struct {
	Target string       `json:"contender"`
	Values metricValues `json:"values"`
	// Fraction of the host's CPU used by other processes.
	BackgroundLoad float64 `json:"foreign"`
}

// noiseThreshold is the fraction of the host's CPU that other processes may use before a run is
// marked as noisy.
const noiseThreshold = 0.2

func newReport(o options) *report {
	var u unix.Utsname
	_ = unix.Uname(&u)
	var s unix.Sysinfo_t
	_ = unix.Sysinfo(&s)
	r := &report{
		Date: time.Now().UTC().Format(time.RFC3339), Commit: gitRevision(o.root), Targets: o.targets,
		Settings: fmt.Sprintf("-runs %d -scale %g -duration %s -warmup %s", o.runs, o.scale, o.duration, o.warmup),
		Machine: fmt.Sprintf("%s %s, %d CPUs, %d GiB, %s, %s", unix.ByteSliceToString(u.Sysname[:]),
			unix.ByteSliceToString(u.Release[:]),
			runtime.NumCPU(), (int64(s.Totalram)*int64(s.Unit)+1<<29)>>30, congestionControl, runtime.Version()),
	}
	if slices.Contains(o.targets, kafkaTarget) {
		if out, err := exec.Command("java", "-version").CombinedOutput(); err == nil {
			javaVersion, _, _ := strings.Cut(string(out), "\n")
			r.Java = javaVersion + ", Apache Kafka " + o.kafkaVersion + ", -Xms1g -Xmx1g, G1"
		}
	}
	return r
}

// result returns the result with the given name, or nil.
func (r *report) result(name string) *workloadResult {
	for _, w := range r.Results {
		if w.Workload == name {
			return w
		}
	}
	return nil
}

// setResult adds w, or replaces the result with its name.
func (r *report) setResult(w *workloadResult) {
	if old := r.result(w.Workload); old != nil {
		*old = *w
		return
	}
	r.Results = append(r.Results, w)
}

func (w *workloadResult) addRun(targetName string, v metricValues, u resourceUsage) {
	w.Runs = append(w.Runs, runResult{targetName, v, u.backgroundLoad})
}

// runsOf returns a copy of a target's runs. w may be nil.
func (w *workloadResult) runsOf(targetName string) []runResult {
	if w == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(w.Runs), func(r runResult) bool { return r.Target != targetName })
}

// samples returns a target's values for a metric in run order. w may be nil.
func (w *workloadResult) samples(targetName, metric string) []float64 {
	var list []float64
	for _, r := range w.runsOf(targetName) {
		if v, ok := r.Values[metric]; ok {
			list = append(list, v)
		}
	}
	return list
}

func median(list []float64) float64 {
	if len(list) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(list))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// medianRatio returns the median of pairRatios.
func medianRatio(ours, theirs []float64) float64 { return median(pairRatios(ours, theirs)) }

// pairRatios returns ours[i]/theirs[i], which compares two brokers run by run.
func pairRatios(ours, theirs []float64) []float64 {
	var list []float64
	for i := range min(len(ours), len(theirs)) {
		if theirs[i] != 0 {
			list = append(list, ours[i]/theirs[i])
		}
	}
	return list
}

// orderedMetrics returns the metric names of v in report order, primary metrics first.
func orderedMetrics(v metricValues) []string {
	order := []string{
		cpuPerGB, connectionRate, cpuPerRequest, throughput, recordRate, requestRate, p50, p99, p999, cpuPerRecord,
		startupMs, memoryPSS, memoryRSS, memoryPerConn, idleCPU, topicCreationSeconds, firstProduceSeconds,
		cleanRestartMs, uncleanRestartMs, brokerCores, hostUsage, clientCPU, senderP99, deliveredShare, latencyGrowth,
		diskWrites, syncRate, compilerCores,
	}
	var list []string
	for _, m := range order {
		if _, ok := v[m]; ok {
			list = append(list, m)
		}
	}
	return list
}

func formatNumber(x float64) string {
	switch {
	case x == 0:
		return "0"
	case x >= 100:
		return fmt.Sprintf("%.0f", x)
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	case x >= 1:
		return fmt.Sprintf("%.2f", x)
	}
	return fmt.Sprintf("%.3f", x)
}

func formatMedianAndRange(list []float64) string {
	if len(list) == 0 {
		return "–"
	}
	if len(list) == 1 {
		return formatNumber(list[0])
	}
	return fmt.Sprintf("%s (%s–%s)", formatNumber(median(list)), formatNumber(slices.Min(list)),
		formatNumber(slices.Max(list)))
}

// printAndSave prints the result table and writes the report files.
func (r *report) printAndSave(path string) error {
	if len(r.Results) == 0 {
		return nil
	}
	fmt.Print(r.markdown())
	return r.writeFiles(path)
}

// writeJSON writes the results to path.json.
func (r *report) writeJSON(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path+".json", append(text, '\n'), 0o644)
}

// writeFiles writes the JSON results, the Markdown table and the SVG charts.
func (r *report) writeFiles(path string) error {
	if err := r.writeJSON(path); err != nil {
		return err
	}
	err := errors.Join(
		os.WriteFile(path+".md", []byte(r.markdown()), 0o644), os.WriteFile(path+".svg", []byte(r.ratioPlot()), 0o644))
	if scaling := r.scalingPlot(); scaling != "" {
		err = errors.Join(err, os.WriteFile(path+"-growth.svg", []byte(scaling), 0o644))
	}
	return err
}

// regenerateReport rebuilds the table and charts from stored JSON results.
func regenerateReport(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: bench report FILE.json")
	}
	r, err := readReport(args[0])
	if err != nil {
		return err
	}
	return r.printAndSave(strings.TrimSuffix(args[0], ".json"))
}

// readReport reads stored JSON results.
func readReport(path string) (*report, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &report{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, c := range allWorkloads() {
		if w := r.result(c.name); w != nil {
			w.Goals = c.goals
		}
	}
	return r, nil
}

// markdown returns the result table, with one line per workload and metric.
func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s, commit %s\n\n%s. %s. Total time: %d s.\n\n", r.Date, r.Commit, r.Machine, r.Java, r.Seconds)
	b.WriteString(
		"Values are median (min–max). The ratio is the median over paired runs of the first target to the second. ")
	fmt.Fprintf(&b, "✗n: other processes used more than %.0f %% of the host's CPU in n runs.\n\n", noiseThreshold*100)
	names, versus := slices.Clone(r.Targets), ""
	if len(names) > 1 {
		versus = names[1]
	}
	if slices.ContainsFunc(r.Results, func(w *workloadResult) bool {
		return slices.ContainsFunc(w.Runs, func(result runResult) bool { return result.Target == "bound" })
	}) {
		names = append(names, "bound")
	}
	fmt.Fprintf(&b, "| workload | metric | %s | ratio | goal | |\n|---|---|%s---|---|---|\n",
		strings.Join(names, " | "), strings.Repeat("---|", len(names)))
	for _, w := range r.Results {
		w.writeTableRows(&b, names, versus)
	}
	b.WriteString(r.scalingTable())
	return b.String()
}

func (w *workloadResult) writeTableRows(b io.Writer, names []string, versus string) {
	if len(w.Runs) == 0 {
		return
	}
	for i, m := range orderedMetrics(w.Runs[0].Values) {
		label := ""
		if i == 0 {
			label = w.Workload + w.noisyRunsMarker()
		}
		fmt.Fprintf(b, "| %s | %s |", label, m)
		for _, n := range names {
			fmt.Fprintf(b, " %s |", formatMedianAndRange(w.samples(n, m)))
		}
		x := "–"
		if r := medianRatio(w.samples(names[0], m), w.samples(versus, m)); r != 0 {
			x = formatNumber(r)
		}
		limits, verdict := w.checkGoal(names[0], m)
		fmt.Fprintf(b, " %s | %s | %s |\n", x, limits, verdict)
	}
}

func (w *workloadResult) noisyRunsMarker() string {
	if w == nil {
		return ""
	}
	n := 0
	for _, r := range w.Runs {
		if r.BackgroundLoad > noiseThreshold {
			n++
		}
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" ✗%d", n)
}

// checkGoal returns the formatted limits for a metric and whether the named target met them.
func (w *workloadResult) checkGoal(name, metric string) (limits, verdict string) {
	for _, g := range w.Goals {
		if g.metric != metric {
			continue
		}
		ours := w.samples(name, metric)
		kafka := w.samples("kafka", metric)
		sign, met := "≤ ", true
		checkLimit := func(x, limit float64) {
			met = met && meetsLimit(metric, x, limit)
			verdict = formatVerdict(met)
		}
		if higherIsBetter[metric] {
			sign = "≥ "
		}
		var parts []string
		if g.ratio != 0 && len(kafka) > 0 {
			parts = append(parts, "ratio "+sign+formatNumber(g.ratio))
			checkLimit(medianRatio(ours, kafka), g.ratio)
		}
		if g.absolute != 0 && slices.Contains([]string{memoryRSS, memoryPSS, memoryPerConn}, metric) {
			parts = append(parts, sign+formatNumber(g.absolute))
			checkLimit(median(ours), g.absolute)
		} else if g.absolute != 0 {
			parts = append(parts, fmt.Sprintf("(%s%s on another host)", sign, formatNumber(g.absolute)))
		}
		if limit := w.samples("bound", metric); g.baselineRatio != 0 && len(limit) > 0 {
			parts = append(parts, fmt.Sprintf("%s%s × bound", sign, formatNumber(g.baselineRatio)))
			checkLimit(medianRatio(ours, limit), g.baselineRatio)
		}
		return strings.Join(parts, ", "), verdict
	}
	return "", ""
}

// meetsLimit reports whether x is at most limit for a cost, or at least limit for a rate.
func meetsLimit(metric string, x, limit float64) bool {
	if higherIsBetter[metric] {
		return x >= limit
	}
	return x <= limit
}

func formatVerdict(met bool) string {
	if met {
		return "met"
	}
	return "**missed**"
}
