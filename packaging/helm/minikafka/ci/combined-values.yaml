# Three combined nodes with most features. compat-tests/deploy/helm runs these pods.
controllers: {replicas: 3}
config: {log.retention.ms: 604800000, num.partitions: 3, auto.create.topics.enable: false}
rack: {enabled: true}
tls: {enabled: true, existingSecret: credentials}
sasl: {enabled: true, existingSecret: credentials}
external: {type: NodePort, host: nodes.example.com}
schemaRegistry: {enabled: true}
backup: {existingClaim: backups, intervalSeconds: 20}
metrics: {monitor: PodMonitor, alerts: true, labels: {release: prometheus}}
networkPolicy:
  enabled: true
  clients:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: apps}}
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
extraSecrets: [passwords]
state:
  content:
    version: 1
    topics:
      shop.internal: {partitions: 6, config: {retention.ms: 2592000000}}
      shop.external: {partitions: 6}
    users:
      app: {password: "${dir:/etc/kafka/extra/passwords:app}"}
    acls:
      - {principal: "User:app", allow: [read, write], topic: shop., patternType: prefixed}
      - {principal: "User:app", allow: [read], group: shop., patternType: prefixed}
    schemas:
      shop.internal-value: {file: number.avsc}
  files:
    number.avsc: '"long"'
