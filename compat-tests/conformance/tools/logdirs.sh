#!/usr/bin/env bash
# logdirs.sh HOST:PORT A B: moves a replica between log directories A and B of broker 1 with Apache
# Kafka's tools.
broker=${1:?usage: logdirs.sh HOST:PORT A B}
a=${2:?} b=${3:?}
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"

log_dirs() { tool $tools.LogDirsCommand --describe --topic-list "$topic" | tail -n 1; }
reassign() { tool $tools.reassign.ReassignPartitionsCommand --reassignment-json-file "$work/move.json" "$@"; }
throttle() { tool kafka.admin.ConfigCommand --entity-type brokers --entity-name 1 --describe; }
current_dir() { log_dirs | grep -o "\"partition\":\"$topic-0\"[^]]*\][^}]*\"logDir\":\"[^\"]*" | sed 's|.*"||'; }
until_moved() { for _ in $(seq 20); do reassign --verify | tee "$work/verified" | grep "completed successfully" && return; sleep 0.5; done; cat "$work/verified"; false; }

tool $tools.TopicCommand --create --topic "$topic" --partitions 1 >/dev/null
expect "kafka-producer-perf-test" "30000 records sent" tool $tools.ProducerPerformance --topic "$topic" --num-records 30000 --record-size 100 --throughput -1
to=$a
[ "$(current_dir)" = "$a" ] && to=$b
move() { echo "{\"version\":1,\"partitions\":[{\"topic\":\"$topic\",\"partition\":0,\"replicas\":[1],\"log_dirs\":[\"$1\"]}]}" >"$work/move.json"; }
move "$to"
expect "kafka-reassign-partitions --execute with log_dirs, throttled" "Successfully started moving log directory to $to for replica $topic-0 with broker" \
  reassign --execute --replica-alter-log-dirs-throttle 400000
expect "kafka-configs: throttle is set" "replica.alter.log.dirs.io.max.bytes.per.second=400000" throttle
expect "kafka-reassign-partitions --verify, done" "Reassignment of replica $topic-0-1 completed successfully" until_moved
expect "kafka-configs: throttle is removed" "" without "^Dynamic configs" throttle
expect "kafka-log-dirs: moved" "^$to$" current_dir
expect "kafka-get-offsets" "^$topic:0:30000$" tool $tools.GetOffsetShell --topic "$topic"
expect "kafka-console-consumer" "Processed a total of 30000 messages|." tool $tools.ConsumerPerformance --topic "$topic" --num-records 30000 --timeout 20000
move /none
expect_error "kafka-reassign-partitions to an unknown directory" "." reassign --execute

finish
