# shellcheck shell=bash
# Functions for the commands of the suite table, devtools/testsuites/table.go. Each command runs in
# its own shell, which has sourced this file and whose working directory is the repository root.
set -uo pipefail
export MINIKAFKA_TEST_BINARY=${MINIKAFKA_TEST_BINARY:-$PWD/bin/minikafka}
export CGO_ENABLED=0
export LC_ALL=C.UTF-8 # Java defaults to ASCII without a locale
cache=$PWD/compat-tests/.cache
. compat-tests/install.sh

# The go commands of the suites share compiled packages with `make test`. Scripts that build a release
# do not inherit these flags, because the function is not exported.
development_goflags=$(make -s --no-print-directory goflags)
go() { GOFLAGS=$development_goflags command go "$@"; }

# Suites that run concurrently have different slots.
kafka_port=$((21092 + 100 * ${SUITE_SLOT:-0}))
broker_port=$((24299 - ${SUITE_SLOT:-0}))
kafka=127.0.0.1:$kafka_port
broker=127.0.0.1:$broker_port

# args holds the words of ARGS, which may contain quotes.
mapfile -t args < <(xargs -r printf '%s\n' <<<"${ARGS:-}")

work=$(mktemp -d)
# Some scripts install packages themselves, and must wait for those of a concurrent suite.
export APT_CONFIG=$work/apt.conf
echo 'DPkg::Lock::Timeout "1800";' >"$APT_CONFIG"
cleanup() {
  compat-tests/apache-kafka stop "$work/kafka"
  [ ! -e "$work/broker.pid" ] || kill "$(<"$work/broker.pid")" 2>/dev/null
  rm -rf "$work"
}
trap cleanup EXIT

# Prerequisites. Each need_NAME function installs something, or fails. They run before the first
# suite, because apt-get cannot run concurrently. A higher GOGC shortens compilation and does not change its output.

need_binary() { [ "$MINIKAFKA_TEST_BINARY" != "$PWD/bin/minikafka" ] || GOGC=400 make "${SUITE_BUILD:-build}"; }
need_cc() { need cc --version -- gcc; }
need_kcat() { need command -v kcat -- kcat; }
need_rdkafka() { need_cc && need dpkg --status librdkafka-dev -- librdkafka-dev; }
need_promtool() { need command -v promtool -- prometheus; }
need_browser() { need command -v npm -- npm && need command -v chromium -- chromium; }
need_langs() { compat-tests/clients/langs/setup; }
need_fixtures() { compat-tests/clients/fixtures/setup; }
need_schemas() { GOFLAGS=$development_goflags compat-tests/clients/schemas/setup; }
need_configcenters() { compat-tests/features/configcenters/install; }

need_kafka() {
  need command -v javac -- openjdk-17-jdk-headless &&
    compat-tests/apache-kafka fetch && TOOLS_VERSION=4.4.0 compat-tests/apache-kafka fetch &&
    compat-tests/apache-kafka archive $kafka_port
}

# The site's test has its own copy of the console's playwright-core, because the console's suites reinstall theirs.
need_site() {
  need python3 -c 'import ensurepip, venv' -- python3 python3-venv && need command -v npm -- npm &&
    make bin/site-venv/installed devtools/site/node_modules/installed || return
  local version
  version=$(node -p 'require("./internal/web/ui/package.json").devDependencies["playwright-core"]') &&
    npm install --prefix "$cache/site" --prefer-offline --no-audit --no-fund "playwright-core@$version"
}

need_kafkatests() { compat-tests/conformance/kafkatests/setup; }

need_root() {
  [ "$(id -u)" = 0 ] || { echo "network namespaces, mounts and containers need root" >&2; return 1; }
  need command -v ip -- iproute2 && need command -v nft -- nftables && need command -v strace -- strace &&
    need command -v mkfs.ext4 -- e2fsprogs && need command -v losetup -- mount
}

# need_podman installs what docker/build.sh needs, and container DNS. The sandbox cannot download anything.
need_podman() {
  local package
  for package in podman runc iptables netavark aardvark-dns busybox-static bash-static ca-certificates jq; do
    need dpkg --status $package -- --no-install-recommends $package || return
  done
  go mod download
}

need_docker() {
  need command -v debootstrap -- debootstrap && compat-tests/deploy/docker/setup
}

need_kubernetes() {
  need command -v jq -- jq && need command -v openssl -- openssl || return
  [ -x "$cache/kubernetes/bin/kubectl" ] ||
    micromamba create -y -q -p "$cache/kubernetes" -c conda-forge \
      etcd=3.4 kubernetes-server=1.34 kubernetes-client=1.34
}

need_kubelet() { compat-tests/deploy/helm/setup; }

# The version is that of packaging/build.sh. Another one may render the chart differently.
need_helm() {
  [ -x "$cache/helm/bin/helm" ] || micromamba create -y -q -p "$cache/helm" -c conda-forge kubernetes-helm=4.2.0
}

# The version is pinned, because later ones add rules and reject actions that have become outdated.
need_actionlint() {
  need command -v shellcheck -- shellcheck &&
    GOBIN=$cache/actionlint/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
}

need_s3() {
  [ -x "$cache/s3/bin/weed" ] && [ -x "$cache/s3/bin/rclone" ] ||
    micromamba create -y -q -p "$cache/s3" -c conda-forge seaweedfs=4.18 rclone=1.73
}

# The linter may run at idle priority, where downloads time out, so they happen here.
need_linter() {
  GOBIN=$PWD/bin go install "$(sed -n 's/^LINTER *:= //p' Makefile)" || return
  local dir
  for dir in . compat-tests bench examples; do go mod download -C $dir || return; done
}

# compat_test ARGUMENT...: runs go test in the compat-tests module. The runner limits its duration.
compat_test() { go test -C compat-tests -count=1 -v -vet=off -timeout 0 "$@" "${args[@]}"; }

# packages_except MODULE PATTERN...: prints the packages of the module in directory MODULE that match no
# pattern, on one line.
packages_except() {
  local excluded
  excluded=$(go list -C "$1" "${@:2}") && go list -C "$1" ./... | grep -vxF "$excluded" | paste -sd ' ' -
}

# tree_id: prints a hash of the commit and the uncommitted changes, which names a journal.
tree_id() { { git rev-parse HEAD && git diff HEAD; } | git hash-object --stdin; }

# with_matrix_journal NAME COMMAND...: runs a storage fault matrix, and skips the cells that have passed
# on the same tree. It writes the results to bin/NAME.md.
with_matrix_journal() {
  local name=$1 tree
  shift
  tree=$(tree_id) && mkdir -p bin &&
    "$@" -matrix.journal "$PWD/bin/$name-$tree.txt" -matrix.report "$PWD/bin/$name.md"
}

# check_generated TARGET: fails if a make target changes a tracked file.
check_generated() {
  local before
  before=$(git diff) && make "$1" && { [ "$(git diff)" = "$before" ] || git diff --exit-code; }
}

# with_kubernetes COMMAND...: runs a command with etcd and the programs of Kubernetes in PATH.
with_kubernetes() { PATH=$cache/kubernetes/bin:$PATH "$@"; }

# with_helm COMMAND...: runs a command with helm in PATH.
with_helm() { PATH=$PATH:$cache/helm/bin "$@"; }

# with_actionlint COMMAND...: runs a command with actionlint in PATH.
with_actionlint() { PATH=$cache/actionlint/bin:$PATH "$@"; }

# with_s3 COMMAND...: runs a command with SeaweedFS and rclone in PATH.
with_s3() { PATH=$PATH:$cache/s3/bin "$@"; }

# These are -exec programs for go test. A private network namespace keeps fixed ports and bridges
# apart from concurrent suites. A private mount namespace keeps a test's mounts from being copied into
# another suite's namespace, where they would outlive an unmount.
with_loopback="sh -c 'ip link set lo up && exec \"\$@\"' sh"
in_network_namespace="unshare --net $with_loopback"
in_namespaces="unshare --net --mount --propagation private $with_loopback"

# use_mutant: makes the suite test a broker with the simulation's mutant MUTANT, if that is set.
use_mutant() {
  [ -n "${MUTANT:-}" ] || return 0
  export MINIKAFKA_TEST_BINARY=$work/minikafka SIM_MUTANT=$MUTANT
  go run ./devtools/sim/run -broker "$MINIKAFKA_TEST_BINARY"
}

# build_commit COMMIT: prints the path of the minikafka of an earlier commit, which it builds on first use.
build_commit() {
  local hash binary
  hash=$(git rev-parse --quiet --verify "$1^{commit}") || {
    echo "commit $1 is not in this repository; in a shallow clone, run: git fetch --unshallow" >&2
    return 1
  }
  binary=$cache/commits/minikafka-$hash
  if [ ! -x "$binary" ]; then
    mkdir -p "$work/$hash" "$cache/commits" && git archive "$hash" | tar -x -C "$work/$hash" &&
      go build -C "$work/$hash" -buildvcs=false -o "$binary.$$" ./cmd/minikafka && mv "$binary.$$" "$binary" || return
  fi
  echo "$binary"
}

# fresh_kafka [key=value...]: restarts Apache Kafka at $kafka on an empty data directory.
fresh_kafka() {
  compat-tests/apache-kafka stop "$work/kafka" && rm -rf "$work/kafka" &&
    compat-tests/apache-kafka start $kafka_port "$work/kafka" group.initial.rebalance.delay.ms=0 "$@"
}

# verify_recordings VARIANT [key=value...]: verifies wirediff recordings against a live Apache Kafka.
# The configs must match wirediff/configvariants.go.
verify_recordings() {
  fresh_kafka group.consumer.assignment.interval.ms=0 group.consumer.heartbeat.interval.ms=5000 \
    log.initial.task.delay.ms=3600000 log.retention.check.interval.ms=3600000 "${@:2}" &&
    compat_test ./conformance/wirediff -run TestRecordingsAreCurrent -verify $kafka -variant "$1"
}

recordings() {
  verify_recordings '' transaction.abort.timed.out.transaction.cleanup.interval.ms=100 &&
    compat-tests/apache-kafka stop "$work/kafka" &&
    compat_test ./conformance/wirediff -run TestRolesMatchKafka -kafka-cluster verify
}

# Each variant needs a restart of Apache Kafka, so only one of the group variants is verified here.
recordings_with_other_configs() {
  verify_recordings policy-upgrade group.consumer.migration.policy=upgrade group.consumer.max.size=2 &&
    verify_recordings rights authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
      allow.everyone.if.no.acl.found=true &&
    KAFKA_FORMAT="--feature transaction.version=1" verify_recordings txn-version-1 \
      transaction.abort.timed.out.transaction.cleanup.interval.ms=100
}

# start_broker [key=value...]: starts Mini Kafka at $broker.
start_broker() {
  mkdir -p "$work/broker"
  printf '%s\n' process.roles=broker,controller node.id=1 "listeners=PLAINTEXT://$broker" \
    "advertised.listeners=PLAINTEXT://$broker" "log.dirs=$work/broker/data" group.initial.rebalance.delay.ms=0 \
    "$@" >"$work/broker/server.properties"
  "$MINIKAFKA_TEST_BINARY" server --config "$work/broker/server.properties" >"$work/broker/log" 2>&1 &
  echo $! >"$work/broker.pid"
  for _ in $(seq 600); do
    (: <>"/dev/tcp/127.0.0.1/$broker_port") 2>/dev/null && return
    sleep 0.1
  done
  return 1
}

# stop_broker: stops the broker. It fails if the preceding command failed or the broker does not exit
# cleanly.
stop_broker() {
  local result=$?
  kill "$(<"$work/broker.pid")" && wait "$(<"$work/broker.pid")" || result=1
  rm -f "$work/broker.pid"
  [ $result = 0 ] || tail -n 40 "$work/broker/log"
  return $result
}

alerts() {
  promtool test rules docs/alerts_test.yml &&
    go test -count=1 -vet=off -tags prometheus -run TestEachPrometheusAlertRuleFires ./broker/integration/api
}

dashboards() {
  # shellcheck disable=SC2086 # FILES is a list
  go test -count=1 -v -tags prometheus -run TestDashboardPanelsHaveData ./broker/integration/api \
    -dashboards "$([ -n "${FILES:-}" ] && realpath $FILES | xargs)"
}

client_suites() {
  local name failed=0
  for name in sarama races librdkafka share logins; do compat-tests/clients/suites/run $name || failed=1; done
  return $failed
}

# in_console COMMAND...: runs a command in internal/web/ui after installing its packages.
in_console() { (cd internal/web/ui && npm ci --no-audit --no-fund && "$@"); }
