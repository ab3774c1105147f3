{{- if .Values.state.content }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "minikafka.name" . }}-state
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
{{- /* Pruning deletes topics only if the file has the end marker. */}}
{{- $file := print (toYaml .Values.state.content) "\n...\n" }}
data: {{- merge (dict "state.yaml" $file) .Values.state.files | toYaml | nindent 2 }}
{{- end }}
