package main

import (
	"slices"
	"strings"

	"minikafka/internal/testutil/testtier"
)

const sourceGroup = "source"

// Each job of .github/workflows/test.yml runs one group. Suites start in this order: the fault
// suites, which mostly wait, overlap with the unit tests, and the suites with JVMs come afterwards.
func allSuites() []suite {
	suites := slices.Concat(
		inGroup(sourceGroup, sourceSuites()),
		inGroup("faults", faultSuites()),
		inGroup("features", featureSuites()),
		inGroup("conformance", conformanceSuites()),
		inGroup("clients", clientSuites()),
		inGroup("deploy", deploySuites()),
	)
	// The suite test runs franzgo with the development build. The higher levels also test the release binary.
	scheduled := []string{`$(at_level ./clients/franzgo "" "")`}
	for _, s := range suites {
		scheduled = append(scheduled, strings.Fields(s.packages)...)
	}
	other := slices.IndexFunc(suites, func(s suite) bool { return s.name == otherSuite })
	suites[other].command = "packages=$(other_packages " + strings.Join(scheduled, " ") + ") && " +
		"compat_test $packages && go test -C bench -v -vet=off ./... && go test -C examples -v -vet=off ./..."
	return suites
}

// otherSuite runs the packages that no other suite has, so a new package needs no entry here.
const otherSuite = "other"

func sourceSuites() []suite {
	return []suite{
		{name: "gen", command: `check_generated gen`, load: exclusive},
		// It inherits the level, so each test of the main module runs once, at its size for that level.
		{name: "test", command: `make test VERBOSE=1`, needs: "binary", load: cpuBound},
		{name: otherSuite, needs: "binary", load: cpuBound},
		{
			name: "race", needs: "cc", load: cpuBound,
			// CI has time for these packages. brokertest runs all components of a node.
			command: `make race VERBOSE=1 LEVEL="$(at_level quick quick endurance)" PACKAGES="$(at_level ` +
				`'./brokertest ./replication ./broker/internal/network ./controller' ./... ./...)"`,
		},
		{
			name: "lint", needs: "linter linttools", load: background,
			command: `make lint GOLANGCI="$PWD/bin/golangci-lint"`,
		},
		{
			name: "site", needs: "browser site",
			command: `bin/site-venv/bin/python -B devtools/site/build_test.py && make site && ` +
				`NODE_PATH=$cache/site/node_modules node devtools/site/browser.cjs`,
		},
		// The final demo builds the commands itself, so Go cannot tell whether a cached result is current.
		{name: "course", command: `go test -C course -count=1 -v -vet=off ./...`, load: cpuBound},
		{
			// With the race detector, stage 9 needs a third of a core, which the suites with JVMs may not leave.
			name: "course-full", lowest: testtier.Release, needs: "binary cc kcat", load: exclusive,
			command: `go test -count=1 -v -timeout 30m -run . ./devtools/course && ` +
				`CGO_ENABLED=1 go test -C course -v -race ./... && ` +
				`CGO_ENABLED=1 go run -C course -race ./cmd/orders && ` +
				`go test -C course -bench . -benchtime 10x ./checks/stage06`,
		},
		{name: "course-mutants", command: `go run ./devtools/mutate/course`, lowest: testtier.Release, load: cpuBound},
		{
			name: "sim", load: background,
			// Five hours are the seeds 1 to 15, which detect every mutant of the first mode.
			command: `make sim SEED=1 HOURS=$(at_level 0 5 20) && make sim SEED=500000 HOURS=$(at_level 0.7 2 10) && ` +
				`make sim SEED=$(at_level 400002 400000 400000) HOURS=$(at_level 0 2 5) && ` +
				`make sim SEED=1000000 HOURS=$(at_level 0.5 2 5)`,
		},
		{name: "sim-mutants", command: `make sim SEED=1 HOURS=0 MUTANT=all`, lowest: testtier.Release, load: cpuBound},
		{
			name: "adopt", lowest: testtier.Release, needs: "linter", load: cpuBound,
			command: `devtools/adopt/check.sh "$work"`,
		},
		{name: "fuzz", command: `make fuzz`, lowest: testtier.Endurance, load: cpuBound},
	}
}

func faultSuites() []suite {
	return []suite{
		{name: "chaos", packages: "./faults/chaos", needs: "root"},
		{name: "cluster", packages: "./faults/cluster", load: assertsRates},
		{name: "storagefaults", packages: "./faults/storagefaults", needs: "root"},
		{name: "badinput", packages: "./faults/badinput", needs: "root", load: assertsRates},
		{name: "killtest", packages: "./faults/killtest", needs: "root"},
		{name: "txncheck", packages: "./faults/txncheck"},
		{name: "soak", packages: "./faults/soak"},
	}
}

func featureSuites() []suite {
	return []suite{
		{name: "mirror", packages: "./features/mirror", needs: "kafka langs root"},
		{name: "backup", packages: "./features/backup"},
		{name: "backups3", packages: "./features/backups3", needs: "s3 root"},
		{name: "balancing", packages: "./features/balancing", load: assertsRates},
		{name: "repair", packages: "./features/repair", parallel: 3, needs: "root", load: assertsRates},
		{name: "scaling", packages: "./features/scaling"},
		{name: "locks", packages: "./features/locks"},
		{name: "configcenters", packages: "./features/configcenters", parallel: 4, needs: "configcenters"},
		{name: "records", packages: "./features/records", needs: "kafka duckdb"},
		{name: "apply", packages: "./features/apply", needs: "kafka"},
		{
			name: "alerts", needs: "prometheus",
			command: `promtool test rules docs/alerts_test.yml && ` +
				`go test -count=1 -v -vet=off ./broker/integration/api -run TestEachPrometheusAlertRuleFires`,
		},
	}
}

func conformanceSuites() []suite {
	const tools = "compat-tests/conformance/tools/"
	return []suite{
		{name: "kafkatests", packages: "./conformance/kafkatests"},
		{name: "mixed", packages: "./conformance/mixed"},
		{
			name: "bench-smoke", needs: "kafka rdkafka root", load: cpuBound,
			command: `if [ "$MINIKAFKA_TEST_LEVEL" = endurance ]; then bench/run smoke; else ` +
				`GOFLAGS=$development_goflags bench/run smoke ` +
				`-targets minikafka -workloads '^footprint/|disk/1 partition|/awaited send'; fi`,
		},
		{
			name: "kafka-inputs", needs: "kafka",
			command: `go test -count=1 -v -vet=off ./devtools/kafkarelease -run TestJarsReproduceCommittedInputs`,
		},
		{name: "interop", packages: "./conformance/interop", needs: "kafka"},
		{name: "batches", packages: "./conformance/batches"},
		{name: "keystores", packages: "./conformance/keystores", needs: "kafka openssl"},
		{name: "topologies", packages: "./conformance/topologies"},
		{name: "dumplog", packages: "./conformance/dumplog", needs: "kafka"},
		{name: "tools", command: `start_broker && ` + tools + `run.sh $broker; stop_broker`, needs: "kafka"},
		{name: "tools-cluster", command: tools + `cluster.sh`, lowest: testtier.Release, needs: "kafka"},
		{
			name: "tools-acls", lowest: testtier.Release, needs: "kafka",
			command: `start_broker authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer ` +
				`super.users=User:ANONYMOUS && ` +
				tools + `acls.sh $broker | diff ` + tools + `acls.txt -; stop_broker`,
		},
		{
			name: "tools-security", lowest: testtier.Release, needs: "kafka kcat",
			command: tools + `security.sh "$MINIKAFKA_TEST_BINARY" $broker_port`,
		},
		{name: "tools-vs-kafka", packages: "./conformance/tools", needs: "kafka"},
		{name: "quotas", packages: "./conformance/quotas", load: assertsRates},
		// These validate our recordings against Apache Kafka.
		{name: "wirediff", command: `recordings`, lowest: testtier.Endurance, needs: "kafka"},
		{
			name: "wirediff-configs", lowest: testtier.Endurance, needs: "kafka",
			command: `recordings_with_other_configs`,
		},
		{
			name: "assignors", lowest: testtier.Endurance, needs: "kafka",
			command: `compat-tests/conformance/assignors/run.sh`,
		},
	}
}

// clientSuites also repeats the clients' tests on three brokers, and validates them on Apache Kafka.
func clientSuites() []suite {
	const (
		goClients = ` compat_test -p 1 ./clients/franzgo ./clients/saramago ./clients/segmentio`
		langs     = ` compat_test -parallel 3 ./clients/langs`
	)
	return []suite{
		{name: "langs", packages: "./clients/langs", parallel: 3, needs: "kafka langs root"},
		{
			name: "langs-cluster", lowest: testtier.Release, needs: "langs",
			command: `MINIKAFKA_TEST_NODES=3` + langs +
				` -skip 'TestAdmin|TestStreamsProtocol|TestBackup|TestRestartedConsumer|SurvivePower|SurviveKills'`,
		},
		{
			name: "langs-on-kafka", lowest: testtier.Endurance, needs: "kafka langs",
			command: `fresh_kafka group.min.session.timeout.ms=1000 group.consumer.min.session.timeout.ms=1000 ` +
				`group.consumer.session.timeout.ms=5000 group.consumer.min.heartbeat.interval.ms=100 ` +
				`group.consumer.heartbeat.interval.ms=500 && MINIKAFKA_TEST_BOOTSTRAP=$kafka` + langs +
				` -skip 'TestStreams|TestBackup|TestClientsFollow|TestAdmin|` +
				`TestFaultInjectionExamples|TestRestartedConsumer|SurvivePower|SurviveKills'`,
		},
		{name: "groups", packages: "./clients/groups", needs: "kcat"},
		{name: "clients-cluster", command: `MINIKAFKA_TEST_NODES=3` + goClients},
		{
			name: "clients-on-kafka", lowest: testtier.Endurance, needs: "kafka",
			command: `fresh_kafka && MINIKAFKA_TEST_PID=$(<"$work/kafka/pid") MINIKAFKA_TEST_BOOTSTRAP=$kafka` +
				goClients + ` ./clients/groups ./clients/shopifysarama`,
		},
		{name: "mistakes", packages: "./clients/mistakes", needs: "kcat langs schemas"},
		{name: "events", packages: "./clients/events", needs: "langs"},
		{name: "schemas", packages: "./clients/schemas", needs: "schemas"},
		{name: "fixtures", packages: "./clients/fixtures", needs: "fixtures"},
		{name: "fixtures-portable", command: `make test-fixtures`, lowest: testtier.Release, needs: "fixtures"},
		{name: "publishedbugs", packages: "./clients/publishedbugs", needs: "publishedbugs"},
		{name: "kcat", command: `start_broker && compat-tests/clients/kcat/run.sh $broker; stop_broker`, needs: "kcat"},
		{
			name: "kcat-on-kafka", lowest: testtier.Endurance, needs: "kafka kcat",
			command: `fresh_kafka && compat-tests/clients/kcat/run.sh $kafka`,
		},
		{name: "suites", command: `client_suites`, lowest: testtier.Endurance},
		{name: "ecosystem", packages: "./clients/ecosystem"},
	}
}

func deploySuites() []suite {
	return []suite{
		{name: "console", command: `in_console sh -c 'npm run check && node browser.mjs'`, needs: "browser kafka"},
		{
			name: "web-check", lowest: testtier.Release, needs: "browser", load: exclusive,
			command: `check_generated web`,
		},
		{name: "environment", packages: "./deploy/environment", parallel: 4, needs: "kcat root systemd"},
		{name: "image", command: `BINARY=$MINIKAFKA_TEST_BINARY docker/test.sh`},
		{name: "docker", packages: "./deploy/docker", needs: "podman kcat root"},
		{name: "helm", packages: "./deploy/helm", parallel: 4, needs: "helm prometheus"},
		{
			name: "manifests", needs: "helm",
			command: `go test -count=1 -v -vet=off ./cli/server -run TestHelmRendersKubernetesManifests`,
		},
		{
			name: "testcontainers", lowest: testtier.Release, needs: "kafka kcat podman root",
			command: `compat-tests/deploy/testcontainers/run "${args[@]}"`,
		},
		// The load also keeps these two apart. They install the same tools in bin/dist-tools.
		{
			name: "dist-test", lowest: testtier.Release, needs: "root", load: cpuBound,
			command: `make dist && packaging/test.sh "${args[@]}"`,
		},
		{
			name: "reproducible", lowest: testtier.Endurance, needs: "root", load: cpuBound,
			command: `packaging/reproduce.sh "${args[@]}"`,
		},
		{
			name: "release-files", needs: "actionlint",
			command: `$cache/actionlint/bin/actionlint .github/workflows/*.yml examples/ci/github* && ` +
				`packaging/version_test.sh`,
		},
	}
}
