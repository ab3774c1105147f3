#!/usr/bin/env bash
# Usage: build.sh VERSION [OS/ARCH...]
# Builds the release artifacts in bin/dist: an archive per platform, .deb and .rpm packages for
# Linux, and SHA256SUMS. The build is reproducible. Called by `make dist`.
# Environment: OUT overrides the output directory, NFPM the nfpm command.
set -euo pipefail
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=$1
shift
targets=("$@")
[ $# -gt 0 ] || targets=(linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64)
command -v zip >/dev/null || { echo "make dist: zip is required (apt-get install zip)" >&2; exit 1; }

NFPM=${NFPM:-go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0}
out=${OUT:-$PWD/bin/dist}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
MAINTAINER=$(git log -1 --format='%an <%ae>')
export SOURCE_DATE_EPOCH MAINTAINER TZ=UTC CGO_ENABLED=0

# Derive a sortable package version: 1.2.0 for the tag v1.2.0, and 1.2.0+5.gabc1234 for the fifth
# commit after it.
case $version in
v[0-9]*) PACKAGE_VERSION=$(sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-dirty$/.dirty/' <<<"$version") ;;
*) PACKAGE_VERSION=0.0.0+$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S).g${version/-/.} ;;
esac
export PACKAGE_VERSION

log() { echo "make dist: $*"; }

# normalize_files DIR sets all modification times to the commit time and makes permissions
# independent of the checkout's umask.
normalize_files() {
  chmod -R u=rwX,go=rX "$1"
  find "$1" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
}

# licenses prints the licenses of Go and of the modules linked for $GOOS/$GOARCH. They must be
# distributed with the binary.
licenses() {
  echo "The program contains Go's libraries and these modules."
  printf '\n---- Go\n\n'
  cat "$(go env GOROOT)/LICENSE"
  go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/minikafka | sort -u |
    while read -r module release dir; do
      printf '\n---- %s %s\n\n' "$module" "$release"
      cat "$dir"/LICENSE*
      [ ! -e "$dir/NOTICE" ] || cat "$dir/NOTICE"
    done
  printf '\n---- The console\n\n'
  cat web/dist/licenses.txt
}

# archive DIR creates a .zip (Windows) or .tar.gz with DIR as its top-level directory.
archive() {
  local name=${1##*/}
  normalize_files "$1"
  case $name in
  *_windows_*)
    rm -f "$out/$name.zip" # zip would append to an existing archive
    (cd "$work" && find "$name" | LC_ALL=C sort | zip -q -X -@ "$out/$name.zip")
    ;;
  *) tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -c "$name" | gzip -9n >"$out/$name.tar.gz" ;;
  esac
}

# packages DIR ARCH builds the .deb and .rpm from the files in DIR.
packages() {
  local files=$work/package/files
  rm -rf "$work/package"
  mkdir -p "$files/usr/bin" "$files/usr/lib/systemd/system" "$files/usr/share/doc/minikafka"
  cp -R packaging/nfpm.yaml packaging/preinstall packaging/deb packaging/rpm "$work/package/"
  cp "$1/minikafka" "$files/usr/bin/"
  cp -R "$1/share/." "$files/usr/share/"
  gzip -9n "$files"/usr/share/man/man1/*.1
  mv "$files/usr/share/zsh/site-functions/_minikafka" "$work/package/" # nfpm.yaml installs it: the path differs between deb and rpm
  rm -r "$files/usr/share/zsh"
  cat "$1/LICENSE" "$1/LICENSES.txt" >"$files/usr/share/doc/minikafka/copyright"
  cp "$1/README.md" "$files/usr/share/doc/minikafka/"
  gzip -9nc CHANGELOG.md >"$files/usr/share/doc/minikafka/changelog.gz"
  # Generate the systemd unit and default configuration, dropping the manual installation
  # instructions.
  "$work/minikafka" generate systemd | sed -e '1,/^\[Unit\]$/{/^#/d}' -e 's|/usr/local/bin/|/usr/bin/|' \
    >"$files/usr/lib/systemd/system/minikafka.service"
  "$work/minikafka" generate properties >"$work/package/server.properties"
  normalize_files "$work/package"
  for kind in deb rpm; do
    (cd "$work/package" && ARCH=$2 $NFPM package -p "$kind" -t "$out/")
  done
}

mkdir -p "$out"
find "$out" -name 'minikafka*' ! -name "*$PACKAGE_VERSION*" -delete # remove artifacts of other versions
log "generating man pages and completions"
# A test generates these files, so that cobra/doc is not linked into the binary.
go test -count=1 -run TestManPages -ldflags "-X minikafka/cmd/minikafka.version=$version" ./cmd/minikafka -share "$work/share"
# A host binary generates the systemd unit and configuration for all architectures.
make -s build BIN="$work/minikafka" VERSION="$version"
for target in "${targets[@]}"; do
  export GOOS=${target%/*} GOARCH=${target#*/}
  dir=$work/minikafka_${PACKAGE_VERSION}_${GOOS}_$GOARCH
  mkdir "$dir"
  cp -R README.md LICENSE "$work/share" "$dir/"
  licenses >"$dir/LICENSES.txt"
  log "$target: compiling (1-2 minutes with a cold cache)"
  make -s build BIN="$dir/minikafka$(go env GOEXE)" VERSION="$version"
  archive "$dir"
  arch=$GOARCH linux=$([ "$GOOS" != linux ] || echo yes)
  unset GOOS GOARCH
  [ -z "$linux" ] || packages "$dir" "$arch"
  rm -r "$dir"
done
(cd "$out" && sha256sum -- minikafka* >SHA256SUMS && ls -l)
