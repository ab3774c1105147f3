# Run `make help` for the list of targets. `make run` and `make test` need only Go.
GO       ?= go
EXE      := $(shell $(GO) env GOEXE 2>/dev/null)
BIN      := bin/minikafka$(EXE)
VERSION   = $(shell sh packaging/version.sh)
PGO      ?= bench/minikafka.pgo
MODULE   := $(shell sed -n 's/^module //p' go.mod)
# The public URL of the repository, which `make adopt` sets. See docs/releasing.md.
export PROJECT_URL ?=
FUZZTIME ?= 20s
# The packages that test and race run. Only the command line may set them.
PACKAGES := ./...
# Flags for go test, or for a benchmark.
ARGS     ?=
# quick, ci, release or endurance. Only the command line and MINIKAFKA_TEST_LEVEL may set it.
LEVEL    := $(MINIKAFKA_TEST_LEVEL)
# Some systems export NAME as the host name; only the command line may set it.
NAME     :=
# The linter is built from its module so that every checkout uses the same version.
LINTER   := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
GOLANGCI ?= $(GO) run $(LINTER)
GOVULNCHECK ?= golang.org/x/vuln/cmd/govulncheck@v1.11.0
export CGO_ENABLED ?= 0

# Nothing reads Go's VCS stamp, and recording it fails in a checkout that belongs to another user.
RELEASE_GOFLAGS := $(strip -buildvcs=false $(shell $(GO) env GOFLAGS 2>/dev/null))
# `make run` and all tests use the same compiler flags, so that they share compiled packages. The flags
# shorten compilation: the compiler collects garbage less often, writes no debug information, uses one
# thread per package, and inlines only on the produce and fetch paths. See docs/design/packaging.md.
DEV_GCFLAGS := -dwarf=false -c=1
INLINED := std github.com/twmb/franz-go/pkg/kmsg/... github.com/klauspost/compress/... github.com/pierrec/lz4/... \
  $(foreach dir,protocol handlers replication logstore broker/internal/network config internal/lib internal/spec \
  internal/server/metadata,$(MODULE)/$(dir)/...)
# Windows has no native env, and that of Git Bash may rewrite the arguments that it passes on.
TOOLEXEC := $(if $(filter Windows_NT,$(OS)),,'-toolexec=env GOGC=off GOMEMLIMIT=768MiB')
DEV_GOFLAGS := $(TOOLEXEC) '-gcflags=all=$(DEV_GCFLAGS) -l' \
  $(foreach pattern,$(INLINED),'-gcflags=$(pattern)=$(DEV_GCFLAGS)') $(RELEASE_GOFLAGS)
# Only tests run the assertions of internal/lib/invariant.
export GOFLAGS := $(DEV_GOFLAGS) -tags=invariants
run package: GOFLAGS := $(DEV_GOFLAGS)
build bench image dist compat release-check endurance: GOFLAGS := $(RELEASE_GOFLAGS)
LDFLAGS = -ldflags '-s -w -X main.version=$(VERSION)'

# Cluster tests mostly wait, so more of them run at once than a small machine has CPUs.
TEST_LEVEL = $(or $(LEVEL),quick)
TEST      = MINIKAFKA_TEST_LEVEL=$(TEST_LEVEL) $(TEST_AT_$(TEST_LEVEL)) -parallel 4 -vet=off $(ARGS)
TEST_AT_quick     = $(GO) test -p 4 -timeout 20m
TEST_AT_ci        = $(GO) test -p 3 -timeout 40m
TEST_AT_release   = $(GO) test -p 2 -timeout 0
# A full matrix overloads a small machine if another package runs with it.
TEST_AT_endurance = $(GO) test -p 1 -timeout 0
WITH_BIN  = MINIKAFKA_TEST_BINARY="$(abspath $(BIN))"
# The suites are listed in devtools/testsuites/table.go. Unlike go run, exec lets SIGTERM reach the runner.
RUN_SUITES = $(GO) build -o bin/testsuites ./devtools/testsuites && exec bin/testsuites

.PHONY: help goflags all build build-dev run test test-fixtures race lint lint-go fuzz gen chart web sim course
.PHONY: compat release-check endurance bench image package dist dist-verify vulncheck publish
.PHONY: site site-preview adopt kafka-release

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
# The test targets leave go vet to the linter.
test: BIN := bin/minikafka-test$(EXE)
test: PACKAGES := ./internal/spec/... ./internal/lib/... ./...
test: build-dev ## Run the unit tests, then a real client against the binary [LEVEL=quick PACKAGES= ARGS=-v]
	$(if $(filter quick,$(TEST_LEVEL)),GOGC=400) $(TEST) $(PACKAGES)
	cd compat-tests && $(WITH_BIN) $(TEST) -count=1 ./clients/franzgo

test-fixtures: BIN := bin/minikafka-test$(EXE)
test-fixtures: build-dev ## Test the Python, Node.js and Java fixtures on any system [NAME=python|node|java]
	$(WITH_BIN) compat-tests/clients/fixtures/portable $(NAME)

race: ## Run the unit tests with the race detector; needs a C compiler [LEVEL=quick PACKAGES= ARGS=-v]
	CGO_ENABLED=1 $(TEST) -p 2 -race $(PACKAGES)

# The linter shares no results between modules. In one workspace, it analyzes their dependencies only once.
OTHER_MODULES  := compat-tests bench examples course
LINT_WORKSPACE := GOWORK="$(abspath bin/lint.work)"
lint lint-go: export GOGC ?= 400
lint lint-go: export GOMEMLIMIT ?= 4GiB
lint: $(if $(NAME),bin/lint.work,lint-go) ## Lint every language; installs the linters [NAME=a check of devtools/lint/run]
	GOLANGCI="$(GOLANGCI)" OTHER_MODULES="$(OTHER_MODULES)" devtools/lint/run $(NAME)

lint-go: bin/lint.work ## Run only golangci-lint, which includes go vet; needs only Go
	$(GOLANGCI) run ./...
	$(LINT_WORKSPACE) $(GOLANGCI) run --config compat-tests/.golangci.yml $(OTHER_MODULES:%=./%/...)

.PHONY: bin/lint.work
bin/lint.work:
	@mkdir -p bin && rm -f $@*
	$(LINT_WORKSPACE) $(GO) work init $(OTHER_MODULES)

# By default Go stops fuzzing for up to a minute to minimize each interesting input.
fuzz: ## Run every fuzz target [FUZZTIME=20s]
	@set -e; for dir in $$(grep -rl --include='*_test.go' '^func Fuzz' . --exclude-dir=compat-tests | \
	  xargs -n1 dirname | sort -u); do \
	  for f in $$(grep -ho '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | sed 's/func //'); do \
	    echo "$$dir $$f"; \
	      $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x $$dir; done; done

gen: ## Regenerate code, reference pages and golden files
	$(GO) generate ./...

kafka-release: ## List what a Kafka release changes, and update the inputs of gen; needs a JDK [TO=x.y.z FROM= DRY_RUN=1]
	@$(GO) run ./devtools/kafkarelease -from "$$FROM" -to "$$TO" $(if $(DRY_RUN),-dry-run)

# Like console/dist, the manifests are checked in, and a test detects that they are stale.
chart: ## Render the manifests of `minikafka generate k8s` from the Helm chart; installs helm
	$(GO) test -count=1 -run TestHelmRendersKubernetesManifests ./cli/server -update

# console/dist is checked in, so only changes to the console need Node.js. A test uses
# console/built.sha256 to detect a stale build.
web: console/ui/node_modules/installed ## Rebuild the console, console/dist, from console/ui; needs Node.js 26
	cd console/ui && npm run check && npm run build
	cd console && find dist ui -type f ! -path 'ui/node_modules/*' ! -name '*.mjs' ! -name api_gen.ts | \
	  LC_ALL=C sort | xargs sha256sum >built.sha256

SITE_TOOLS := bin/site-venv/installed devtools/site/node_modules/installed
site: $(SITE_TOOLS) ## Build the documentation site into bin/site; needs Python 3.14 and Node.js 26
	bin/site-venv/bin/python -B devtools/site/build.py

site-preview: site ## Build the documentation site and serve it on http://localhost:8000
	bin/site-venv/bin/python -m http.server --bind 127.0.0.1 --directory bin/site 8000

bin/site-venv/installed: devtools/site/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps -r $<
	touch $@

%/node_modules/installed: %/package.json %/package-lock.json
	cd $* && npm ci --ignore-scripts --no-audit --no-fund
	touch $@

# Without arguments: 20 virtual hours, then every mutant. See docs/internals/testing.md.
sim: ## Run the deterministic cluster simulation [SEED=n HOURS=n MUTANT=regexp]
	$(GO) run ./devtools/sim/run -seed $(or $(SEED),1) \
	  $(if $(HOURS)$(SEED)$(MUTANT),-hours $(or $(HOURS),0) $(if $(MUTANT),-mutants '$(MUTANT)'),-hours 20 -mutants all)

course: ## Add a stage of the course to your own directory [STAGE=1..10 DIR=../my-kafka COMMENTS=en|zh]
	@$(GO) run ./devtools/course "$$STAGE" "$$DIR" "$$COMMENTS"

compat: ## Run single suites of the release check; needs root [NAME=list ARGS= LEVEL=release]
	@$(RUN_SUITES) $(or $(LEVEL),release) $(or $(NAME),list)

release-check: ## Run what .ci/run omits, on the release binary; resumes after an interruption [NAME=list JOBS=3]
	@$(RUN_SUITES) -resume -jobs $(or $(JOBS),3) release $(NAME)

# Full matrices and Apache Kafka's tests overload a small machine if another suite runs with them.
endurance: ## Run the large sizes, mutants and emulators; takes a day and resumes [NAME=list JOBS=1]
	@$(RUN_SUITES) -resume -jobs $(or $(JOBS),1) endurance $(NAME)

bench: build ## Run a benchmark, by default against Apache Kafka; needs Java [NAME=list]
	$(WITH_BIN) bench/run $(or $(NAME),rows) $(ARGS)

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

adopt: ## Create a clone whose module path, image and links use a public URL [PROJECT_URL= DIR=../copy IMAGE=]
	@$(GO) run ./devtools/adopt "$$PROJECT_URL" "$$DIR" "$$IMAGE"

publish: ## Upload bin/dist as a draft release of PROJECT_URL; needs the GitHub CLI [DRY_RUN=1]
	@packaging/publish.sh
