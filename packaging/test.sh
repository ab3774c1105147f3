#!/usr/bin/env bash
# Usage: test.sh [deb|rpm|deb_secured|rpm_secured|manual|image|fixtures|arm64|windows|formats]...
# Tests the artifacts of `make dist`, by default those for linux/amd64. Each scenario of scenarios.sh runs
# in a fresh Debian container with systemd. The scenarios of this file run on the host. Requires root;
# podman and other missing tools are installed with apt-get. DIST overrides the directory of the artifacts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. docker/podman.sh
image=localhost/minikafka-debian:13
name=minikafka-packages-$$
next=$(mktemp -d)
trap 'podman rm -f -i -t 1 "$name" >/dev/null 2>&1 || true; rm -rf "$next"; cleanup_podman' EXIT

# windows runs the scenario of the environment matrix, without its variations, on the Windows build.
windows() {
  need wine wine
  need kcat kcat
  need unzip unzip
  need ld binutils
  need ip iproute2
  unzip -q "$dist/*_windows_amd64.zip" -d "$next/windows"
  MINIKAFKA_TEST_BINARY=$(echo "$next"/windows/*/minikafka.exe) \
    go test -C compat-tests -count=1 -v ./deploy/environment -run TestWindowsBuild
}

# image produces a record to a container of the image's archive, and consumes it after a restart.
image() {
  need_podman
  # Private storage leaves the host's images alone.
  local engine=(podman --storage-driver vfs --root "$next/storage" --runroot "$next/run")
  trap 'podman --storage-driver vfs --root "$next/storage" --runroot "$next/run" rm -f -i -t 1 "$name" >/dev/null' EXIT
  "${engine[@]}" run -q -d --name "$name" --network none "docker-archive:$(echo "$dist"/*_image_amd64.oci.tar)"
  "${engine[@]}" exec "$name" minikafka health --wait 2m
  "${engine[@]}" exec "$name" minikafka produce greetings hello
  "${engine[@]}" restart -t 60 "$name"
  "${engine[@]}" exec "$name" minikafka health --wait 2m
  [ "$("${engine[@]}" exec "$name" minikafka consume greetings -o value)" = hello ]
}

# fixtures installs the wheel, the npm archive and the jars into copies of their examples, and runs those.
fixtures() {
  mkdir -p "$next/packages/maven"
  cp "$dist"/*-py3-none-*linux*_x86_64.whl "$dist"/*_npm.tgz "$next/packages/"
  tar -C "$next/packages/maven" --strip-components 1 -xf "$dist"/*_maven.tar
  BUILT_PACKAGES=$next/packages compat-tests/clients/fixtures/portable
}

dist=$(realpath "${DIST:-bin/dist}")
packaging/verify.sh "$dist"
[ $# -gt 0 ] || set -- deb rpm deb_secured rpm_secured manual image fixtures
in_container=()
for scenario; do
  case $scenario in
  windows | image | fixtures)
    ("$scenario")
    echo "dist: $scenario: ok"
    ;;
  *) in_container+=("$scenario") ;;
  esac
done
[ ${#in_container[@]} -gt 0 ] || exit 0

packaging/systemd-image.sh "$image"
echo "dist: building a later version for the upgrade tests"
OUT=$next UPGRADE_TEST=1 packaging/build.sh linux/amd64 >/dev/null

for scenario in "${in_container[@]}"; do
  # SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE lets systemd boot on cgroup v1 hosts.
  podman run -d --name "$name" --privileged --network none --systemd always \
    -v "$dist:/dist:ro" -v "$next:/next:ro" -v "$PWD/packaging:/packaging:ro" \
    "$image" /sbin/init SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1 >/dev/null
  timeout 60 podman exec "$name" sh -c 'until systemctl -q is-active multi-user.target 2>/dev/null; do sleep 0.2; done'
  podman exec "$name" /packaging/scenarios.sh "$scenario" || { echo "dist: $scenario: failed" >&2; exit 1; }
  podman rm -f -t 1 "$name" >/dev/null
  echo "dist: $scenario: ok"
done
