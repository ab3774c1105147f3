package wirediff

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

var (
	recordAddr = flag.String("record", "",
		"host:port of an empty Apache Kafka configured with baseProperties; records its responses in testdata")
	verifyAddr = flag.String("verify", "", "like -record, but compares the responses with testdata")
)

var recordVariant = flag.String("variant", "",
	"with -record or -verify, run only this config variant; Kafka must have its properties")

const coverageFile = "../../driven.tsv"

// baseProperties apply to both brokers. They remove rebalance delays, keep retention from deleting
// the corpus records (dated 2023), and make Kafka check transaction timeouts more often than every
// 10 s.
var baseProperties = []string{
	"group.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0",
	"group.consumer.heartbeat.interval.ms=5000", "log.initial.task.delay.ms=3600000",
	"log.retention.check.interval.ms=3600000", "transaction.abort.timed.out.transaction.cleanup.interval.ms=100",
}

// runScenarios runs each scenario as a subtest against the broker at addr and passes the result to
// check.
func runScenarios(
	t *testing.T,
	addr string,
	scenarios []scenario,
	check func(t *testing.T, name string, file []byte, got []Exchange),
) {
	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			xs, err := runScenario(sc, addr)
			file, got, encodeErr := normalizeExchanges(xs)
			require.NoError(t, encodeErr)
			check(t, sc.name, file, got)
			require.NoError(t, err)
		})
	}
}

// Every response must match the Apache Kafka 4.4.0 recording, except as allowed by differences.txt.
func TestResponsesMatchKafka(t *testing.T) {
	if *recordAddr != "" || *verifyAddr != "" {
		t.Log("not run with -record or -verify; see TestRecordingsAreCurrent")
		return
	}
	rules, err := readAllowRules(allowRulesFile)
	require.NoError(t, err)
	addr := brokerproc.Start(t, baseProperties...).Addr
	runScenarios(t, addr, corpus(), func(t *testing.T, name string, _ []byte, got []Exchange) {
		want, err := readRecording(name)
		require.NoError(t, err)
		for _, d := range compareScenarioRuns(name, want, got, rules) {
			t.Error(d)
		}
	})
	for _, r := range rules {
		if !r.used && !strings.HasPrefix(r.step, rolePrefix) && flag.Lookup("test.run").Value.String() == "" {
			t.Errorf("%s:%d: unused rule: %s | %s", allowRulesFile, r.line, r.step, r.path)
		}
	}
}

// TestRecordingsAreCurrent records Apache Kafka's responses (-record) or compares them with the
// recordings (-verify). Without either flag it checks that every scenario has a recording and that
// driven.tsv is up to date.
func TestRecordingsAreCurrent(t *testing.T) {
	runs := map[string][]Exchange{}
	scenarios := corpus()
	for _, v := range configVariants() {
		if v.name == *recordVariant {
			scenarios = []scenario{v.scenario}
		}
	}
	switch {
	case *recordAddr != "":
		runScenarios(t, *recordAddr, scenarios, func(t *testing.T, name string, file []byte, got []Exchange) {
			require.NoError(t, os.WriteFile(recordingPath(name), file, 0o600))
			runs[name] = got
		})
		// With -run or -variant, only some scenarios were recorded.
		for _, sc := range allScenarios() {
			if runs[sc.name] == nil {
				xs, err := readRecording(sc.name)
				require.NoError(t, err)
				runs[sc.name] = xs
			}
		}
		require.NoError(t, os.WriteFile(coverageFile, []byte(coverageTable(runs)), 0o600))
	case *verifyAddr != "":
		runScenarios(t, *verifyAddr, scenarios, func(t *testing.T, name string, _ []byte, got []Exchange) {
			want, err := readRecording(name)
			require.NoError(t, err)
			for _, d := range compareScenarioRuns(name, want, got, nil) {
				t.Error(d)
			}
		})
	default:
		for _, sc := range allScenarios() {
			xs, err := readRecording(sc.name)
			require.NoError(t, err)
			runs[sc.name] = xs
		}
		want, err := os.ReadFile(coverageFile)
		require.NoError(t, err)
		require.Equal(t, coverageTable(runs), string(want), "driven.tsv is stale: record again")
	}
}

// Every supported API version needs a recorded successful response or a dedicated test.
func TestEverySupportedAPIVersionIsCovered(t *testing.T) {
	runs := map[string][]Exchange{}
	for _, sc := range allScenarios() {
		xs, err := readRecording(sc.name)
		require.NoError(t, err)
		runs[sc.name] = xs
	}
	rows := strings.Count(coverageTable(runs), "\n")
	want := 3 // Produce v0-v2.
	for _, a := range supportedAPIs {
		want += int(a.max-a.min) + 1
	}
	require.Equal(t, want, rows)
}

// Brokers with non-default configurations must also match the Apache Kafka recordings.
func TestConfigVariantsMatchKafka(t *testing.T) {
	if *recordAddr != "" || *verifyAddr != "" {
		return
	}
	rules, err := readAllowRules(allowRulesFile)
	require.NoError(t, err)
	for _, v := range configVariants() {
		t.Setenv("MINIKAFKA_FEATURES", v.features)
		settings := strings.ReplaceAll(strings.Join(v.properties, "\n"), "DIR", t.TempDir())
		addr := brokerproc.Start(t, append(slices.Clone(baseProperties), strings.Split(settings, "\n")...)...).Addr
		runScenarios(t, addr, []scenario{v.scenario}, func(t *testing.T, name string, _ []byte, got []Exchange) {
			want, err := readRecording(name)
			require.NoError(t, err)
			for _, d := range compareScenarioRuns(name, want, got, rules) {
				t.Error(d)
			}
		})
	}
}
