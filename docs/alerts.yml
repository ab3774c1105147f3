# Alert rules for Prometheus: rule_files: [alerts.yml]. The metrics are those of docs/reference/metrics.md. A job is a cluster.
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
          description: Nobody can write to them or read from them. Start the brokers that have their replicas.
      - alert: KafkaUnderMinISRPartitions
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} leads refuse writes with acks=all."
          description: Fewer replicas are in sync than min.insync.replicas asks for.
      - alert: KafkaUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} leads have replicas that are not in sync."
          description: A broker is away or too slow. The next failure may make partitions unavailable.
      - alert: KafkaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} failed."
          description: The broker's log names the directory and the error.
      - alert: KafkaDiskFillsUp
        expr: predict_linear(minikafka_log_directory_usable_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} is full within a day, if it goes on as in the last six hours."
          description: Lower the topics' retention, or make the disk larger.
      - alert: KafkaCertificateEnds
        expr: minikafka_certificate_end_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }} for its listener {{ $labels.listener }} ends in {{ $value | humanizeDuration }}.
          description: Nobody trusts it after that, neither clients nor other brokers. Replace the file in ssl.keystore.location; no restart is needed.
      - alert: KafkaConsumerGroupFallsBehind
        expr: deriv(kafka_consumergroup_lag_sum[15m]) > 0 and min_over_time(kafka_consumergroup_lag_sum[15m]) > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.consumergroup }} is {{ $value }} records a second slower than the producers of {{ $labels.topic }}.
          description: Its members are away, or too slow.
