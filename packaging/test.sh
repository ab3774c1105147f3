#!/usr/bin/env bash
# Usage: test.sh [deb|rpm|manual|arm64|windows|formats]...
# Tests the artifacts of `make dist`. Each scenario of scenarios.sh runs in a fresh Debian container
# with systemd. Requires root; podman and other missing tools are installed with apt-get.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. docker/podman.sh
image=localhost/minikafka-debian:13
name=minikafka-packages-$$
next=$(mktemp -d)
trap 'podman rm -f -i -t 1 "$name" >/dev/null 2>&1 || true; rm -rf "$next"; cleanup_podman' EXIT

need_podman
(cd bin/dist && sha256sum --quiet -c SHA256SUMS)
podman image exists "$image" || {
  need mmdebstrap mmdebstrap
  echo "dist: building a Debian image with wine and qemu (one-time 300 MB download)"
  mmdebstrap -q --variant=minbase --include=systemd-sysv,dbus,kcat,man-db,rpm,file,unzip,qemu-user,wine trixie - http://deb.debian.org/debian |
    podman import -q - "$image" >/dev/null
}
echo "dist: building a later version for the upgrade tests"
OUT=$next packaging/build.sh v99.0.0 linux/amd64 >/dev/null

[ $# -gt 0 ] || set -- deb rpm manual arm64 windows formats
for scenario; do
  # SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE lets systemd boot on cgroup v1 hosts.
  podman run -d --name "$name" --privileged --network none --systemd always \
    -v "$PWD/bin/dist:/dist:ro" -v "$next:/next:ro" -v "$PWD/packaging:/packaging:ro" \
    "$image" /sbin/init SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1 >/dev/null
  timeout 60 podman exec "$name" sh -c 'until systemctl -q is-active multi-user.target 2>/dev/null; do sleep 0.2; done'
  podman exec "$name" /packaging/scenarios.sh "$scenario" || { echo "dist: $scenario: failed" >&2; exit 1; }
  podman rm -f -t 1 "$name" >/dev/null
  echo "dist: $scenario: ok"
done
