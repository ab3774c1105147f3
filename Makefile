# What CI runs is a target that anyone can run. `make test` needs Go and nothing else.
GO      ?= go
BIN     := bin/minikafka
VERSION := $(shell git describe --always --dirty 2>/dev/null || echo dev)
FUZZTIME ?= 20s
# The linter is built from its module, so that everybody runs the same one.
LINTER  := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GOLANGCI ?= $(GO) run $(LINTER)
NFPM    ?= $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
BENCH   ?= .
COUNT   ?= 6
export CGO_ENABLED ?= 0

.PHONY: all client-suites build run test race lint fuzz gen gen-check microbench bench bench-full bench-cluster failover bench-compare profile pgo compat powerloss restart fresh txncheck txnkill startup bench-groups load-groups mutate exercise sim image restart-beside tools-beside

all: build lint test

# Packages that no record passes through in a broker. They are built without inlining: 0.4 MB less.
COLD := minikafka/cli/... minikafka/cli/kafkatools/... minikafka/web/... net/http/... google.golang.org/protobuf/... \
  github.com/twmb/franz-go/pkg/kadm github.com/spf13/... github.com/xdg-go/... github.com/go-jose/...

# HTTP/2 is only there over TLS, which our HTTP port does not have: half a megabyte less.
build:
	$(GO) build -trimpath -tags nethttpomithttp2 $(COLD:%=-gcflags=%=-l) -pgo=bench/minikafka.pgo -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN) ./cmd/minikafka

# A broker on 127.0.0.1:9092 with its data in ./minikafka-data.
run: build
	./$(BIN)

# Packages without goroutines of their own, or whose tests count what a request costs: the race detector finds nothing
# there and takes five times as long. `make race` looks at them, too.
SINGLE := brokertest config groupcoord devtools/archtest devtools/exercise devtools/gen devtools/mutate devtools/sim devtools/sim/run metadata protocol

# Tests whose names begin with one of these crash at every write, try every order, or take a great deal of something: with the race detector they
# took a third of all time. Some have goroutines; so only `make race` sees races that no other test meets. Their packages are found by these names.
EXHAUSTIVE := TestACrash TestADeletedLogIsNotMissed TestALargeRecordTakes TestALookupByTimeHolds TestANewTopicSurvives TestAScrapeOfMany \
  TestBatchesAreDecompressed TestBrokerWithMorePartitions TestCompactionKeeps TestCrash TestEveryAnsweredChange TestFollowersOfManyPartitions \
  TestFormationMakes TestGuestsAndVotersTake TestISRKeepsItsInvariants TestLookupsByTime TestNoCrashInTheMiddle TestNoOrderOfLogDirs \
  TestNoRequestBreaks TestThousandsOfTopics TestVotersChangeWhile
exhaustive = $(shell echo $(EXHAUSTIVE) | tr ' ' '|')
concurrent = $(filter-out $(SINGLE:%=./%),$(patsubst minikafka/%,./%,$(shell $(GO) list ./...)))

# Vet, the unit tests, and the Go part of the compatibility tests. With a C compiler: with -race where there are goroutines.
# -count=1: the test cache does not see that the binary is another one.
test: race-flag := $(shell command -v cc >/dev/null 2>&1 && echo -race)
test: build
	$(GO) vet ./...
	$(GO) test -timeout 12m $(SINGLE:%=./%)
	CGO_ENABLED=$(if $(race-flag),1,0) $(GO) test $(race-flag) -timeout 12m -skip '^($(exhaustive))' $(concurrent)
	$(GO) test -timeout 12m -run '^($(exhaustive))' $$(grep -lE '^func ($(exhaustive))' $(wildcard $(concurrent:%=%/*_test.go)) | xargs -n1 dirname | sort -u)
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -timeout 12m ./...
	cd bench && $(GO) test ./...
	cd examples && $(GO) vet ./... && $(GO) test ./...

race:
	CGO_ENABLED=1 $(GO) test -race -timeout 15m ./...

lint:
	$(GOLANGCI) run --build-tags prometheus ./...
	cd compat-tests && $(GOLANGCI) run --build-tags ecosystem,kafka,kcat,langs,powerloss ./...
	cd bench && $(GOLANGCI) run ./...
	cd examples && $(GOLANGCI) run --config ../compat-tests/.golangci.yml ./...
	set -e; for os in darwin freebsd windows; do GOOS=$$os $(GO) vet ./...; done

# For CI: lint with the processors that others leave idle. What needs the network comes first, as a starved download times out.
.PHONY: lint-idle
lint-idle:
	GOBIN=$(CURDIR)/bin $(GO) install $(LINTER)
	GOOS=windows $(GO) list -deps -test ./... >/dev/null
	set -e; for dir in . compat-tests bench examples; do \
	  $(GO) list -C $$dir -deps -test -tags prometheus,ecosystem,kafka,kcat,langs,powerloss ./... >/dev/null; done
	chrt --idle 0 $(MAKE) lint GOLANGCI=$(CURDIR)/bin/golangci-lint

# Every fuzz target of the module for FUZZTIME each.
# Go would shorten each interesting input for up to a minute, and try no others meanwhile: ten tries are enough.
fuzz:
	@set -e; for dir in $$(grep -rl --include='*_test.go' '^func Fuzz' . --exclude-dir=compat-tests | xargs -n1 dirname | sort -u); do \
	  for f in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | sed 's/func //'); do \
	    echo "$$dir $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x $$dir; done; done

.PHONY: web web-check

# The console's built files, web/dist, from web/ui. Needs Node.js 20 and npm; who does not change the console needs neither.
# web/built.sha256 says from which sources they are: `make test` compares it with what is there.
web:
	cd web/ui && npm ci --no-audit --no-fund && npm run build
	cd web && find dist ui -type f ! -path 'ui/node_modules/*' ! -name '*.mjs' | LC_ALL=C sort | xargs sha256sum >built.sha256

# They are what the sources make, and each page works in a real browser (Debian's chromium). SHOTS: a directory for screenshots.
web-check: build web
	git diff --exit-code web/dist web/built.sha256
	cd web/ui && node browser.mjs $(SHOTS)

# Files derived from tables: go:generate lines first, then the documents that tests compare.
gen:
	$(GO) generate ./...
	$(GO) test -count=1 -run 'TestDocsAreCurrent|TestPlansAreCurrent' ./handlers ./config ./broker ./cli ./cmd/minikafka -update

gen-check: gen
	git diff --exit-code

# Writes the man pages and shell completions below DIR, laid out as below /usr/share: make man DIR=pkg/usr/share
.PHONY: man
man:
	SOURCE_DATE_EPOCH=$${SOURCE_DATE_EPOCH:-$$(git log -1 --format=%ct)} $(GO) test -count=1 -run TestManPages \
	  -ldflags '-X minikafka/cmd/minikafka.version=$(VERSION)' ./cmd/minikafka -share '$(abspath $(or $(DIR),bin/share))'

# Plants the bugs of devtools/mutate one by one: each must make its test fail. ARGS: a part of a file's or test's name.
mutate:
	$(GO) run ./devtools/mutate $(ARGS)

# What the costliest requests take of a broker, and that no other client waits more than 250 ms beside them. Wants an idle machine.
.PHONY: limits
limits:
	$(GO) test -count=1 -v ./brokertest -run 'TestNoArray|TestFewBytes|TestMany|TestALookup|HangUp|HoldUpNobody' -wait-bound 250ms -pattern-topics 35000

# The alert rules with recorded series, and fired by faults of real brokers: half a minute. Needs Debian's package prometheus.
.PHONY: alerts
alerts:
	promtool test rules docs/alerts_test.yml
	$(GO) test -count=1 -tags prometheus -run TestEachAlertFires ./broker

# Which panels of published dashboards for Apache Kafka fill, over three brokers and a Prometheus. FILES: the dashboards, as Grafana exports them.
.PHONY: dashboards
dashboards:
	$(GO) test -count=1 -v -tags prometheus -run TestDashboardsFill ./broker -dashboards '$(abspath $(FILES))'

# A rule to write: N=range, for example (docs/learn/en/README.md).
exercise:
	@$(GO) run ./devtools/exercise $(N)

# A cluster simulated from seeds (docs/internals/simulation.md): 20 virtual hours, then planted bugs that such hours must find.
# HOURS=n: so many, without bugs. SEED=s: the story of that seed, or HOURS from it on. BUG=word: the bugs with that in their name.
sim:
	$(GO) run ./devtools/sim/run -seed $(or $(SEED),1) \
	  $(if $(HOURS)$(SEED)$(BUG),-hours $(or $(HOURS),0) $(if $(BUG),-planted '$(BUG)'),-hours 20 -planted all)

# Micro benchmarks in benchstat's format.
microbench:
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) ./...

# This broker beside Apache Kafka in a network namespace: 20 to 25 minutes on a quiet machine of two processors.
# As root, or where users may make namespaces. Needs Java and Maven. ARGS: see bench/README.md.
bench: build
	cd bench && $(GO) build -o ../bin/bench . && ../bin/bench $(ARGS)

# Three nodes of this broker beside three of Apache Kafka: what replication costs, and an idle cluster. About ten minutes.
bench-cluster: build
	cd bench && $(GO) build -o ../bin/bench . && ../bin/bench -cluster -heat 90s $(ARGS)

.PHONY: elections faults faults-beside

# FAULTS times one of three brokers is killed, paused or restarted under load (SEED of an old run): no acknowledged record may be missing.
faults: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -timeout 4h ./cluster \
	  -run TestNoAcknowledgedRecord -faults $(or $(FAULTS),200) -seed $(or $(SEED),0) $(ARGS)

# What a producer notices of such faults, beside three brokers of Apache Kafka. Wants an idle machine.
faults-beside: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka -timeout 1h ./cluster \
	  -run TestPausesBesideApacheKafka -faults $(or $(FAULTS),30) -kafka-faults $(or $(KAFKA_FAULTS),9) -seed $(or $(SEED),0) -pause 15s $(ARGS)

# The active one of three controllers is killed FAULTS times: how long until metadata changes again, and what clients notice.
# First in the brokers' processes, then apart from them.
elections: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -timeout 1h ./cluster \
	  -run 'TestMetadataIsOne|TestClientsNoticeNothing' -faults $(or $(FAULTS),100) -kills $(or $(FAULTS),100) -only 'kill -9' -active $(ARGS)

# Three nodes of Apache Kafka become ours and Apache Kafka's again, under transactions and groups (docs/operations/migration.md). Some minutes; needs Java.
.PHONY: migration
migration: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka -timeout 60m ./mixed -run TestClusterMoves -migration $(ARGS)

# Three nodes grow through SIZES partitions, then Apache Kafka's through KAFKA_SIZES (either may be empty): a table of memory, start,
# fail-over and the time for a topic. Wants an idle machine; Apache Kafka needs more open files (ulimit -Hn) than it has partitions.
.PHONY: scale
SIZES       ?= 1000,10000,30000,100000
KAFKA_SIZES ?= 1000,10000
scale: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) KAFKA_HEAP=$(or $(KAFKA_HEAP),4g) KAFKA_TIER=4 $(GO) test -count=1 -v -tags kafka \
	  -timeout 4h ./cluster -run TestMetadataAtSize -sizes '$(SIZES)' -kafka-sizes '$(KAFKA_SIZES)' $(ARGS)

# Partitions led by a broker that is killed: how long until they have new leaders, with 1,000 and with 10,000.
failover: build
	cd compat-tests && for n in 1000 10000; do MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v ./cluster \
	  -run TestPartitionsOfAKilledBroker -led $$n -failover-bound $$((n / 1000))s || exit 1; done

# The same with growth curves and more clients: hours.
bench-full: build
	cd bench && $(GO) build -o ../bin/bench . && ../bin/bench -full $(ARGS)

# CPU, heap, mutex and block profiles of the broker under the load of each cell, into bench/profiles.
profile: build
	cd bench && $(GO) build -o ../bin/bench . && ../bin/bench -profile profiles $(ARGS)

# The profile that guides the compiler (bench/minikafka.pgo), taken anew under the load of raw and real clients.
pgo: build
	cd bench && $(GO) build -o ../bin/bench . && rm -rf profiles && \
	  ../bin/bench -profile profiles -cells '^raw|^franz|^librdkafka|one-record|^Metadata|^end to end' && \
	  $(GO) tool pprof -proto profiles/*.cpu.prof >minikafka.pgo.new && mv minikafka.pgo.new minikafka.pgo

# The micro benchmarks of the hot paths, of REF and of this tree in turn, through benchstat.
bench-compare:
	bench/compare '$(REF)' '$(BENCH)' '$(COUNT)'

# Real clients and Apache Kafka's own tools against this broker, and beside them the simulated cluster: needs kcat, podman and Java.
compat: build
	./compat-tests/run
	docker/test.sh

# Our tools and Apache Kafka's own: the same command lines to the same broker, ours and Kafka's. STORIES: a part of them. Needs Java.
tools-beside: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka ./tools -stories '$(or $(STORIES),*)'

# The test suites of sarama and librdkafka against clusters of five and three brokers, and those that log in: an hour.
client-suites: build
	failed=0; for suite in sarama races librdkafka logins; do compat-tests/suites/run $$suite || failed=1; done; exit $$failed

# Power failures, full disks, failing syncs and directories: on loop-mounted ext4, as root. CYCLES is how many.
powerloss: build
	MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) CYCLES=$(or $(CYCLES),50) ./compat-tests/killtest/powerloss

# Three machines that lose their power, network, disk and processes for MINUTES, under clients whose every record is accounted for
# (docs/internals/simulation.md). As root. ARGS: -seed, -only 'disk', -kafka for three nodes of Apache Kafka. BUG: one of devtools/sim/run/planted.go.
.PHONY: chaos
chaos: build
	$(if $(BUG),$(GO) run ./devtools/sim/run -broker $(BIN)-planted)
	$(if $(BUG),SIM_PLANTED='$(BUG)') MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN)$(if $(BUG),-planted) compat-tests/chaos/run -duration $(or $(MINUTES),10)m $(ARGS)

# Transactions through a proxy that holds, repeats and cuts off requests, with kills: DURATION of it, SEED of an old run.
txncheck: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -timeout 4h -run TestTransactionsHold ./txncheck -duration $(or $(DURATION),30m) -seed $(or $(SEED),0)

# Transactions under KILLS kills of the broker.
txnkill: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -timeout 4h -run TestTransactionsAreWholeUnderKill ./killtest -txnkills $(or $(KILLS),1000) -seed $(or $(SEED),0)

# Time from exec to the first Fetch with 6,000 partitions and 2 million records, after kill -9 and clean stops.
restart: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -timeout 10m ./restart -small 1000 -large 5000 -records 2000000 -by-clock -clean-bound 300ms -kill-bound 1s

# The same beside Apache Kafka, in turn on the same directory: 10 GiB in 100 partitions, then 6,000 partitions. Needs 25 GB of disk.
restart-beside: build
	cd compat-tests && for form in '-restart-partitions 100 -restart-mib 10240 -restart-record 10000' \
	  '-restart-partitions 1000,5000 -restart-mib 200 -restart-record 100'; do \
	  MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka -timeout 50m ./interop -run TestRestartBesideKafka \
	    -restart-repeats $(or $(REPEATS),3) $$form || exit 1; done

# What the first user of a broker waits for: the first group's first record, and a topic of 1,000 partitions.
fresh: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v ./fresh -brokers 20 -bound 50ms -partitions 1000 -create-bound 100ms

# Consumer groups beside Apache Kafka in one run: time until stable, first record, commits; CPU. Wants an idle machine.
bench-groups: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka -timeout 15m -run TestGroupsBesideKafka ./benchgroups

# 1,000 groups and 10,000 members on one broker: CPU and memory. ARGS are flags: "-sharing 2" where ulimit -n is low.
load-groups: build
	cd compat-tests && MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -tags kafka -timeout 15m -run TestThousands ./benchgroups $(ARGS)

# Time from exec to the first answered Metadata, and resident memory when idle.
startup: build
	MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) $(GO) test -count=1 -v -run TestStartsFast ./cmd/minikafka

# The kafka modules of Testcontainers for five languages, and docker-compose, use the image. ARGS: which (go node python java rust compose generated).
.PHONY: testcontainers
testcontainers:
	compat-tests/testcontainers/run $(ARGS)

# Products that work with Kafka (docs/guides/integrations.md), unchanged, on this broker, which is killed while they work. ARGS: which of them.
.PHONY: ecosystem
ecosystem: build
	MINIKAFKA_TEST_BINARY=$(CURDIR)/$(BIN) compat-tests/ecosystem/run $(ARGS)

# ARCH=arm64: for the other processor.
image:
	docker/build.sh $(ARCH)

# From `podman run` to the first record, memory then, and `podman stop`, beside Apache Kafka from its jars. RUNS: 5. Needs Java and Maven.
.PHONY: image-start
image-start:
	docker/start.sh

# What people download, into bin/dist (docs/getting-started/install.md): archives, .deb, .rpm. Ten minutes, or TARGETS="linux/amd64 windows/arm64".
.PHONY: dist dist-test
dist:
	@NFPM='$(NFPM)' packaging/build.sh '$(VERSION)' $(TARGETS)

# Installs and starts it where that can be, in containers. ARGS: a part (deb rpm by_hand arm64 windows formats).
dist-test:
	@NFPM='$(NFPM)' packaging/test.sh $(ARGS)
