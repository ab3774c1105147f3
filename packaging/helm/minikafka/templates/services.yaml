{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $c.name }} # for clients
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
spec:
  selector: {app: {{ quote $c.name }}, minikafka/broker: "true"}
  ports:
    - {name: kafka, port: 9092}
    {{- if .Values.schemaRegistry.enabled }}
    - {name: schema-registry, port: 8081}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $c.name }}-nodes # gives each pod a DNS name
  {{- include "minikafka.metadata" (list $ (dict "minikafka/nodes-of" $c.name) dict) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes have to find each other before they are ready
  selector: {app: {{ quote $c.name }}}
  ports:
    - {name: internal, port: 9091}
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: http, port: 8080}
    {{- if .Values.tls.enabled }}
    - {name: https, port: 8443}
    {{- end }}
{{- if gt $c.maxNodes 1 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $c.name }}-ready # its name stops resolving when the whole cluster stops, which ends the preStop hooks
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
spec:
  clusterIP: None
  selector: {app: {{ quote $c.name }}}
  ports:
    - {name: http, port: 8080}
{{- end }}
