package main

import "slices"

// suite is one entry of the table from which CI, `make compat`, `make chaos` and
// `make release-check` select. Its commands are Bash, and may use compat-tests/suitefuncs.sh.
type suite struct {
	name  string
	group string
	doc   string
	// full is the complete form. "${NAME:-default}" is a parameter that the environment can set,
	// except in CI and in a release check.
	full string
	// short is the form that CI runs. Unless the suite is exclusive, it must not assert rates or
	// latencies. It is sameAsFull, a command, or empty if notInCI is set.
	short   string
	notInCI exemption
	// needs lists prerequisites, separated by spaces. Each has a need_NAME shell function.
	needs string
	load  load
	// assertsRates means that the full form needs an idle machine, so it runs alone.
	assertsRates bool
}

// The groups of suites.
const (
	tierGroup   = "tier"
	chaosGroup  = "chaos"
	compatGroup = "compat"
)

const sameAsFull = "(full)"

// exemption is the reason why a suite has no short form. The acceptance suite of a feature has none.
type exemption string

const (
	validatesTests  exemption = "checks the tests, not Mini Kafka"
	variantOfSuite  exemption = "repeats a CI suite for longer or in another configuration"
	measuresRates   exemption = "asserts rates, so it needs an idle machine"
	largeDownloads  exemption = "downloads or builds large third-party software"
	needsHistory    exemption = "builds an earlier commit, which a shallow clone lacks"
	developmentTool exemption = "is a tool or a subset of another suite; a release check omits it too"
)

// load determines which suites may run concurrently.
type load int

const (
	// mostlyWaiting suites run concurrently with any suite that is not exclusive.
	mostlyWaiting load = iota
	// cpuBound suites use all CPUs, so only one of them runs at a time.
	cpuBound
	// background suites are CPU-bound but have no timeouts. They run at idle priority and use the
	// CPU time that the other suites leave.
	background
	// exclusive suites rewrite source files or measure time in their short form, so they run alone.
	exclusive
)

// allSuites returns the table. Suites start in this order. CI runs the fault suites, which mostly
// wait, during the CPU-bound tiers, and the suites with JVMs afterwards.
func allSuites() []suite {
	suites := slices.Concat(
		inGroup(tierGroup, tierSuites()),
		inGroup(chaosGroup, chaosSuites()),
		inGroup(compatGroup, slices.Concat(featureSuites(), kafkaSuites(), clientSuites(), productSuites())),
	)
	for i, s := range suites {
		if s.short == sameAsFull {
			suites[i].short = s.full
		}
		if s.notInCI == measuresRates {
			suites[i].assertsRates = true
		}
		if s.group != tierGroup {
			suites[i].needs = "binary " + s.needs
		}
	}
	return suites
}

func inGroup(group string, suites []suite) []suite {
	for i := range suites {
		suites[i].group = group
	}
	return suites
}

func tierSuites() []suite {
	// CI runs the quick tier for every package. It has time to repeat only these packages.
	const (
		// The log, replication and the coordinators, the features whose acceptance tests are unit tests,
		// the guides' examples, the type check for other platforms and the limits on untrusted input.
		slowInCI = `./logstore ./replication/... ./controller/... ./groupcoord/... ./handlers ` +
			`./internal/server/txncoord ./internal/server/sharecoord/... ./internal/server/schemaregistry/... ` +
			`./broker/integration/registry ./internal/admin/undelete ./cmd/minikafka ./devtools/archtest ` +
			`./broker ./protocol ./internal/lib/schemaformat`
		// brokertest and the integration tests run all components of a node together.
		raceInCI = `./brokertest ./broker/integration/api ./broker/integration/cluster ./broker/integration/faults ` +
			`./replication/... ./broker/internal/...`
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
		name: "test-full", doc: "go vet and every test that needs only Go", needs: "binary", load: cpuBound,
		full:  `make test-full`,
		short: `make test-full PACKAGES='` + slowInCI + `'`,
	}, {
		name: "race", doc: "The unit tests with the race detector", needs: "cc", load: cpuBound,
		full:  `make race ALL=1`,
		short: `make race SHORT=1 PACKAGES='` + raceInCI + `'`,
	}, {
		name: "lint", doc: "golangci-lint", needs: "linter", load: background,
		full:  `make lint GOLANGCI="$PWD/bin/golangci-lint"`,
		short: sameAsFull,
	}, {
		name: "course", doc: "The course's reference passes its checks, and every skeleton compiles", load: cpuBound,
		full:  `go test -C course -trimpath ./... && go test -count=1 -tags course ./devtools/course -run SkeletonsCompile`,
		short: sameAsFull,
	}, {
		name: "course-full", doc: "The course's checks reject skeletons and wrong solutions; its programs work",
		needs: "binary cc kcat", load: cpuBound,
		full: `go test -count=1 -timeout 30m -tags course ./devtools/course && ` +
			`CGO_ENABLED=1 go test -C course -race ./... && CGO_ENABLED=1 go run -C course -race ./cmd/orders && ` +
			`go test -C course -bench . -benchtime 10x ./checks/stage06`,
		notInCI: validatesTests,
	}, {
		name: "sim", doc: "Deterministic simulation of one cluster and of two sites", load: background,
		full:  `make sim SEED=1 HOURS=20 && make sim SEED=500000 HOURS=10 && make sim SEED=1000000 HOURS=5`,
		short: `make sim SEED=1 HOURS=1 && make sim SEED=500000 && make sim SEED=1000000 HOURS=0.5`,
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
	}}
}

const (
	matrixTests     = `go test -count=1 -timeout 0 ./broker/integration/faults `
	storageMatrix   = matrixTests + `-run TestStorageFaultMatrix`
	processesMatrix = `compat_test -tags storagefaults ./faults/storagefaults -run TestStorageFaultMatrixOfProcesses`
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
		txnV1    = `MINIKAFKA_FEATURES=transaction.version=1 `
		seed     = ` -seed "${SEED:-0}"`
	)
	return []suite{{
		name: "hosts", doc: "Power, network, disk and process faults on three hosts", needs: "root",
		full: `MUTANT=${MUTANT:-} use_mutant && ` + hosts + `-run 'HostFaults|Detect' -duration "${MINUTES:-10}m"`,
		// The seed selects the faults. With a fixed one, CI applies the same faults to every change.
		short: hosts + `-run 'HostFaults|Detect' -duration 2m -seed 1`,
	}, {
		name: "faults", doc: "Kill, pause or restart one of three brokers under load",
		full:    `compat_test ./faults/cluster -run TestNoAcknowledgedRecord -faults "${FAULTS:-200}"` + seed,
		notInCI: variantOfSuite,
	}, {
		name: "controller-failover", doc: "Kill the active controller, on combined and on dedicated nodes",
		full: `compat_test ./faults/cluster -run 'TestMetadataStaysConsistent|TestDedicatedControllerFailover' ` +
			`-faults "${FAULTS:-100}" -kills "${FAULTS:-100}" -only 'kill -9' -active`,
		notInCI: variantOfSuite,
		// Each restart replays up to 300,000 metadata records within the startup timeout.
		assertsRates: true,
	}, {
		name: "matrix", doc: "Every kind of file with every kind of damage, on one node and on all",
		full:  `with_matrix_journal storage-matrix ` + storageMatrix + ` -parallel 24 -matrix.cells "${CELLS:-.}"`,
		short: storageMatrix + ` -parallel 6`,
	}, {
		name: "matrix-processes", doc: "Each kind of file with each damage, against node processes",
		needs: "root",
		full:  `with_matrix_journal storage-matrix-processes ` + processesMatrix + ` -parallel 12 -matrix.cover`,
		short: processesMatrix,
	}, {
		name: "floods", doc: "Connection and state floods against a broker with a 256 MiB memory limit",
		full:  floods,
		short: floods + ` -short -flood-time 2s`,
	}, {
		name:  "capacity",
		doc:   "Ordinary load, and the accuracy of the memory budget, in a 512 MiB cgroup",
		needs: "root",
		full:  `compat_test -tags floods ./faults/badinput -run TestCapacity`,
		short: `compat_test -tags floods ./faults/badinput -run TestCapacity -short`,
	}, {
		name: "powerloss", doc: "Power loss, full disks and failing fsyncs on loop-mounted ext4", needs: "root",
		full:  powerLoss + `-cycles "${CYCLES:-50}"`,
		short: powerLoss + `-cycles 5`,
	}, {
		name: "matrix-runtime", doc: "Runtime faults on a leader, a follower, the controller and all nodes",
		full:  runtime + `-parallel 12 -full-matrix -runtime.report "$PWD/bin/runtime-matrix.md"`,
		short: runtime + `-parallel 6`,
	}, {
		name: "matrix-durable", doc: "The crash cells and the disk faults of both matrices in durable mode",
		full: storageMatrix + ` -parallel 12 -matrix.durable -matrix.cover -matrix.cells '/crash$' && ` +
			durableRuntime + `-parallel 12 -full-matrix`,
		short: storageMatrix +
			` -matrix.durable -matrix.cells '^partition/.log/last/(flip-end|shortened)/leader/crash$' && ` +
			durableRuntime,
	}, {
		name:  "outages",
		doc:   "Power failures of all nodes lose writes by default, and none in durable mode",
		needs: "root",
		full: hosts + `-run TestDefaultClusterLoses && ` + hosts +
			`-run TestDurableCluster -outages "${CYCLES:-100}"` + seed,
		short: hosts + `-run TestDefaultClusterLoses && ` + hosts + `-run TestDurableCluster -outages 3`,
	}, {
		name: "matrix-hosts", doc: "Each runtime fault on a broker, the controller and all of three hosts",
		needs: "root",
		full: hosts + `-run TestRuntimeFaultsOnProcesses -cells "${CELLS:-}" ` +
			`-runtime.report "$PWD/bin/hosts-matrix.md"`,
		notInCI: variantOfSuite,
	}, {
		name: "no-false-alarm", doc: "Saturating load, reassignments and rolling restarts cause no repair",
		needs:   "root",
		full:    hosts + `-run TestHeavyLoadCausesNoRepair -duration "${MINUTES:-60}m"`,
		notInCI: measuresRates,
	}, {
		name: "share-groups", doc: "Random acknowledgements, lock timeouts, failed writes and leader changes",
		full:  share + `-faults "${FAULTS:-100}"` + seed,
		short: share + `-faults 12`,
	}, {
		name: "txncheck", doc: "Transactions with delayed, duplicated and dropped requests",
		full:  txnCheck + `-duration "${DURATION:-30m}"` + seed,
		short: txnCheck + `-duration 45s`,
	}, {
		name: "txncheck-v1", doc: "txncheck with transaction.version 1",
		full:  txnV1 + txnCheck + `-duration "${DURATION:-5m}"` + seed,
		short: txnV1 + txnCheck + `-duration 30s`,
	}, {
		name: "txnkill", doc: "Transactions while the broker is killed repeatedly",
		full:    txnKill + `-txnkills "${KILLS:-1000}"` + seed,
		notInCI: variantOfSuite,
	}, {
		name: "killtest-v1", doc: "txnkill with transaction.version 1",
		full:  txnV1 + txnKill + `-txnkills "${KILLS:-200}"` + seed,
		short: txnV1 + txnKill,
	}, {
		name: "soak", doc: "Every feature on two clusters under faults, without loss or resource growth",
		full: `rm -rf bin/soak && mkdir -p bin/soak && compat_test -tags soak ./faults/soak -run TestSoak ` +
			`-report "$PWD/bin/soak" -duration "${MINUTES:-120}m"` + seed,
		notInCI: variantOfSuite,
	}, {
		name: "upgrade", doc: "Rolling upgrades from an earlier commit, and downgrades to it, under load",
		full: `old=$(build_commit "${FROM:-d698a6af}") && ` +
			`compat_test -tags soak ./faults/soak -run TestUpgrade -upgrade-from "$old"`,
		notInCI: needsHistory,
	}}
}

// featureSuites returns the acceptance suites whose short forms run few or no JVMs.
func featureSuites() []suite {
	const (
		mirror = `compat_test -tags mirrorsuite -exec "$in_network_namespace" ./features/mirror `
		model  = `go test -count=1 -timeout 0 -parallel 8 ./internal/admin/mirror ` +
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
		full: mirror + `-skip 'Performance'`,
		short: mirror + `-kills 4 -skip 'Performance|TestWAN|TestKafkaBrokerCannotJoin|TestRPOGrows|` +
			`TestSourceTruncation|TestPromoteAndReverse|TestActiveActive'`,
	}, {
		name: "mirror-from-kafka", doc: "mirror with Apache Kafka as the source", needs: "kafka langs root",
		full:    mirror + `-skip 'Performance' -kafka`,
		notInCI: variantOfSuite,
	}, {
		name: "mirror-model", doc: "Generated sequences of mirror commands and faults on two and three clusters",
		full:  model + `-model.seeds "${SEQUENCES:-1000}" -model.first "${SEED:-1}" -model.live`,
		short: model + `-model.seeds 40 -model.shrink=false`,
	}, {
		name: "backup", doc: "Backups under load and kills, restored into one and five nodes under further kills",
		full:  disaster + `-kills 6`,
		short: disaster + `-kills 1`,
	}, {
		name: "backup-from-kafka", doc: "backup with Apache Kafka as the source", needs: "kafka",
		full:    disaster + `-kills 2 -kafka`,
		notInCI: variantOfSuite,
	}, {
		name: "backup-s3", doc: "Backups in SeaweedFS: kills before each write, wrong credentials, memory",
		needs: "s3 root",
		full:  s3 + `-megabytes 1000`,
		short: s3 + `-megabytes 150`,
	}, {
		name: "balancing", doc: "Balancing, decommissioning and repair under load", assertsRates: true,
		full:  balancing,
		short: balancing + `-run 'TestCommandsNeed|TestBrokersBalance'`,
	}, {
		name: "balancing-on-kafka", doc: "balancing on Apache Kafka", needs: "kafka", assertsRates: true,
		full:    balancing + `-brokers kafka`,
		notInCI: variantOfSuite,
	}, {
		name: "balancing-mixed", doc: "balancing on a mixed cluster", needs: "kafka", assertsRates: true,
		full:    balancing + `-brokers mixed`,
		notInCI: variantOfSuite,
	}, {
		name: "repair", doc: "Each operation that moves replicas, in each state of a damaged cluster", needs: "root",
		full:  repair,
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
		full:  locks,
		short: locks + `-run 'TestTokens|TestCommandEnds' -faults 15`,
	}, {
		name: "locks-on-kafka", doc: "locks on Apache Kafka", needs: "kafka",
		full:    locks + `-run 'TestTokens|TestCommandEnds|TestHolderKeeps' -kafka`,
		notInCI: variantOfSuite,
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
		name: "clients-cluster", doc: "The Go clients on three brokers",
		full:  `MINIKAFKA_TEST_NODES=3 compat_test -p 1 ./clients/franzgo ./clients/saramago ./clients/segmentio`,
		short: sameAsFull,
	}, {
		name: "transactions-v1", doc: "The Go clients' transactions with transaction.version 1",
		full: `MINIKAFKA_FEATURES=transaction.version=1 ` +
			`compat_test -p 1 -run 'Transact|Fences' ./clients/franzgo ./clients/saramago`,
		short: sameAsFull,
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
		name: "kafka-tests", doc: "Apache Kafka's own integration tests", needs: "kafkatests root",
		full: kafkaTests + `-journal "$PWD/bin/kafka-tests/$(tree_id)" -resume -tests "${TESTS:-}"`,
		short: `rm -rf bin/kafka-tests/short && ` + kafkaTests +
			`-journal "$PWD/bin/kafka-tests/short" -short -workers 2`,
	}, {
		name: "migration", doc: "Migration from and to Apache Kafka under load", needs: "kafka",
		full:  mixed + `-run Migration`,
		short: mixed + `-run TestClusterMigrationFromApacheKafka`,
	}, {
		name: "bench-smoke", doc: "Every row of the performance page runs, with tiny sizes", needs: "kafka root",
		load:  cpuBound,
		full:  `bench/run smoke`,
		short: `bench/run smoke -targets minikafka -workloads '^raw fetch|raw reader|: 1 partition|zstd'`,
	}, {
		name: "mixed", doc: "Clusters with nodes of both brokers", needs: "kafka",
		full:  mixed + `-skip 'Migration|TestShareGroup|TestStreamsGroup'`,
		short: mixed + `-run TestMixedClusterReplicatesThroughFailures`,
	}, {
		name: "mixed-share-groups", doc: "A share group's roles move between both brokers", needs: "kafka",
		full:  mixed + `-run TestShareGroup`,
		short: mixed + `-run TestShareGroup/minikafka`,
	}, {
		name: "streams-groups", doc: "Kafka Streams with group.protocol=streams", needs: "kafka langs",
		full:  streamsApp + ` && ` + mixed + `-run TestStreamsGroup && ` + tools + `-scenarios streamsgroups`,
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
		name: "apply-on-kafka", doc: "export, diff and apply against Apache Kafka", needs: "kafka",
		full:  `compat_test -tags kafka ./features/apply -run OnApacheKafka`,
		short: sameAsFull,
	}, {
		name: "tools", doc: "Apache Kafka's tools against one broker", needs: "kafka",
		full:  `start_broker && compat-tests/conformance/tools/run.sh $broker; stop_broker`,
		short: sameAsFull,
	}, {
		name: "tools-acls", doc: "kafka-acls prints what it prints against Apache Kafka", needs: "kafka",
		full: `start_broker ` + authorizing +
			` && compat-tests/conformance/tools/acls.sh $broker ` +
			`| diff compat-tests/conformance/tools/acls.txt -; stop_broker`,
		short: sameAsFull,
	}, {
		name: "tools-cluster", doc: "Apache Kafka's tools against three brokers", needs: "kafka",
		full:  `compat-tests/conformance/tools/cluster.sh`,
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
		name: "recordings", doc: "The wirediff recordings match a live Apache Kafka", needs: "kafka",
		full:    `recordings`,
		notInCI: validatesTests,
	}, {
		name: "variants", doc: "The recordings with other broker configs match too", needs: "kafka",
		full:    `variants`,
		notInCI: validatesTests,
	}, {
		name: "assignors", doc: "The recorded assignments match Apache Kafka's assignors", needs: "kafka",
		full:    `compat-tests/conformance/assignors/run.sh`,
		notInCI: validatesTests,
	}, {
		name: "cluster-on-kafka", doc: "Follower fetching and cluster startup on Apache Kafka", needs: "kafka",
		full:    `compat_test -tags kafka ./faults/cluster -run 'TestRackAwareFetchOnApacheKafka|TestTimeToFirstRecord'`,
		notInCI: validatesTests,
	}}
}

func clientSuites() []suite {
	const langs = `compat_test -tags langs -parallel 3 ./clients/langs `
	return []suite{{
		name: "langs", doc: "Python, Node.js and Java clients, and Kafka Streams", needs: "langs",
		full:  langs + `-skip TestStreamsProtocol`,
		short: sameAsFull,
	}, {
		name:  "schema-clients",
		doc:   "Confluent's serializers, franz-go and reference implementations of the schema formats",
		needs: "schemas",
		full:  `compat_test -tags schemas ./clients/schemas -avro.pairs 100000`,
		short: `compat_test -tags schemas ./clients/schemas`,
	}, {
		name: "langs-cluster", doc: "langs on three brokers with a coordinator crash", needs: "langs",
		full:    `MINIKAFKA_TEST_NODES=3 ` + langs + `-skip 'TestAdmin|TestStreamsProtocol'`,
		notInCI: variantOfSuite,
	}, {
		name: "langs-on-kafka", doc: "langs on Apache Kafka", needs: "kafka langs",
		full: `fresh_kafka group.min.session.timeout.ms=1000 group.consumer.min.session.timeout.ms=1000 ` +
			`group.consumer.session.timeout.ms=5000 group.consumer.min.heartbeat.interval.ms=100 ` +
			`group.consumer.heartbeat.interval.ms=500 && MINIKAFKA_TEST_BOOTSTRAP=$kafka ` +
			langs + `-skip 'TestStreams|TestClientsFollow|TestAdmin|TestFaultInjectionExamples'`,
		notInCI: validatesTests,
	}, {
		name: "clients-on-kafka", doc: "The Go client tests on Apache Kafka", needs: "kafka",
		full: `fresh_kafka && MINIKAFKA_TEST_PID=$(<"$work/kafka/pid") MINIKAFKA_TEST_BOOTSTRAP=$kafka ` +
			`compat_test -p 1 ./clients/...`,
		notInCI: validatesTests,
	}, {
		name: "kcat", doc: "kcat commands", needs: "kcat",
		full:  `start_broker && compat-tests/clients/kcat/run.sh $broker; stop_broker`,
		short: sameAsFull,
	}, {
		name: "kcat-groups", doc: "Consumer group rebalances with kcat", needs: "kcat",
		full:  `compat_test -tags kcat ./clients/groups -run TestKcat`,
		short: sameAsFull,
	}, {
		name: "kcat-on-kafka", doc: "kcat on Apache Kafka", needs: "kafka kcat",
		full:    `fresh_kafka && compat-tests/clients/kcat/run.sh $kafka`,
		notInCI: validatesTests,
	}, {
		name: "client-suites", doc: "The upstream tests of sarama, librdkafka and others; takes an hour",
		full:    `client_suites`,
		notInCI: largeDownloads,
	}, {
		name: "share-suite", doc: "franz-go's share group tests, a part of client-suites",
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
		chart        = `compat_test -tags helm ./deploy/helm `
		chartMatches = `with_helm go test -count=1 -vet=off ./internal/cli/server ` +
			`-run TestKubernetesManifestsMatchChart -helm`
	)
	return []suite{{
		name: "console", doc: "The console passes its linter and works in a browser", needs: "browser",
		full:  `in_console sh -c 'npm run check && node browser.mjs'`,
		short: sameAsFull,
	}, {
		name: "web-check", doc: "internal/web/dist matches its sources and works", needs: "browser", load: exclusive,
		full:    `check_generated web && SHOTS=${SHOTS:-} && in_console node browser.mjs ${SHOTS:+--screenshots "$SHOTS"}`,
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
		full:  `docker/test.sh`,
		short: sameAsFull,
	}, {
		name:  "helm",
		doc:   "The Helm chart is valid and matches generate k8s; its pods lose nothing in rolling updates",
		needs: "helm promtool root",
		full:  chartMatches + ` && with_test_image with_helm ` + chart + `-exec "$in_network_namespace" -parallel 4`,
		short: chartMatches + ` && with_helm ` + chart + `-run TestChart`,
	}, {
		name: "kubernetes", doc: "A real API server accepts the chart and the generated manifests",
		needs:   "kubernetes helm",
		full:    `with_kubernetes with_helm docker/kubernetes.sh "$MINIKAFKA_TEST_BINARY"`,
		notInCI: largeDownloads,
	}, {
		name: "testcontainers", doc: "The image with Testcontainers and Compose",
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
	}, {
		name: "release-files", doc: "The workflows pass actionlint; only a clean, tagged tree has the release version",
		needs: "actionlint",
		full:  `with_actionlint actionlint .github/workflows/*.yml && packaging/version_test.sh`,
		short: sameAsFull,
	}}
}
