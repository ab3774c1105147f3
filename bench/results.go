package main

import (
	"cmp"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// results holds the measurements of one build. It is stored as JSON.
type results struct {
	Date       string
	Conditions conditions
	Kafka      string               `json:",omitempty"` // The versions of Apache Kafka and Java.
	Producers  map[string]string    // The version of each externalProducer, by name.
	Rows       map[string]rowResult `json:"Results"`
}

// conditions holds what must be equal for all rows of a file.
type conditions struct {
	Host     string
	Builds   string // The result of describeBuild for each Mini Kafka executable.
	Settings settings
}

// rowResult holds all runs of one row.
type rowResult struct {
	Seconds float64             `json:",omitempty"` // The duration of each run.
	Runs    map[string][]values // By target. It lacks the targets that have failed.
	Error   string              `json:",omitempty"`
}

// openResults returns the stored results if they were measured under the same conditions, and
// otherwise empty ones.
func openResults(o options) (*results, error) {
	current, err := currentConditions(o)
	if err != nil {
		return nil, err
	}
	r, err := readResults(o.out)
	switch {
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return nil, err
	case err == nil && r.Conditions != current && o.rows != nil:
		return nil, fmt.Errorf("-rows would replace all results in %s, which were measured with %+v, not %+v; "+
			"choose another file with -out", o.out, r.Conditions, current)
	case err != nil || r.Conditions != current:
		r = &results{
			Date: time.Now().UTC().Format(time.DateOnly), Conditions: current,
			Producers: map[string]string{}, Rows: map[string]rowResult{},
		}
	}
	if o.kafkaJars == "" {
		return r, nil
	}
	out, err := exec.Command("java", "--version").Output()
	if err != nil {
		return nil, fmt.Errorf("reading Java's version: %w", err)
	}
	java, _, _ := strings.Cut(string(out), "\n")
	r.Kafka = strings.TrimPrefix(filepath.Base(o.kafkaJars), "broker-") + " on " + java
	return r, nil
}

func currentConditions(o options) (conditions, error) {
	var builds []string
	for _, target := range slices.DeleteFunc(slices.Clone(o.targets), isKafka) {
		executable, readErr := os.ReadFile(o.binaries[target])
		info, infoErr := buildinfo.ReadFile(o.binaries[target])
		if err := cmp.Or(readErr, infoErr); err != nil {
			return conditions{}, fmt.Errorf("target %s: %w; `make build` builds Mini Kafka", target, err)
		}
		builds = append(builds, describeBuild(executable, info))
	}
	var u unix.Utsname
	var s unix.Sysinfo_t
	err := cmp.Or(unix.Uname(&u), unix.Sysinfo(&s))
	host := fmt.Sprintf("Linux %s, %d CPUs, %d GiB",
		unix.ByteSliceToString(u.Release[:]), runtime.NumCPU(), (int64(s.Totalram)*int64(s.Unit)+1<<29)>>30)
	return conditions{Host: host, Builds: strings.Join(builds, "; "), Settings: o.settings}, err
}

// describeBuild identifies an executable, and says whether it lacks the optimizations of a release.
func describeBuild(executable []byte, info *debug.BuildInfo) string {
	description := fmt.Sprintf("SHA-256 %.6x…, built with %s", sha256.Sum256(executable), info.GoVersion)
	if slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == "-pgo" }) {
		return description + " and PGO"
	}
	return description + " without PGO, unlike a release"
}

func readResults(path string) (*results, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(results)
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// save replaces the file at path atomically, so that an interrupt loses no row. It does nothing if path is empty.
func (r *results) save(path string) error {
	if path == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", append(text, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// samples returns a target's values of a metric, in the order of the runs.
func (r rowResult) samples(target, metric string) (list []float64) {
	for _, run := range r.Runs[target] {
		if v, ok := run[metric]; ok {
			list = append(list, v)
		}
	}
	return list
}

// median returns 0 for an empty list.
func median(list []float64) float64 {
	if len(list) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(list))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// advantage returns how many times better the median of target is than that of other, or 0 if either lacks it.
func (r rowResult) advantage(target, other, metric string) float64 {
	ours, theirs := median(r.samples(target, metric)), median(r.samples(other, metric))
	switch {
	case ours == 0 || theirs == 0:
		return 0
	case isRate(metric):
		return ours / theirs
	}
	return theirs / ours
}
