{{- if .Values.state.content }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "minikafka.name" . }}-state
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
{{- $file := print (toYaml .Values.state.content) "\n" }}
data: {{- merge (dict "state.yaml" $file) .Values.state.files | toYaml | nindent 2 }}
{{- end }}
