package main

import (
	"slices"
	"strings"
	"time"

	"minikafka/internal/testutil/testtier"
)

// The budgets of a level's suites add up to at most these, so a new suite must displace other work.
const (
	ciBudget      = 41 * time.Minute
	releaseBudget = 200 * time.Minute
)

// suitesAt returns the suites of a level, in the order in which they start.
func suitesAt(level testtier.Level) []suite {
	if level == testtier.CI {
		return ciSuites()
	}
	suites := append(releaseSuites(), otherSuite())
	if level == testtier.Release {
		return suites
	}
	// The tests of the release check choose their large sizes at the endurance level.
	for i := range suites {
		suites[i].budget = 0
	}
	return append(suites, enduranceSuites()...)
}

// ciSuites returns the gate. It tests a development build, which shares compiled packages with the tests.
func ciSuites() []suite {
	return []suite{
		{name: "gen", budget: 160 * time.Second, command: `check_generated gen`, load: exclusive},
		{name: "test", budget: 14 * time.Minute, command: `make test ARGS=-json`, load: cpuBound},
		{
			name: "race", budget: 220 * time.Second, needs: "cc", load: cpuBound,
			command: `make race ARGS=-json LEVEL=quick PACKAGES='./logstore/... ./replication/...'`,
		},
		{
			name: "lint", budget: 810 * time.Second, needs: "linter linttools", load: background,
			command: `make lint GOLANGCI="$PWD/bin/golangci-lint"`,
		},
		{
			name: "sim", budget: time.Minute, load: background,
			command: `make sim SEED=500000 HOURS=0.7 && make sim SEED=400002 && make sim SEED=1000000`,
		},
		{
			name: "chaos", budget: time.Minute, needs: "root",
			packages: "./faults/chaos", tests: "TestNoDataLossUnderHostFaults",
		},
		{
			name: "killtest", budget: 110 * time.Second, needs: "root", packages: "./faults/killtest",
			tests: "TestAcknowledgedRecordsSurvive|TestTransactionsAreAtomicUnderPowerLoss|TestEachAcknowledgmentFollows",
		},
		{
			name: "txncheck", budget: 30 * time.Second,
			packages: "./faults/txncheck", tests: "TestTransactionGuaranteesUnderFaults",
		},
		{name: "wirediff", budget: 50 * time.Second, packages: "./conformance/wirediff"},
		{name: "upgrade", budget: 30 * time.Second, packages: "./features/upgrade"},
		{name: "go-clients", budget: 30 * time.Second, packages: "./clients/saramago ./clients/segmentio"},
		{name: "kcat", budget: 10 * time.Second, packages: "./clients/kcat", needs: "kcat"},
		{
			name: "langs", budget: 15 * time.Second, needs: "langs",
			packages: "./clients/langs", tests: "TestProduceConsumeRoundTrip|TestReadmeProgram",
		},
		{name: "console", budget: 25 * time.Second, command: `node console/ui/browser.mjs topics`, needs: "browser"},
	}
}

func releaseSuites() []suite {
	return slices.Concat(sourceSuites(), deploySuites(), faultSuites(), featureSuites(), conformanceSuites(),
		clientSuites())
}

// otherSuite returns a suite for the packages that no suite above the gate has, so that a new package
// needs no entry in this file.
func otherSuite() suite {
	var scheduled []string
	for _, s := range append(releaseSuites(), enduranceSuites()...) {
		scheduled = append(scheduled, s.packages)
	}
	return suite{
		name: "other", budget: 90 * time.Second, load: cpuBound,
		command: "packages=$(other_packages " + strings.Join(scheduled, " ") + ") && compat_test $packages && " +
			"go test -C bench -json -vet=off ./... && go test -C examples -json -vet=off ./...",
	}
}

func sourceSuites() []suite {
	return []suite{
		{name: "test", budget: 24 * time.Minute, command: `make test ARGS=-json`, load: cpuBound},
		{
			name: "race", budget: 25 * time.Minute, needs: "cc", load: cpuBound,
			command: `make race ARGS=-json LEVEL=$(at_level quick endurance)`,
		},
		{
			name: "sim", budget: 105 * time.Second, load: background,
			command: `make sim SEED=1 HOURS=$(at_level 2 20) && make sim SEED=500003 HOURS=$(at_level 1 10) && ` +
				`make sim SEED=400000 HOURS=$(at_level 0.6 5) && make sim SEED=1000001 HOURS=$(at_level 0.6 5)`,
		},
		{
			// These tests of the main module need more than Go.
			name: "external-tools", budget: 105 * time.Second, needs: "helm kafka prometheus",
			command: `promtool test rules docs/alerts_test.yml && packaging/version_test.sh && ` +
				`go test -count=1 -json -vet=off ./broker/integration/api ./cli/server ./devtools/kafkarelease -run ` +
				`'TestEachPrometheusAlertRuleFires|TestHelmRendersKubernetesManifests|TestJarsReproduceCommittedInputs'`,
		},
		{
			name: "site", budget: 30 * time.Second, needs: "site",
			command: `bin/site-venv/bin/python -B devtools/site/build_test.py && make site && ` +
				`NODE_PATH=console/ui/node_modules node devtools/site/browser.cjs`,
		},
		{name: "web", budget: 15 * time.Second, command: `check_generated web`, needs: "browser", load: exclusive},
		{
			// With the race detector, stage 9 needs a third of a core, which the suites with JVMs may not leave.
			// The final demo builds the commands itself, so Go cannot tell whether a cached result is current.
			name: "course", budget: 5 * time.Minute, needs: "cc kcat", load: exclusive,
			command: `go test -count=1 -json -vet=off -timeout 30m -run . ./devtools/course && ` +
				`CGO_ENABLED=1 go test -C course -count=1 -json -vet=off -race ./... && ` +
				`CGO_ENABLED=1 go run -C course -race ./cmd/orders && ` +
				`go test -C course -run '^$' -bench . -benchtime 10x ./checks/stage06`,
		},
	}
}

func deploySuites() []suite {
	return []suite{
		{
			name: "packages", budget: 8 * time.Minute, needs: "fixtures kcat podman root", load: cpuBound,
			command: `make dist TARGETS=linux/amd64 && packaging/test.sh "${args[@]}"`,
		},
		{
			name: "testcontainers", budget: 4 * time.Minute, needs: "kafka kcat podman root",
			command: `BINARY=$MINIKAFKA_TEST_BINARY compat-tests/deploy/testcontainers/run ` +
				`${args[*]:-$(at_level "go node python java compose generated" "")}`,
		},
		{
			name: "image", budget: 30 * time.Second, needs: "kcat podman root systemd",
			command: `BINARY=$MINIKAFKA_TEST_BINARY docker/test.sh`,
		},
		{name: "docker", budget: 5 * time.Minute, packages: "./deploy/docker", needs: "podman kcat root"},
		{name: "helm", budget: 5 * time.Minute, packages: "./deploy/helm", parallel: 4, needs: "helm prometheus"},
		{
			name: "environment", budget: 75 * time.Second,
			packages: "./deploy/environment", parallel: 4, needs: "kcat root systemd",
		},
		{name: "learn", budget: 3 * time.Minute, packages: "./deploy/learn"},
		{name: "console", budget: 6 * time.Minute, command: `node console/ui/browser.mjs`, needs: "browser kafka"},
	}
}

func faultSuites() []suite {
	return []suite{
		{name: "chaos", budget: 90 * time.Second, packages: "./faults/chaos", needs: "root"},
		{name: "cluster", budget: 75 * time.Second, packages: "./faults/cluster"},
		{name: "storagefaults", budget: 15 * time.Second, packages: "./faults/storagefaults", needs: "root"},
		{name: "badinput", budget: 3 * time.Minute, packages: "./faults/badinput", needs: "root"},
		{name: "killtest", budget: 4 * time.Minute, packages: "./faults/killtest", needs: "root"},
		{name: "txncheck", budget: time.Minute, packages: "./faults/txncheck"},
		{name: "soak", budget: 6 * time.Minute, packages: "./faults/soak"},
	}
}

func featureSuites() []suite {
	return []suite{
		{name: "mirror", budget: 5 * time.Minute, packages: "./features/mirror", needs: "kafka langs root"},
		{name: "backup", budget: 3 * time.Minute, packages: "./features/backup"},
		{name: "backups3", budget: 75 * time.Second, packages: "./features/backups3", needs: "s3 root"},
		{name: "balancing", budget: 4 * time.Minute, packages: "./features/balancing"},
		{name: "repair", budget: 75 * time.Second, packages: "./features/repair", parallel: 3, needs: "root"},
		{name: "scaling", budget: 4 * time.Minute, packages: "./features/scaling"},
		{name: "locks", budget: 2 * time.Minute, packages: "./features/locks"},
		{
			name: "configcenters", budget: 30 * time.Second,
			packages: "./features/configcenters", parallel: 4, needs: "configcenters",
		},
		{name: "records", budget: 75 * time.Second, packages: "./features/records", needs: "kafka duckdb"},
		{name: "otherkafka", budget: 3 * time.Minute, packages: "./features/otherkafka", needs: "maven"},
		{name: "redrive", budget: 2 * time.Minute, packages: "./features/redrive", needs: "kafka redrive"},
		{name: "apply", budget: 45 * time.Second, packages: "./features/apply", needs: "kafka"},
		{name: "login", budget: time.Minute, packages: "./features/login", needs: "kafka"},
	}
}

func conformanceSuites() []suite {
	return []suite{
		{name: "kafkatests", budget: 4 * time.Minute, packages: "./conformance/kafkatests", needs: "kafkatests root"},
		{name: "mixed", budget: 10 * time.Minute, packages: "./conformance/mixed", needs: "kafka langs"},
		{name: "interop", budget: 3 * time.Minute, packages: "./conformance/interop", needs: "kafka"},
		{name: "tools", budget: 4 * time.Minute, packages: "./conformance/tools", needs: "kafka kcat"},
		{name: "wirediff", budget: 45 * time.Second, packages: "./conformance/wirediff"},
		{
			name: "formats", budget: 4 * time.Minute, needs: "kafka openssl",
			packages: "./conformance/batches ./conformance/dumplog ./conformance/keystores ./conformance/topologies",
		},
		{name: "quotas", budget: 15 * time.Second, packages: "./conformance/quotas", needs: "kafka"},
		{
			name: "bench-smoke", budget: 15 * time.Second, needs: "kafka rdkafka kcat jq root", load: cpuBound,
			command: `if [ "$MINIKAFKA_TEST_LEVEL" = endurance ]; then bench/run smoke; else ` +
				`GOFLAGS=$development_goflags bench/run smoke ` +
				`-targets minikafka -rows '^footprint/|^bulk/raw|/awaiting-1$|serial-awaiting-2'; fi`,
		},
	}
}

const (
	goClients = ` compat_test -p 1 ./clients/franzgo ./clients/saramago ./clients/segmentio`
	langs     = ` compat_test -parallel 3 ./clients/langs`
)

func clientSuites() []suite {
	return []suite{
		{name: "langs", budget: 10 * time.Minute, packages: "./clients/langs", parallel: 3, needs: "kafka langs root"},
		{
			name: "clients-cluster", budget: 6 * time.Minute, needs: "langs",
			command: `export MINIKAFKA_TEST_NODES=3 &&` + goClients + ` &&` + langs +
				` -skip 'TestAdmin|TestStreamsProtocol|TestBackup|TestBackfill|TestRestartedConsumer|` +
				`SurvivePower|SurviveKills'`,
		},
		{name: "groups", budget: 45 * time.Second, packages: "./clients/groups", needs: "kcat"},
		{name: "mistakes", budget: 90 * time.Second, packages: "./clients/mistakes", needs: "kcat langs schemas"},
		{name: "events", budget: 2 * time.Minute, packages: "./clients/events", needs: "langs"},
		{name: "schemas", budget: time.Minute, packages: "./clients/schemas", needs: "schemas"},
		{name: "fixtures", budget: 11 * time.Minute, packages: "./clients/fixtures", needs: "fixtures"},
		{name: "publishedbugs", budget: 75 * time.Second, packages: "./clients/publishedbugs", needs: "publishedbugs"},
	}
}

// enduranceSuites returns the suites that block no release.
func enduranceSuites() []suite {
	return []suite{
		{name: "sim-mutants", command: `make sim SEED=1 HOURS=0 MUTANT=all`, load: cpuBound},
		{name: "course-mutants", command: `go run ./devtools/mutate/course`, load: cpuBound},
		{name: "fuzz", command: `make fuzz`, load: cpuBound},
		{name: "adopt", command: `devtools/adopt/check.sh "$work"`, needs: "linter", load: cpuBound},
		// The load also keeps these two apart from "packages". They install the same tools in bin/dist-tools.
		{
			name: "platforms", needs: "root", load: cpuBound,
			command: `make dist && packaging/test.sh arm64 windows formats`,
		},
		{name: "reproducible", command: `packaging/reproduce.sh "${args[@]}"`, needs: "root", load: cpuBound},
		{
			name: "emulators", needs: "root", load: cpuBound,
			command: `for emulator in wine qemu; do compat-tests/deploy/emulators/run $emulator launcher && ` +
				`compat-tests/deploy/emulators/run $emulator ./protocol ./replication/... || exit; done`,
		},
		{name: "ecosystem", packages: "./clients/ecosystem"},
		{name: "upstream", command: `upstream_suites`, needs: "cc kafka root"},

		// These validate our recorded assignments and our clients' tests against Apache Kafka.
		{name: "assignors", command: `compat-tests/conformance/assignors/run.sh`, needs: "kafka"},
		{
			name: "clients-on-kafka", needs: "kafka kcat",
			command: `fresh_kafka && MINIKAFKA_TEST_PID=$(<"$work/kafka/pid") MINIKAFKA_TEST_BOOTSTRAP=$kafka` +
				goClients + ` ./clients/groups ./clients/shopifysarama ./clients/kcat`,
		},
		{
			name: "langs-on-kafka", needs: "kafka langs",
			command: `fresh_kafka group.min.session.timeout.ms=1000 group.consumer.min.session.timeout.ms=1000 ` +
				`group.consumer.session.timeout.ms=5000 group.consumer.min.heartbeat.interval.ms=100 ` +
				`group.consumer.heartbeat.interval.ms=500 && MINIKAFKA_TEST_BOOTSTRAP=$kafka` + langs +
				` -skip 'TestStreams|TestBackup|TestBackfill|TestClientsFollow|TestAdmin|` +
				`TestFaultInjectionExamples|TestRestartedConsumer|SurvivePower|SurviveKills'`,
		},
	}
}
