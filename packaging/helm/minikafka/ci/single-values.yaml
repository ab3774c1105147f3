# One node for development, reachable at its node's IP address, on a platform that assigns user IDs, such as OpenShift.
external: {type: NodePort, firstNodePort: 30192, allowInsecure: true}
schemaRegistry: {enabled: true}
spread: {hosts: none, zones: none}
metrics: {monitor: ServiceMonitor}
podSecurityContext: {runAsUser: null, fsGroup: null}
