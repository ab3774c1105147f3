{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- $v := .Values -}}
{{- $job := printf "%s/%s" $c.namespace $c.name -}}
{{- with $v.metrics.monitor }}
apiVersion: monitoring.coreos.com/v1
kind: {{ . }}
metadata:
  name: {{ quote $c.name }}
  {{- include "minikafka.metadata" (list $ $v.metrics.labels dict) | nindent 2 }}
spec:
  selector:
    matchLabels: { {{- ternary "app" "minikafka/nodes-of" (eq . "PodMonitor") }}: {{ quote $c.name }}}
  {{ ternary "podMetricsEndpoints" "endpoints" (eq . "PodMonitor") }}:
    - port: {{ ternary "https" "http" $v.tls.enabled }}
      interval: {{ $v.metrics.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
      {{- with $c.credentialsSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: metrics-token}
      {{- end }}
      {{- if $v.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $c.name }}.{{ $c.namespace }}.svc
        ca:
          secret: {name: {{ quote $v.tls.existingSecret }}, key: {{ ternary "ca.pem" "ca.crt" (eq $v.tls.format "minikafka") }}}
      {{- end }}
{{- end }}
{{- if $v.metrics.alerts }}
{{- /* Every rule keeps the job label. The filter prevents the rules of several releases from firing for each other. */}}
{{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups }}
{{- range $groups }}
  {{- range .rules }}
    {{- $_ := set . "expr" (printf "(%s) and on (job) up{job=%q}" .expr $job) }}
    {{- $_ = set .labels "namespace" $c.namespace }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $c.name }}
  {{- include "minikafka.metadata" (list $ $v.metrics.labels dict) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
