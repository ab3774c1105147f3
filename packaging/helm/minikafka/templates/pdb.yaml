{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- if gt $c.maxNodes 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $c.name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ quote $c.name }}}
{{- end }}
