{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- $v := .Values -}}
{{- $job := printf "%s/%s" .Release.Namespace $c.name -}}
{{- $labels := merge (include "minikafka.labels" . | fromYaml) $v.metrics.labels -}}
{{- with $v.metrics.monitor }}
apiVersion: monitoring.coreos.com/v1
kind: {{ . }}
metadata:
  name: {{ quote $c.name }}
  labels: {{- toYaml $labels | nindent 4 }}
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
        serverName: {{ $c.name }}.{{ $.Release.Namespace }}.svc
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
    {{- $_ = set .labels "namespace" $.Release.Namespace }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $c.name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
