{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- $external := .Values.external -}}
{{- if $c.endpoints }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $c.addressConfigMap }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
data: # each pod's advertised address, or only its port if it advertises its node's IP address
  {{- range rest $c.endpoints }}
  {{ .pod }}: "{{ with .host }}{{ contains ":" . | ternary (printf "[%s]" .) . }}:{{ end }}{{ .port }}"
  {{- end }}
{{- end }}
{{- range $c.endpoints }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  {{- include "minikafka.metadata" (list $ dict .annotations) | nindent 2 }}
spec:
  type: {{ $external.type }}
  {{- if ne $external.type "ClusterIP" }}
  externalTrafficPolicy: {{ $external.trafficPolicy }}
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- if .pod }}
  publishNotReadyAddresses: true # a broker leads partitions while it is terminating or catching up
  selector: {statefulset.kubernetes.io/pod-name: {{ .pod }}}
  {{- else }}
  selector: {app: {{ quote $c.name }}, minikafka/broker: "true"}
  {{- end }}
  ports:
    - name: external
      port: {{ ternary .port 9094 (eq $external.type "ClusterIP") }}
      targetPort: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ .port }}
      {{- end }}
{{- end }}
