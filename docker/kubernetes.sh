#!/usr/bin/env bash
# Usage: kubernetes.sh MINIKAFKA
# Applies every variant of `minikafka generate k8s` to a real kube-apiserver, in a namespace that
# enforces the restricted Pod Security profile. Admission applies to pods, so the script also
# creates a pod from each template. No kubelet runs. Needs etcd, kube-apiserver and kubectl in PATH:
#   micromamba create -p DIR -c conda-forge etcd kubernetes-server kubernetes-client
set -euo pipefail
minikafka=$1 port=${PORT:-24380} work=$(mktemp -d) pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT
die() { echo "kubernetes: $*" >&2; exit 1; }
for program in etcd kube-apiserver kubectl openssl jq; do
  command -v $program >/dev/null || die "$program is not in PATH; see the comment in $0"
done

openssl genrsa -out "$work/accounts.key" 2048 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >"$work/tokens"
etcd --data-dir "$work/etcd" --unsafe-no-fsync --listen-client-urls "http://127.0.0.1:$((port + 1))" \
  --advertise-client-urls "http://127.0.0.1:$((port + 1))" --listen-peer-urls "http://127.0.0.1:$((port + 2))" >"$work/etcd.log" 2>&1 &
pids+=($!)
kube-apiserver --etcd-servers "http://127.0.0.1:$((port + 1))" --bind-address 127.0.0.1 --secure-port "$port" --cert-dir "$work/certs" \
  --advertise-address 192.0.2.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 --token-auth-file "$work/tokens" \
  --authorization-mode RBAC --service-account-issuer test --service-account-key-file "$work/accounts.key" \
  --service-account-signing-key-file "$work/accounts.key" >"$work/apiserver.log" 2>&1 &
pids+=($!)
k() { kubectl --kubeconfig /dev/null --cache-dir "$work/cache" -s "https://127.0.0.1:$port" --insecure-skip-tls-verify --token "$token" -n restricted "$@"; }
until k get --raw /readyz >/dev/null 2>&1; do
  [ $SECONDS -lt 240 ] && kill -0 "${pids[1]}" || { tail "$work/apiserver.log"; die "kube-apiserver did not become ready"; }
  sleep 2
done

k create namespace restricted
k label namespace restricted pod-security.kubernetes.io/{enforce,warn}=restricted
k create serviceaccount default
# create_pod [FILTER] submits the StatefulSet's pod, modified by a jq filter, as its controller would.
create_pod() {
  k get statefulset minikafka -o json | jq '.spec.template + {apiVersion: "v1", kind: "Pod"} | .metadata.name = "minikafka-0" |
    .spec.volumes += [{name: "data", persistentVolumeClaim: {claimName: "data-minikafka-0"}}] | '"${1:-.}" | k create --dry-run=server --warnings-as-errors -f -
}
# Each variant is applied over the previous one, which also checks that no immutable field changes.
for security in "" --tls --sasl "--tls --sasl"; do
  for nodes in 1 3 5; do
    # shellcheck disable=SC2086 # $security holds several flags
    "$minikafka" generate k8s --nodes $nodes $security | k apply --validate=strict --warnings-as-errors -f - >/dev/null && create_pod >/dev/null ||
      die "rejected: generate k8s --nodes $nodes $security"
  done
done
output=$(create_pod 'del(.spec.securityContext.seccompProfile)' 2>&1) && die "the restricted profile is not enforced"
[[ $output = *"violates PodSecurity"* ]] || die "unexpected error: $output"
echo "kubernetes: ok"
