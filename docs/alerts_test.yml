# `promtool test rules docs/alerts_test.yml`: checks that each alert fires on its failure condition and none fires on a healthy cluster.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: healthy cluster
    interval: 1m
    input_series:
      - {series: 'minikafka_health_problems{instance="a",code="no_quorum"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="broker_down"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="controller_down"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="controller_not_voting"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="quorum_at_risk"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="partitions_offline"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="under_min_isr"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="under_replicated"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_failed"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_full"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_stalled"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="corrupt_replica"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="records_set_aside"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="compaction_failed"}', values: '0x420'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{instance="a"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="log_unavailable"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="memory_limit"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="internal_topic_missing"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="too_few_replicas"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="schema_registry_unavailable"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="schema_registry_degraded"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="peer_unreachable"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="slow_commits"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_slow"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="hanging_transaction"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="log_output_blocked"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="task_failing"}', values: '0x420'}
      - {series: 'minikafka_backup_overdue{instance="a"}', values: '0x420'}
      - {series: 'minikafka_backup_problems{instance="a"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="mirror_degraded"}', values: '0x420'}
      - {series: 'minikafka_mirror_rpo_seconds{instance="a",mirror="dr"}', values: '1x420'}
      - {series: 'minikafka_mirror_max_rpo_seconds{instance="a",mirror="dr"}', values: '60x420'}
      - {series: 'minikafka_mirror_failed_partitions{instance="a",mirror="dr"}', values: '0x420'}
      - {series: 'minikafka_mirror_skipped_offsets_total{instance="a",mirror="dr"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="replication_failing"}', values: '0x420'}
      - {series: 'minikafka_health_problems{instance="a",code="config_reload_failing"}', values: '0x420'}
      - {series: 'minikafka_config_restart_required{instance="a"}', values: '0x420'}
      - {series: 'minikafka_balance_blocked_partitions{instance="a"}', values: '0x420'}
      - {series: 'minikafka_balance_paused{instance="a"}', values: '0x420'}
      - {series: 'minikafka_health_status{instance="a",status="unknown"}', values: '0x420'}
      - {series: 'minikafka_log_directory_usable_bytes{instance="a",directory="/d"}', values: '1000000-1x420'}
      - {series: 'minikafka_certificate_expiry_timestamp_seconds{instance="a",listener="l"}', values: '1300000x420'}
      - {series: 'kafka_consumergroup_lag_sum{instance="a",consumergroup="g",topic="t"}', values: '5000-1x420'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 7h}
  - name: every failure condition
    interval: 1m
    input_series:
      - {series: 'minikafka_health_problems{instance="a",code="no_quorum"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="broker_down"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="controller_down"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="controller_not_voting"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="quorum_at_risk"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="partitions_offline"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="under_min_isr"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="under_replicated"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_failed"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_full"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_stalled"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="corrupt_replica"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="records_set_aside"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="compaction_failed"}', values: '1x420'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{instance="a"}', values: '0+1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="log_unavailable"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="memory_limit"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="internal_topic_missing"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="too_few_replicas"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="schema_registry_unavailable"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="schema_registry_degraded"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="peer_unreachable"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="slow_commits"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="disk_slow"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="hanging_transaction"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="log_output_blocked"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="task_failing"}', values: '1x420'}
      - {series: 'minikafka_backup_overdue{instance="a"}', values: '1x420'}
      - {series: 'minikafka_backup_problems{instance="a"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="mirror_degraded"}', values: '1x420'}
      - {series: 'minikafka_mirror_rpo_seconds{instance="a",mirror="dr"}', values: '90x420'}
      - {series: 'minikafka_mirror_max_rpo_seconds{instance="a",mirror="dr"}', values: '60x420'}
      - {series: 'minikafka_mirror_failed_partitions{instance="a",mirror="dr"}', values: '1x420'}
      - {series: 'minikafka_mirror_skipped_offsets_total{instance="a",mirror="dr"}', values: '0+1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="replication_failing"}', values: '1x420'}
      - {series: 'minikafka_health_problems{instance="a",code="config_reload_failing"}', values: '1x420'}
      - {series: 'minikafka_config_restart_required{instance="a"}', values: '1x420'}
      - {series: 'minikafka_balance_blocked_partitions{instance="a"}', values: '1x420'}
      - {series: 'minikafka_balance_paused{instance="a"}', values: '1x420'}
      - {series: 'minikafka_health_status{instance="a",status="unknown"}', values: '1x420'}
      - {series: 'minikafka_log_directory_usable_bytes{instance="a",directory="/d"}', values: '1000000-1000x420'}
      - {series: 'minikafka_certificate_expiry_timestamp_seconds{instance="a",listener="l"}', values: '1000000x420'}
      - {series: 'kafka_consumergroup_lag_sum{instance="a",consumergroup="g",topic="t"}', values: '5000+60x420'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="KafkaBackgroundTaskFailing"}', value: 1}
          - {labels: '{alertname="KafkaBackupFailing"}', value: 1}
          - {labels: '{alertname="KafkaBackupOverdue"}', value: 1}
          - {labels: '{alertname="KafkaBalancerBlocked"}', value: 1}
          - {labels: '{alertname="KafkaBalancerPaused"}', value: 1}
          - {labels: '{alertname="KafkaBrokerDown"}', value: 1}
          - {labels: '{alertname="KafkaCertificateExpiringSoon"}', value: 1}
          - {labels: '{alertname="KafkaCompactionFailed"}', value: 1}
          - {labels: '{alertname="KafkaConfigReloadFailing"}', value: 1}
          - {labels: '{alertname="KafkaConfigRestartRequired"}', value: 1}
          - {labels: '{alertname="KafkaConsumerGroupLagGrowing"}', value: 1}
          - {labels: '{alertname="KafkaControllerDown"}', value: 1}
          - {labels: '{alertname="KafkaCorruptReplica"}', value: 1}
          - {labels: '{alertname="KafkaDiskFillingUp"}', value: 1}
          - {labels: '{alertname="KafkaDiskUnwritable"}', value: 2}
          - {labels: '{alertname="KafkaHangingTransaction"}', value: 1}
          - {labels: '{alertname="KafkaHealthUnknown"}', value: 1}
          - {labels: '{alertname="KafkaInternalTopicMissing"}', value: 1}
          - {labels: '{alertname="KafkaInternalTopicTooFewReplicas"}', value: 1}
          - {labels: '{alertname="KafkaLogDirectoryOffline"}', value: 1}
          - {labels: '{alertname="KafkaLogOutputBlocked"}', value: 1}
          - {labels: '{alertname="KafkaLogUnavailable"}', value: 1}
          - {labels: '{alertname="KafkaMemoryLimitReached"}', value: 1}
          - {labels: '{alertname="KafkaMirrorDegraded"}', value: 1}
          - {labels: '{alertname="KafkaMirrorPartitionsFailed"}', value: 1}
          - {labels: '{alertname="KafkaMirrorRPOExceeded"}', value: 1}
          - {labels: '{alertname="KafkaMirrorSkippedOffsets"}', value: 1}
          - {labels: '{alertname="KafkaNoActiveController"}', value: 1}
          - {labels: '{alertname="KafkaOfflinePartitions"}', value: 1}
          - {labels: '{alertname="KafkaPeerUnreachable"}', value: 1}
          - {labels: '{alertname="KafkaQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="KafkaRecordsLost"}', value: 1}
          - {labels: '{alertname="KafkaReplicationFailing"}', value: 1}
          - {labels: '{alertname="KafkaSchemaRegistryDegraded"}', value: 1}
          - {labels: '{alertname="KafkaSchemaRegistryUnavailable"}', value: 1}
          - {labels: '{alertname="KafkaSlowWrites"}', value: 2}
          - {labels: '{alertname="KafkaUncleanLeaderElection"}', value: 1}
          - {labels: '{alertname="KafkaUnderMinISRPartitions"}', value: 1}
          - {labels: '{alertname="KafkaUnderReplicatedPartitions"}', value: 1}
  - name: one node with a slow disk
    interval: 1m
    input_series:
      - {series: 'minikafka_health_problems{instance="a",code="disk_slow"}', values: '0x10'}
      - {series: 'minikafka_health_problems{instance="b",code="disk_slow"}', values: '1x10'}
    alert_rule_test:
      - alertname: KafkaSlowWrites
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: b, code: disk_slow, severity: warning}
            exp_annotations:
              runbook_url: docs/operations/runbook.md#kafkaslowwrites
              summary: A disk of b is slow.
              description: minikafka cluster health names the partitions or the disk. Check the disks, network and load of the replicas.
  - name: a node that is no longer scraped, and a target of another application
    interval: 1m
    input_series:
      - {series: 'minikafka_health_status{job="kafka",instance="a",status="unknown"}', values: '0x5 stale'}
      - {series: 'up{job="kafka",instance="a"}', values: '1x5 0x30'}
      - {series: 'up{job="other",instance="b"}', values: '0x35'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KafkaHealthUnknown",instance="a"}', value: 1}
  - name: a grown cluster that is balanced promptly, and one that keeps the defaults of a single node
    interval: 1m
    input_series:
      - {series: 'minikafka_health_problems{job="balanced",instance="a",code="too_few_replicas"}', values: '1x20 0x20'}
      - {series: 'minikafka_health_problems{job="kept",instance="b",code="single_replica_default"}', values: '1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="KafkaInternalTopicTooFewReplicas",job="kept"}', value: 1}
