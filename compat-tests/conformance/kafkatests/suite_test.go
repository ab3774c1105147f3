package kafkatests

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// hangTimeout is the maximum duration of one test.
const hangTimeout = 10 * time.Minute

var (
	tests = flag.String("tests", "",
		"regular expressions for Class or Class.method, separated by spaces (default: short.txt, or all for endurance)")
	onKafka = flag.Bool("kafka", false, "run the tests on Apache Kafka, where no failure is expected")
	update  = flag.Bool("update", false, "write the counts of all results in the journal to "+documentPath)
)

const documentPath = "../../../docs/reference/compatibility.md"

func TestApacheKafkaSuite(t *testing.T) {
	prereq.Need(t, prereq.KafkaTests, prereq.Root)
	cacheDir, err := filepath.Abs("../../.cache")
	require.NoError(t, err)
	catalog, err := loadCatalog(cacheDir)
	require.NoError(t, err)
	selected, err := selectTests(catalog, patterns(t))
	require.NoError(t, err)
	dir := testtier.OutputDir(t)

	template := worker{cacheDir: cacheDir, journal: journal(filepath.Join(dir, "kafka")), hangTimeout: hangTimeout}
	var expected expectations
	if !*onKafka {
		expected = loadExpectations(t)
		template.journal = journal(filepath.Join(dir, "minikafka"))
		template.binary, err = brokerproc.Binary()
		require.NoError(t, err)
	}
	pending, err := template.journal.pending(selected, func(r result) bool { return expected.check(r) == nil })
	require.NoError(t, err)
	t.Logf("running %d of %d classes; results and logs are in %s", len(pending), len(selected), template.journal)
	runClasses(t, template, pending, expected)

	results, err := template.journal.results(selected)
	require.NoError(t, err)
	for _, r := range results {
		if err := expected.check(r); err != nil {
			t.Error(err)
		}
	}
	for _, entry := range expected.stale(catalog, selected, results) {
		t.Errorf("line %d of the expected failures matches no test: %s %s", entry.line, entry.test, entry.variant)
	}
	t.Log("\n" + report(selected, results, expected))

	isCompleteRun := *tests == "" && testtier.AtLeast(t, testtier.Endurance)
	if !*onKafka && (*update || isCompleteRun && !t.Failed()) {
		results, err = template.journal.results(catalog)
		require.NoError(t, err)
		checkDocument(t, report(catalog, results, expected))
	}
}

func patterns(t *testing.T) []string {
	if *tests != "" {
		return strings.Fields(*tests)
	}
	if testtier.AtLeast(t, testtier.Endurance) {
		return []string{".*"}
	}
	text, err := os.ReadFile("short.txt")
	require.NoError(t, err)
	var all []string
	for line := range strings.Lines(string(text)) {
		names, _, _ := strings.Cut(line, "#")
		all = append(all, strings.Fields(names)...)
	}
	return all
}

// runClasses runs the classes on copies of a worker, and logs the progress.
func runClasses(t *testing.T, template worker, classes []testClass, expected expectations) {
	// Each version needs its own JVM. Within a version, starting the largest classes first keeps all
	// workers busy until the end.
	classes = slices.SortedStableFunc(slices.Values(classes), func(a, b testClass) int {
		return cmp.Or(cmp.Compare(b.version(), a.version()), cmp.Compare(len(b.methods), len(a.methods)))
	})
	queue := make(chan testClass, len(classes))
	for _, class := range classes {
		queue <- class
	}
	close(queue)

	var workers sync.WaitGroup
	jvms := testtier.Size{CI: 2, Endurance: 4}.Get(t) // The tests mostly wait.
	for range jvms {
		w := template
		w.tempDir = t.TempDir()
		workers.Go(func() {
			defer w.stopJVM()
			for class := range queue {
				start := time.Now()
				results, err := w.runClass(class)
				assert.NoError(t, err)
				unexpected := slices.DeleteFunc(slices.Clone(results), func(r result) bool {
					return expected.check(r) == nil
				})
				t.Logf("%s: %d tests, %d unexpected, %v; %d classes are queued",
					class.name, len(results), len(unexpected), time.Since(start).Round(time.Second), len(queue))
			}
		})
	}
	workers.Wait()
}

func checkDocument(t *testing.T, counts string) {
	document, err := os.ReadFile(documentPath)
	require.NoError(t, err)
	want, err := replaceReport(string(document), counts)
	require.NoError(t, err)
	if *update {
		require.NoError(t, os.WriteFile(documentPath, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(document), "the counts are outdated; run again with -update")
}
