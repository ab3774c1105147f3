#!/usr/bin/env bash
# Usage: apiserver.sh MINIKAFKA
# Installs the Helm chart and applies `minikafka generate k8s` in the cluster of start-cluster, in namespaces that
# enforce the restricted Pod Security profile. The controllers create the pods and claims, but no pod is scheduled.
# The script also checks that unsafe upgrades and rollbacks are rejected.
set -euo pipefail
minikafka=$1 work=$(mktemp -d)
chart=$(dirname "$0")/../../../packaging/helm/minikafka
trap 'rm -rf "$work"' EXIT
die() { echo "kubernetes: $*" >&2; exit 1; }

# await WHAT COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 240))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || die "timed out waiting for $1"
    sleep 1
  done
}

# use_namespace NAME creates the namespace that the following functions use.
use_namespace() {
  namespace=$1
  echo "kubernetes: $namespace"
  kubectl create namespace "$namespace" >/dev/null
  kubectl label namespace "$namespace" pod-security.kubernetes.io/{enforce,warn}=restricted >/dev/null
  kubectl annotate namespace "$namespace" scheduler.alpha.kubernetes.io/node-selector=missing=label >/dev/null
  await "the service account" k get serviceaccount default
}
k() { kubectl -n "$namespace" "$@"; }
apply() { k apply --validate=strict --warnings-as-errors "$@" -f - >/dev/null; }
install() { helm upgrade --install -n "$namespace" "${release:-shop}" "$chart" "$@" >/dev/null; }
render() { helm template -n "$namespace" "${release:-shop}" "$chart" "$@"; }
has() { [ "$(k get "$2" -o name | wc -l)" = "$1" ]; }
expect_pods() { await "$1 pods in $namespace" has "$1" pods; }
expect_replicas() { [ "$(k get statefulsets -o 'jsonpath={.items[*].spec.replicas}')" = "$1" ] || die "not $1 nodes"; }

# expect_no_drift MANIFESTS [OPTION...] checks that applying the manifests would change nothing. kubectl diff reads
# each object twice, so it also reports a status that a controller updates in between. A retry does not see that.
expect_no_drift() {
  for _ in 1 2 3 4 5; do
    k diff "${@:2}" -f - <<<"$1" >"$work/diff" && return
    sleep 2
  done
  die "drift in $namespace: $(<"$work/diff")"
}

# rejects TEXT COMMAND... checks that a command fails, and that its output contains the text.
rejects() {
  local output
  output=$("${@:2}" 2>&1) && die "accepted: ${*:2}"
  [[ $output = *"$1"* ]] || die "${*:2}: expected \"$1\" in: $output"
}

use_namespace rollbacks
for values in brokers.replicas=0 brokers.replicas=1 brokers.replicas=3; do install --set $values; done
expect_pods 4
shrink() { render --set "$1" | apply --dry-run=server --server-side --force-conflicts; }
policy_is_active() { [[ $(shrink brokers.replicas=1 2>&1) = *minikafka-scale-down* ]]; }
await "the admission policy" policy_is_active
rejects "would stop brokers" shrink "brokers.replicas=1,brokers.decommissioned={102,103}"
shrink "brokers.replicas=1,brokers.decommissioned={101,102}" || die "rejected: decommissioned brokers"
rejects "would stop brokers" helm rollback -n "$namespace" shop 2
rejects "would stop brokers" helm rollback -n "$namespace" shop 1
expect_replicas "1 3"
install --set controllers.replicas=3,brokers.replicas=3
rejects "controllers.replicas cannot shrink" helm rollback -n "$namespace" shop 3
expect_replicas "3 3"
install --set controllers.replicas=3,brokers.replicas=3,log.level=debug
helm rollback -n "$namespace" shop 6 >/dev/null

# Each manifest is applied over the previous one, which also checks that growth changes no immutable field.
for security in "" --tls --sasl "--tls --sasl"; do
  use_namespace "generate${security// /}"
  for options in "--nodes 1" "--nodes 3 --durable=false" "--nodes 5 --autoscale 5:9"; do
    # shellcheck disable=SC2086 # both hold several flags
    "$minikafka" generate k8s $options $security | apply || die "rejected: generate k8s $options $security"
  done
  expect_pods 7
  # shellcheck disable=SC2086
  manifest=$("$minikafka" generate k8s $options $security)
  expect_no_drift "$manifest"
done
rejects "violates PodSecurity" k run unrestricted --image localhost/minikafka

# The longest release name that Helm allows.
release=$(printf 'x%.0s' {1..53})
for values in single:1 combined:3 dedicated:6 autoscaled:7; do
  use_namespace "${values%:*}"
  render -f "$chart/ci/$namespace-values.yaml" | apply --dry-run=server || die "rejected: $namespace-values.yaml"
  install -f "$chart/ci/$namespace-values.yaml"
  manifest=$(render -f "$chart/ci/$namespace-values.yaml")
  expect_no_drift "$manifest" --server-side
  installed=$(helm get manifest -n "$namespace" "$release")
  install --reuse-values
  [ "$(helm get manifest -n "$namespace" "$release")" = "$installed" ] || die "--reuse-values has changed the objects"
  expect_pods "${values#*:}"
done
unset release

# Without claims, the StatefulSets hold the identity. The admission policy does not depend on the name.
use_namespace emptydir
current=persistence.enabled=false,nameOverride=events,controllers.replicas=3,brokers.replicas=1
install --set $current
expect_pods 4
rejects "persistence.enabled cannot change" install --set $current,persistence.enabled=true
rejects "existing cluster uses PLAINTEXT" install --set $current,tls.enabled=true,tls.existingSecret=s
rejects "would stop brokers" shrink $current,brokers.replicas=0
rejects "restore nameOverride" install --set $current,nameOverride=other
rejects "remove namespaceOverride" install --set $current,namespaceOverride=rollbacks

# The checks apply to the namespace of the objects.
use_namespace override
overridden() { namespace=default install --set "namespaceOverride=override,$1"; }
overridden controllers.replicas=3
overridden controllers.replicas=3,commonLabels.team=streaming,commonAnnotations.owner=streaming
expect_pods 3
rejects "controllers.replicas cannot shrink" overridden controllers.replicas=1

use_namespace upgrades
install --set controllers.replicas=1
current=controllers.replicas=3,brokers.replicas=2,sasl.enabled=true,sasl.existingSecret=s
rejects "existing cluster uses PLAINTEXT" install --set $current
current=${current%%,sasl.*}
install --set $current
expect_pods 5
await "the disruption budget" k wait --timeout 0 --for 'jsonpath={.status.expectedPods}=5' pdb/shop-minikafka

# An update waits at the last pod, which is never ready here. A pod that is deleted by hand gets the new revision.
install --set $current,log.level=debug
is_updated() { [[ $(k get pod "shop-minikafka-$1" -o 'jsonpath={.spec.containers[0].args}') = *=debug* ]]; }
await "the update of the last pod" is_updated 2
! is_updated 0 || die "the update has not waited for the last pod"
k delete pod shop-minikafka-0 --wait=false >/dev/null
await "the update of a deleted pod" is_updated 0

# rejects_identity_changes checks the changes that the existing volumes rule out.
rejects_identity_changes() {
  rejects "controllers.replicas cannot shrink" install --set $current,controllers.replicas=1
  rejects "controllers.dedicated cannot change" install --set $current,controllers.dedicated=true
  rejects "clusterId cannot change" install --set $current,clusterId=q1Sh-9_ISia_zwGINzRvyQ
  rejects "existing cluster uses PLAINTEXT" install --set $current,tls.enabled=true,tls.existingSecret=s
}
rejects_identity_changes
rejects "replaces the cluster with an empty one" install --set $current,fullnameOverride=other
rejects "persistence.enabled cannot change" install --set $current,persistence.enabled=false
rejects "resize the claims" install --set $current,brokers.storage.size=20Gi
rejects "would stop broker 101" install --set $current,brokers.replicas=1
rejects "would stop broker 100" install --set "$current,brokers.replicas=0,brokers.decommissioned={101}"
rejects "would reset the brokers" install --set $current,brokers.replicas=0,autoscaler.enabled=true
apply <<CLAIM
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
CLAIM
rejects "must be ReadWriteMany" install --set $current,backup.existingClaim=backups

# Tools that apply the output of helm template have only the API server's checks.
for change in controllers.dedicated=true clusterId=q1Sh-9_ISia_zwGINzRvyQ sasl.enabled=true,sasl.existingSecret=s; do
  render --set "$current,$change" >"$work/changed.yaml"
  rejects '"shop-minikafka" is invalid: spec' k apply --dry-run=server -f "$work/changed.yaml"
done

# The procedures of docs/operations/kubernetes.md: removing a broker, resizing, and changing the protocol.
current=$current,brokers.replicas=1
install --set "$current,brokers.decommissioned={101}"
k delete statefulset shop-minikafka-brokers --cascade=orphan >/dev/null
install --set $current,brokers.storage.size=20Gi
helm uninstall -n "$namespace" shop >/dev/null
expect_pods 0
has 6 pvc || die "helm uninstall has deleted a claim"
rejects_identity_changes
k annotate pvc -l app=shop-minikafka --overwrite minikafka/security-protocol=SSL >/dev/null
rejects "existing cluster uses SSL" install --set $current
install --set $current,tls.enabled=true,tls.existingSecret=s
expect_pods 4
echo "kubernetes: ok"
