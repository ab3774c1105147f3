{{/*
minikafka.describe takes (list $ $c), and fills the empty dict $c with the facts that several templates need:

  name               prefix of all object names
  namespace          namespace of all objects
  isPersistent       whether the nodes have claims instead of emptyDir volumes
  domain             DNS suffix of the pods; it ends with $(NAMESPACE).svc, so it is valid only in an env value
  protocol           security protocol of all listeners
  credentialsSecret  the Secret with metrics-token and client.properties, or ""
  pools              the StatefulSets: name, role, firstID, replicas, maxReplicas, isBroker, isController and values
  minBrokers         the number of brokers that the cluster always has
  maxNodes           the number of pods that the cluster can have
  endpoints          the external Services: id, name, pod, host, port and annotations; the first is for bootstrapping
  addressConfigMap   the ConfigMap with the external addresses, if there are endpoints
  stateConfigMap     the ConfigMap with the state file, or ""
  identity           annotations of the claims, or else of the StatefulSets; _upgrade.tpl rejects a change of them

`helm upgrade --reuse-values` omits the defaults of values that the previous chart lacked. So a new value must be
optional, both in values.schema.json and in the templates.
*/}}
{{- define "minikafka.describe" -}}
{{- $ := first . -}}
{{- $c := last . -}}
{{- $v := $.Values -}}
{{- $name := include "minikafka.name" $ -}}
{{- $_ := set $c "name" $name -}}
{{- $_ = set $c "namespace" (include "minikafka.namespace" $) -}}
{{- $_ = set $c "isPersistent" $v.persistence.enabled -}}
{{- $_ = set $c "domain" (printf "%s-nodes.$(NAMESPACE).svc" $name) -}}
{{- $_ = set $c "protocol" (print (ternary "SASL_" "" $v.sasl.enabled) (ternary "SSL" "PLAINTEXT" $v.tls.enabled)) -}}
{{- $tlsCredentials := ternary $v.tls.existingSecret "" (eq $v.tls.format "minikafka") -}}
{{- $_ = set $c "credentialsSecret" (default $tlsCredentials $v.sasl.existingSecret) -}}
{{- $ownState := ternary "" (print $name "-state") (empty $v.state.content) -}}
{{- $_ = set $c "stateConfigMap" (default $ownState $v.state.existingConfigMap) -}}
{{- $_ = set $c "identity" (dict
  "minikafka/cluster-id" (default "generated" $v.clusterId)
  "minikafka/security-protocol" $c.protocol) -}}

{{- $voters := int $v.controllers.replicas -}}
{{- $dedicated := $v.controllers.dedicated -}}
{{- $brokers := int $v.brokers.replicas -}}
{{- $maxBrokers := ternary (sub $v.autoscaler.maxBrokers $voters) $brokers $v.autoscaler.enabled | int -}}
{{- $pools := list (dict
  "name" $name "role" (ternary "controller" "combined" $dedicated) "values" $v.controllers
  "firstID" 0 "replicas" $voters "maxReplicas" $voters "isBroker" (not $dedicated) "isController" true) -}}
{{- if gt $maxBrokers 0 -}}
  {{- $pools = append $pools (dict
    "name" (print $name "-brokers") "role" "broker" "values" $v.brokers
    "firstID" 100 "replicas" $brokers "maxReplicas" $maxBrokers "isBroker" true "isController" false) -}}
{{- end -}}
{{- $_ = set $c "pools" $pools -}}
{{- $_ = set $c "minBrokers" (add (ternary 0 $voters $dedicated) $brokers) -}}
{{- $_ = set $c "maxNodes" (add $voters $maxBrokers) -}}
{{- $_ = set $c "endpoints" list -}}
{{- if $v.external.type }}{{ include "minikafka.describeEndpoints" (list $v.external $c) }}{{ end -}}
{{- end -}}

{{/*
minikafka.describeEndpoints takes (list .Values.external $c) and sets endpoints and addressConfigMap. A node
port depends only on the node ID, so that scaling does not change the addresses of other brokers.
*/}}
{{- define "minikafka.describeEndpoints" -}}
{{- $external := first . -}}
{{- $c := last . -}}
{{- $endpoints := list (dict "id" "bootstrap" "name" (print $c.name "-external") "pod" "" "offset" 0) -}}
{{- range $pool := $c.pools -}}
  {{- range $i := until (ternary $pool.maxReplicas 0 $pool.isBroker) -}}
    {{- $id := add $pool.firstID $i | toString -}}
    {{- $endpoints = append $endpoints (dict
      "id" $id "name" (print $c.name "-external-" $id) "pod" (print $pool.name "-" $id)
      "offset" (add (ternary 1 6 $pool.isController) $i)) -}}
  {{- end -}}
{{- end -}}
{{- $host := $external.host | default (ternary "localhost" "" (eq $external.type "ClusterIP")) -}}
{{- range $e := $endpoints -}}
  {{- $own := get $external.brokers $e.id | default dict -}}
  {{- $_ := set $e "host" ($own.host | default $host | replace "{id}" $e.id) -}}
  {{- $_ = set $e "port" (ternary 9094 (add $external.firstNodePort $e.offset) (eq $external.type "LoadBalancer")) -}}
  {{- $_ = set $e "annotations" dict -}}
  {{- range $key, $value := merge dict ($own.annotations | default dict) $external.annotations -}}
    {{- $_ = set $e.annotations $key (replace "{id}" $e.id $value) -}}
  {{- end -}}
{{- end -}}
{{- $_ := set $c "endpoints" $endpoints -}}
{{- /* A node reads its address only at startup, so a new address needs a new name, which restarts the pods. */ -}}
{{- $inputs := pick $external "type" "host" "firstNodePort" -}}
{{- range $id, $own := $external.brokers }}{{ with $own.host }}{{ $_ = set $inputs $id . }}{{ end }}{{ end -}}
{{- $_ = set $c "addressConfigMap" (printf "%s-external-%s" $c.name (toJson $inputs | sha256sum | trunc 8)) -}}
{{- end -}}

{{/*
minikafka.name returns the prefix of all object names. The limit of 44 characters leaves room for "-brokers" and for
the revision hash that Kubernetes appends in a label of at most 63. A hash keeps truncated names distinct.
*/}}
{{- define "minikafka.name" -}}
{{- $app := default "minikafka" .Values.nameOverride -}}
{{- $name := ternary .Release.Name (print .Release.Name "-" $app) (contains $app .Release.Name) -}}
{{- $name = default $name .Values.fullnameOverride -}}
{{- if gt (len $name) 44 -}}
  {{- $name = printf "%s-%s" (trunc 35 $name | trimSuffix "-") (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "minikafka.namespace" -}}
{{- default .Release.Namespace .Values.namespaceOverride -}}
{{- end -}}

{{/*
minikafka.labels takes (list $ LABELS), and returns the labels of a pod, in which LABELS override commonLabels. It
omits the chart's version, so that a new version restarts only pods that have changed.
*/}}
{{- define "minikafka.labels" -}}
{{- $ := first . -}}
{{- $labels := dict "app.kubernetes.io/instance" $.Release.Name
  "app.kubernetes.io/name" (default "minikafka" $.Values.nameOverride | include "minikafka.labelValue") -}}
{{- merge $labels (default dict (last .)) $.Values.commonLabels | toYaml -}}
{{- end -}}

{{/* minikafka.labelValue takes a name or a version, and returns it as a valid label value. */}}
{{- define "minikafka.labelValue" -}}
{{- replace "+" "_" . | trunc 63 | trimAll "-_." -}}
{{- end -}}

{{/*
minikafka.metadata takes (list $ LABELS ANNOTATIONS), and returns the metadata of an object, except for its name. The
arguments override commonLabels and commonAnnotations. Selectors and claim templates are immutable, and must not use it.
*/}}
{{- define "minikafka.metadata" -}}
{{- $ := first . -}}
{{- $labels := merge (include "minikafka.labels" (initial .) | fromYaml) (dict
  "app.kubernetes.io/managed-by" $.Release.Service
  "app.kubernetes.io/version" (include "minikafka.labelValue" $.Chart.AppVersion)
  "helm.sh/chart" (print $.Chart.Name "-" $.Chart.Version | include "minikafka.labelValue")) -}}
namespace: {{ include "minikafka.namespace" $ | quote }}
labels: {{- toYaml $labels | nindent 2 }}
{{- with merge dict (last .) $.Values.commonAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "minikafka.image" -}}
{{- $image := .Values.image -}}
{{- $repository := $image.repository -}}
{{- with .Values.global.imageRegistry -}}
  {{- /* As in Docker, the first component is a registry if it is localhost, or has a dot or a port. */ -}}
  {{- $repository = print (trimSuffix "/" .) "/" (regexReplaceAll `^(localhost|[^/]*[.:][^/]*)/` $repository "") -}}
{{- end -}}
{{- /* toString would print an all-digit tag from a values file with an exponent. */ -}}
{{- $tagged := print $repository ":" (toJson $image.tag | trimAll `"` | default .Chart.AppVersion) -}}
image: {{ ternary $tagged (print $repository "@" $image.digest) (empty $image.digest) }}
imagePullPolicy: {{ $image.pullPolicy }}
{{- end -}}

{{/* minikafka.podSettings and minikafka.containerSecurity satisfy the restricted Pod Security profile. */}}
{{- define "minikafka.podSettings" -}}
enableServiceLinks: false # variables such as KAFKA_PORT would be read as broker configs
securityContext:
  runAsNonRoot: true
  {{- range $key, $id := .Values.podSecurityContext }}
  {{- if not (kindIs "invalid" $id) }}{{/* Helm removes a null value, but not under --reuse-values. */}}
  {{ $key }}: {{ int64 $id }}
  {{- end }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch # keeps private files private across restarts
  seccompProfile: {type: RuntimeDefault}
{{- $pullSecrets := list }}
{{- range concat (default list .Values.global.imagePullSecrets) .Values.image.pullSecrets }}
  {{- if kindIs "map" . }}
    {{- $pullSecrets = append $pullSecrets .name }}
  {{- else }}
    {{- $pullSecrets = append $pullSecrets . }}
  {{- end }}
{{- end }}
{{- with uniq $pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "minikafka.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* minikafka.storage takes (list $c $pool), and returns the pool's storage values as the text of an annotation. */}}
{{- define "minikafka.storage" -}}
{{- $storage := (last .).values.storage -}}
{{- ternary (print $storage.size " of class " (default "(default)" $storage.className)) "emptyDir" (first .).isPersistent -}}
{{- end -}}
