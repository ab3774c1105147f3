# Prometheus alert rules; load them with rule_files: [alerts.yml]. They assume one job per cluster.
# The metrics are described in docs/reference/metrics.md.
groups:
  - name: minikafka
    rules:
      - alert: KafkaNoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has {{ $value }} active controllers instead of one.
          description: Topics, leaders and in-sync replicas cannot change. A majority of the controllers must run and reach each other.
      - alert: KafkaOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader."
          description: These partitions cannot be produced to or consumed. Start the brokers that host their replicas.
      - alert: KafkaUnderMinISRPartitions
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} reject writes with acks=all."
          description: The ISR is smaller than min.insync.replicas.
      - alert: KafkaUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are under-replicated."
          description: A broker is down or lagging. The next failure may make partitions unavailable.
      - alert: KafkaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories on {{ $labels.instance }} are offline."
          description: The broker's log names the directory and the error.
      - alert: KafkaDiskFillingUp
        expr: predict_linear(minikafka_log_directory_usable_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} on {{ $labels.instance }} will be full within a day at the rate of the last six hours."
          description: Reduce topic retention or add disk capacity.
      - alert: KafkaCertificateExpiringSoon
        expr: minikafka_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: The TLS certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Clients and other brokers reject an expired certificate. Replace the file at ssl.keystore.location; no restart is needed.
      - alert: KafkaConsumerGroupLagGrowing
        expr: deriv(kafka_consumergroup_lag_sum[15m]) > 0 and min_over_time(kafka_consumergroup_lag_sum[15m]) > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The lag of group {{ $labels.consumergroup }} on {{ $labels.topic }} is growing by {{ $value }} records per second.
          description: The consumers are down or slower than the producers.
