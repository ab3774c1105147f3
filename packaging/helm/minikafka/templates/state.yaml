{{- if .Values.state.content }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "minikafka.name" . }}-state
  labels: {{- include "minikafka.labels" . | nindent 4 }}
data: {{- merge (dict "state.yaml" (toYaml .Values.state.content)) .Values.state.files | toYaml | nindent 2 }}
{{- end }}
