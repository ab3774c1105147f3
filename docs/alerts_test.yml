# `promtool test rules docs/alerts_test.yml`: checks that each alert fires on its failure condition and none fires on a healthy cluster.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: healthy cluster
    interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{instance="a"}', values: '1x420'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{instance="b"}', values: '0x420'}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{instance="a"}', values: '0x420'}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{instance="a"}', values: '0x420'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{instance="a"}', values: '0x420'}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="a"}', values: '0x420'}
      - {series: 'minikafka_log_directory_usable_bytes{instance="a",directory="/d"}', values: '1000000-1x420'}
      - {series: 'minikafka_certificate_expiry_timestamp_seconds{instance="a",listener="l"}', values: '1300000x420'}
      - {series: 'kafka_consumergroup_lag_sum{instance="a",consumergroup="g",topic="t"}', values: '5000-1x420'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 7h}
  - name: every failure condition
    interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{instance="a"}', values: '0x420'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{instance="b"}', values: '0x420'}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{instance="a"}', values: '2x420'}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{instance="a"}', values: '2x420'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{instance="a"}', values: '2x420'}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="a"}', values: '1x420'}
      - {series: 'minikafka_log_directory_usable_bytes{instance="a",directory="/d"}', values: '1000000-1000x420'}
      - {series: 'minikafka_certificate_expiry_timestamp_seconds{instance="a",listener="l"}', values: '1000000x420'}
      - {series: 'kafka_consumergroup_lag_sum{instance="a",consumergroup="g",topic="t"}', values: '5000+60x420'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="KafkaCertificateExpiringSoon"}', value: 1}
          - {labels: '{alertname="KafkaConsumerGroupLagGrowing"}', value: 1}
          - {labels: '{alertname="KafkaDiskFillingUp"}', value: 1}
          - {labels: '{alertname="KafkaLogDirectoryOffline"}', value: 1}
          - {labels: '{alertname="KafkaNoActiveController"}', value: 1}
          - {labels: '{alertname="KafkaOfflinePartitions"}', value: 1}
          - {labels: '{alertname="KafkaUnderMinISRPartitions"}', value: 1}
          - {labels: '{alertname="KafkaUnderReplicatedPartitions"}', value: 1}
