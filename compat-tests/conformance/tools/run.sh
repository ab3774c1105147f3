#!/usr/bin/env bash
# run.sh HOST:PORT: runs Apache Kafka's tools and Java clients against a broker.
broker=${1:?usage: run.sh HOST:PORT}
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"

expect "kafka-topics --create" "Created topic $topic" tool $tools.TopicCommand --create --topic "$topic" --partitions 3 --config retention.ms=3600000
expect_error "kafka-topics --create again" "already exists" tool $tools.TopicCommand --create --topic "$topic"
expect "kafka-topics --describe" "PartitionCount: 3.*ReplicationFactor: 1.*retention.ms=3600000" tool $tools.TopicCommand --describe --topic "$topic"
expect "kafka-topics --list" "^$topic$" tool $tools.TopicCommand --list
tool $tools.TopicCommand --alter --topic "$topic" --partitions 5
expect "kafka-topics --alter" "PartitionCount: 5" tool $tools.TopicCommand --describe --topic "$topic"
expect "kafka-configs --alter" "Completed updating config" tool kafka.admin.ConfigCommand --entity-type topics --entity-name "$topic" --alter --add-config max.message.bytes=500000
expect "kafka-configs --describe" "max.message.bytes=500000.*DYNAMIC_TOPIC_CONFIG" tool kafka.admin.ConfigCommand --entity-type topics --entity-name "$topic" --describe
expect "kafka-configs --describe --all of the broker" "num.partitions=1" tool kafka.admin.ConfigCommand --entity-type brokers --entity-name 1 --describe --all
expect "kafka-producer-perf-test" "20000 records sent" tool $tools.ProducerPerformance --topic "$topic" --num-records 20000 --record-size 100 --throughput -1
key_values() { printf 'k1:one\nk2:two\n' | tool $tools.ConsoleProducer --topic "$topic-con" --reader-property parse.key=true --reader-property key.separator=:; }
expect "kafka-console-producer" "" key_values
expect "kafka-console-consumer of a partition" "k1.one" tool $tools.consumer.ConsoleConsumer --topic "$topic-con" --partition 0 --offset earliest --max-messages 2 --formatter-property print.key=true
expect "kafka-get-offsets" "^$topic-con:0:2$" tool $tools.GetOffsetShell --topic "$topic-con"
expect "kafka-verifiable-producer" '"acked":50' tool $tools.VerifiableProducer --topic "$topic" --max-messages 50 --throughput -1 --acks -1
expect "kafka-log-dirs" "\"partition\":\"$topic-0\"" tool $tools.LogDirsCommand --describe --topic-list "$topic"
expect "kafka-leader-election --all-topic-partitions" "" tool $tools.LeaderElectionCommand --election-type preferred --all-topic-partitions
expect "kafka-leader-election of a partition" "already elected for partitions $topic-0" tool $tools.LeaderElectionCommand --election-type preferred --topic "$topic" --partition 0
echo "{\"version\":1,\"partitions\":[{\"topic\":\"$topic\",\"partition\":0,\"replicas\":[1]}]}" >"$work/reassign.json"
reassign() { tool $tools.reassign.ReassignPartitionsCommand "$@"; }
expect "kafka-reassign-partitions --execute" "Successfully started partition reassignment for $topic-0" reassign --execute --reassignment-json-file "$work/reassign.json"
expect "kafka-reassign-partitions --verify" "Reassignment of partition $topic-0 is completed" reassign --verify --reassignment-json-file "$work/reassign.json"
expect "kafka-reassign-partitions --list" "No partition reassignments found" reassign --list
expect "kafka-metadata-quorum describe --status" "LeaderId: +1" tool $tools.MetadataQuorumCommand describe --status
expect "kafka-metadata-quorum describe --replication" "Leader" tool $tools.MetadataQuorumCommand describe --replication
expect "kafka-configs --describe of client metrics" "" tool kafka.admin.ConfigCommand --entity-type client-metrics --describe
echo "{\"partitions\":[{\"topic\":\"$topic-con\",\"partition\":0,\"offset\":1}],\"version\":1}" >"$work/delete.json"
expect "kafka-delete-records" "low_watermark: 1" tool $tools.DeleteRecordsCommand --offset-json-file "$work/delete.json"
expect "kafka-get-offsets --time earliest" "^$topic-con:0:1$" tool $tools.GetOffsetShell --topic "$topic-con" --time earliest
expect "kafka-broker-api-versions" "Produce\(0\): 0 to 13" tool $tools.BrokerApiVersionsCommand
expect "kafka-features" "metadata.version" tool $tools.FeatureCommand describe
expect "kafka-features downgrade" "transaction.version was downgraded to 1" tool $tools.FeatureCommand downgrade --feature transaction.version=1
expect "kafka-features upgrade" "transaction.version was upgraded to 2" tool $tools.FeatureCommand upgrade --feature transaction.version=2
cluster_id() { timeout 300 "$here/apache-kafka" tool $tools.ClusterTool cluster-id --bootstrap-server "$broker" 2>"$work/err"; }
expect "kafka-cluster cluster-id" "Cluster ID: ." cluster_id
unregister() { timeout 300 "$here/apache-kafka" tool $tools.ClusterTool unregister --bootstrap-server "$broker" --id 77 2>"$work/err"; }
expect_error "kafka-cluster unregister" "77 is not (currently )?registered" unregister
expect "kafka-producer-perf-test --transactional-id" "20000 records sent" tool $tools.ProducerPerformance --topic "$topic" --num-records 20000 --record-size 100 --throughput -1 --transactional-id "$topic-txn" --transaction-duration-ms 20
expect "kafka-transactions list" "$topic-txn.*Complete(Commit|Abort)" tool $tools.TransactionsCommand list
expect "kafka-transactions describe" "$topic-txn.*CompleteCommit" tool $tools.TransactionsCommand describe --transactional-id "$topic-txn"
expect "kafka-transactions describe-producers" "ProducerId" tool $tools.TransactionsCommand describe-producers --topic "$topic" --partition 0

# Kill a producer during a transaction, then abort the transaction with kafka-transactions.
transactions() { tool $tools.TransactionsCommand "$@"; }
txn_topic=$topic-left
tool $tools.TopicCommand --create --topic "$txn_topic" --partitions 1 >/dev/null
leave_open() {
  "$here/apache-kafka" tool $tools.ProducerPerformance --bootstrap-server "$broker" --topic "$txn_topic" --num-records 100000 --record-size 10 --throughput 200 \
    --transactional-id "$txn_topic-$1" --transaction-duration-ms 500000 --command-property transaction.timeout.ms=600000 >/dev/null 2>&1 &
  local producer=$!
  for _ in $(seq 30); do
    transactions list --transactional-id-pattern "$txn_topic-$1" | grep -q Ongoing && break
    sleep 0.3
  done
  kill -9 $producer
  wait $producer 2>/dev/null
}
leave_open a
expect "kafka-transactions list --transactional-id-pattern" "$txn_topic-a.*Ongoing" transactions list --transactional-id-pattern "$txn_topic-."
expect "kafka-transactions list, other IDs omitted" "" without "^TransactionalId|^$txn_topic-a" transactions list --transactional-id-pattern "$txn_topic-."
expect "kafka-transactions list --duration-filter" "$txn_topic-a.*Ongoing" transactions list --duration-filter 1
expect "kafka-transactions list --duration-filter, shorter transactions omitted" "" without "^TransactionalId|^$txn_topic.*Empty" transactions list --duration-filter 3600000 --transactional-id-pattern "$txn_topic-a"
expect "kafka-transactions describe of an open transaction" "$txn_topic-a.*Ongoing.*600000.*$txn_topic-0" transactions describe --transactional-id "$txn_topic-a"
expect "kafka-transactions describe-producers of an open transaction" "[0-9]+\s*$" without "^ProducerId" transactions describe-producers --topic "$txn_topic" --partition 0
offset=$(awk '{ print $NF }' "$work/out")
expect "kafka-transactions find-hanging: omits a transaction known to the coordinator" "" without "^Topic" transactions find-hanging --broker-id 1 --max-transaction-timeout 0
expect_error "kafka-transactions abort, a wrong offset" "Could not find any open transactions" transactions abort --topic "$txn_topic" --partition 0 --start-offset 77777777
expect "kafka-transactions abort" "" transactions abort --topic "$txn_topic" --partition 0 --start-offset "$offset"
expect "kafka-transactions describe-producers after the abort" "None\s*$" transactions describe-producers --topic "$txn_topic" --partition 0
leave_open b
expect "kafka-transactions forceTerminateTransaction" "" transactions forceTerminateTransaction --transactionalId "$txn_topic-b"
await_abort() { for _ in $(seq 10); do transactions list --transactional-id-pattern "$txn_topic-b" | grep -E "CompleteAbort|Empty" && return; sleep 0.5; done; false; }
expect "kafka-transactions list after forceTerminateTransaction" "$txn_topic-b" await_abort
expect "kafka-console-consumer of read_committed" "" tool $tools.consumer.ConsoleConsumer --topic "$txn_topic" --from-beginning --isolation-level read_committed --timeout-ms 3000

groups=$tools.consumer.group.ConsumerGroupCommand
tool $tools.consumer.ConsoleConsumer --topic "$topic-con" --group "$topic-group" --from-beginning --max-messages 1 --command-property enable.auto.commit=true >/dev/null
expect "kafka-console-consumer --group, kafka-consumer-groups --list" "^$topic-group$" tool $groups --list
expect "kafka-consumer-groups --describe" "$topic-con +0 +2 +2 +0" tool $groups --describe --group "$topic-group"
expect "kafka-consumer-groups --describe --state" "$topic-group .* Empty +0" tool $groups --describe --group "$topic-group" --state
expect "kafka-consumer-groups --reset-offsets" "$topic-con +0 +1" tool $groups --reset-offsets --to-earliest --topic "$topic-con" --group "$topic-group" --execute
expect "kafka-consumer-groups --delete-offsets" "$topic-con +0 +Successful" tool $groups --delete-offsets --topic "$topic-con" --group "$topic-group"
expect "kafka-consumer-groups --delete" "successful" tool $groups --delete --group "$topic-group"
tool $tools.TopicCommand --delete --topic "$topic"
expect_error "kafka-topics --delete" "does not exist" tool $tools.TopicCommand --describe --topic "$topic"

finish
