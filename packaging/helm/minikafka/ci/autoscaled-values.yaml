# Five voters with the autoscaler, and backups to S3.
image:
  repository: registry.example.com:5000/minikafka
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullSecrets: [registry]
controllers: {replicas: 5}
autoscaler: {enabled: true, minBrokers: 5, maxBrokers: 8, args: [--target-write=20MB]}
tls: {enabled: true, existingSecret: credentials}
networkPolicy: {enabled: true, clients: []}
backup: {url: "s3://backups/prod?region=eu-central-1", existingSecret: s3, retentionSeconds: -1}
state: {existingConfigMap: topics, prune: true}
extraEnv: [{name: HTTPS_PROXY, value: "http://proxy:3128"}]
serviceAccountName: default
podLabels: {team: streaming}
podAnnotations: {example.com/owner: streaming}
