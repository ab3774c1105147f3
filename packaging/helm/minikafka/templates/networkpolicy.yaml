{{- $v := .Values -}}
{{- $name := include "minikafka.name" . -}}
{{- if $v.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  labels: {{- include "minikafka.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app: {{ quote $name }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: {{ quote $name }}}
    {{- if $v.autoscaler.enabled }}
    - from:
        - podSelector:
            matchLabels: {app: {{ $name }}-autoscaler}
      ports: [{port: 9092}]
    {{- end }}
    {{- /* A rule with an empty list of peers would admit everybody. */}}
    {{- with $v.networkPolicy.clients }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 9092}{{ if $v.schemaRegistry.enabled }}, {port: 8081}{{ end }}]
    {{- end }}
    {{- with $v.networkPolicy.monitoring }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 8080}{{ if $v.tls.enabled }}, {port: 8443}{{ end }}]
    {{- end }}
    {{- if $v.external.type }}
    - ports: [{port: 9094}] # from any address, because a Service may replace the client's
    {{- end }}
{{- end }}
