#!/usr/bin/env bash
# cluster.sh BOOTSTRAP THIRD PHASE: runs Apache Kafka's tools against three brokers. Between the phases, the caller
# stops and starts broker 3, whose address is THIRD.
broker=${1:?usage: cluster.sh BOOTSTRAP THIRD PHASE} third=${2:?}
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"

topics() { tool $tools.TopicCommand "$@"; }
elect() { tool $tools.LeaderElectionCommand --election-type preferred "$@"; }
quorum() { tool $tools.MetadataQuorumCommand describe "$@"; }
reassign() { tool $tools.reassign.ReassignPartitionsCommand "$@"; }
cluster() { timeout 300 "$here/apache-kafka" tool $tools.ClusterTool "$1" --bootstrap-server "$broker" "${@:2}" 2>"$work/err"; }

case ${3:?} in
started)
  expect "kafka-topics --create, three replicas" "Created topic $topic" topics --create --topic "$topic" --replica-assignment 3:1:2,1:2:3 --config min.insync.replicas=2
  expect "kafka-topics --create on one broker" "Created topic $topic-one" topics --create --topic "$topic-one" --replica-assignment 3
  expect "kafka-topics --under-replicated-partitions: none" "" topics --describe --under-replicated-partitions
  ;;
stopped)
  expect "kafka-topics --under-replicated-partitions" "Topic: $topic\s.*Partition: 0\s.*Leader: 1\s.*Replicas: 3,1,2\s.*Isr: 1,2" topics --describe --under-replicated-partitions
  expect "kafka-topics --at-min-isr-partitions" "Topic: $topic\s.*Partition: 1" topics --describe --at-min-isr-partitions
  expect "kafka-topics --under-min-isr-partitions" "" without "$topic-one" topics --describe --under-min-isr-partitions
  expect "kafka-topics --unavailable-partitions" "Topic: $topic-one\s.*Leader: none" topics --describe --unavailable-partitions
  expect "kafka-topics --unavailable-partitions, no others" "" without "$topic-one" topics --describe --unavailable-partitions
  expect_error "kafka-leader-election, the preferred leader is stopped" "not available|PreferredLeaderNotAvailable" elect --topic "$topic" --partition 0
  ;;
restarted)
  await_full_isr() { for _ in $(seq 20); do [ -z "$(topics --describe --under-replicated-partitions)" ] && return; sleep 0.3; done; false; }
  expect "kafka-topics --under-replicated-partitions: none after the restart" "" await_full_isr
  expect "kafka-leader-election" "Successfully completed leader election \(PREFERRED\) for partitions.*$topic-0" elect --topic "$topic" --partition 0
  expect "kafka-topics --describe after the election" "Partition: 0\s.*Leader: 3\s" topics --describe --topic "$topic"
  expect "kafka-log-dirs of all brokers" '"broker":1.*"broker":2.*"broker":3|"broker":[123].*"broker":[123].*"broker":[123]' tool $tools.LogDirsCommand --describe
  expect "kafka-log-dirs of one broker" '"brokers":.{"broker":2,' tool $tools.LogDirsCommand --describe --broker-list 2
  expect "kafka-features" "metadata.version" tool $tools.FeatureCommand describe
  expect "kafka-metadata-quorum --status" "CurrentObservers:.*2.*3" quorum --status
  expect "kafka-metadata-quorum --replication" "^3\s.*Observer" quorum --replication
  echo "{\"version\":1,\"partitions\":[{\"topic\":\"$topic-one\",\"partition\":0,\"replicas\":[1,2]}]}" >"$work/reassign.json"
  expect "kafka-reassign-partitions --execute" "Successfully started partition reassignment for $topic-one-0" reassign --execute --reassignment-json-file "$work/reassign.json"
  await_reassignment() { for _ in $(seq 20); do reassign --verify --reassignment-json-file "$work/reassign.json" | grep "is completed" && return; sleep 0.3; done; false; }
  expect "kafka-reassign-partitions --verify" "Reassignment of partition $topic-one-0 is completed" await_reassignment
  expect "kafka-topics --describe after the reassignment" "Replicas: 1,2\s.*Isr: (1,2|2,1)" topics --describe --topic "$topic-one"
  expect "kafka-cluster list-endpoints" "^3 +127.0.0.1 +${third##*:} +3 +unfenced" cluster list-endpoints
  ;;
stopped-again)
  expect "kafka-cluster list-endpoints --include-fenced-brokers" "^3 .* fenced" cluster list-endpoints --include-fenced-brokers
  expect "kafka-cluster unregister" "Broker 3 is no longer registered" cluster unregister --id 3
  expect "kafka-cluster list-endpoints omits the unregistered broker" "" without "^(ID|[12]) " cluster list-endpoints --include-fenced-brokers
  ;;
esac
finish
