# Separate controllers, load balancers and a certificate from cert-manager. compat-tests/deploy/helm runs these pods.
clusterId: q1Sh-9_ISia_zwGINzRvyQ
controllers:
  replicas: 3
  dedicated: true
  storage: {size: 2Gi, className: fast}
  resources: {limits: {memory: 256Mi}}
brokers:
  replicas: 3
  nodeSelector: {workload: kafka}
  tolerations: [{key: workload, value: kafka, effect: NoSchedule}]
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}]}]
durable: false
log: {format: json}
spread: {hosts: required, zones: required}
tls: {enabled: true, existingSecret: certificate, format: kubernetes}
sasl: {enabled: true, existingSecret: credentials, superUsers: ["User:app"]}
external:
  type: LoadBalancer
  host: kafka-{id}.example.com
  annotations: {external-dns.alpha.kubernetes.io/hostname: "kafka-{id}.example.com"}
  brokers:
    "102": {host: third.example.com, annotations: {external-dns.alpha.kubernetes.io/hostname: third.example.com}}
  sourceRanges: [192.0.2.0/24]
  trafficPolicy: Local
metrics: {monitor: ServiceMonitor, alerts: true}
extraSecrets: [passwords]
state:
  content:
    version: 1
    topics:
      shop.internal: {partitions: 6}
      shop.external: {partitions: 6}
    users:
      app: {password: "${dir:/etc/kafka/extra/passwords:app}"}
