{{/* minikafka.validate takes (list $ $c), and fails with all contradictions between the values. */}}
{{- define "minikafka.validate" -}}
{{- $ := first . -}}
{{- $c := last . -}}
{{- $v := $.Values -}}
{{- $voters := int $v.controllers.replicas -}}
{{- $secured := ne $c.protocol "PLAINTEXT" -}}
{{- $external := $v.external -}}
{{- $isNodePort := eq $external.type "NodePort" -}}
{{- $isExposed := has $external.type (list "NodePort" "LoadBalancer") -}}
{{- $limitsPeers := eq (toString $v.networkPolicy.enabled) "true" -}}
{{- $endpoints := rest $c.endpoints -}}
{{- $ids := list -}}
{{- $hosts := list -}}
{{- range $endpoints -}}
  {{- $ids = append $ids .id -}}
  {{- $hosts = append $hosts .host -}}
{{- end -}}

{{- /* Each rule is a condition followed by its message. */ -}}
{{- $rules := list
  (not (regexMatch "^[a-z][-a-z0-9]*$" $c.name))
  (printf "%q is not a valid Service name: start the release name with a letter and use no dots, or set fullnameOverride" $c.name)

  (and $v.controllers.dedicated (lt $c.minBrokers 1) (not $v.autoscaler.enabled))
  "controllers.dedicated leaves the cluster without brokers: set brokers.replicas"

  (and (not $c.isPersistent) (eq $voters 1) (gt $c.maxNodes 1))
  "persistence.enabled=false would lose the brokers' metadata whenever the only controller's pod is replaced: set controllers.replicas to 3"
  (and (not $c.isPersistent) $v.controllers.dedicated (eq $c.minBrokers 1))
  "persistence.enabled=false would leave partitions without a replica whenever the only broker's pod is replaced: set brokers.replicas to 3"

  (and $v.autoscaler.enabled (or $v.controllers.dedicated (lt $voters 3)))
  "autoscaler.enabled needs 3 or 5 controllers.replicas, without controllers.dedicated"
  (and $v.autoscaler.enabled $v.brokers.replicas)
  "autoscaler.enabled and brokers.replicas both set the number of brokers: set brokers.replicas to 0"
  (and $v.autoscaler.enabled (or (lt (int $v.autoscaler.minBrokers) $voters) (le (int $v.autoscaler.maxBrokers) $voters)
    (gt (int $v.autoscaler.minBrokers) (int $v.autoscaler.maxBrokers))))
  (printf "autoscaler.minBrokers must be from %d to autoscaler.maxBrokers, which must exceed %d: both include the controllers" $voters $voters)
  (and $v.autoscaler.args (not $v.autoscaler.enabled))
  "autoscaler.args has no effect without autoscaler.enabled"

  (and $v.tls.enabled (not $v.tls.existingSecret))
  "tls.enabled needs tls.existingSecret: create it from the files of `minikafka secrets --tls`"
  (and (not $v.tls.enabled) (or $v.tls.existingSecret (ne $v.tls.format "minikafka")))
  "tls.existingSecret and tls.format have no effect without tls.enabled: connections would not be encrypted"
  (and $v.sasl.enabled (not $v.sasl.existingSecret))
  "sasl.enabled needs sasl.existingSecret: create it from the files of `minikafka secrets --sasl`"
  (and (not $v.sasl.enabled) (or $v.sasl.existingSecret $v.sasl.superUsers))
  "sasl.existingSecret and sasl.superUsers have no effect without sasl.enabled: clients would not be authenticated"
  (and $secured (eq $v.tls.format "kubernetes") (not $v.sasl.enabled) (or $v.metrics.monitor $v.autoscaler.enabled))
  "metrics.monitor and autoscaler.enabled need the files of `minikafka secrets`, which tls.format=kubernetes lacks: set sasl.enabled"
  (and $v.schemaRegistry.enabled $v.sasl.enabled (not $v.tls.enabled))
  "schemaRegistry.enabled with sasl.enabled needs tls.enabled: the registry accepts passwords only over HTTPS"

  (and $isExposed (ne $c.protocol "SASL_SSL") (not $external.allowInsecure))
  "external.type would expose the cluster without encryption or authentication: set tls.enabled and sasl.enabled, or external.allowInsecure"
  (and (not $external.type) (or $external.host $external.brokers $external.annotations))
  "external.host, external.brokers and external.annotations have no effect without external.type"
  (and $external.sourceRanges (ne $external.type "LoadBalancer"))
  "external.sourceRanges restricts access only with external.type=LoadBalancer"
  (and (has "" $hosts) (or (not $isNodePort) $v.tls.enabled (compact $hosts)))
  "a broker has no external host: set external.host, such as kafka-{id}.example.com; only NodePort without TLS can use the nodes' IP addresses"
  (and (eq $external.type "LoadBalancer") (ne (len (uniq (compact $hosts))) (len (compact $hosts))))
  "each broker has its own load balancer, and needs its own host: put {id} into external.host"
  (and $isNodePort (compact $hosts) (eq $external.trafficPolicy "Local"))
  "external.trafficPolicy=Local opens a node port only on the broker's node, which a fixed external.host cannot follow"

  (and $v.metrics.alerts (not $v.metrics.monitor))
  "metrics.alerts needs metrics.monitor, because the rules select the monitor's job"
  (and $v.metrics.monitor $limitsPeers (not $v.networkPolicy.monitoring))
  "networkPolicy.enabled would block Prometheus: list it in networkPolicy.monitoring"
  (and (not $limitsPeers)
    (or $v.networkPolicy.monitoring (ne (toJson $v.networkPolicy.clients) `[{"podSelector":{}}]`)))
  "networkPolicy.clients and networkPolicy.monitoring have no effect without networkPolicy.enabled=true: every pod could connect"
  (and (not $v.rack.enabled) (ne $v.rack.podLabel "topology.kubernetes.io/zone"))
  "rack.podLabel has no effect without rack.enabled"

  (and $v.state.content $v.state.existingConfigMap)
  "state.content and state.existingConfigMap both provide the state file: set one of them"
  (and $v.state.content (not $v.state.content.version))
  "state.content must have `version: 1`"
  (and $v.state.files (or (not $v.state.content) (hasKey $v.state.files "state.yaml")))
  "state.files needs state.content, and must not contain state.yaml"
  (and (not $c.stateConfigMap) (or $v.state.prune $v.state.allowDataLoss))
  "state.prune and state.allowDataLoss need state.content or state.existingConfigMap"
  (and (not $v.sasl.enabled) $v.state.content.acls)
  "state.content has ACLs, which are enforced only with sasl.enabled"
  (and (not $v.schemaRegistry.enabled) $v.state.content.schemas)
  "state.content has schemas, which need schemaRegistry.enabled"

  (and $v.backup.url $v.backup.existingClaim)
  "backup.url and backup.existingClaim both name the destination of backups: set one of them"
  (and $v.backup.existingSecret (not $v.backup.url))
  "backup.existingSecret needs backup.url"
  (and (not $v.backup.url) (not $v.backup.existingClaim)
    (or (ne (int $v.backup.intervalSeconds) 3600) (ne (int $v.backup.retentionSeconds) 604800)))
  "backup.intervalSeconds and backup.retentionSeconds need backup.url or backup.existingClaim: no backups would be made"
-}}

{{- range $id, $_ := $external.brokers -}}
  {{- $rules = concat $rules (list (and $external.type (not (has $id $ids)))
    (printf "external.brokers has %q, which is not a broker's node ID: use %s" $id (join ", " $ids))) -}}
{{- end -}}
{{- range $v.brokers.decommissioned -}}
  {{- $rules = concat $rules (list (lt (int .) (add 100 $v.brokers.replicas))
    (printf "brokers.decommissioned lists %d, which brokers.replicas still runs: remove it from the list, or lower brokers.replicas" (int .))) -}}
{{- end -}}
{{- range $name, $user := $v.state.content.users -}}
  {{- if kindIs "map" $user -}}
    {{- $rules = concat $rules (list (and $user.password (not (contains "${" (toString $user.password))))
      (printf "the password of user %v would be readable in a ConfigMap: refer to one of extraSecrets" $name)) -}}
  {{- end -}}
{{- end -}}
{{- range $subject, $entry := $v.state.content.schemas -}}
  {{- $entry = ternary $entry dict (kindIs "map" $entry) -}}
  {{- range append (default list $entry.versions) $entry -}}
    {{- $file := get (ternary . dict (kindIs "map" .)) "file" | default "" | toString -}}
    {{- $rules = concat $rules (list (and $file (not (hasKey $v.state.files (clean $file))))
      (printf "state.files lacks %s, the schema file of %v: add it as %s, and refer to it by that name, without a directory"
        $file $subject (base $file))) -}}
  {{- end -}}
{{- end -}}
{{- range $v.extraEnv -}}
  {{- $rules = concat $rules (list (regexMatch "^(KAFKA_.*|CLUSTER_ID|STORAGE_FORMAT_ARGS|MINIKAFKA_APPLY|POD|NAMESPACE|HOST_IP)$" .name)
    (printf "extraEnv must not set %s: use config or the chart's other values" .name)) -}}
{{- end -}}
{{- $ownLabels := `^(app|role|minikafka/.*|app\.kubernetes\.io/(name|instance))$` -}}
{{- range $value, $pattern := dict "podLabels" $ownLabels "commonLabels" $ownLabels "commonAnnotations" `^minikafka/` -}}
  {{- range $key, $_ := get $v $value -}}
    {{- $rules = concat $rules (list (regexMatch $pattern $key)
      (printf "%s must not set %s, which the chart sets: use another key" $value $key)) -}}
  {{- end -}}
{{- end -}}
{{- /* The API server accepts a StatefulSet with these mistakes, and then creates no pods or ignores the volume. */ -}}
{{- range concat $v.extraContainers $v.extraInitContainers -}}
  {{- $rules = concat $rules (list (has .name (list "kafka" "check-volume" "check-rack"))
    (printf "the chart has its own container %s: rename the one in extraContainers or extraInitContainers" .name)) -}}
{{- end -}}
{{- $mountable := list "data" -}}
{{- range $v.extraVolumes -}}
  {{- $mountable = append $mountable .name -}}
  {{- $rules = concat $rules (list (regexMatch `^(data|secrets|external|state|backups|extra-[0-9]+)$` .name)
    (printf "the chart has its own volume %s: rename the one in extraVolumes" .name)) -}}
{{- end -}}
{{- range $v.extraVolumeMounts -}}
  {{- $rules = concat $rules (list (not (has .name $mountable))
    (printf "extraVolumeMounts refers to the unknown volume %s: add it to extraVolumes" .name)) -}}
{{- end -}}
{{- $rules = concat $rules (include "minikafka.configRules" (list $v $c) | fromJsonArray) -}}
{{- include "minikafka.enforce" $rules -}}
{{- end -}}

{{/* minikafka.configRules takes (list .Values $c), and returns the rules for .Values.config as JSON. */}}
{{- define "minikafka.configRules" -}}
{{- $v := first . -}}
{{- $c := last . -}}
{{- /* The configs that the chart sets, with the values that determine them. */ -}}
{{- $owners := dict
  `(node|broker)\.id|process\.roles|controller\.(listener\.names|quorum\.(voters|bootstrap\.servers|auto\.join\.enable))`
  "controllers and brokers"
  `(advertised\.)?listeners|listener\.security\.protocol\.map|inter\.broker\.listener\.name|security\.inter\.broker\.protocol`
  "tls, sasl and external"
  `log\.dirs?|metadata\.log\.dir` "controllers.storage and brokers.storage"
  `broker\.rack` "rack"
  `ssl\.(keystore|truststore)\..*|minikafka\.http\.listeners` "tls"
  `sasl\.mechanism\..*|authorizer\.class\.name|super\.users|minikafka\.http\.metrics\.token` "sasl"
  `minikafka\.apply\.(source|prune|allow\.data\.loss)` "state"
  `minikafka\.schema\.registry\.listeners` "schemaRegistry"
  `minikafka\.backup\.(url|interval\.ms|retention\.ms|s3\..*)` "backup"
  `log\.flush\.interval\.messages` "durable"
-}}
{{- $rules := list -}}
{{- range $key, $value := $v.config -}}
  {{- range $pattern, $owner := $owners -}}
    {{- $rules = concat $rules (list (regexMatch (printf "^(%s)$" $pattern) $key)
      (printf "config must not set %s: use the values of %s" $key $owner)) -}}
  {{- end -}}
  {{- $items := toString $value | nospace | splitList "," -}}
  {{- $isSecret := regexMatch `\.(password|passphrase|secret|secret\.key|keystore\.key|user\.info)$` $key -}}
  {{- $rules = concat $rules (list
    (or (and $isSecret $value (not (contains "${" (toString $value))))
      (and (hasSuffix "sasl.jaas.config" $key) (regexMatch `(?i)(password|secret|user_[^\s=]+)\s*=\s*["']?[^\s"'$]` (toString $value))))
    (printf "the secret in config %s would be readable in the pods' arguments: refer to one of extraSecrets" $key)
    (and (not $v.tls.enabled) (regexMatch `(^|^listener\.name\.[^.]+\.)ssl\.` $key))
    (printf "config %s has no effect without tls.enabled" $key)
    (and (not $v.sasl.enabled) (regexMatch `(^|^listener\.name\..+\.)sasl\.|^allow\.everyone\.` $key))
    (printf "config %s has no effect without sasl.enabled" $key)
    (and (eq $key "sasl.enabled.mechanisms") (not (has "SCRAM-SHA-512" $items)))
    "config sasl.enabled.mechanisms must include SCRAM-SHA-512, which the nodes use"
    (and (eq $key "config.providers") (not (has "dir" $items)))
    "config config.providers must include dir, which the chart uses"
    (and (regexMatch `(replication\.factor|min\.isr|^min\.insync\.replicas)$` $key) (gt (int $value) $c.minBrokers))
    (printf "config %s exceeds the number of brokers, %d" $key $c.minBrokers)) -}}
{{- end -}}
{{- toJson $rules -}}
{{- end -}}

{{/* minikafka.enforce takes a list of alternating conditions and messages, and fails if any condition holds. */}}
{{- define "minikafka.enforce" -}}
{{- $messages := list -}}
{{- range chunk 2 . -}}
  {{- if first . }}{{ $messages = append $messages (last .) }}{{ end -}}
{{- end -}}
{{- if $messages }}{{ fail (printf "invalid values:\n- %s" (uniq $messages | join "\n- ")) }}{{ end -}}
{{- end -}}
