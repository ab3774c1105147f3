package main

import "slices"

// allSuites returns the table, with each variant after its base suite. Suites start in this order. CI
// runs the fault suites, which mostly wait, during the CPU-bound tiers, and the suites with JVMs afterwards.
func allSuites() []suite {
	return slices.Concat(
		inGroup(tierGroup, tierSuites()),
		inGroup(chaosGroup, chaosSuites()),
		inGroup(compatGroup, slices.Concat(featureSuites(), kafkaSuites(), clientSuites(), productSuites())),
	)
}

func tierSuites() []suite {
	// CI has time for the slow tests and the race detector only in these packages.
	const (
		// The log, replication and the coordinators, the features whose acceptance tests are unit tests,
		// the guides' examples, the type check for other platforms, the limits on untrusted input and the simulator.
		slowInCI = `./logstore ./replication/... ./controller/... ./groupcoord/... ./handlers ` +
			`./internal/server/txncoord ./internal/server/sharecoord/... ./internal/server/schemaregistry/... ` +
			`./broker/integration/registry ./cmd/minikafka ./devtools/archtest ` +
			`./broker ./protocol ./internal/lib/schemaformat ./devtools/sim`
		// brokertest and the integration tests run all components of a node together.
		raceInCI = `./brokertest ./broker/integration/api ./broker/integration/cluster ` +
			`./replication ./broker/internal/network ./logstore ./controller`
		// need_binary has built the binary, which concurrent suites are using.
		testFull = `make -o build test-full BIN="$MINIKAFKA_TEST_BINARY"`
	)
	return []suite{{
		name: "gen", doc: "Generated files are current", load: exclusive,
		full:  `check_generated gen`,
		short: sameAsFull,
	}, {
		name: "startup", doc: "The binary starts within its CPU time and memory budgets", needs: "binary",
		load:  exclusive,
		full:  `go test -count=1 -vet=off -v ./cmd/minikafka -run TestStartsFast -startup.time`,
		short: sameAsFull,
	}, {
		name: "test", doc: "The quick tier, which is the README's test command", load: cpuBound,
		full:  `make test`,
		short: sameAsFull,
	}, {
		name: "test-full", doc: "Every test that needs only Go", needs: "binary", load: cpuBound,
		full: testFull,
		// make test runs franzgo.
		short: `compat=$(packages_except compat-tests ./clients/franzgo) && ` +
			testFull + ` PACKAGES='` + slowInCI + `' COMPAT_PACKAGES="$compat"`,
	}, {
		name: "race", doc: "The unit tests with the race detector", needs: "cc", load: cpuBound,
		full:    `make race "${RACE_TIER:-ALL}=1"`,
		short:   `make race SHORT=1 PACKAGES='` + raceInCI + `'`,
		release: "RACE_TIER=SHORT",
	}, {
		name: "lint", doc: "golangci-lint", needs: "linter", load: background,
		full:  `make lint GOLANGCI="$PWD/bin/golangci-lint"`,
		short: sameAsFull,
	}, {
		name: "site", doc: "The documentation site has no broken link and works in a browser", needs: "browser site",
		full: `bin/site-venv/bin/python -B devtools/site/build_test.py && make site && ` +
			`NODE_PATH=$cache/site/node_modules node devtools/site/browser.cjs`,
		short: sameAsFull,
	}, {
		name: "course", doc: "The course passes its checks and demo, and every skeleton compiles", load: cpuBound,
		// The final demo builds the commands itself, so Go cannot tell whether a cached result is current.
		full: `go test -C course -count=1 -vet=off ./... && ` +
			`go test -count=1 -vet=off -tags course ./devtools/course -run SkeletonsCompile`,
		short: sameAsFull,
		// course-full includes it.
		release: partOfOtherSuite,
	}, {
		name: "course-full", doc: "The course's checks reject the skeletons, and its programs work",
		// With the race detector, stage 9 needs a third of a core, which the suites with JVMs may not leave.
		needs: "binary cc kcat", load: exclusive,
		full: `go test -count=1 -timeout 30m -tags course ./devtools/course && ` +
			`CGO_ENABLED=1 go test -C course -race ./... && CGO_ENABLED=1 go run -C course -race ./cmd/orders && ` +
			`go test -C course -bench . -benchtime 10x ./checks/stage06`,
		notInCI: validatesTests,
	}, {
		name: "course-mutants", doc: "The course's checks reject and explain mutants of the tasks", load: cpuBound,
		full:    `go run ./devtools/mutate/course`,
		notInCI: validatesTests,
	}, {
		name: "sim", doc: "Deterministic simulation of one cluster and of two sites", load: background,
		full: `make sim SEED=1 HOURS="${HOURS:-20}" && make sim SEED=500000 HOURS="${DURABLE_HOURS:-10}" && ` +
			`make sim SEED=400000 HOURS="${KILL_ALL_HOURS:-5}" && make sim SEED=1000000 HOURS="${TWO_SITE_HOURS:-5}"`,
		short: `make sim SEED=1 HOURS=1 && make sim SEED=400002 && make sim SEED=500000 && ` +
			`make sim SEED=1000000 HOURS=0.5`,
		// Five hours are the seeds 1 to 15, which detect every mutant of this mode.
		release: "HOURS=5 DURABLE_HOURS=2 KILL_ALL_HOURS=2 TWO_SITE_HOURS=2",
	}, {
		name: "sim-mutants", doc: "The simulation detects every mutant", load: cpuBound,
		full:    `make sim SEED=1 HOURS=0 MUTANT=all`,
		notInCI: validatesTests,
	}, {
		name: "mutate", doc: "The unit tests detect every mutant", load: cpuBound,
		full:    `make mutate`,
		notInCI: validatesTests,
	}, {
		name: "fuzz", doc: "Every fuzz target; test-full runs their seed corpora", load: cpuBound,
		full:    `make fuzz FUZZTIME="${FUZZTIME:-20s}"`,
		notInCI: variantOfSuite,
		release: enduranceOnly,
	}}
}

const (
	matrixTests     = `go test -count=1 -vet=off -timeout 0 ./broker/integration/faults `
	storageMatrix   = matrixTests + `-run TestStorageFaultMatrix`
	processesMatrix = `compat_test -tags storagefaults ./faults/storagefaults -run TestStorageFaultMatrixOfProcesses`
	comparedMatrix  = `go test -count=1 -vet=off -timeout 0 ./internal/testutil/storagematrix `
	everyNthCell    = ` -matrix.every "${EVERY:-1}"`
	durableRuntime  = matrixTests + `-run TestRuntimeFaultMatrix -runtime.durable `
)

func chaosSuites() []suite {
	const (
		hosts     = `compat_test -tags powerloss -exec "$in_namespaces" ./faults/chaos `
		floods    = `compat_test -tags floods ./faults/badinput -run TestFloodsStayWithinMemoryLimit`
		powerLoss = `compat_test -tags powerloss -exec "$in_namespaces" ./faults/killtest ` +
			`-run 'PowerLoss|Disk|Fsync|Dir' `
		runtime  = matrixTests + `-run 'RuntimeFault|PowerLoss' `
		share    = `compat_test -tags sharefaults ./faults/cluster -run TestShareGroup `
		txnCheck = `compat_test ./faults/txncheck -run TestTransactionGuaranteesUnderFaults `
		txnKill  = `compat_test ./faults/killtest -run TestTransactionsAreAtomicUnderKill `
		seed     = ` -seed "${SEED:-0}"`
		cells    = everyNthCell + ` -parallel 24 -matrix.cells "${CELLS:-.}" -matrix.cover="${COVER:-false}"`
	)
	return []suite{{
		name: "chaos", doc: "Power, network, disk and process faults on three hosts", needs: "root",
		full: `MUTANT=${MUTANT:-} use_mutant && ` + hosts + `-run 'HostFaults|Detect' -duration "${MINUTES:-10}m"`,
		// The seed selects the faults. With a fixed one, CI applies the same faults to every change.
		short:   hosts + `-run 'HostFaults|Detect' -duration 1m -seed 1`,
		release: "MINUTES=4",
	}, {
		name: "cluster", doc: "Kill, pause or restart one of three brokers under load",
		full:    `compat_test ./faults/cluster -run TestNoAcknowledgedRecord -faults "${FAULTS:-200}"` + seed,
		notInCI: variantOfSuite,
		// test-full runs the same test with nine faults.
		release: enduranceOnly,
		variants: []variant{{
			configuration: onKafka(), notInCI: validatesTests,
			full: `compat_test -tags kafka ./faults/cluster ` +
				`-run 'TestRackAwareFetchOnApacheKafka|TestTimeToFirstRecord'`,
		}},
	}, {
		name: "controller-failover", doc: "Kill the active controller, on combined and on dedicated nodes",
		full: `compat_test ./faults/cluster -run 'TestMetadataStaysConsistent|TestDedicatedControllerFailover' ` +
			`-faults "${FAULTS:-100}" -kills "${FAULTS:-100}" -only 'kill -9' -active`,
		release: "FAULTS=6",
		notInCI: variantOfSuite,
		// Each restart replays up to 300,000 metadata records within the startup timeout.
		assertsRates: true,
	}, {
		name: "matrix", doc: "Every kind of file with every kind of damage, with one, two and three replicas",
		// A pattern selects cells with three replicas, unless it names another topology.
		full: `if [[ ! "${CELLS:-.}" =~ one-node|two-replicas ]]; then ` +
			`with_matrix_journal storage-matrix ` + storageMatrix + cells + `; fi && ` +
			`if [[ "${CELLS:-.}" =~ ^\.$|one-node|two-replicas ]]; then ` +
			`with_matrix_journal storage-matrix-vs-kafka ` + comparedMatrix + `-run AgainstKafka` + cells + `; fi`,
		// Of three nodes, the cover damages one. test-full runs the fixed sample, which has cells that damage all.
		release: "COVER=true",
		short:   storageMatrix + ` -parallel 6 && ` + comparedMatrix + `-run AgainstKafka -parallel 6`,
	}, {
		name: "matrix-kafka", doc: "Records Apache Kafka's results for the cells with one and two replicas",
		needs: "kafka cc",
		full: `with_matrix_journal storage-matrix-kafka ` + comparedMatrix + `-tags kafka -run TestRecordApacheKafka` +
			everyNthCell + ` -parallel 12 -matrix.cells "${CELLS:-.}"`,
		// It rewrites a tracked file, which would end an endurance run.
		notInCI: developmentTool,
		// An overloaded Kafka would be recorded as unavailable.
		assertsRates: true,
	}, {
		name: "storagefaults", doc: "Each kind of file with each damage, against node processes",
		needs: "root",
		full: `with_matrix_journal storage-matrix-processes ` + processesMatrix + everyNthCell +
			` -parallel 12 -matrix.cover`,
		short: processesMatrix,
		// matrix runs the whole cover in one process.
		release: "EVERY=8",
	}, {
		name: "badinput", doc: "Connection and state floods against a broker with a 256 MiB memory limit",
		assertsRates: true,
		full:         floods,
		short:        floods + ` -short -flood-time 2s`,
	}, {
		name:  "capacity",
		doc:   "Ordinary load, and the accuracy of the memory budget, in a 512 MiB cgroup",
		needs: "root",
		full:  `compat_test -tags floods ./faults/badinput -run TestCapacity`,
		short: `compat_test -tags floods ./faults/badinput -run TestCapacity -short`,
	}, {
		name: "powerloss", doc: "Power loss, full disks and failing fsyncs on loop-mounted ext4", needs: "root",
		full:    powerLoss + `-cycles "${CYCLES:-50}"`,
		short:   powerLoss + `-cycles 5`,
		release: "CYCLES=10",
	}, {
		name: "matrix-runtime", doc: "Runtime faults on a leader, a follower, the controller and all nodes",
		full:  runtime + `-parallel 12 -full-matrix -runtime.report "$PWD/bin/runtime-matrix.md"`,
		short: runtime + `-parallel 6`,
	}, {
		name: "matrix-durable", doc: "The crash cells and the disk faults of both matrices in durable mode",
		full: storageMatrix + everyNthCell +
			` -parallel 12 -matrix.durable -matrix.cover -matrix.cells '/crash$' && ` +
			durableRuntime + `-parallel 12 -full-matrix`,
		short: storageMatrix +
			` -matrix.durable -matrix.cells '^partition/.log/last/(flip-end|shortened)/leader/crash$' && ` +
			durableRuntime,
		release: "EVERY=8",
	}, {
		name:  "outages",
		doc:   "Power failures of all nodes lose writes by default, and none in durable mode",
		needs: "root",
		full: hosts + `-run TestDefaultClusterLoses && ` + hosts +
			`-run TestDurableCluster -outages "${CYCLES:-100}"` + seed,
		short:   hosts + `-run TestDefaultClusterLoses && ` + hosts + `-run TestDurableCluster -outages 3`,
		release: "CYCLES=10",
	}, {
		name: "matrix-hosts", doc: "Each runtime fault on a broker, the controller and all of three hosts",
		needs: "root",
		full: hosts + `-run TestRuntimeFaultsOnProcesses -cells "${CELLS:-}" ` +
			`-runtime.report "$PWD/bin/hosts-matrix.md"`,
		notInCI: variantOfSuite,
		// matrix-runtime has all other faults.
		release: "CELLS=^(frozen|blocked-log-output)/(broker|controller)",
	}, {
		name: "no-false-alarm", doc: "Saturating load, reassignments and rolling restarts cause no repair",
		needs:   "root",
		full:    hosts + `-run TestHeavyLoadCausesNoRepair -duration "${MINUTES:-60}m"`,
		notInCI: measuresRates,
		release: enduranceOnly,
	}, {
		name: "share-groups", doc: "Random acknowledgements, lock timeouts, failed writes and leader changes",
		full:    share + `-faults "${FAULTS:-100}"` + seed,
		short:   share + `-faults 12`,
		release: "FAULTS=24",
	}, {
		name: "txncheck", doc: "Transactions with delayed, duplicated and dropped requests",
		full:    txnCheck + `-duration "${DURATION:-30m}"` + seed,
		short:   txnCheck + `-duration 45s`,
		release: "DURATION=2m",
		variants: []variant{{
			configuration: withTransactionsV1(), release: "DURATION=1m",
			full:  txnCheck + `-duration "${DURATION:-5m}"` + seed,
			short: txnCheck + `-duration 30s`,
		}},
	}, {
		name: "killtest", doc: "Transactions while the broker is killed repeatedly",
		full:    txnKill + `-txnkills "${KILLS:-1000}"` + seed,
		notInCI: variantOfSuite,
		// test-full runs the same test with 20 kills.
		release: enduranceOnly,
		variants: []variant{{
			configuration: withTransactionsV1(), release: sameAsShort,
			full:  txnKill + `-txnkills "${KILLS:-200}"` + seed,
			short: txnKill,
		}},
	}, {
		name: "soak", doc: "Every feature on two clusters under faults, without loss or resource growth",
		full: `rm -rf bin/soak && mkdir -p bin/soak && compat_test -tags soak ./faults/soak -run TestSoak ` +
			`-report "$PWD/bin/soak" -duration "${MINUTES:-120}m"` + seed,
		notInCI: variantOfSuite,
		release: enduranceOnly,
	}, {
		name: "upgrade", doc: "Rolling upgrades from an earlier commit, and downgrades to it, under load",
		full: `old=$(build_commit "${FROM:-7bf6879b}") && ` +
			`compat_test -tags soak ./faults/soak -run TestUpgrade -upgrade-from "$old"`,
		notInCI: needsHistory,
	}}
}

// featureSuites returns the acceptance suites whose short forms run few or no JVMs.
func featureSuites() []suite {
	const (
		mirror = `compat_test -tags mirrorsuite -exec "$in_network_namespace" ./features/mirror `
		model  = `go test -count=1 -vet=off -timeout 0 -parallel 8 ./internal/admin/mirror ` +
			`-run 'TestModelGeneratedSequences|TestFailoverWaitsForCoordinatorBeyondRequestTimeout' `
		disaster  = `compat_test -tags backupsuite ./features/backup -run 'TestDisaster|TestChecker' `
		s3        = `with_s3 compat_test -tags backupsuite -exec "$in_network_namespace" ./features/backups3 `
		balancing = `compat_test -tags kafka ./features/balancing `
		repair    = `compat_test -tags repair ./features/repair -parallel 3 `
		scaling   = `compat_test -tags scaling ./features/scaling `
		locks     = `compat_test -tags lockfaults ./features/locks `
		stores    = `compat_test -tags configcenters ./features/configcenters `
	)
	return []suite{{
		name: "mirror", doc: "Mirroring under faults, switchovers and the loss of a site", needs: "kafka langs root",
		full:    mirror + `-skip Performance -kills "${KILLS:-50}"`,
		release: "KILLS=8",
		short: mirror + `-kills 4 -skip 'Performance|TestWAN|TestKafkaBrokerCannotJoin|TestRPOGrows|` +
			`TestSourceTruncation|TestPromoteAndReverse|TestActiveActive'`,
		variants: []variant{{
			configuration: fromKafka(), flags: `-kafka -run "${TESTS:-.}"`,
			// Copying, leader changes at the source, divergence and a switchover.
			release: "KILLS=4 TESTS=TestCopyHasSame|TestLeaderKills|TestSourceTruncation|TestPromoteCopies",
		}},
	}, {
		name: "mirror-model", doc: "Generated sequences of mirror commands and faults on two and three clusters",
		full:  model + `-model.seeds "${SEQUENCES:-1000}" -model.first "${SEED:-1}" -model.live`,
		short: model + `-model.seeds 40 -model.shrink=false`,
		// The saved seeds, which test-full runs, detect the mutants of the model.
		release: "SEQUENCES=100",
	}, {
		name: "backup", doc: "Backups under load and kills, restored into one and five nodes under further kills",
		full:    disaster + `-kills "${KILLS:-6}"`,
		short:   disaster + `-kills 1`,
		release: "KILLS=2",
		variants: []variant{
			{configuration: fromKafka(), full: disaster + `-kills "${KILLS:-2}" -kafka`, release: "KILLS=1"},
		},
	}, {
		name: "backup-streams", doc: "A Kafka Streams application loses no output after a restore", needs: "langs",
		full:    `compat_test -tags langs ./clients/langs -run TestBackup -backups "${BACKUPS:-20}"`,
		notInCI: variantOfSuite,
		release: "BACKUPS=4",
	}, {
		name: "backups3", doc: "Backups in SeaweedFS: kills before each write, wrong credentials, memory",
		needs:   "s3 root",
		full:    s3 + `-megabytes 1000`,
		short:   s3 + `-megabytes 150`,
		release: sameAsShort,
	}, {
		name: "balancing", doc: "Balancing, decommissioning and repair under load", assertsRates: true,
		full:  balancing,
		short: balancing + `-run 'TestCommandsNeed|TestBrokersBalance'`,
		variants: []variant{
			{configuration: onKafka(), flags: `-brokers kafka -run "${TESTS:-.}"`, release: "TESTS=TestGrowMoves"},
			{configuration: onMixedCluster(), flags: `-brokers mixed`, release: enduranceOnly},
		},
	}, {
		name: "repair", doc: "Each operation that moves replicas, in each state of a damaged cluster", needs: "root",
		assertsRates: true,
		full:         repair + `-run "${TESTS:-.}"`,
		// Each state and each operation at least once.
		release: "TESTS=TestGrowingGuide|TestMatrix/healthy/balance|TestMatrix/^dead/decommission|" +
			"TestMatrix/frozen/repair|TestMatrix/two-dead/autoscale|TestMatrix/failed-dir/factor|" +
			"TestMatrix/disk-full/apply|TestMatrix/all-full/repair|TestMatrix/rolling-config/decommission",
		short: repair + `-short -run 'TestGrowingGuide|TestMatrix/all-full/balance|TestMatrix/all-full/apply'`,
	}, {
		name: "scaling", doc: "Growing and shrinking a cluster under load and kills; the autoscaler", needs: "kafka",
		full:  scaling + `-skip Kubernetes`,
		short: scaling + `-run TestAutoscaleWithProgram`,
	}, {
		name: "scaling-kubernetes", doc: "The autoscaler with a real Kubernetes control plane", needs: "kubernetes",
		full:    `with_kubernetes ` + scaling + `-run Kubernetes`,
		notInCI: largeDownloads,
	}, {
		name: "locks", doc: "Lock tokens increase under faults of holders and brokers",
		full:  locks + `-faults "${FAULTS:-200}"`,
		short: locks + `-run 'TestTokens|TestCommandEnds' -faults 15`,
		// A run continues until a stale holder has written. Every twentieth round deletes the group.
		release: "FAULTS=40",
		variants: []variant{{
			configuration: onKafka(), release: "FAULTS=15",
			flags: `-run 'TestTokens|TestCommandEnds|TestHolderKeeps' -kafka`,
		}},
	}, {
		name: "configcenters", doc: "Config providers and reload with etcd, Consul and Vault", needs: "configcenters",
		full:  stores + `-parallel 4 -skip TestLocalProvidersMatchKafka`,
		short: sameAsFull,
	}, {
		name: "configcenters-vs-kafka", doc: "File and environment providers match Apache Kafka's", needs: "kafka",
		full:    stores + `-run TestLocalProvidersMatchKafka`,
		notInCI: variantOfSuite,
	}, {
		name: "alerts", doc: "Each alert rule fires on recorded series and on real faults", needs: "promtool",
		full:  `alerts`,
		short: sameAsFull,
	}, {
		name: "clients", doc: "The Go clients, a part of test-full",
		full:    `compat_test -p 1 ./clients/...`,
		notInCI: developmentTool,
		variants: []variant{{
			configuration: onCluster(), short: sameAsFull,
			full: `compat_test -p 1 ./clients/franzgo ./clients/saramago ./clients/segmentio`,
		}, {
			configuration: withTransactionsV1(), short: sameAsFull,
			full: `compat_test -p 1 -run 'Transact|Fences' ./clients/franzgo ./clients/saramago`,
		}, {
			configuration: onKafka(), notInCI: validatesTests, release: enduranceOnly,
			full: `fresh_kafka && MINIKAFKA_TEST_PID=$(<"$work/kafka/pid") MINIKAFKA_TEST_BOOTSTRAP=$kafka ` +
				`compat_test -p 1 ./clients/...`,
		}},
	}}
}

// kafkaSuites returns the suites that run Apache Kafka's broker or tools.
func kafkaSuites() []suite {
	const (
		mixed       = `compat_test -tags kafka ./conformance/mixed `
		interop     = `compat_test -tags kafka ./conformance/interop `
		tools       = `compat_test -tags kafka ./conformance/tools `
		kafkaTests  = `compat_test -tags kafkatests ./conformance/kafkatests -run TestApacheKafkaSuite `
		streamsApp  = `compat_test -tags langs ./clients/langs -run TestStreamsProtocol`
		authorizing = `authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer ` +
			`super.users=User:ANONYMOUS`
	)
	return []suite{{
		name: "kafkatests", doc: "Apache Kafka's own integration tests", needs: "kafkatests root",
		full: kafkaTests + `-journal "$PWD/bin/kafkatests/$(tree_id)" -resume -tests "${TESTS:-}"`,
		short: `rm -rf bin/kafkatests/short && ` + kafkaTests +
			`-journal "$PWD/bin/kafkatests/short" -short -workers 2`,
		release: sameAsShort,
	}, {
		name: "migration", doc: "Migration from and to Apache Kafka under load", needs: "kafka",
		full:  mixed + `-run Migration`,
		short: mixed + `-run TestClusterMigrationFromApacheKafka`,
	}, {
		name: "bench-smoke", doc: "Every row of the performance page runs, with tiny sizes",
		needs: "kafka rdkafka root", load: cpuBound,
		full: `bench/run smoke`,
		short: `GOFLAGS=$development_goflags bench/run smoke ` +
			`-targets minikafka -workloads '^builds/|/1 partition|^latency/10000 records/s$'`,
		release: sameAsShort,
	}, {
		name: "mixed", doc: "Clusters with nodes of both brokers", needs: "kafka",
		full: mixed + `-skip 'Migration|TestShareGroup|TestStreamsGroup'`,
		// migration has Apache Kafka's controller.
		short: mixed + `-run TestMixedClusterReplicatesThroughFailures/minikafka`,
	}, {
		name: "mixed-share-groups", doc: "A share group's roles move between both brokers", needs: "kafka",
		full:  mixed + `-run TestShareGroup`,
		short: mixed + `-run TestShareGroup/minikafka`,
	}, {
		name: "streams-groups", doc: "Kafka Streams with group.protocol=streams", needs: "kafka langs",
		full:  streamsApp + ` && ` + mixed + `-run TestStreamsGroup`,
		short: streamsApp,
	}, {
		name: "interop", doc: "Each broker opens the other's data directory", needs: "kafka",
		full:  interop,
		short: interop + `-run 'TestDataSurvivesSwitching.*/dynamic|TestServesDataDirOfKilled'`,
	}, {
		name: "dumplog", doc: "Log dumps match Apache Kafka's", needs: "kafka",
		full:  `compat_test -tags kafka ./conformance/dumplog`,
		short: `compat_test -tags kafka ./conformance/dumplog -run TestDumpLogSegmentsAcceptsMiniKafkaSegments`,
	}, {
		name: "apply", doc: "export, diff and apply, a part of test-full",
		full:    `compat_test ./features/apply`,
		notInCI: developmentTool,
		variants: []variant{{
			configuration: onKafka(), short: sameAsFull,
			full: `compat_test -tags kafka ./features/apply -run OnApacheKafka`,
		}},
	}, {
		name: "tools", doc: "Apache Kafka's tools against one broker", needs: "kafka",
		full:  `start_broker && compat-tests/conformance/tools/run.sh $broker; stop_broker`,
		short: sameAsFull,
		variants: []variant{
			{configuration: onCluster(), full: `compat-tests/conformance/tools/cluster.sh`, short: sameAsFull},
		},
	}, {
		name: "tools-acls", doc: "kafka-acls prints what it prints against Apache Kafka", needs: "kafka",
		full: `start_broker ` + authorizing +
			` && compat-tests/conformance/tools/acls.sh $broker ` +
			`| diff compat-tests/conformance/tools/acls.txt -; stop_broker`,
		short: sameAsFull,
	}, {
		name: "tools-security", doc: "Apache Kafka's tools and kcat over SASL_SSL", needs: "kafka kcat",
		full:  `compat-tests/conformance/tools/security.sh "$MINIKAFKA_TEST_BINARY" $broker_port`,
		short: sameAsFull,
	}, {
		name: "tools-vs-kafka", doc: "The kafka-* commands print the same output as Apache Kafka's", needs: "kafka",
		full:  tools + `-scenarios "${SCENARIOS:-*}"`,
		short: tools + `-scenarios topics`,
	}, {
		name: "quotas", doc: "Throughput under a quota, compared with Apache Kafka", needs: "kafka",
		full:    `compat_test -tags kafka ./conformance/quotas`,
		notInCI: measuresRates,
	}, {
		name: "wirediff", doc: "The wirediff recordings match a live Apache Kafka", needs: "kafka",
		full:    `recordings`,
		notInCI: validatesTests,
		release: enduranceOnly,
	}, {
		name: "wirediff-configs", doc: "The recordings with other broker configs match too", needs: "kafka",
		full:    `recordings_with_other_configs`,
		notInCI: validatesTests,
		release: enduranceOnly,
	}, {
		name: "assignors", doc: "The recorded assignments match Apache Kafka's assignors", needs: "kafka",
		full:    `compat-tests/conformance/assignors/run.sh`,
		notInCI: validatesTests,
		release: enduranceOnly,
	}}
}

func clientSuites() []suite {
	const langs = `compat_test -tags langs -parallel 3 ./clients/langs `
	return []suite{{
		name: "langs", doc: "Python, Node.js and Java clients, and Kafka Streams", needs: "langs",
		full: langs + `-skip 'TestStreamsProtocol|TestBackup'`,
		// test-full covers reauthentication and restarts under load with Go clients.
		short: langs + `-skip 'TestStreamsProtocol|TestBackup|TestReauthenticationUnderLoad|TestRollingRestart'`,
		variants: []variant{{
			configuration: onCluster(),
			full:          langs + `-skip 'TestAdmin|TestStreamsProtocol|TestBackup|TestRestartedConsumer'`,
		}, {
			configuration: onKafka(), notInCI: validatesTests, release: enduranceOnly,
			full: `fresh_kafka group.min.session.timeout.ms=1000 group.consumer.min.session.timeout.ms=1000 ` +
				`group.consumer.session.timeout.ms=5000 group.consumer.min.heartbeat.interval.ms=100 ` +
				`group.consumer.heartbeat.interval.ms=500 && MINIKAFKA_TEST_BOOTSTRAP=$kafka ` +
				langs + `-skip 'TestStreams|TestBackup|TestClientsFollow|TestAdmin|` +
				`TestFaultInjectionExamples|TestRestartedConsumer'`,
		}},
	}, {
		name:    "schemas",
		doc:     "Confluent's clients, franz-go and reference implementations of the schema formats",
		needs:   "schemas",
		full:    `compat_test -tags schemas ./clients/schemas -avro.pairs 100000`,
		short:   `compat_test -tags schemas ./clients/schemas`,
		release: sameAsShort,
	}, {
		name: "fixtures", doc: "The Python, Node.js and Java packages install, run their examples and clean up",
		needs: "fixtures",
		full:  `compat_test -tags fixtures ./clients/fixtures -skip VsEmbeddedKafka`,
		short: `compat_test -tags fixtures ./clients/fixtures -skip 'VsEmbeddedKafka|SpringBoot' -short`,
	}, {
		name: "kcat", doc: "kcat commands", needs: "kcat",
		full:  `start_broker && compat-tests/clients/kcat/run.sh $broker; stop_broker`,
		short: sameAsFull,
		variants: []variant{{
			configuration: onKafka(), notInCI: validatesTests, release: enduranceOnly,
			full: `fresh_kafka && compat-tests/clients/kcat/run.sh $kafka`,
		}},
	}, {
		name: "groups", doc: "Consumer group rebalances with kcat", needs: "kcat",
		full:  `compat_test -tags kcat ./clients/groups -run TestKcat`,
		short: sameAsFull,
	}, {
		name: "suites", doc: "The upstream tests of sarama, librdkafka and others; takes an hour",
		full:    `client_suites`,
		notInCI: largeDownloads,
		release: enduranceOnly,
	}, {
		name: "share-suite", doc: "franz-go's share group tests, a part of the suite named suites",
		full:    `compat-tests/clients/suites/run share`,
		notInCI: developmentTool,
	}, {
		name: "ecosystem", doc: "Flink, Debezium, Spring and other products across a broker crash",
		full:    `compat-tests/clients/ecosystem/run "${args[@]}"`,
		notInCI: largeDownloads,
	}}
}

// productSuites returns the suites of the console, the image and the packages.
func productSuites() []suite {
	const (
		inSandbox    = `-exec "$PWD/compat-tests/harness/sandbox" `
		dockerDocs   = `compat_test -tags docker ` + inSandbox + `./deploy/docker `
		chart        = `compat_test -tags helm ./deploy/helm `
		chartMatches = `with_helm go test -count=1 -vet=off ./internal/cli/server ` +
			`-run TestKubernetesManifestsMatchChart -helm`
	)
	return []suite{{
		name: "console", doc: "The console passes its linter and works in a browser", needs: "browser",
		full:  `in_console sh -c 'npm run check && node browser.mjs'`,
		short: sameAsFull,
		// web-check includes it.
		release: partOfOtherSuite,
	}, {
		name: "web-check", doc: "internal/web/dist matches its sources and works", needs: "browser", load: exclusive,
		full: `check_generated web && SHOTS=${SHOTS:-} && ` +
			`in_console node browser.mjs ${SHOTS:+--screenshots "$SHOTS"}`,
		notInCI: variantOfSuite,
	}, {
		name: "console-screenshots", doc: "Save every console page in three views and states", needs: "browser",
		full:    `in_console node screenshots.mjs "${SHOTS:-/tmp/console-screenshots}"`,
		notInCI: developmentTool,
	}, {
		name: "dashboards", doc: "Report which panels of exported Grafana dashboards have data", needs: "promtool",
		full:    `FILES=${FILES:-} dashboards`,
		notInCI: developmentTool,
	}, {
		name: "environment", doc: "The quick start on hosts that differ in one respect each", needs: "kcat root",
		full:  `compat_test -tags environment ./deploy/environment -parallel 4 -skip TestWindowsBuild`,
		short: sameAsFull,
	}, {
		name: "image", doc: "The container image",
		full:  `BINARY=$MINIKAFKA_TEST_BINARY docker/test.sh`,
		short: sameAsFull,
	}, {
		name: "docker", doc: "The documentation's docker commands work with podman", needs: "podman kcat root",
		full:  dockerDocs + `-run TestDocumentedCommands`,
		short: sameAsFull,
	}, {
		name: "docker-engine", doc: "The documentation's docker commands and builds work with Docker Engine",
		needs:   "docker podman kcat root",
		full:    dockerDocs + `-docker "$cache/docker"`,
		notInCI: largeDownloads,
	}, {
		name: "helm", doc: "The Helm chart is valid and matches generate k8s", needs: "helm promtool",
		full:  chartMatches + ` && with_helm ` + chart + `-run TestChart`,
		short: sameAsFull,
	}, {
		name: "kubernetes", doc: "The chart's installations, upgrades and faults under a real kubelet",
		needs:   "kubernetes kubelet helm podman kcat root",
		full:    `with_kubernetes with_helm ` + chart + inSandbox + `-run TestCluster -parallel 4`,
		notInCI: largeDownloads,
	}, {
		name: "testcontainers", doc: "The image with Testcontainers and Compose", needs: "kafka kcat podman root",
		full:    `compat-tests/deploy/testcontainers/run "${args[@]}"`,
		notInCI: largeDownloads,
	}, {
		name: "dist-test", doc: "Build the archives and packages, and run them in containers and wine",
		// The load also keeps it apart from reproducible, which installs the same tools in bin/dist-tools.
		needs: "root", load: cpuBound,
		full:    `make dist && packaging/test.sh "${args[@]}"`,
		notInCI: largeDownloads,
	}, {
		name: "reproducible", doc: "A checkout and its source archive build the same artifacts with separate caches",
		needs: "root", load: cpuBound,
		full:    `packaging/reproduce.sh "${args[@]}"`,
		notInCI: largeDownloads,
		// It repeats the build of dist-test twice, with empty caches.
		release: enduranceOnly,
	}, {
		name: "release-files", doc: "The workflows pass actionlint; only a clean, tagged tree has the release version",
		needs: "actionlint",
		full:  `with_actionlint actionlint .github/workflows/*.yml examples/ci/github* && packaging/version_test.sh`,
		short: sameAsFull,
	}}
}
