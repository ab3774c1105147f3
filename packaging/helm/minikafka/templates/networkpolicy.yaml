{{- $v := .Values -}}
{{- $name := include "minikafka.name" . -}}
{{- $mode := toString $v.networkPolicy.enabled -}}
{{- /* Policies add up, so a rule that admits everybody would undo the restrictions of another policy. */ -}}
{{- if eq $mode "auto" -}}
  {{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" (include "minikafka.namespace" $) "").items -}}
    {{- if not (dig "metadata" "annotations" "minikafka/chart" "" .) }}{{ $mode = "false" }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if ne $mode "false" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  {{- include "minikafka.metadata" (list $ dict (dict "minikafka/chart" $.Chart.Name)) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ quote $name }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: {{ quote $name }}}
    {{- if eq $mode "auto" }}
    - ports: # all but 9091 and 9093; the single ports are for network plugins that ignore endPort
        {{- range list 8080 8081 8443 9092 }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
        - {port: 1, endPort: 9090, protocol: TCP}
        - {port: 9094, endPort: 65535, protocol: TCP}
        - {protocol: UDP}
    {{- else }}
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
{{- end }}
