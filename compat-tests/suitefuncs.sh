# shellcheck shell=bash
# Functions for the commands of the suite table, devtools/testsuites/table.go. Each command runs in
# its own shell, which has sourced this file and whose working directory is the repository root.
set -uo pipefail
export MINIKAFKA_TEST_BINARY=${MINIKAFKA_TEST_BINARY:-$PWD/bin/minikafka}
export CGO_ENABLED=0
export LC_ALL=C.UTF-8 # Java defaults to ASCII without a locale

# The go commands of the suites share compiled packages with `make test`. Scripts that build a release
# do not inherit these flags, because the function is not exported.
development_goflags=$(make -s --no-print-directory goflags)
go() { GOFLAGS=$development_goflags command go "$@"; }

# Suites that run concurrently have different slots.
kafka_port=$((21092 + 100 * ${SUITE_SLOT:-0}))
# shellcheck disable=SC2034 # The commands of the table use it.
kafka=127.0.0.1:$kafka_port

# args holds the words of ARGS, which may contain quotes.
mapfile -t args < <(xargs -r printf '%s\n' <<<"${ARGS:-}")

work=$(mktemp -d)
# Some scripts install packages themselves, and must wait for those of a concurrent suite.
export APT_CONFIG=$work/apt.conf
echo 'DPkg::Lock::Timeout "1800";' >"$APT_CONFIG"
cleanup() {
  compat-tests/apache-kafka stop "$work/kafka"
  rm -rf "$work"
}
trap cleanup EXIT

# need_binary builds the binary under test. A release build shares no compiled package with the tests, so
# the gate has no time for it. A higher GOGC shortens compilation and does not change its output.
need_binary() {
  [ "$MINIKAFKA_TEST_BINARY" = "$PWD/bin/minikafka" ] || return 0
  if [ "$MINIKAFKA_TEST_LEVEL" = ci ]; then make build-dev; else GOGC=400 make build; fi
}

# need_linter builds golangci-lint. It may run at idle priority, where downloads time out, so they happen here.
need_linter() {
  GOBIN=$PWD/bin go install "$(sed -n 's/^LINTER *:= //p' Makefile)" || return
  local file
  for file in $(git ls-files go.mod '*/go.mod'); do go mod download -C "$(dirname "$file")" || return; done
}

# at_level RELEASE ENDURANCE: prints the argument for the level of this run.
at_level() { if [ "$MINIKAFKA_TEST_LEVEL" = endurance ]; then echo "$2"; else echo "$1"; fi; }

# compat_test ARGUMENT...: runs go test in the compat-tests module. The runner limits its duration.
compat_test() { go test -C compat-tests -count=1 -json -vet=off -timeout 0 "$@" "${args[@]}"; }

# other_packages PACKAGE...: prints the packages of compat-tests that are not among the arguments.
other_packages() {
  local excluded
  excluded=$(go list -C compat-tests "$@") && go list -C compat-tests ./... | grep -vxF "$excluded"
}

# check_generated TARGET: fails if a make target changes a tracked file.
check_generated() {
  local before
  before=$(git diff) && make "$1" && { [ "$(git diff)" = "$before" ] || git diff --exit-code; }
}

# fresh_kafka [key=value...]: restarts Apache Kafka at $kafka on an empty data directory.
fresh_kafka() {
  compat-tests/apache-kafka stop "$work/kafka" && rm -rf "$work/kafka" &&
    compat-tests/apache-kafka start $kafka_port "$work/kafka" group.initial.rebalance.delay.ms=0 "$@"
}

# upstream_suites runs the tests that the clients bring with them.
upstream_suites() {
  local name failed=0
  for name in sarama races librdkafka share logins; do compat-tests/clients/suites/run $name || failed=1; done
  return $failed
}
