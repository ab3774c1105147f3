# Run `make help` for the list of targets. `make run` and `make test` need only Go.
GO       ?= go
BIN      := bin/minikafka
VERSION   = $(shell sh packaging/version.sh)
PGO      ?= bench/minikafka.pgo
# The public URL of the repository. The project has none yet; see docs/releasing.md.
export PROJECT_URL ?=
FUZZTIME ?= 20s
# The packages whose unit tests test, test-full and race run, and the packages of compat-tests that
# test-full runs. Only the command line may set them.
PACKAGES := ./...
COMPAT_PACKAGES := ./...
# Some systems export NAME as the host name; only the command line may set it.
NAME     :=
# The linter is built from its module so that every checkout uses the same version.
LINTER   := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GOLANGCI ?= $(GO) run $(LINTER)
GOVULNCHECK ?= golang.org/x/vuln/cmd/govulncheck@v1.11.0
export CGO_ENABLED ?= 0

# Nothing reads Go's VCS stamp, and recording it fails in a checkout that belongs to another user.
RELEASE_GOFLAGS := $(strip -buildvcs=false $(shell $(GO) env GOFLAGS 2>/dev/null))
# `make run` and all tests use one set of flags, so that they share their compiled packages. The flags
# shorten compilation: the compiler collects garbage less often, writes no debug information, uses one
# thread per package, and inlines only on the produce and fetch paths. See docs/adr/0048-development-builds.md.
DEV_GCFLAGS := -dwarf=false -c=1
INLINED := std github.com/twmb/franz-go/pkg/kmsg/... github.com/klauspost/compress/... github.com/pierrec/lz4/... \
  $(foreach dir,protocol handlers replication logstore broker/internal/network config internal/lib internal/spec \
  internal/server/metadata,minikafka/$(dir)/...)
export GOFLAGS := '-toolexec=env GOGC=off GOMEMLIMIT=768MiB' '-gcflags=all=$(DEV_GCFLAGS) -l' \
  $(foreach pattern,$(INLINED),'-gcflags=$(pattern)=$(DEV_GCFLAGS)') $(RELEASE_GOFLAGS)
build bench image dist compat chaos release-check endurance: GOFLAGS := $(RELEASE_GOFLAGS)
LDFLAGS = -ldflags '-s -w -X main.version=$(VERSION)'

# Cluster tests mostly wait, so more of them run at once than a small machine has CPUs.
TEST     := $(GO) test -p 4 -parallel 4 -timeout 20m
WITH_BIN  = MINIKAFKA_TEST_BINARY=$(abspath $(BIN))
# Every build tag in compat-tests, so that the linter sees all files.
TEST_TAGS = $(shell grep -rh --include='*.go' --exclude-dir=.cache '^//go:build ' compat-tests | \
  cut -d ' ' -f 2 | sort -u | paste -sd , -)
# The suites are listed in devtools/testsuites/table.go. Unlike go run, exec lets SIGTERM reach the runner.
RUN_SUITES = $(GO) build -o bin/testsuites ./devtools/testsuites && exec bin/testsuites $(if $(SHORT),-short)

.PHONY: help goflags all build build-dev run test test-full race lint fuzz gen chart web sim mutate course
.PHONY: compat chaos release-check endurance bench image package dist dist-verify vulncheck publish
.PHONY: site site-preview

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' Makefile

goflags: ## Print the GOFLAGS with which a go command shares compiled packages with make test
	@echo "$$GOFLAGS"

all: build lint test ## Build, lint and run the quick tests

build: ## Build the release binary, bin/minikafka
	$(GO) build -trimpath -pgo=$(PGO) $(LDFLAGS) -o $(BIN) ./cmd/minikafka

build-dev: ## Build bin/minikafka quickly, without PGO
	$(GO) build -v $(LDFLAGS) -o $(BIN) ./cmd/minikafka

run: build-dev ## Build bin/minikafka without PGO and start it on localhost:9092, with its data in ./minikafka-data
	$(BIN)

# go test reports packages in the order of its arguments, so those that compile quickly come first.
# The quick tests have small heaps, which the default GOGC would collect very often.
# compat-tests need -count=1 because Go's test cache does not track the binary.
test: BIN := bin/minikafka-test
test: PACKAGES := ./internal/spec/... ./internal/lib/... ./...
test: build-dev ## Run the quick unit tests, then a real client against the binary [PACKAGES=]
	GOGC=400 $(TEST) -short -vet=off $(PACKAGES)
	cd compat-tests && $(WITH_BIN) $(TEST) -vet=off -count=1 ./clients/franzgo

# The test targets leave go vet to the linter.
test-full: build ## Run every test that needs only Go, against the release binary [PACKAGES= COMPAT_PACKAGES=]
	MINIKAFKA_TEST_LEVEL=release $(TEST) -p 2 -vet=off $(PACKAGES)
	cd compat-tests && $(WITH_BIN) $(GO) test -vet=off -count=1 -timeout 20m $(COMPAT_PACKAGES)
	cd bench && $(GO) test -vet=off ./...
	cd examples && $(GO) test -vet=off ./...

race: ## Run the unit tests with the race detector; needs a C compiler [ALL=1 SHORT=1 PACKAGES=]
	CGO_ENABLED=1 $(TEST) -p 2 -vet=off -race $(if $(ALL),-timeout 90m) $(if $(SHORT),-short) $(PACKAGES)

lint: export GOGC ?= 400
lint: export GOMEMLIMIT ?= 4GiB
lint: ## Run golangci-lint, which includes go vet
	$(GOLANGCI) run --build-tags prometheus,course,kafka ./...
	cd compat-tests && $(GOLANGCI) run --build-tags $(TEST_TAGS) ./...
	cd bench && $(GOLANGCI) run ./...
	cd examples && $(GOLANGCI) run --config ../compat-tests/.golangci.yml ./...
	cd course && $(GOLANGCI) run --config ../compat-tests/.golangci.yml ./...

# By default Go stops fuzzing for up to a minute to minimize each interesting input.
fuzz: ## Run every fuzz target [FUZZTIME=20s]
	@set -e; for dir in $$(grep -rl --include='*_test.go' '^func Fuzz' . --exclude-dir=compat-tests | \
	  xargs -n1 dirname | sort -u); do \
	  for f in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | sed 's/func //'); do \
	    echo "$$dir $$f"; \
	      $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x $$dir; done; done

gen: ## Regenerate code, reference pages and golden files
	$(GO) generate ./...

# Like internal/web/dist, the manifests are checked in, and a test detects that they are stale.
chart: ## Render the manifests of `minikafka generate k8s` from the Helm chart; needs helm
	$(GO) test -count=1 -run TestKubernetesManifestsMatchChart ./internal/cli/server -helm -update

# internal/web/dist is checked in, so only changes to the console need Node.js. A test uses
# internal/web/built.sha256 to detect a stale build.
web: ## Rebuild the console, internal/web/dist, from internal/web/ui; needs Node.js 20
	cd internal/web/ui && npm ci --no-audit --no-fund && npm run check && npm run build
	cd internal/web && find dist ui -type f ! -path 'ui/node_modules/*' ! -name '*.mjs' ! -name api_gen.ts | \
	  LC_ALL=C sort | xargs sha256sum >built.sha256

SITE_TOOLS := bin/site-venv/installed devtools/site/node_modules/installed
site: $(SITE_TOOLS) ## Build the documentation site into bin/site; needs Python 3.11 and Node.js 20
	bin/site-venv/bin/python -B devtools/site/build.py

site-preview: site ## Build the documentation site and serve it on http://localhost:8000
	bin/site-venv/bin/python -m http.server --bind 127.0.0.1 --directory bin/site 8000

bin/site-venv/installed: devtools/site/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps -r $<
	touch $@

devtools/site/node_modules/installed: devtools/site/package.json devtools/site/package-lock.json
	cd devtools/site && npm ci --ignore-scripts --no-audit --no-fund
	touch $@

# Without arguments: 20 virtual hours, then every mutant. See docs/internals/simulation.md.
sim: ## Run the deterministic cluster simulation [SEED=n HOURS=n MUTANT=regexp]
	$(GO) run ./devtools/sim/run -seed $(or $(SEED),1) \
	  $(if $(HOURS)$(SEED)$(MUTANT),-hours $(or $(HOURS),0) $(if $(MUTANT),-mutants '$(MUTANT)'),-hours 20 -mutants all)

mutate: ## Check that the unit tests detect every mutant [ARGS=package or test]
	$(GO) run ./devtools/mutate $(ARGS)

course: ## Add a stage of the course to your own directory [STAGE=1..10 DIR=../my-kafka COMMENTS=en|zh]
	@$(GO) run ./devtools/course "$$STAGE" "$$DIR" "$$COMMENTS"

compat: ## Test with third-party clients and Apache Kafka; needs Java and podman [NAME=list SHORT=1]
	@$(RUN_SUITES) compat $(NAME)

chaos: ## Inject faults into real broker processes; needs root [NAME=list SHORT=1]
	@$(RUN_SUITES) chaos $(or $(NAME),chaos)

release-check: ## Run the suites that a release must pass; resumes after an interruption [NAME=list JOBS=3]
	@$(RUN_SUITES) -jobs $(or $(JOBS),3) $@ $(NAME)

# Full matrices and Apache Kafka's tests overload a small machine if another suite runs with them.
endurance: ## Run the soaks, full matrices and long fault runs; takes many hours and resumes [NAME=list JOBS=1]
	@$(RUN_SUITES) -jobs $(or $(JOBS),1) $@ $(NAME)

bench: build ## Run a benchmark, by default against Apache Kafka; needs Java [NAME=list]
	$(WITH_BIN) bench/run $(or $(NAME),single-node) $(ARGS)

image: ## Build the container image with podman [ARCH=arm64]
	docker/build.sh $(ARCH)

package: ## Build the test fixture of one language for this host into bin/packages [NAME=python|node|java BINARY=]
	@packaging/package.sh $(NAME)

dist: ## Build all release artifacts into bin/dist; see docs/releasing.md [TARGETS=linux/amd64 TAG=v1.2.3]
	@packaging/build.sh $(TARGETS)

dist-verify: ## Check the versions, licenses, SBOMs and checksums in bin/dist
	@packaging/verify.sh

vulncheck: ## Check the binary's Go code for known vulnerabilities; needs vuln.go.dev
	$(GO) run $(GOVULNCHECK) ./cmd/minikafka

publish: ## Upload bin/dist as a draft release of PROJECT_URL; needs the GitHub CLI [DRY_RUN=1]
	@packaging/publish.sh
