{{- $v := .Values -}}
{{- $name := include "minikafka.name" . -}}
{{- if $v.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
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
      ports: [{port: 9092, protocol: TCP}]
    {{- end }}
    {{- /* A rule with an empty list of peers would admit everybody. */}}
    {{- with $v.networkPolicy.clients }}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: 9092, protocol: TCP}
        {{- if $v.schemaRegistry.enabled }}
        - {port: 8081, protocol: TCP}
        {{- end }}
        {{- if eq $v.external.type "ClusterIP" }}
        - {port: 9094, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- with $v.networkPolicy.monitoring }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 8080, protocol: TCP}{{ if $v.tls.enabled }}, {port: 8443, protocol: TCP}{{ end }}]
    {{- end }}
    {{- if has $v.external.type (list "NodePort" "LoadBalancer") }}
    - ports: [{port: 9094, protocol: TCP}] # from any address, because a Service may replace the client's
    {{- end }}
{{- end }}
