# Prometheus alert rules; load them with rule_files: [alerts.yml]. They assume one job per cluster.
# The metrics are described in docs/reference/metrics.md. runbook_url locates each alert's entry in the runbook.
groups:
  - name: minikafka
    rules:
      - alert: KafkaNoActiveController
        expr: max by (job) (minikafka_health_problems{code="no_quorum"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkanoactivecontroller
          summary: There is no controller quorum, or a node cannot reach it.
          description: Topics, leaders and in-sync replicas cannot change. A majority of the controllers must run and reach each other.
      - alert: KafkaBrokerDown
        expr: max by (job) (minikafka_health_problems{code="broker_down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabrokerdown
          summary: A broker is down.
          description: minikafka cluster health names the broker and shows when it stopped.
      - alert: KafkaControllerDown
        expr: max by (job) (minikafka_health_problems{code=~"controller_down|controller_not_voting"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkacontrollerdown
          summary: A controller is down or does not vote.
          description: minikafka cluster health names the controller.
      - alert: KafkaQuorumAtRisk
        expr: max by (job) (minikafka_health_problems{code="quorum_at_risk"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaquorumatrisk
          summary: The controller quorum cannot survive another failure.
          description: Restore the missing controllers before you stop another one.
      - alert: KafkaHealthUnknown
        expr: minikafka_health_status{status="unknown"} == 1 or (up == 0 and on (job, instance) last_over_time(minikafka_health_status{status="unknown"}[6h]))
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkahealthunknown
          summary: "{{ $labels.instance }} does not report the health of the cluster."
          description: The node is not scraped, is still starting, or has stale metadata. Its disk and replica alerts cannot be relied on.
      - alert: KafkaOfflinePartitions
        expr: max by (job) (minikafka_health_problems{code="partitions_offline"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaofflinepartitions
          summary: "{{ $value }} partitions have no leader."
          description: These partitions cannot be produced to or consumed. Start the brokers that host their replicas.
      - alert: KafkaUnderMinISRPartitions
        expr: max by (job) (minikafka_health_problems{code="under_min_isr"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaunderminisrpartitions
          summary: "{{ $value }} partitions reject writes with acks=all."
          description: The ISR is smaller than min.insync.replicas.
      - alert: KafkaUnderReplicatedPartitions
        expr: max by (job) (minikafka_health_problems{code="under_replicated"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaunderreplicatedpartitions
          summary: "{{ $value }} partitions are under-replicated."
          description: A broker is down or lagging. The next failure may make partitions unavailable.
      - alert: KafkaLogDirectoryOffline
        expr: minikafka_health_problems{code="disk_failed"} > 0
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkalogdirectoryoffline
          summary: "{{ $value }} log directories on {{ $labels.instance }} are offline."
          description: The broker's log names the directory and the error.
      - alert: KafkaDiskUnwritable
        expr: minikafka_health_problems{code=~"disk_full|disk_stalled"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkadiskunwritable
          summary: "A directory on {{ $labels.instance }} is not writable ({{ $labels.code }})."
          description: Partitions without another in-sync replica reject writes.
      - alert: KafkaCorruptReplica
        expr: minikafka_health_problems{code="corrupt_replica"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkacorruptreplica
          summary: "{{ $value }} replicas on {{ $labels.instance }} are corrupt and have not been rebuilt."
          description: A corrupt replica can be rebuilt only from an intact replica on another broker.
      - alert: KafkaRecordsLost
        expr: minikafka_health_problems{code="records_set_aside"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkarecordslost
          summary: "{{ $labels.instance }} has lost committed records."
          description: minikafka cluster losses shows what was lost, and minikafka cluster losses acknowledge ends this alert.
      - alert: KafkaUncleanLeaderElection
        expr: sum by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkauncleanleaderelection
          summary: A replica that may lack committed records was elected.
          description: Find "unclean leader election" in the controller's log for the partitions.
      - alert: KafkaCompactionFailed
        expr: minikafka_health_problems{code="compaction_failed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkacompactionfailed
          summary: "{{ $labels.instance }} has stopped compacting {{ $value }} partitions."
          description: They keep growing. minikafka cluster health names them, and the broker's log shows the error.
      - alert: KafkaLogUnavailable
        expr: minikafka_health_problems{code="log_unavailable"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkalogunavailable
          summary: "{{ $labels.instance }} cannot load or create the logs of {{ $value }} replicas."
          description: Its disks work. minikafka cluster health names the partitions and the cause.
      - alert: KafkaMemoryLimitReached
        expr: minikafka_health_problems{code=~"memory_limit|producer_limit"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkamemorylimitreached
          summary: "{{ $labels.instance }} rejects or delays clients to stay within its memory limit."
          description: minikafka cluster health names the largest holder. Correct that client or raise the limit.
      - alert: KafkaInternalTopicMissing
        expr: minikafka_health_problems{code="internal_topic_missing"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkainternaltopicmissing
          summary: "{{ $labels.instance }} cannot create an internal topic that clients need."
          description: minikafka cluster health shows the topic and the error.
      - alert: KafkaInternalTopicTooFewReplicas
        expr: max by (job) (minikafka_health_problems{code=~"too_few_replicas|single_replica_default"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkainternaltopictoofewreplicas
          summary: Group offsets or transaction state have too few replicas for the size of the cluster.
          description: The loss of one broker may lose them. minikafka cluster health shows the cause and the remedy.
      - alert: KafkaSchemaRegistryUnavailable
        expr: minikafka_health_problems{code="schema_registry_unavailable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaschemaregistryunavailable
          summary: The schema registry on {{ $labels.instance }} serves only cached schemas.
          description: Producers and consumers that need another schema fail. minikafka cluster health shows the cause.
      - alert: KafkaSchemaRegistryDegraded
        expr: minikafka_health_problems{code="schema_registry_degraded"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaschemaregistrydegraded
          summary: The schema registry on {{ $labels.instance }} is unexpectedly read-only or has too few replicas.
          description: minikafka cluster health shows the cause and the remedy.
      - alert: KafkaReplicationFailing
        expr: minikafka_health_problems{code="replication_failing"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkareplicationfailing
          summary: "{{ $labels.instance }} cannot replicate {{ $value }} partitions."
          description: minikafka cluster health and the follower's log show the error.
      - alert: KafkaPeerUnreachable
        expr: minikafka_health_problems{code="peer_unreachable"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkapeerunreachable
          summary: "{{ $labels.instance }} cannot reach {{ $value }} running brokers."
          description: minikafka cluster health names them. Check the network and the limits of the inter-broker listener.
      - alert: KafkaSlowWrites
        expr: minikafka_health_problems{code=~"slow_commits|disk_slow"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaslowwrites
          summary: '{{ if eq $labels.code "disk_slow" }}A disk of {{ $labels.instance }} is slow.{{ else }}Writes on {{ $labels.instance }} take more than a second.{{ end }}'
          description: minikafka cluster health names the partitions or the disk. Check the disks, network and load of the replicas.
      - alert: KafkaHangingTransaction
        expr: minikafka_health_problems{code="hanging_transaction"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkahangingtransaction
          summary: "A hanging transaction blocks read_committed consumers of {{ $value }} partitions on {{ $labels.instance }}."
          description: Find it with minikafka transaction find-hanging, and end it with minikafka transaction abort-hanging.
      - alert: KafkaLogOutputBlocked
        expr: minikafka_health_problems{code="log_output_blocked"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkalogoutputblocked
          summary: "{{ $labels.instance }} cannot write its own log."
          description: The node keeps serving, but drops log lines. Check the reader of its standard error.
      - alert: KafkaBackgroundTaskFailing
        expr: minikafka_health_problems{code="task_failing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabackgroundtaskfailing
          summary: "A background task on {{ $labels.instance }}, such as applying the state file, is failing."
          description: minikafka cluster health and the broker's log show the error.
      - alert: KafkaBackupOverdue
        expr: max by (job) (minikafka_backup_overdue) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabackupoverdue
          summary: No scheduled backup has completed for two intervals.
          description: minikafka cluster health shows the time of the newest backup and the last error.
      - alert: KafkaBackupFailing
        expr: max by (job) (minikafka_backup_problems) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabackupfailing
          summary: Scheduled backups fail, do not expire, or have found a damaged backup.
          description: minikafka cluster health shows the problem and its fix.
      - alert: KafkaMirrorRPOExceeded
        expr: max by (job, mirror) (minikafka_mirror_rpo_seconds > minikafka_mirror_max_rpo_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkamirrorrpoexceeded
          summary: "A failover of mirror {{ $labels.mirror }} would lose the last {{ $value | humanizeDuration }}."
          description: minikafka mirror show shows what blocks the checkpoint.
      - alert: KafkaMirrorPartitionsFailed
        expr: max by (job, mirror) (minikafka_mirror_failed_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkamirrorpartitionsfailed
          summary: "Partitions of mirror {{ $labels.mirror }} have stopped copying."
          description: The local records are intact. minikafka mirror show shows the cause and the next step.
      - alert: KafkaMirrorSkippedOffsets
        expr: sum by (job, mirror) (increase(minikafka_mirror_skipped_offsets_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkamirrorskippedoffsets
          summary: "The source of mirror {{ $labels.mirror }} deleted records before they were copied."
          description: Raise the source's retention or the mirror's rate limit.
      - alert: KafkaMirrorDegraded
        expr: max by (job) (minikafka_health_problems{code="mirror_degraded"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkamirrordegraded
          summary: A mirror is behind, or cannot copy a topic, a config, an ACL or group offsets.
          description: minikafka cluster health names the mirror, and minikafka mirror show shows the errors.
      - alert: KafkaBalancerBlocked
        expr: minikafka_balance_blocked_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabalancerblocked
          summary: "The balancer cannot move {{ $value }} replicas."
          description: minikafka cluster balance status shows the reason for each.
      - alert: KafkaBalancerPaused
        expr: minikafka_balance_paused > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkabalancerpaused
          summary: Continuous balancing is paused, so dead brokers are not repaired.
          description: Run minikafka cluster balance resume.
      - alert: KafkaConfigReloadFailing
        expr: minikafka_health_problems{code="config_reload_failing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaconfigreloadfailing
          summary: "{{ $labels.instance }} cannot reload its config providers or TLS files and uses its last good configuration."
          description: The node's log shows the error. Do not restart the node until it is resolved.
      - alert: KafkaConfigRestartRequired
        expr: minikafka_config_restart_required > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaconfigrestartrequired
          summary: "{{ $labels.instance }} needs a restart to apply configs that its config providers changed."
          description: The node's log names the configs. Until the restart, their old values, including credentials, stay in effect.
      - alert: KafkaDiskFillingUp
        expr: predict_linear(minikafka_log_directory_usable_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkadiskfillingup
          summary: "{{ $labels.directory }} on {{ $labels.instance }} will be full within a day at the rate of the last six hours."
          description: Reduce topic retention or add disk capacity.
      - alert: KafkaCertificateExpiringSoon
        expr: minikafka_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkacertificateexpiringsoon
          summary: The TLS certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Clients and other brokers reject an expired certificate. Replace the file at ssl.keystore.location; no restart is needed.
      - alert: KafkaConsumerGroupLagGrowing
        expr: deriv(kafka_consumergroup_lag_sum[15m]) > 0 and min_over_time(kafka_consumergroup_lag_sum[15m]) > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: docs/operations/runbook.md#kafkaconsumergrouplaggrowing
          summary: The lag of group {{ $labels.consumergroup }} on {{ $labels.topic }} is growing by {{ $value }} records per second.
          description: The consumers are down or slower than the producers.
