{{/* The templates of this file take (list $ $c $pool), and return parts of a node's pod. */}}

{{- define "minikafka.args" -}}
{{- $v := (first .).Values -}}
{{- $c := index . 1 -}}
{{- $hasRegistry := and $v.schemaRegistry.enabled (last .).isBroker -}}
- --data-dir=/var/lib/kafka/data
- --log-level={{ $v.log.level }}
- --log-format={{ $v.log.format }}
{{- if and $v.sasl.enabled (last .).isController }}
- --add-scram=@/etc/kafka/secrets/users
{{- end }}
{{- range $key, $value := $v.config }}
{{- /* toString would print a large number with an exponent. Kubernetes reduces $$ to $, and expands nothing else. */}}
{{- $text := ternary (toString $value) (toJson $value) (kindIs "string" $value) }}
{{- $text = replace "$" "$$" $text }}
{{- if and $hasRegistry (eq $key "minikafka.http.allowed.hosts") }}{{/* It overrides the name in brokerEnv. */}}
  {{- $text = list $text (print $c.name ".$(NAMESPACE)") | compact | join "," }}
{{- end }}
- {{ printf "--override=%s=%s" $key $text | toJson }}
{{- end }}
{{- end -}}

{{- define "minikafka.env" -}}
{{- $v := (first .).Values -}}
{{- $c := index . 1 -}}
{{- $pool := last . -}}
- {name: POD, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}}
- {name: NAMESPACE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}}
- {name: KAFKA_NODE_ID, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
{{- with $v.clusterId }}
- {name: CLUSTER_ID, value: {{ quote . }}}
{{- end }}
{{- include "minikafka.listenerEnv" . }}
{{- if eq (first $c.pools).replicas 1 }}
{{- /* A sole static voter accepts no others until it restarts, and a rolling update would wait for them first. */}}
- {name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, value: "{{ $c.name }}-0.{{ $c.domain }}:9093"}
{{- if $pool.isController }}
- {name: STORAGE_FORMAT_ARGS, value: "--standalone"}
{{- end }}
{{- else }}
{{- $voters := list }}
{{- range until (first $c.pools).replicas }}
  {{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $c.name . $c.domain) }}
{{- end }}
- {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: {{ join "," $voters | quote }}}
{{- end }}
{{- if $pool.isController }}
- {name: KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE, value: "true"} # new nodes and replaced disks become voters
{{- end }}
{{- $replicas := min 3 $c.minBrokers }}
{{- $factors := list "DEFAULT" }}
{{- $minISRs := list "MIN_INSYNC_REPLICAS" }}
{{- if $pool.isBroker }}{{/* A dedicated controller would warn that it ignores these. */}}
  {{- $factors = concat $factors (list "OFFSETS_TOPIC" "TRANSACTION_STATE_LOG" "SHARE_COORDINATOR_STATE_TOPIC") }}
  {{- $minISRs = concat $minISRs (list "TRANSACTION_STATE_LOG_MIN_ISR" "SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR") }}
{{- end }}
{{- range $factors }}
- {name: KAFKA_{{ . }}_REPLICATION_FACTOR, value: "{{ $replicas }}"}
{{- end }}
{{- range $minISRs }}
- {name: KAFKA_{{ . }}, value: "{{ sub $replicas 1 | max 1 }}"}
{{- end }}
- {name: KAFKA_LOG_FLUSH_INTERVAL_MESSAGES, value: "{{ ternary "9223372036854775807" "1" (eq (toString $v.durable) "false") }}"}
- {name: KAFKA_CONFIG_PROVIDERS, value: "dir"}
- {name: KAFKA_CONFIG_PROVIDERS_DIR_CLASS, value: "org.apache.kafka.common.config.provider.DirectoryConfigProvider"}
- {name: KAFKA_MINIKAFKA_HTTP_LISTENERS, value: ":8080{{ if $v.tls.enabled }},https://:8443{{ end }}"}
{{- include "minikafka.securityEnv" . }}
{{- if $pool.isBroker }}{{ include "minikafka.brokerEnv" . }}{{ end }}
{{- /* The client Service has no endpoint while no pod is ready, as when all disks are full. */}}
{{- $broker := ternary "$(POD)" (print $c.name "-brokers-100") $pool.isBroker }}
- {name: MINIKAFKA_BROKERS, value: "{{ $c.name }}.$(NAMESPACE).svc:9092,{{ $broker }}.{{ $c.domain }}:9092"} # for kubectl exec
{{- if $c.credentialsSecret }}
- {name: MINIKAFKA_COMMAND_CONFIG, value: "/etc/kafka/secrets/client.properties"}
{{- end }}
{{- with $v.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "minikafka.listenerEnv" -}}
{{- $c := index . 1 -}}
{{- $pool := last . -}}
{{- $roles := list -}}
{{- $ports := list -}}
{{- if $pool.isBroker -}}
  {{- $roles = append $roles "broker" -}}
  {{- $ports = list "CLIENT" 9092 "INTERNAL" 9091 -}}
{{- end -}}
{{- if $pool.isController -}}
  {{- $roles = append $roles "controller" -}}
  {{- $ports = concat $ports (list "CONTROLLER" 9093) -}}
{{- end -}}
{{- $bound := list -}}
{{- $advertised := list -}}
{{- range chunk 2 $ports -}}
  {{- $bound = append $bound (printf "%s://:%d" (first .) (last .)) -}}
  {{- $advertised = append $advertised (printf "%s://$(POD).%s:%d" (first .) $c.domain (last .)) -}}
{{- end -}}
{{- if and $pool.isBroker $c.endpoints -}}
  {{- $address := "${dir:/etc/kafka/external:$(POD)}" -}}
  {{- if not (last $c.endpoints).host -}}
    {{- $address = print "$(HOST_IP):" $address }}
- {name: HOST_IP, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: status.hostIP}}}
  {{- end -}}
  {{- $bound = append $bound "EXTERNAL://:9094" -}}
  {{- $advertised = append $advertised (print "EXTERNAL://" $address) -}}
{{- end }}
- {name: KAFKA_PROCESS_ROLES, value: {{ join "," $roles | quote }}}
- {name: KAFKA_LISTENERS, value: {{ join "," $bound | quote }}}
- {name: KAFKA_ADVERTISED_LISTENERS, value: {{ join "," $advertised | quote }}}
- {name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: {{ replace "*" $c.protocol "CLIENT:*,INTERNAL:*,CONTROLLER:*,EXTERNAL:*" | quote }}}
- {name: KAFKA_INTER_BROKER_LISTENER_NAME, value: "INTERNAL"}
- {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: "CONTROLLER"}
{{- end -}}

{{- define "minikafka.securityEnv" -}}
{{- $v := (first .).Values -}}
{{- if (index . 1).credentialsSecret }}
- {name: KAFKA_MINIKAFKA_HTTP_METRICS_TOKEN, value: "${dir:/etc/kafka/secrets:metrics-token}"}
{{- end }}
{{- if $v.tls.enabled }}
- {name: KAFKA_SSL_KEYSTORE_TYPE, value: "PEM"}
{{- if eq $v.tls.format "minikafka" }}
- {name: KAFKA_SSL_KEYSTORE_LOCATION, value: "/etc/kafka/secrets/node.pem"}
{{- else }}
- {name: KAFKA_SSL_KEYSTORE_KEY, value: "${dir:/etc/kafka/secrets:tls.key}"}
- {name: KAFKA_SSL_KEYSTORE_CERTIFICATE_CHAIN, value: "${dir:/etc/kafka/secrets:tls.crt}"}
{{- end }}
- {name: KAFKA_SSL_TRUSTSTORE_TYPE, value: "PEM"}
- {name: KAFKA_SSL_TRUSTSTORE_LOCATION, value: "/etc/kafka/secrets/ca.pem"}
{{- end }}
{{- if $v.sasl.enabled }}
- {name: KAFKA_SASL_ENABLED_MECHANISMS, value: "SCRAM-SHA-512"}
- {name: KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL, value: "SCRAM-SHA-512"}
- {name: KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL, value: "SCRAM-SHA-512"}
- {name: KAFKA_OPTS, value: "-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf"}
- {name: KAFKA_AUTHORIZER_CLASS_NAME, value: "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
- {name: KAFKA_SUPER_USERS, value: {{ concat (list "User:admin" "User:node") $v.sasl.superUsers | join ";" | quote }}}
{{- end }}
{{- end -}}

{{- define "minikafka.brokerEnv" -}}
{{- $v := (first .).Values -}}
{{- $c := index . 1 -}}
{{- if $v.rack.enabled }}
- {name: KAFKA_BROKER_RACK, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['{{ $v.rack.podLabel }}']"}}}
{{- end }}
{{- if $v.schemaRegistry.enabled }}
- {name: KAFKA_MINIKAFKA_SCHEMA_REGISTRY_LISTENERS, value: "{{ if $v.tls.enabled }}https://{{ end }}:8081"}
- {name: KAFKA_MINIKAFKA_HTTP_ALLOWED_HOSTS, value: "{{ $c.name }}.$(NAMESPACE)"}
{{- end }}
{{- if $c.stateConfigMap }}
- {name: KAFKA_MINIKAFKA_APPLY_SOURCE, value: "/etc/kafka/state/state.yaml"}
- {name: KAFKA_MINIKAFKA_APPLY_PRUNE, value: "{{ $v.state.prune }}"}
- {name: KAFKA_MINIKAFKA_APPLY_ALLOW_DATA_LOSS, value: "{{ $v.state.allowDataLoss }}"}
{{- end }}
{{- if or $v.backup.url $v.backup.existingClaim }}
- {name: KAFKA_MINIKAFKA_BACKUP_URL, value: {{ default "/var/lib/kafka/backups" $v.backup.url | quote }}}
- {name: KAFKA_MINIKAFKA_BACKUP_INTERVAL_MS, value: "{{ mul $v.backup.intervalSeconds 1000 }}"}
- {name: KAFKA_MINIKAFKA_BACKUP_RETENTION_MS, value: "{{ mul $v.backup.retentionSeconds 1000 | max -1 }}"}
- {name: MINIKAFKA_BACKUP_URL, value: "$(KAFKA_MINIKAFKA_BACKUP_URL)"}
{{- end }}
{{- with $secret := $v.backup.existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- {name: {{ . }}, valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}}
{{- end }}
{{- end }}
{{- end -}}

{{/*
minikafka.volumes returns the volumes other than the data volume as JSON, each with its mountPath. Secret keys are
listed, so that a pod does not start if one is missing.
*/}}
{{- define "minikafka.volumes" -}}
{{- $v := (first .).Values -}}
{{- $c := index . 1 -}}
{{- $pool := last . -}}
{{- $files := list -}}
{{- if and $v.tls.enabled (eq $v.tls.format "minikafka") -}}
  {{- $files = append $files (list $v.tls.existingSecret "node.pem" "ca.pem") -}}
{{- else if $v.tls.enabled -}}
  {{- $files = append $files (list $v.tls.existingSecret "tls.key" "tls.crt" "ca.crt") -}}
{{- end -}}
{{- if $v.sasl.enabled }}{{ $files = append $files (list $v.sasl.existingSecret "users" "jaas.conf") }}{{ end -}}
{{- with $c.credentialsSecret }}{{ $files = append $files (list . "metrics-token" "client.properties") }}{{ end -}}
{{- $volumes := list -}}
{{- if $files }}{{ $volumes = append $volumes (include "minikafka.secretsVolume" $files | fromJson) }}{{ end -}}
{{- range $i, $name := $v.extraSecrets -}}
  {{- $volumes = append $volumes (dict "name" (print "extra-" $i) "mountPath" (print "/etc/kafka/extra/" $name)
    "secret" (dict "secretName" $name "defaultMode" 0440)) -}}
{{- end -}}
{{- if and $pool.isBroker $c.endpoints -}}
  {{- $volumes = append $volumes (dict "name" "external" "mountPath" "/etc/kafka/external"
    "configMap" (dict "name" $c.addressConfigMap)) -}}
{{- end -}}
{{- if and $pool.isBroker $c.stateConfigMap -}}
  {{- $volumes = append $volumes (dict "name" "state" "mountPath" "/etc/kafka/state"
    "configMap" (dict "name" $c.stateConfigMap)) -}}
{{- end -}}
{{- if and $pool.isBroker $v.backup.existingClaim -}}
  {{- $volumes = append $volumes (dict "name" "backups" "mountPath" "/var/lib/kafka/backups"
    "persistentVolumeClaim" (dict "claimName" $v.backup.existingClaim)) -}}
{{- end -}}
{{- toJson $volumes -}}
{{- end -}}

{{/*
minikafka.secretsVolume takes lists of a Secret's name followed by its keys, and returns their volume as JSON. The CA
certificate has the same path in both TLS formats.
*/}}
{{- define "minikafka.secretsVolume" -}}
{{- $sources := list -}}
{{- range . -}}
  {{- $items := list -}}
  {{- range rest . }}{{ $items = append $items (dict "key" . "path" (replace "ca.crt" "ca.pem" .)) }}{{ end -}}
  {{- $sources = append $sources (dict "secret" (dict "name" (first .) "items" $items)) -}}
{{- end -}}
{{- dict "name" "secrets" "mountPath" "/etc/kafka/secrets" "projected" (dict "defaultMode" 0440 "sources" $sources) | toJson -}}
{{- end -}}

{{/*
minikafka.placement keeps hosts apart with anti-affinity, because the scheduler ignores all preferred spread
constraints on nodes that lack the zone label. The brokers of both StatefulSets avoid each other.
*/}}
{{- define "minikafka.placement" -}}
{{- $spread := (first .).Values.spread -}}
{{- $c := index . 1 -}}
{{- $pool := last . -}}
{{- $sameRole := dict "app" $c.name "role" $pool.role -}}
{{- $allBrokers := dict "app" $c.name "minikafka/broker" "true" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname"
  "labelSelector" (dict "matchLabels" (ternary $allBrokers $sameRole $pool.isBroker)) -}}
{{- $affinity := dict -}}
{{- if eq $spread.hosts "required" -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) -}}
{{- else if eq $spread.hosts "preferred" -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution"
    (list (dict "weight" 100 "podAffinityTerm" $term))) -}}
{{- end -}}
{{- with $pool.values.nodeAffinity }}{{ $_ := set $affinity "nodeAffinity" . }}{{ end -}}
{{- $placement := dict "affinity" $affinity "nodeSelector" $pool.values.nodeSelector "tolerations" $pool.values.tolerations -}}
{{- if ne $spread.zones "none" -}}
  {{- $_ := set $placement "topologySpreadConstraints" (list (dict
    "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "labelSelector" (dict "matchLabels" $sameRole)
    "whenUnsatisfiable" (ternary "DoNotSchedule" "ScheduleAnyway" (eq $spread.zones "required")))) -}}
{{- end -}}
{{- range $key, $value := $placement }}{{ if not $value }}{{ $_ := unset $placement $key }}{{ end }}{{ end -}}
{{- with $placement }}{{ toYaml . }}{{ end -}}
{{- end -}}
