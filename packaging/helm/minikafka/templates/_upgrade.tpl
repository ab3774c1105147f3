{{/*
minikafka.checkUpgrade takes (list $ $c), and fails if the values do not fit the existing StatefulSets, or the
volumes that an uninstalled release has left. `lookup` finds nothing under `helm template`. The API server then still
rejects a change of the role or of the claims' $c.identity, because both are in immutable fields of the StatefulSets.
*/}}
{{- define "minikafka.checkUpgrade" -}}
{{- $ := first . -}}
{{- $c := last . -}}
{{- $v := $.Values -}}
{{- $voters := first $c.pools -}}
{{- $guide := "See docs/operations/kubernetes.md" -}}
{{- $rules := list -}}
{{- /* Each element has the name, the role, the highest node ID and the identity of a StatefulSet or a volume. */ -}}
{{- $existing := list -}}

{{- range (lookup "apps/v1" "StatefulSet" $c.namespace "").items -}}
  {{- $storage := dig "metadata" "annotations" "minikafka/storage" "" . -}}
  {{- $app := dig "spec" "selector" "matchLabels" "app" "" . -}}
  {{- if and $storage (eq $app $c.name) -}}
    {{- $role := .spec.selector.matchLabels.role -}}
    {{- $wasPersistent := not (empty .spec.volumeClaimTemplates) -}}
    {{- $rules = concat $rules (list (ne $wasPersistent $c.isPersistent)
      (printf "persistence.enabled cannot change from %t in a running cluster: run `helm uninstall`, and install a new cluster" $wasPersistent)) -}}
    {{- $existing = append $existing (dict "name" (print "StatefulSet " .metadata.name) "role" $role
      "lastID" (sub .spec.replicas 1) "identity" (first (default (list .) .spec.volumeClaimTemplates)).metadata.annotations) -}}
    {{- $set := . -}}
    {{- range $pool := $c.pools -}}
      {{- $rules = concat $rules (list
        (and $wasPersistent $c.isPersistent (eq $pool.name $set.metadata.name)
          (ne $storage (include "minikafka.storage" (list $c $pool))))
        (printf "the storage of StatefulSet %s is %s, and Kubernetes cannot change it: resize the claims, and delete the StatefulSet with --cascade=orphan. %s"
          $pool.name $storage $guide)) -}}
    {{- end -}}
    {{- if and (eq $role "broker") $v.autoscaler.enabled -}}
      {{- $rules = concat $rules (list
        (and (gt (int .spec.replicas) 1) (not (hasKey .metadata.annotations "minikafka/autoscaled")))
        "autoscaler.enabled would reset the brokers to one pod: first decommission brokers until brokers.replicas is at most 1") -}}
    {{- else if eq $role "broker" -}}
      {{- $decommissioned := toStrings $v.brokers.decommissioned -}}
      {{- range $id := untilStep (add 100 $v.brokers.replicas | int) (add 100 .spec.replicas | int) 1 -}}
        {{- $rules = concat $rules (list (not (has (toString $id) $decommissioned))
          (printf "brokers.replicas would stop broker %d, which may have replicas: run `minikafka broker decommission %d`, and add the ID to brokers.decommissioned"
            $id $id)) -}}
      {{- end -}}
    {{- end -}}
  {{- else if and $storage (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name) -}}
    {{- /* A parent chart may include this chart several times, under aliases. */ -}}
    {{- $rules = concat $rules (list (eq (dig "metadata" "annotations" "minikafka/chart" "" .) $.Chart.Name)
      (printf "the name would change from %s to %s, which replaces the cluster with an empty one: restore nameOverride and fullnameOverride" $app $c.name)) -}}
  {{- end -}}
{{- end -}}

{{- /* Only a move out of the release's namespace can be detected without access to all namespaces. */ -}}
{{- if and $.Release.IsUpgrade (ne $c.namespace $.Release.Namespace) -}}
  {{- $owner := dig "metadata" "annotations" dict (lookup "apps/v1" "StatefulSet" $.Release.Namespace $c.name) -}}
  {{- $rules = concat $rules (list (eq (get $owner "meta.helm.sh/release-name") $.Release.Name)
    (printf "the namespace would change from %s to %s, which replaces the cluster with an empty one: remove namespaceOverride"
      $.Release.Namespace $c.namespace)) -}}
{{- end -}}

{{- range (lookup "v1" "PersistentVolumeClaim" $c.namespace "").items -}}
  {{- $isUsed := and $c.isPersistent (eq (dig "metadata" "labels" "app" "" .) $c.name) -}}
  {{- if and $isUsed (dig "metadata" "annotations" "minikafka/cluster-id" "" .) -}}
    {{- $existing = append $existing (dict "name" (print "volume " .metadata.name) "role" .metadata.labels.role
      "lastID" (regexFind "[0-9]+$" .metadata.name | atoi) "identity" .metadata.annotations) -}}
  {{- end -}}
{{- end -}}

{{- range $existing -}}
  {{- $id := get .identity "minikafka/cluster-id" -}}
  {{- $protocol := get .identity "minikafka/security-protocol" -}}
  {{- $rules = concat $rules (list
    (ne $id (get $c.identity "minikafka/cluster-id"))
    (printf "clusterId cannot change: the existing cluster was created with clusterId=%q" (ternary "" $id (eq $id "generated")))
    (ne $protocol $c.protocol)
    (printf "tls.enabled and sasl.enabled select %s, but the existing cluster uses %s, and a rolling update cannot change that. %s"
      $c.protocol $protocol $guide)
    (and (ne .role "broker") (ne .role $voters.role))
    (printf "controllers.dedicated cannot change: the existing cluster was created with controllers.dedicated=%t" (eq .role "controller"))
    (and (ne .role "broker") (ge .lastID $voters.replicas))
    (printf "controllers.replicas cannot shrink, because the quorum could lose its majority: %s belongs to node %d" .name .lastID)) -}}
{{- end -}}

{{- if and $v.backup.existingClaim (or (gt $c.minBrokers 1) $v.autoscaler.enabled) -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $c.namespace $v.backup.existingClaim -}}
    {{- $rules = concat $rules (list (not (has "ReadWriteMany" .spec.accessModes))
      "backup.existingClaim must be ReadWriteMany, because all brokers share it") -}}
  {{- end -}}
{{- end -}}
{{- include "minikafka.enforce" $rules -}}
{{- end -}}
