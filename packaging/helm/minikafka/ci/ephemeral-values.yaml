# Three nodes without persistence, for `kubectl port-forward`, with other names and additions to the pods.
global: {imageRegistry: localhost, imagePullSecrets: [{name: registry}]}
image: {repository: registry.example.com/minikafka}
nameOverride: events
commonLabels: {team: streaming}
commonAnnotations: {example.com/owner: streaming}
persistence: {enabled: false}
controllers: {replicas: 3}
external: {type: ClusterIP}
extraVolumes: [{name: shared, emptyDir: {}}]
extraVolumeMounts: [{name: shared, mountPath: /shared}]
extraInitContainers:
  - name: prepare
    image: localhost/minikafka:test
    command: [touch, /shared/prepared]
    volumeMounts: [{name: shared, mountPath: /shared}]
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
extraContainers:
  - name: sidecar
    image: localhost/minikafka:test
    command: [sh, -c, "trap exit TERM; touch /shared/running; sleep 1d & wait"]
    volumeMounts: [{name: shared, mountPath: /shared}]
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
