{{- $c := dict -}}
{{- include "minikafka.describe" (list $ $c) -}}
{{- include "minikafka.validate" (list $ $c) -}}
{{- include "minikafka.checkUpgrade" (list $ $c) -}}
{{- $v := .Values -}}
{{- range $pool := $c.pools }}
{{- $node := list $ $c $pool }}
{{- $volumes := include "minikafka.volumes" $node | fromJsonArray }}
{{- $autoscaled := and $v.autoscaler.enabled (not $pool.isController) }}
{{- $annotations := dict "minikafka/chart" $.Chart.Name "minikafka/storage" (include "minikafka.storage" (list $c $pool)) }}
{{- /* admission-policy.yaml reads the next two. The autoscaler's StatefulSet starts with one pod. */}}
{{- $_ := set $annotations "minikafka/brokers" (ternary 1 (int $v.brokers.replicas) $v.autoscaler.enabled | toString) }}
{{- with $v.brokers.decommissioned }}
  {{- $_ = set $annotations "minikafka/decommissioned" (toStrings . | uniq | join ",") }}
{{- end }}
{{- if $autoscaled }}{{ $_ = set $annotations "minikafka/autoscaled" "true" }}{{ end }}
{{- if not $c.isPersistent }}{{ $annotations = merge $annotations $c.identity }}{{ end }}
{{- $labels := merge (dict "app" $c.name "role" $pool.role "minikafka/broker" (toString $pool.isBroker)) $v.podLabels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $pool.name }}
  {{- include "minikafka.metadata" (list $ dict $annotations) | nindent 2 }}
spec:
  {{- if $autoscaled }}
  # Do not set replicas or add a HorizontalPodAutoscaler: either can delete a broker that has data.
  {{- else }}
  replicas: {{ $pool.replicas }}
  {{- end }}
  {{- with $pool.firstID }}
  ordinals: {start: {{ . }}}
  {{- end }}
  serviceName: {{ $c.name }}-nodes
  podManagementPolicy: Parallel # all voters must be running to bootstrap the quorum
  {{- with int $v.restart.minReadySeconds }}{{/* The API server omits zero and false, which tools report as drift. */}}
  minReadySeconds: {{ . }}
  {{- end }}
  selector:
    matchLabels: {app: {{ quote $c.name }}, role: {{ $pool.role }}}
  template:
    metadata:
      labels: {{- include "minikafka.labels" (list $ $labels) | nindent 8 }}
      {{- with $v.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "minikafka.podSettings" $ | nindent 6 }}
      automountServiceAccountToken: false
      {{- with $v.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # The preStop hook's timeout, if there is a hook, and 60 seconds for a graceful shutdown.
      terminationGracePeriodSeconds: {{ add 60 (ternary $v.restart.timeoutSeconds 0 (gt $c.maxNodes 1)) }}
      {{- with include "minikafka.placement" $node }}{{ nindent 6 . }}{{ end }}
      {{- $checksVolume := and $pool.isController (eq $pool.replicas 1) (gt $c.maxNodes 1) }}
      {{- $checksRack := and $v.rack.enabled $pool.isBroker }}
      {{- if or $v.extraInitContainers $checksVolume $checksRack }}
      initContainers:
        {{- with $v.extraInitContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
      {{- if $checksVolume }}
        - name: check-volume # keeps the only controller from replacing a lost volume with an empty cluster
          {{- include "minikafka.image" $ | nindent 10 }}
          {{- include "minikafka.containerSecurity" $ | nindent 10 }}
          resources: {{- toYaml $pool.values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          command:
            - minikafka
            - prestart
            - --data-dir=/var/lib/kafka/data
            - --nodes-service={{ $c.name }}-nodes
            - --log-format={{ $v.log.format }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
      {{- end }}
      {{- if $checksRack }}
        - name: check-rack
          {{- include "minikafka.image" $ | nindent 10 }}
          {{- include "minikafka.containerSecurity" $ | nindent 10 }}
          resources: {{- toYaml $pool.values.resources | nindent 12 }}
          env:
            - {name: RACK, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['{{ $v.rack.podLabel }}']"}}}
          terminationMessagePolicy: FallbackToLogsOnError
          command:
            - sh
            - -c
            - >-
              test -n "$RACK" || { echo "failed to set broker.rack: the pod has no label {{ $v.rack.podLabel }};
              see rack in the chart's values" >&2; exit 1; }
      {{- end }}
      containers:
        - name: kafka
          {{- include "minikafka.image" $ | nindent 10 }}
          {{- include "minikafka.containerSecurity" $ | nindent 10 }}
          command: [minikafka, server] # unlike the image's default command, it gives each cluster its own ID
          args: {{- include "minikafka.args" $node | nindent 12 }}
          env: {{- include "minikafka.env" $node | nindent 12 }}
          ports:
            {{- if $pool.isBroker }}
            - {name: kafka, containerPort: 9092}
            - {name: internal, containerPort: 9091}
            {{- if $c.endpoints }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- if $v.schemaRegistry.enabled }}
            - {name: schema-registry, containerPort: 8081}
            {{- end }}
            {{- end }}
            {{- if $pool.isController }}
            - {name: controller, containerPort: 9093}
            {{- end }}
            - {name: http, containerPort: 8080}
            {{- if $v.tls.enabled }}
            - {name: https, containerPort: 8443}
            {{- end }}
          {{- if gt $c.maxNodes 1 }}
          lifecycle:
            preStop: # keeps the node serving until it can stop without an outage
              exec:
                command:
                  - minikafka
                  - prestop
                  - --timeout={{ int $v.restart.timeoutSeconds }}s
                  - --ready-service={{ $c.name }}-ready
                  - --log-format={{ $v.log.format }}
                  - --turn={{ ternary 0 1 $pool.isController }}
          {{- end }}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          readinessProbe: # a rolling update continues once the restarted broker is back in the ISR
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $pool.values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- range $volumes }}
            - {name: {{ .name }}, mountPath: {{ .mountPath }}{{ if not .persistentVolumeClaim }}, readOnly: true{{ end }}}
            {{- end }}
            {{- with $v.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with $v.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- if or $volumes $v.extraVolumes (not $c.isPersistent) }}
      volumes:
        {{- if not $c.isPersistent }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- range $volumes }}
        - {{ omit . "mountPath" | toYaml | nindent 10 | trim }}
        {{- end }}
        {{- with $v.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
  {{- if $c.isPersistent }}
  {{- /* The template has every default that the API server adds, because tools compare this list as a whole. */}}
  volumeClaimTemplates: # the claims outlive the StatefulSet
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations: {{- toYaml $c.identity | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $pool.values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $pool.values.storage.size }}}
        volumeMode: Filesystem
      status: {phase: Pending}
  {{- end }}
{{- end }}
