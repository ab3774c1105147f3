#!/usr/bin/env bash
# Usage: build.sh [amd64|arm64]
# Builds localhost/minikafka:latest with podman, without a registry. BusyBox, bash and the CA
# certificates come from the host's Debian packages. A cross-architecture build uses the packages
# in debian.lock and is tagged localhost/minikafka:ARCH.
# Environment:
#   BINARY   an existing static binary to pack, instead of building one
#   IMAGE    another name for the image
#   PINNED   if not empty, use the packages in debian.lock for the host's architecture too
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
. "$here/podman.sh"
context=$(mktemp -d)
trap 'rm -rf "$context"; cleanup_podman' EXIT
need_podman

host_arch=$(go env GOHOSTARCH)
arch=${1:-$host_arch}
tag=latest
if [ "$arch" != "$host_arch" ]; then
  tag=$arch PINNED=1
  case $arch in
  amd64) EMULATOR=qemu-x86_64-static ;;
  arm64) EMULATOR=qemu-aarch64-static ;;
  *) echo "make image: unsupported ARCH=$arch: must be amd64 or arm64" >&2; exit 1 ;;
  esac
  need "$EMULATOR" qemu-user-static
  export EMULATOR
fi
image=${IMAGE:-localhost/minikafka:$tag}

if [ -n "${PINNED:-}" ]; then
  export DEBIAN_ROOT=$context/debian
  "$here/debian.sh" unpack "$arch" "$DEBIAN_ROOT"
  busybox=$(find "$DEBIAN_ROOT" -path '*bin/busybox') bash=$(find "$DEBIAN_ROOT" -path '*bin/bash-static')
else
  # A busybox in PATH is not sufficient: Debian's default one is linked dynamically.
  for package in busybox-static bash-static ca-certificates; do need_package $package; done
  busybox=/bin/busybox bash=/bin/bash-static
fi

cd "$here/.."
if [ -n "${BINARY:-}" ]; then
  cp "$BINARY" "$context/minikafka"
else
  GOARCH=$arch make -s build BIN="$context/minikafka"
fi
GOARCH=$arch docker/files.sh "$context/files" "$context/minikafka" "$busybox" "$bash"
# The label repeats the binary's version, so the two cannot differ.
version=$(${EMULATOR:-} "$context/minikafka" version | cut -d ' ' -f 2)
# Build only the final stage of the Dockerfile; the "files" build context replaces the earlier
# stages.
sed -n '/^FROM scratch$/,$p' docker/Dockerfile >"$context/Dockerfile"
# --layers=false avoids an intermediate image copy for each instruction. --timestamp sets the time
# of the image and of every file in it.
podman build -q --layers=false --format docker --platform "linux/$arch" --identity-label=false \
  --timestamp "$(packaging/version.sh time)" --build-arg "VERSION=$version" \
  --build-arg "REVISION=$(packaging/version.sh commit)" --build-arg "PROJECT_URL=${PROJECT_URL:-}" \
  --build-context "files=$context/files" -f "$context/Dockerfile" -t "$image" "$context"
podman image inspect --format '{{.Size}} bytes' "$image"
