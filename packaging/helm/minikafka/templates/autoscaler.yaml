{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- $v := .Values -}}
{{- $name := print $c.name "-autoscaler" -}}
{{- if $v.autoscaler.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $c.name }}-brokers], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "minikafka.metadata" (list $ dict dict) | nindent 2 }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- include "minikafka.labels" (list $ (dict "app" $name)) | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "minikafka.podSettings" . | nindent 6 }}
      containers:
        - name: autoscaler
          {{- include "minikafka.image" . | nindent 10 }}
          {{- include "minikafka.containerSecurity" . | nindent 10 }}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}}
          ports: [{name: http, containerPort: 8080}]
          resources: {{- toYaml $v.autoscaler.resources | nindent 12 }}
          command: [minikafka, cluster, autoscale]
          args: # see docs/operations/balancing.md#autoscaling
            - --bootstrap-server={{ $c.name }}.$(NAMESPACE).svc:9092
            - --min={{ int $v.autoscaler.minBrokers }}
            - --max={{ int $v.autoscaler.maxBrokers }}
            - --statefulset=$(NAMESPACE)/{{ $c.name }}-brokers
            - --first-id={{ (last $c.pools).firstID }}
            - --http=:8080
            {{- range $v.autoscaler.args }}
            - {{ quote . }}
            {{- end }}
          {{- with $c.credentialsSecret }}
            - --command-config=/etc/kafka/secrets/client.properties
          volumeMounts:
            - {name: secrets, mountPath: /etc/kafka/secrets, readOnly: true}
      {{- $files := list (list . "client.properties") }}
      {{- if $v.tls.enabled }}
        {{- $files = append $files (list $v.tls.existingSecret (ternary "ca.pem" "ca.crt" (eq $v.tls.format "minikafka"))) }}
      {{- end }}
      volumes:
        - {{ omit (include "minikafka.secretsVolume" $files | fromJson) "mountPath" | toYaml | nindent 10 | trim }}
          {{- end }}
{{- end }}
