// Command bench compares the performance of Mini Kafka and Apache Kafka. The brokers run in a
// private network namespace with the same congestion control, disk and configs. Runs alternate
// between them, and memory is prefaulted before each run. README.md describes the workloads and
// reports.
//
//	bench [-runs 5] [-workloads REGEXP] [-full] [-targets minikafka,kafka] [-out results/NAME]
//	bench -page                measure and rewrite the tables of docs/performance.md
//	bench tables               rewrite them from the stored results
//	bench tools                compare the record tools with kcat, and rewrite their tables
//	bench report FILE.json     regenerate the table and charts from stored results
//
// The internal subcommands "bound" and "loop" run the two baseline servers, and "read" runs the
// backlog reader.
package main

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case "bound":
			return serveStreamBaseline(args[1:])
		case "loop":
			return serveRequestBaseline(args[1:])
		case "read":
			return readBacklog(args[1:])
		case "tables":
			return rewriteTables("..")
		case "tools":
			return runTools(args[1:])
		case "report":
			return regenerateReport(args[1:])
		}
	}
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	if os.Getenv(inNamespaceEnv) == "" {
		// Download Apache Kafka first, because the network namespace has no external connectivity.
		if err := downloadKafkaJars(o); err != nil {
			return err
		}
		if !o.page {
			buildRdkafka(o)
		}
		return enterNamespace()
	}
	if err := prepareNamespace(); err != nil {
		return err
	}
	if o.tls {
		clientTLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if o.page {
		return runPage(o)
	}
	return runBenchmarks(o)
}

// options holds the command-line flags.
type options struct {
	runs      int
	workloads *regexp.Regexp
	full      bool
	cluster   bool
	tls       bool
	targets   []string
	binary    string // path of the minikafka executable
	root      string // repository root
	cache     string // directory of Apache Kafka's jars
	dir       string // parent of the brokers' data directories
	out       string // result path without extension
	warmup    time.Duration
	quietWait time.Duration
	roundTrip time.Duration // delay added to replication connections
	profile   string        // pprof output directory; empty disables profiling
	cpuOnly   bool

	kafkaVersion string // The Apache Kafka release that Mini Kafka matches.
	page, smoke  bool
	publish      bool              // publish is true if -page stores its results and rewrites the documents.
	binaries     map[string]string // Paths of further Mini Kafka executables, by target name.
	scale        float64           // Factor for the bytes and requests of a run.
	duration     time.Duration     // Measured period of the workloads with a fixed rate.
	backlogBytes int64
	fsyncDelay   time.Duration
	syncLimit    int

	disk       *slowDisk // runWorkloads sets it from fsyncDelay and syncLimit.
	pageWarmup []runFunc // pageSection.options sets it.
}

// pageDefaults holds the defaults of the flags with -page. They keep the whole page within 15 minutes on two CPUs.
var pageDefaults = map[string]string{
	"runs": "3", "scale": "0.5", "duration": "1.5s", "warmup": "70s", "quiet-wait": "400ms",
	"targets": strings.Join(pageTargets, ","),
}

// smokeDefaults overrides pageDefaults with -smoke.
var smokeDefaults = map[string]string{
	"runs": "1", "scale": "0.01", "duration": "300ms", "warmup": "0s", "quiet-wait": "0s",
}

// applyPageDefaults sets the flags that the command line has not set, and decides whether the run is published.
func (o *options) applyPageDefaults(f *flag.FlagSet) error {
	isSet := map[string]bool{}
	f.Visit(func(set *flag.Flag) { isSet[set.Name] = true })
	o.page = true
	o.publish = !o.smoke && !isSet["workloads"] && !isSet["targets"] && !isSet["out"]
	defaults := maps.Clone(pageDefaults)
	if o.smoke {
		maps.Copy(defaults, smokeDefaults)
	}
	for name, value := range defaults {
		if isSet[name] {
			continue
		}
		if err := f.Set(name, value); err != nil {
			return err
		}
	}
	return nil
}

func parseFlags(args []string) (options, error) {
	o := options{}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.IntVar(&o.runs, "runs", 5, "number of runs per workload and target")
	workloads := f.String("workloads", ".", "`regexp` that selects the workloads")
	f.BoolVar(&o.full, "full", false, "include the scaling and long-running workloads")
	f.BoolVar(&o.cluster, "cluster", false, "run the three-node workloads")
	f.DurationVar(&o.roundTrip, "round-trip", 0,
		"with -cluster, round-trip time that a proxy adds to replication connections")
	f.BoolVar(&o.tls, "tls", false, "run the TLS workloads")
	targets := f.String("targets", "minikafka,kafka",
		"comma-separated brokers to measure: minikafka, kafka, kafka-sync (kafka with flush.messages=1),\n"+
			"or NAME=PATH for another Mini Kafka executable")
	f.BoolVar(&o.page, "page", false,
		"measure and rewrite the tables of docs/performance.md; resumes a run of the same build.\n"+
			"With -workloads, -targets or -out, it only prints them")
	f.BoolVar(&o.smoke, "smoke", false, "like -page with tiny runs, on any host, and without changing the page")
	f.Float64Var(&o.scale, "scale", 1, "factor for the bytes and requests of a run")
	f.DurationVar(&o.duration, "duration", 10*time.Second, "measured period of the latency and application workloads")
	f.Int64Var(&o.backlogBytes, "backlog-bytes", 3*gb, "size of the backlog that is read beside live traffic")
	f.DurationVar(&o.fsyncDelay, "fsync-delay", 0, "time added to each fsync, fdatasync and syncfs call of the brokers")
	f.IntVar(&o.syncLimit, "sync-limit", 0, "maximum of those calls per second, over all brokers; 0 is no limit")
	f.StringVar(&o.root, "root", "..", "repository root")
	f.StringVar(&o.binary, "binary", "", "path of the minikafka executable (default ROOT/bin/minikafka)")
	f.StringVar(&o.cache, "cache", "",
		"directory of Apache Kafka's jars (default $KAFKA_CACHE or ROOT/compat-tests/.cache)")
	f.StringVar(&o.dir, "dir", "", "directory for broker data, on the disk to measure (default ROOT/bench/.data)")
	f.StringVar(&o.out, "out", "", "result path without extension (default ROOT/bench/results/DATE-COMMIT)")
	f.DurationVar(&o.warmup, "warmup", 30*time.Second,
		"duration of Apache Kafka's JIT warm-up; other brokers get a tenth.\n"+
			"With -page, the duration on one node with the real disk")
	f.DurationVar(&o.quietWait, "quiet-wait", 20*time.Second, "maximum wait for an idle host before each run")
	f.StringVar(&o.profile, "profile", "",
		"write CPU, heap, mutex and block profiles of minikafka to `directory` instead of comparing targets")
	f.BoolVar(&o.cpuOnly, "cpu-only", false, "with -profile, write only CPU profiles")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if o.page || o.smoke {
		if err := o.applyPageDefaults(f); err != nil {
			return o, err
		}
	}
	var err error
	if o.workloads, err = regexp.Compile(*workloads); err != nil {
		return o, err
	}
	if err := o.parseTargets(*targets); err != nil {
		return o, err
	}
	if o.profile != "" {
		o.targets = []string{minikafkaTarget}
	}
	if o.root, err = filepath.Abs(o.root); err != nil {
		return o, err
	}
	version, err := exec.Command(filepath.Join(o.root, "compat-tests", "apache-kafka"), "version").Output()
	if err != nil {
		return o, fmt.Errorf("reading Apache Kafka's version: %w; -root must name the repository", err)
	}
	o.kafkaVersion = strings.TrimSpace(string(version))
	fallback := func(to *string, choices ...string) {
		for _, c := range choices {
			if *to == "" {
				*to = c
			}
		}
	}
	fallback(&o.binary, filepath.Join(o.root, "bin", "minikafka"))
	fallback(&o.cache, os.Getenv("KAFKA_CACHE"), filepath.Join(o.root, "compat-tests", ".cache"))
	fallback(&o.dir, filepath.Join(o.root, "bench", ".data"))
	if o.publish {
		fallback(&o.out, filepath.Join(o.root, pageResults))
	} else if o.page {
		fallback(&o.out, filepath.Join(o.dir, "page"))
	}
	fallback(&o.out, filepath.Join(o.root, "bench", "results", time.Now().Format("2006-01-02")+"-"+gitRevision(o.root)))
	for _, p := range []*string{&o.binary, &o.cache, &o.dir, &o.out, &o.profile} {
		if *p == "" {
			continue
		}
		if *p, err = filepath.Abs(*p); err != nil {
			return o, err
		}
	}
	return o, nil
}

// parseTargets sets targets and binaries from the value of -targets.
func (o *options) parseTargets(list string) error {
	o.binaries = map[string]string{}
	for entry := range strings.SplitSeq(list, ",") {
		name, path, hasPath := strings.Cut(entry, "=")
		isBuiltIn := ports[name] != 0 || name == kafkaSyncTarget
		if hasPath && isBuiltIn || slices.Contains(o.targets, name) {
			return fmt.Errorf("target name %q is taken; choose another", name)
		}
		o.targets = append(o.targets, name)
		if !hasPath {
			continue
		}
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("target %s: %w", name, err)
		}
		o.binaries[name] = path
	}
	if slices.Contains(o.targets, kafkaSyncTarget) && !slices.Contains(o.targets, kafkaTarget) {
		return errors.New("target kafka-sync uses the processes of kafka; add kafka to -targets")
	}
	return nil
}

// scaled returns n times -scale, but at least 1.
func scaled[T int | int64](e *environment, n T) T { return max(1, T(float64(n)*e.scale)) }
