// Command bench compares the performance of Mini Kafka and Apache Kafka. The brokers run in a
// private network namespace with the same congestion control, disk and configs. Runs alternate
// between them, and memory is prefaulted before each run. README.md describes the workloads and
// reports.
//
//	bench [-runs 5] [-workloads REGEXP] [-full] [-targets minikafka,kafka] [-out results/NAME]
//	bench report FILE.json     regenerate the table and charts from stored results
//
// The internal subcommands "bound", "loop" and "kfake" run the two baseline servers and kfake.
package main

import (
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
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
		case "kfake":
			return serveKfake(args[1:])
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
		buildRdkafka(o)
		return enterNamespace()
	}
	if err := prepareNamespace(); err != nil {
		return err
	}
	if o.tls {
		clientTLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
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
		"comma-separated brokers to measure: minikafka, kafka, kfake (-full adds kfake by default)")
	f.StringVar(&o.root, "root", "..", "repository root")
	f.StringVar(&o.binary, "binary", "", "path of the minikafka executable (default ROOT/bin/minikafka)")
	f.StringVar(&o.cache, "cache", "",
		"directory of Apache Kafka's jars (default $KAFKA_CACHE or ROOT/compat-tests/.cache)")
	f.StringVar(&o.dir, "dir", "", "directory for broker data, on the disk to measure (default ROOT/bench/.data)")
	f.StringVar(&o.out, "out", "", "result path without extension (default ROOT/bench/results/DATE-COMMIT)")
	f.DurationVar(&o.warmup, "warmup", 30*time.Second,
		"duration of Apache Kafka's JIT warm-up; other brokers get a tenth")
	f.DurationVar(&o.quietWait, "quiet-wait", 20*time.Second, "maximum wait for an idle host before each run")
	f.StringVar(&o.profile, "profile", "",
		"write CPU, heap, mutex and block profiles of minikafka to `directory` instead of comparing targets")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	var err error
	if o.workloads, err = regexp.Compile(*workloads); err != nil {
		return o, err
	}
	o.targets = strings.Split(*targets, ",")
	targetsSet := false
	f.Visit(func(set *flag.Flag) { targetsSet = targetsSet || set.Name == "targets" })
	if o.full && !targetsSet {
		o.targets = append(o.targets, "kfake")
	}
	if o.profile != "" {
		o.targets = []string{"minikafka"}
	}
	if o.root, err = filepath.Abs(o.root); err != nil {
		return o, err
	}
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
