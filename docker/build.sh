#!/usr/bin/env bash
# Usage: build.sh [amd64|arm64]
# Builds localhost/minikafka:latest with podman, without a registry. BusyBox and bash come from
# Debian packages. A cross-architecture build is tagged localhost/minikafka:ARCH. Set BINARY to
# pack an existing static binary instead of building one.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
. "$here/podman.sh"
context=$(mktemp -d)
trap 'rm -rf "$context"; cleanup_podman' EXIT
need_podman

host_arch=$(go env GOHOSTARCH)
arch=${1:-$host_arch}
if [ "$arch" = "$host_arch" ]; then
  tag=latest
  need busybox busybox-static
  need bash-static bash-static
  busybox=$(command -v busybox) bash=$(command -v bash-static)
else
  tag=$arch
  case $arch in
  amd64) EMULATOR=qemu-x86_64-static ;;
  arm64) EMULATOR=qemu-aarch64-static ;;
  *) echo "make image: unsupported ARCH=$arch: must be amd64 or arm64" >&2; exit 1 ;;
  esac
  need "$EMULATOR" qemu-user-static
  export EMULATOR
  # Use separate package lists for the target architecture, leaving the host's lists unchanged.
  mkdir -p "$context/lists/partial" "$context/shells"
  apt=(apt-get -q -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o "Dir::State::Lists=$context/lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
    -o APT::Sandbox::User=root)
  "${apt[@]}" update >/dev/null
  (cd "$context/shells" && "${apt[@]}" download busybox-static bash-static >/dev/null)
  for package in "$context"/shells/*.deb; do dpkg-deb -x "$package" "$context/shells"; done
  busybox=$(find "$context/shells" -path '*bin/busybox') bash=$(find "$context/shells" -path '*bin/bash-static')
fi

cd "$here/.."
[ -e /etc/ssl/certs/ca-certificates.crt ] || need update-ca-certificates ca-certificates
if [ -n "${BINARY:-}" ]; then cp "$BINARY" "$context/minikafka"; else GOARCH=$arch make -s build BIN="$context/minikafka"; fi
docker/files.sh "$context/files" "$context/minikafka" "$busybox" "$bash"
# Build only the final stage of the Dockerfile; the "files" build context replaces the earlier
# stages.
sed -n '/^FROM scratch$/,$p' docker/Dockerfile >"$context/Dockerfile"
# --layers=false avoids an intermediate image copy for each instruction.
podman build -q --layers=false --format docker --platform "linux/$arch" --build-context "files=$context/files" -f "$context/Dockerfile" -t "localhost/minikafka:$tag" "$context"
podman image inspect --format '{{.Size}} bytes' "localhost/minikafka:$tag"
