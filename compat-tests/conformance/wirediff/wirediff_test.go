package wirediff

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

var record = flag.Bool("record", false, "make TestRecordingsMatchKafka rewrite the recordings that it runs")

const coverageFile = "../../driven.tsv"

// baseProperties apply to both brokers. They remove rebalance delays, keep retention from deleting
// the corpus records (dated 2023), and make Kafka check transaction timeouts more often than every
// 10 s.
var baseProperties = []string{
	"group.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0",
	"group.consumer.heartbeat.interval.ms=5000", "log.initial.task.delay.ms=3600000",
	"log.retention.check.interval.ms=3600000", "transaction.abort.timed.out.transaction.cleanup.interval.ms=100",
}

// runScenarios runs each scenario as a subtest against the broker at addr, and checks its responses.
func runScenarios(t *testing.T, addr string, scenarios []scenario, check checkFunc) {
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

// checkFunc receives the exchanges of a scenario, and their encoding as a recording.
type checkFunc func(t *testing.T, name string, file []byte, got []Exchange)

// matchRecording fails the test for each difference from the recording that no rule allows.
func matchRecording(rules []*allowRule) checkFunc {
	return func(t *testing.T, name string, _ []byte, got []Exchange) {
		want, err := readRecording(name)
		require.NoError(t, err)
		for _, d := range compareScenarioRuns(name, want, got, rules) {
			t.Error(d)
		}
	}
}

// Every response must match the Apache Kafka 4.4.0 recording, except as allowed by differences.txt.
func TestResponsesMatchKafka(t *testing.T) {
	rules, err := readAllowRules(allowRulesFile)
	require.NoError(t, err)
	addr := brokerproc.Start(t, baseProperties...).Addr
	runScenarios(t, addr, corpus(), matchRecording(rules))
	for _, r := range rules {
		if !r.used && !strings.HasPrefix(r.step, rolePrefix) && flag.Lookup("test.run").Value.String() == "" {
			t.Errorf("%s:%d: unused rule: %s | %s", allowRulesFile, r.line, r.step, r.path)
		}
	}
}

// Apache Kafka must still respond as it was recorded. With -record, the test rewrites the recordings.
func TestRecordingsMatchKafka(t *testing.T) {
	testtier.Require(t, testtier.Endurance)
	prereq.Need(t, prereq.Kafka)
	check := func(t *testing.T, name string, file []byte, got []Exchange) {
		if *record {
			require.NoError(t, os.WriteFile(recordingPath(name), file, 0o600))
			return
		}
		// Without a share coordinator, Kafka retries for about responseTimeout, so it may or may not respond.
		rule := &allowRule{step: rolePrefix + "dead-broker/*: DescribeShareGroupOffsets v*", path: "outcome"}
		matchRecording([]*allowRule{rule})(t, name, file, got)
	}
	t.Run("corpus", func(t *testing.T) { runScenarios(t, startKafka(t, configVariant{}), corpus(), check) })
	for _, v := range configVariants() {
		t.Run(v.name, func(t *testing.T) { runScenarios(t, startKafka(t, v), []scenario{v.scenario}, check) })
	}
	t.Run("roles", func(t *testing.T) { runRoleScenarios(t, brokerproc.ApacheKafka, check) })
	if *record {
		require.NoError(t, os.WriteFile(coverageFile, []byte(recordedCoverage(t)), 0o600))
	}
}

// startKafka starts Apache Kafka with the configs of v, and returns its address.
func startKafka(t *testing.T, v configVariant) string {
	spec := brokerproc.SingleController(brokerproc.ApacheKafka, 1, v.allProperties(t)...)
	if v.features != "" {
		spec.FormatFlags = []string{"--feature", v.features}
	}
	c := brokerproc.NewCluster(t, spec)
	require.NoError(t, c.Run())
	return c.Addr()
}

func (v configVariant) allProperties(t *testing.T) []string {
	text := strings.Join(slices.Concat(baseProperties, v.properties), "\n")
	return strings.Split(strings.ReplaceAll(text, "DIR", t.TempDir()), "\n")
}

// recordedCoverage returns the content that coverageFile must have.
func recordedCoverage(t *testing.T) string {
	runs := map[string][]Exchange{}
	for _, sc := range allScenarios() {
		xs, err := readRecording(sc.name)
		require.NoError(t, err)
		runs[sc.name] = xs
	}
	return coverageTable(runs)
}

func TestCoverageFileIsCurrent(t *testing.T) {
	want, err := os.ReadFile(coverageFile)
	require.NoError(t, err)
	require.Equal(t, recordedCoverage(t), string(want), "driven.tsv is stale: record again")
}

// Every supported API version needs a recorded successful response or a dedicated test.
func TestEverySupportedAPIVersionIsCovered(t *testing.T) {
	rows := strings.Count(recordedCoverage(t), "\n")
	want := 3 // Produce v0-v2.
	for _, a := range supportedAPIs {
		want += int(a.max-a.min) + 1
	}
	require.Equal(t, want, rows)
}

// Brokers with non-default configurations must also match the Apache Kafka recordings.
func TestConfigVariantsMatchKafka(t *testing.T) {
	rules, err := readAllowRules(allowRulesFile)
	require.NoError(t, err)
	for _, v := range configVariants() {
		t.Setenv("MINIKAFKA_FEATURES", v.features)
		addr := brokerproc.Start(t, v.allProperties(t)...).Addr
		runScenarios(t, addr, []scenario{v.scenario}, matchRecording(rules))
	}
}
