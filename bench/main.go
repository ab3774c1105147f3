// Command bench compares the performance of Mini Kafka and Apache Kafka, in a private network
// namespace. rows.go lists what it measures, and README.md describes its use.
//
//	bench [FLAG...]   measure, and print the results
//	bench render      write the stored results to docs/performance.md and the READMEs
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// root is the path of the repository. The harness runs in its own directory.
const root = ".."

func main() {
	if err := run(os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if slices.Equal(args, []string{"render"}) {
		return writeDocuments()
	}
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	if o.needsJava() {
		// The first call downloads the jars, which is impossible in the namespace.
		if o.kafkaJars, err = findKafkaJars(); err != nil {
			return err
		}
	}
	if os.Getenv(inNamespaceEnv) == "" {
		return enterNamespace()
	}
	// Mini Kafka would take the variable of compat-tests/apache-kafka for a config.
	if err := errors.Join(prepareNamespace(), os.Unsetenv("KAFKA_CACHE")); err != nil {
		return err
	}
	return measureAll(o)
}

// options holds the command-line flags.
type options struct {
	settings
	rows      *regexp.Regexp // Nil selects the rows of the page that have no result yet.
	targets   []string
	binaries  map[string]string // The paths of the Mini Kafka executables, by target.
	dir       string            // The parent of the brokers' data directories.
	out       string            // The file of the results, or "".
	profile   string            // The directory for CPU profiles, or "".
	kafkaJars string            // The directory of Apache Kafka's jars, if needsJava.
}

// settings holds the flags that determine the size of a run.
type settings struct {
	Long, Short time.Duration
	Runs        int // If it is 0, each row has its own number of runs.
	Warmup      float64
	ToolRecords int
}

func parseFlags(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.Func("rows", "`regexp` that selects rows by name (default: those of the page that -out lacks)",
		func(pattern string) (err error) {
			o.rows, err = regexp.Compile(pattern)
			return err
		})
	targets := f.String("targets", strings.Join(pageTargets, ","),
		"comma-separated brokers to measure; NAME=PATH is another Mini Kafka executable")
	binary := f.String("binary", filepath.Join(root, "bin", "minikafka"), "path of the minikafka executable")
	f.DurationVar(&o.Long, "long", 20*time.Second, "duration of a run that writes in bulk")
	f.DurationVar(&o.Short, "short", time.Second, "duration of the other runs")
	f.IntVar(&o.Runs, "runs", 0, "number of runs per row and target (default: 1 or 3, depending on the row)")
	f.Float64Var(&o.Warmup, "warmup", 1, "factor for the warm-up time of the JVMs")
	f.IntVar(&o.ToolRecords, "tool-records", 50_000, "number of records in the large topic of the record tools")
	f.StringVar(&o.dir, "dir", ".data", "directory for the brokers' data, on the disk to measure")
	f.StringVar(&o.out, "out", "", "JSON `file` that receives the results after each row")
	f.StringVar(&o.profile, "profile", "", "`directory` that receives a CPU profile of each run of Mini Kafka")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; -h lists the flags", f.Arg(0))
	}
	if names := rowNames(); o.rows != nil && !slices.ContainsFunc(names, o.rows.MatchString) {
		return o, fmt.Errorf("no row matches %q; the rows are:\n%s", o.rows, strings.Join(names, "\n"))
	}
	var err error
	o.dir, err = filepath.Abs(o.dir)
	return o, cmp.Or(err, o.parseTargets(*targets, *binary))
}

// parseTargets sets targets and binaries from the values of -targets and -binary.
func (o *options) parseTargets(list, binary string) (err error) {
	o.binaries = map[string]string{}
	for entry := range strings.SplitSeq(list, ",") {
		name, path, hasPath := strings.Cut(entry, "=")
		isBuiltIn := slices.Contains(pageTargets, name)
		switch {
		case hasPath && isBuiltIn, slices.Contains(o.targets, name):
			return fmt.Errorf("target name %q is taken; choose another", name)
		case !hasPath && !isBuiltIn:
			return fmt.Errorf("unknown target %q; use %s or NAME=PATH", name, strings.Join(pageTargets, ", "))
		case !isKafka(name):
			if o.binaries[name], err = filepath.Abs(cmp.Or(path, binary)); err != nil {
				return err
			}
		}
		o.targets = append(o.targets, name)
	}
	return nil
}

// needsJava reports whether the run may start Apache Kafka or its Java producer.
func (o options) needsJava() bool {
	isJavaRow := func(name string) bool { return strings.Contains(name, "/java") && o.rows.MatchString(name) }
	return o.rows == nil || slices.ContainsFunc(o.targets, isKafka) || slices.ContainsFunc(rowNames(), isJavaRow)
}

// findKafkaJars returns the directory of the jars of the release that Mini Kafka matches.
func findKafkaJars() (string, error) {
	cmd := exec.Command(filepath.Join(root, "compat-tests", "apache-kafka"), "jars")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("downloading Apache Kafka: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}
