package soak

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
)

const mebibyte = 1 << 20

var (
	liveHeap    = resource{"live heap (MiB)", 2}
	residentSet = resource{"RSS (MiB)", 8}
	goroutines  = resource{"goroutines", 10}
	descriptors = resource{"file descriptors", 10}
	diskUsage   = resource{"disk (MiB)", 4}
	fileCount   = resource{"files", 50}
	resources   = []resource{liveHeap, residentSet, goroutines, descriptors, diskUsage, fileCount}
)

// series identifies the samples of node 1 of a site.
type series struct {
	site     string
	resource resource
}

// monitor samples the resources and logs the progress every minute.
func (r *soakRun) monitor(ctx context.Context) {
	for minute := 1; sleep(ctx, time.Until(r.started.Add(time.Duration(minute)*time.Minute))); minute++ {
		var successes, failures int
		for _, a := range r.progress.snapshot() {
			successes += a.successes
			failures += a.failures
		}
		line := fmt.Sprintf("minute %d: %d operations, %d failed, %d violations",
			minute, successes, failures, r.violations.Load())
		for _, s := range []*site{r.site, r.mirror} {
			usage, err := s.measureUsage(ctx, minute, r.reportDir)
			if err != nil {
				line += fmt.Sprintf("\n%s: no sample: %v", s.name, err)
				continue
			}
			line += "\n" + s.name + " node 1:"
			for _, res := range resources {
				key := series{s.name, res}
				r.samples[key] = append(r.samples[key], sample{time.Since(r.started), usage[res]})
				line += fmt.Sprintf(" %s %.4g;", res.name, usage[res])
			}
		}
		if err := r.progress.checkGaps(time.Now()); err != nil {
			line += "\n" + err.Error()
		}
		r.logf("%s", line)
	}
}

// measureUsage returns the resource usage of node 1. Every ten minutes, it saves profiles to diagnose a leak.
func (s *site) measureUsage(ctx context.Context, minute int, profileDir string) (map[resource]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 25*time.Second)
	defer cancel()
	// The heap profile runs the garbage collector, so that the heap metric excludes garbage.
	for name, query := range map[string]string{"heap": "?gc=1", "goroutine": ""} {
		profile, err := s.getDiagnostics(ctx, 1, "/debug/pprof/"+name+query)
		if err == nil && minute%10 == 0 {
			path := filepath.Join(profileDir, fmt.Sprintf("%s-%s-%03d.pprof", s.name, name, minute))
			err = os.WriteFile(path, []byte(profile), 0o600)
		}
		if err != nil {
			return nil, err
		}
	}
	metrics, err := s.scrape(ctx, 1)
	usage := map[resource]float64{
		// The collector's goal is twice the live heap, and the scrape's own garbage does not change it.
		liveHeap:    metrics["go_memstats_next_gc_bytes"] / 2 / mebibyte,
		residentSet: metrics["process_resident_memory_bytes"] / mebibyte,
		goroutines:  metrics["go_goroutines"],
		descriptors: metrics["process_open_fds"],
	}
	usage[diskUsage], usage[fileCount] = measureDisk(dataDir(s.Nodes[0]))
	if err == nil && slices.Contains(slices.Collect(maps.Values(usage)), 0) {
		err = errors.New("a metric is missing")
	}
	return usage, err
}

// measureDisk returns the size in MiB and the number of the files in dir. It omits the topics without
// retention, and the size of indexes, which are sparse.
func measureDisk(dir string) (size, files float64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // The broker deletes files concurrently.
		}
		name := entry.Name()
		if entry.IsDir() && slices.Contains(txncheckTopics, name[:max(strings.LastIndexByte(name, '-'), 0)]) {
			return fs.SkipDir
		}
		files++
		if info, err := entry.Info(); err == nil && !entry.IsDir() && !strings.Contains(name, "index") {
			size += float64(info.Size()) / mebibyte
		}
		return nil
	})
	return size, files
}

// writeReport runs the level checks, and logs and saves the results of the run.
func (r *soakRun) writeReport() {
	var b strings.Builder
	r.reportLevels(&b)

	b.WriteString("\n| Fault | Count | Longest recovery |\n|---|--:|--:|\n")
	for _, name := range slices.Sorted(maps.Keys(r.recoveries)) {
		times := r.recoveries[name]
		fmt.Fprintf(&b, "| %s | %d | %v |\n", name, len(times), slices.Max(times).Round(time.Second))
	}

	if r.features == nil {
		r.features = r.progress.snapshot()
	}
	b.WriteString("\n| Feature | Successes | Failed attempts | Longest gap |\n|---|--:|--:|--:|\n")
	for _, name := range slices.Sorted(maps.Keys(r.features)) {
		a := r.features[name]
		fmt.Fprintf(&b, "| %s | %d | %d | %v |\n", name, a.successes, a.failures, a.maxGap.Round(time.Second))
	}

	r.reportTaskFailures(&b)

	result := "passed"
	if r.t.Failed() {
		result = "FAILED; see the test's output"
	}
	report := fmt.Sprintf("# Soak test\n\nResult: %s. Faults for %v with seed %d; %d violations.\n\n%s",
		result, duration, *seed, r.violations.Load(), &b)
	r.t.Log(report)
	assert.NoError(r.t, os.WriteFile(filepath.Join(r.reportDir, "report.md"), []byte(report), 0o600))
}

var (
	taskFailure = regexp.MustCompile(`msg="background task failed" task=(\S+) error="(.{0,100})`)
	number      = regexp.MustCompile(`\d+`)
)

// reportTaskFailures counts the failed attempts of background tasks by their errors.
func (r *soakRun) reportTaskFailures(b *strings.Builder) {
	counts := map[string]int{}
	for _, node := range slices.Concat(r.Nodes, r.mirror.Nodes) {
		for _, match := range taskFailure.FindAllStringSubmatch(node.Log(), -1) {
			counts[match[1]+" | "+number.ReplaceAllString(match[2], "N")]++
		}
	}
	b.WriteString("\n| Background task | Error | Count |\n|---|---|--:|\n")
	for _, row := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(b, "| %s | %d |\n", row, counts[row])
	}
}

func (r *soakRun) reportLevels(b *strings.Builder) {
	b.WriteString("| Node 1 of | Resource | Early | Late |\n|---|---|--:|--:|\n")
	for _, s := range []*site{r.site, r.mirror} {
		for _, res := range resources {
			early, late, err := checkLevel(res, r.samples[series{s.name, res}])
			assert.NoError(r.t, err, s.name)
			fmt.Fprintf(b, "| %s | %s | %.1f | %.1f |\n", s.name, res.name, early, late)
		}
	}
}
