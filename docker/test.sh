#!/usr/bin/env bash
# Black-box test of the container image. Checks that it replaces other images, that data persists in
# the volume, that shutdown is fast and clean even with a shell as PID 1, and that the image runs as
# any user on a read-only root file system. compat-tests/deploy/docker tests the documented commands.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
. "$here/podman.sh"
name=minikafka-test-$$
port=${PORT:-24290}
unit=$(mktemp --suffix .service)
state=$(mktemp --suffix .yaml)
trap 'rm -f "$unit" "$state"; podman rm -f -i -t 1 "$name" "$name-other" >/dev/null 2>&1 || true
  podman volume rm -f "$name" >/dev/null 2>&1 || true; cleanup_podman' EXIT
need kcat kcat
need systemd-analyze systemd
"$here/build.sh"

die() { podman logs "$name" 2>&1 || true; echo "image: $*" >&2; exit 1; }

# run [ARG...] starts a broker published on $port. It discards podman's warning that health checks
# need systemd.
run() {
  podman run -d --name "$name" -p "127.0.0.1:$port:$port" -m 256m -v "$name:${volume:-/var/lib/kafka/data}" \
    -e "KAFKA_LISTENERS=PLAINTEXT://:$port" "$@" >/dev/null 2>&1 || die "container failed to start"
  podman exec "$name" minikafka health --wait 60s || die "broker did not become ready"
}

stop() {
  local start_time=$EPOCHREALTIME
  podman stop -t 10 "$name" >/dev/null 2>&1
  [ $((${EPOCHREALTIME/./} - ${start_time/./})) -lt 5000000 ] || die "stopping took more than 5 s"
  # Capture the entire log: grep -q would exit at the first match and fail the pipeline with
  # SIGPIPE.
  local log line
  log=$(podman logs "$name" 2>&1)
  for line in 'Transitioning from RECOVERY to RUNNING' '] Kafka Server started' '[KafkaServer id=1] started' \
    'msg=stopped'; do
    [ "$(grep -cF "$line" <<<"$log")" = 1 ] || die "expected \"$line\" exactly once in the log"
  done
  podman rm "$name" >/dev/null 2>&1
}

want=$(seq 1000)
run -e KAFKA_CREATE_TOPICS=image:3:1 localhost/minikafka:latest

# Run the commands that health checks and init containers of other images use.
for command in "nc -z localhost $port" "nc -zv -w 2 localhost $port" "! nc -z localhost 1" \
  "cub kafka-ready -b localhost:$port 1 10" "! cub kafka-ready -b localhost:$port 2 1" "dub wait localhost $port 5" \
  "pgrep -f kafka" "! pgrep absent" "test -s /etc/ssl/certs/ca-certificates.crt" \
  "/bin/kafka-topics --bootstrap-server PLAINTEXT://localhost:$port --list" \
  "/opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server :$port --list" \
  "bin/kafka-topics.sh --bootstrap-server :$port --list" "./bin/kafka-topics.sh --bootstrap-server :$port --list" \
  "\$KAFKA_HOME/bin/kafka-topics.sh --bootstrap-server :$port --list" "test -f config/kraft/server.properties"; do
  podman exec "$name" sh -c "$command" >/dev/null 2>&1 || die "command failed: $command"
done

podman exec -w /usr/share "$name" ls doc/minikafka/{LICENSE,NOTICE,LICENSES.txt,SOURCES.txt} common-licenses/GPL-{2,3} \
  doc/{bash-static,busybox-static,ca-certificates,libc6}/copyright >/dev/null || die "a license file is missing"
[ "$(podman exec "$name" grep -c 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt)" = \
  "$(find /usr/share/ca-certificates/mozilla -name '*.crt' | wc -l)" ] || die "the image must trust only Mozilla's CAs"

# Check the uncompressed image size and the hardening of the generated systemd unit.
size=$(podman image inspect --format '{{.Size}}' localhost/minikafka:latest)
[ "$size" -le 60000000 ] || die "image size $size bytes exceeds 60 MB"
podman exec "$name" minikafka generate systemd >"$unit"
systemd-analyze security --offline=true --threshold=20 --no-pager "$unit" >/dev/null ||
  die "systemd-analyze security exposure score exceeds 2.0"

timeout 30 kcat -b "127.0.0.1:$port" -t image -P -X acks=all <<<"$want" || die "the host cannot produce"
stop

# The health check sleeps only right after an earlier run, so it fits a user's own interval and timeout.
got=$(podman run --rm --no-healthcheck localhost/minikafka:latest bash -c '
  sleep() { echo -n "slept "; }; export -f sleep
  check() { /usr/lib/minikafka/healthcheck 2>/dev/null | grep -c slept; }
  check; check; command sleep 3; check; true' | xargs)
[ "$got" = "0 1 0" ] || die "the health check must sleep only in the second of three runs: $got"

# With --ipc=host, any user of the host can write the health check's file.
podman run --rm --no-healthcheck localhost/minikafka:latest bash -c '
  echo "HOSTNAME[\$(touch /dev/shm/ran)]" >"/dev/shm/minikafka-health-$HOSTNAME"
  /usr/lib/minikafka/healthcheck >/dev/null 2>&1
  [ ! -e /dev/shm/ran ]' || die "the health check ran a command from its file"

# With host networking no port is published, so the broker must advertise the address that the
# client connected to.
podman run -d --name "$name-other" localhost/minikafka:latest sleep 300 >/dev/null 2>&1
podman healthcheck run "$name-other" || die "a container without a broker is unhealthy"
host=$(hostname -I | cut -d ' ' -f 1)
run --network host localhost/minikafka:latest
got=$(timeout 30 nsenter -n -t "$(podman inspect --format '{{.State.Pid}}' "$name-other")" kcat -b "$host:$port" -L)
[[ $got = *"broker 1 at $host:$port"* ]] || die "wrong advertised address with --network host: $got"
stop

# Restart on the same volume, with a shell as PID 1.
run localhost/minikafka:latest sh -c '/etc/confluent/docker/run; true'
got=$(timeout 30 kcat -b "127.0.0.1:$port" -t image -C -o beginning -e -q | sort -n)
[ "$got" = "$want" ] || die "records were lost when the container was recreated"
stop

# Run as an arbitrary user without capabilities.
podman volume rm "$name" >/dev/null
run --read-only --user 12345:0 --cap-drop all localhost/minikafka:latest
stop

# A mounted state file is applied before the health check passes. An invalid one stops the start.
podman volume rm "$name" >/dev/null
chmod 644 "$state"
printf 'version: 1\ntopics:\n  declared: {partitions: 2}\n' >"$state"
run -v "$state:/etc/kafka/state.yaml:ro" -e MINIKAFKA_APPLY=/etc/kafka/state.yaml localhost/minikafka:latest
podman exec "$name" minikafka diff -b "localhost:$port" -f /etc/kafka/state.yaml >/dev/null ||
  die "healthy before the state file was applied"
stop
printf '  invalid: {partitons: 2}\n' >>"$state"
! got=$(podman run --rm --timeout 60 -v "$state:/state.yaml:ro" -e MINIKAFKA_APPLY=/state.yaml \
  localhost/minikafka:latest 2>&1) &&
  [[ $got = *'/state.yaml:4: unknown field "partitons"'* ]] || die "an invalid state file did not stop the start: $got"

# Start through Bitnami's entry point, with its volume path and variables.
podman volume rm "$name" >/dev/null
volume=/bitnami run -e "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:$port" \
  -e KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT -e KAFKA_INTER_BROKER_PASSWORD=node \
  -e KAFKA_CLIENT_USERS=alice -e KAFKA_CLIENT_PASSWORDS=secret localhost/minikafka:latest /entrypoint.sh /run.sh
podman exec "$name" test -e /bitnami/kafka/data/meta.properties || die "the volume at /bitnami received no data"
# SCRAM needs librdkafka 2.6.1, which is newer than Debian's.
timeout 30 kcat -b "127.0.0.1:$port" -X security.protocol=sasl_plaintext -X sasl.mechanism=PLAIN \
  -X sasl.username=alice -X sasl.password=secret -L >/dev/null ||
  die "the user in KAFKA_CLIENT_USERS cannot authenticate"
stop

# expect_refusal TEXT ARG... checks that a container fails to start with an error that contains TEXT.
expect_refusal() {
  ! got=$(podman run --rm --timeout 60 "${@:2}" 2>&1) && [[ $got = *"$1"* ]] ||
    die "expected an error with \"$1\": $got"
}

# The development mode uses the volume, and the health check finds its port.
podman volume rm "$name" >/dev/null
podman run -d --name "$name" -v "$name:/var/lib/kafka/data" -e MINIKAFKA_SCHEMA_REGISTRY=true \
  localhost/minikafka:latest minikafka dev --nodes 3 --listen ":$port" >/dev/null 2>&1
podman exec "$name" minikafka health --wait 60s || die "the health check does not find minikafka dev"
podman exec "$name" test -d /var/lib/kafka/data/node3 || die "minikafka dev does not use the volume"
podman exec "$name" dub wait localhost 8281 60 || die "minikafka dev ignores the image's variables"
podman rm -f -t 0 "$name" >/dev/null 2>&1
expect_refusal "default command" -e MINIKAFKA_HOST_PORT=29092 localhost/minikafka:latest minikafka dev

# Start with a command for Redpanda's image. The node is the only voter and sets no replication factor.
podman volume rm "$name" >/dev/null
podman run -d --name "$name" -p "127.0.0.1:$port:$port" -v "$name:/var/lib/redpanda/data" localhost/minikafka:latest \
  'redpanda start' '--smp 1' '--mode dev-container' '--node-id 1' '--advertise-rpc-addr localhost:33145' \
  "--kafka-addr in://0.0.0.0:19092,out://0.0.0.0:$port" \
  "--advertise-kafka-addr in://localhost:19092,out://127.0.0.1:$port" >/dev/null 2>&1
podman exec "$name" minikafka health --wait 60s || die "redpanda start did not become ready"
for command in "until curl -sf http://localhost:9644/v1/status/ready; do sleep 0.1; done" \
  "rpk cluster health --exit-when-healthy | grep -E 'Healthy:.+true'" "rpk topic create image -p 2" \
  "rpk cluster info | grep -w image" "curl -f localhost:8081/subjects" \
  "test -e /var/lib/redpanda/data/meta.properties"; do
  timeout 60 podman exec "$name" sh -c "$command" >/dev/null 2>&1 || die "command failed: $command"
done
timeout 60 kcat -b "127.0.0.1:$port" -t image -P -X acks=all <<<"$want" ||
  die "the host cannot produce after redpanda start"
got=$(timeout 60 kcat -b "127.0.0.1:$port" -G group -X auto.offset.reset=earliest -e -q image | sort -n)
[ "$got" = "$want" ] || die "a consumer group does not work on the only voter"
[ "$(podman logs "$name" 2>&1 | grep -c 'Started Kafka API server')" = 1 ] ||
  die "redpanda start did not print the line that Quarkus waits for"
podman exec "$name" sh -c 'cd /var/lib/redpanda/data && mkdir -p redpanda/controller'
stop
expect_refusal "Redpanda's format" -v "$name:/var/lib/redpanda/data" localhost/minikafka:latest redpanda start
printf 'enable_sasl: true\n' >"$state"
expect_refusal 'security setting redpanda.enable_sasl' -v "$state:/etc/redpanda/.bootstrap.yaml:ro" \
  localhost/minikafka:latest
printf 'version=0\nbroker.id=1\n' >"$state"
expect_refusal 'ZooKeeper mode' -v "$state:/var/lib/kafka/data/meta.properties:ro" localhost/minikafka:latest
echo "image: ok"
