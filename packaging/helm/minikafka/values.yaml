# values.schema.json rejects unknown keys, and templates/_validate.tpl rejects contradictions.

# Values that a parent chart shares with its subcharts. Other keys are ignored.
global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  # Secrets in addition to image.pullSecrets, each as NAME or {name: NAME}.
  imagePullSecrets: []

# None of these three can change after the installation.
# Replaces "minikafka" in the default prefix RELEASE-minikafka, and in the label app.kubernetes.io/name.
nameOverride: ""
# Prefix of all object names. A prefix of more than 44 characters is shortened.
fullnameOverride: ""
# Namespace of all objects. It must exist. The default is the release's namespace.
namespaceOverride: ""

# Labels of all objects and pods, except for the claims. A change restarts the pods one at a time.
commonLabels: {}
# Annotations of all objects, except for pods and claims.
commonAnnotations: {}

image:
  # This name is local. Push the image to a registry that the cluster can pull from, and set its name here.
  repository: localhost/minikafka
  # The default is the chart's appVersion. Quote it here, because YAML reads 1.0 as 1, and 0123456 as an octal number.
  tag: ""
  # sha256:… It takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# ID of a new cluster, from `minikafka storage random-uuid`. By default the cluster generates one. It cannot change.
clusterId: ""

persistence:
  # If false, the data is in emptyDir volumes, and the values of storage are ignored. A single node then loses
  # everything when its pod is replaced, and a node of a cluster copies its data from the others. It cannot change.
  enabled: true

# The voters of the controller quorum, with node IDs from 0.
controllers:
  # 1, 3 or 5. It can grow, but not shrink.
  replicas: 1
  # If false, these nodes are also brokers. It cannot change.
  dedicated: false
  storage:
    size: 10Gi
    # The default is the cluster's default storage class.
    className: ""
  # A node sizes its memory budget by the limit. Give all brokers the same one.
  resources:
    requests: {cpu: 100m}
    limits: {memory: 512Mi}
  nodeSelector: {}
  nodeAffinity: {}
  tolerations: []

# Brokers that are not controllers, with node IDs from 100.
brokers:
  replicas: 0
  # To lower replicas, run `minikafka broker decommission` for the last brokers, and list their IDs here.
  decommissioned: []
  storage:
    size: 10Gi
    className: ""
  resources:
    requests: {cpu: 100m}
    limits: {memory: 512Mi}
  nodeSelector: {}
  nodeAffinity: {}
  tolerations: []

# Sets the number of brokers instead of brokers.replicas. It needs 3 or 5 controllers that are also brokers.
autoscaler:
  enabled: false
  # Both limits include the controllers.
  minBrokers: 3
  maxBrokers: 6
  # Further flags of `minikafka cluster autoscale`, such as --target-write=20MB.
  args: []
  resources:
    limits: {memory: 512Mi}

# Broker configs by their Kafka names, such as `log.retention.hours: 72`. A change restarts the pods one at a time.
# Configs that other values determine, such as listeners, are rejected. So are literal passwords: see extraSecrets.
config: {}

# Whether writes are acknowledged only after fsync. With false, a power failure of all replicas can lose acknowledged
# records. auto is the same as true.
durable: true

log:
  # debug, info, warn or error.
  level: info
  # text or json.
  format: text

# Whether pods are kept on different hosts and spread evenly over zones: preferred, required or none.
spread:
  hosts: preferred
  zones: preferred

# Sets broker.rack from a label of the pod. Kubernetes 1.35 and later copy the default label from the pod's node.
# A pod without the label does not start.
rack:
  enabled: false
  podLabel: topology.kubernetes.io/zone

restart:
  # How long a terminating pod waits until it can stop without an outage. It then stops regardless. The default, a
  # year, outlasts a failed update of another pod.
  timeoutSeconds: 31536000
  # How long a restarted pod must be ready before the next one is restarted. Older Kubernetes versions ignore it.
  minReadySeconds: 15

# Encrypts all Kafka listeners, metrics and the schema registry.
tls:
  enabled: false
  existingSecret: ""
  # minikafka: the files of `minikafka secrets --tls`.
  # kubernetes: tls.crt, tls.key in PKCS#8 format, and ca.crt, as cert-manager creates them.
  format: minikafka

# Authenticates clients and nodes with SCRAM-SHA-512, and enforces ACLs.
sasl:
  enabled: false
  # The files of `minikafka secrets --sasl`. It may be the same Secret as tls.existingSecret.
  existingSecret: ""
  # Principals in addition to User:admin and User:node.
  superUsers: []

# Access from outside the Kubernetes cluster, through one Service per broker and one for bootstrapping.
# In host and annotations, {id} stands for the node ID, or for "bootstrap".
external:
  # NodePort, LoadBalancer, ClusterIP for `kubectl port-forward`, or "" for no external access.
  type: ""
  # The host that a broker advertises, such as kafka-{id}.example.com.
  # The default is its node's IP address with NodePort, and localhost with ClusterIP.
  host: ""
  annotations: {}
  # Overrides by node ID, such as "0": {host: 203.0.113.10, annotations: {}}.
  brokers: {}
  # NodePort and ClusterIP: the port for bootstrapping.
  # Node N gets the port 1 + N higher, and node 100 + N the port 6 + N higher.
  firstNodePort: 30092
  # LoadBalancer: the CIDR ranges that may connect. Empty allows all.
  sourceRanges: []
  # Cluster or Local. Local preserves the clients' addresses for ACLs and connection limits. ClusterIP ignores it.
  trafficPolicy: Cluster
  # Allows NodePort and LoadBalancer without TLS or without SASL.
  allowInsecure: false

# Allows only this cluster's pods to reach the replication and controller ports. The lists hold NetworkPolicy peers.
networkPolicy:
  # auto: all other ports stay open. In a namespace that has policies of its own, there is no policy.
  # true: only the peers below may connect. false: there is no policy.
  enabled: auto
  # The peers that may use Kafka and the schema registry. The default is all pods of the namespace.
  clients:
    - podSelector: {}
  # The peers that may use the HTTP ports: metrics and probes.
  monitoring: []

# Objects for the Prometheus Operator.
metrics:
  # PodMonitor, ServiceMonitor, or "" for neither.
  monitor: ""
  interval: 30s
  # Whether to create a PrometheusRule with the rules of `minikafka generate alerts`.
  alerts: false
  # Labels by which your Prometheus selects monitors and rules.
  labels: {}

# A state file with topics, ACLs, quotas, users and schemas, which the brokers keep applied without a restart.
state:
  # The file as YAML, starting with `version: 1`.
  content: {}
  # Files that the content refers to, such as schemas, by a name without a directory.
  files: {}
  # A ConfigMap with the key state.yaml, instead of content and files.
  existingConfigMap: ""
  prune: false
  allowDataLoss: false

# Serves the schema registry on port 8081 of the client Service.
schemaRegistry:
  enabled: false

# Scheduled backups, to either url or existingClaim.
backup:
  # s3://BUCKET/PREFIX
  url: ""
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Omit it to use the pod's identity.
  existingSecret: ""
  # A PersistentVolumeClaim. With several brokers, it must be ReadWriteMany.
  existingClaim: ""
  intervalSeconds: 3600
  # -1 keeps all backups.
  retentionSeconds: 604800

# Names of Secrets to mount. Refer to their keys in config and state as ${dir:/etc/kafka/extra/NAME:KEY}.
extraSecrets: []
# Environment variables of the nodes, in Kubernetes syntax. Use config for broker configs.
extraEnv: []
# Additions to the nodes' pods, in Kubernetes syntax. The containers may mount the volume "data".
extraContainers: []
extraInitContainers: []
extraVolumes: []
# Mounts of the container "kafka".
extraVolumeMounts: []

# An existing ServiceAccount for the nodes, such as one with access to the backup bucket.
serviceAccountName: ""
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Set both to null where the platform assigns IDs, as OpenShift does.
podSecurityContext:
  runAsUser: 1000
  fsGroup: 1000
