#!/usr/bin/env bash
# Usage: build.sh [OS/ARCH...]
# Builds the release artifacts in bin/dist; docs/releasing.md lists them. The build is reproducible.
# Called by `make dist`.
# Environment:
#   OUT               the output directory
#   TAG               fail unless this is the unmodified release with that tag
#   PROJECT_URL       the URL in the packages, the image labels and the chart
#   PGO=off           compile faster; not for a release
#   UPGRADE_TEST      if not empty, build only archives and packages, with the version 99.0.0-test
#   NFPM, HELM, SYFT  programs to use instead of the pinned versions
set -euo pipefail
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/.."
targets=("$@")
[ $# -gt 0 ] || targets=(linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64)

log() { echo "make dist: $*"; }
die() { log "$@" >&2; exit 1; }

version=$(packaging/version.sh)
[ -z "${TAG:-}" ] || [ "$TAG" = "v$(<VERSION)" ] || die "TAG is $TAG, but the file VERSION says $(<VERSION)"
[ -z "${TAG:-}" ] || [ "$TAG" = "v$version" ] ||
  die "this is $version, not the release $TAG: check out the tag, and remove changes and untracked files"
[ -z "${UPGRADE_TEST:-}" ] || version=99.0.0-test
[ -z "${PGO:-}" ] || [[ $version = *-* ]] || die "a release must use the default profile: unset PGO"

. docker/podman.sh
out=$(realpath -m "${OUT:-bin/dist}")
tools=$PWD/bin/dist-tools
work=$(mktemp -d)
image=localhost/minikafka-dist:$$
trap 'podman rmi "$image" >/dev/null 2>&1 || true; rm -rf "$work"; cleanup_podman' EXIT
SOURCE_DATE_EPOCH=$(packaging/version.sh time)
export SOURCE_DATE_EPOCH PACKAGE_VERSION=$version PROJECT_URL=${PROJECT_URL:-} TZ=UTC LC_ALL=C
export DEBIAN_CACHE=${DEBIAN_CACHE:-$PWD/bin/debian}
# The caller's environment must not change the generated code or the archive formats.
export CGO_ENABLED=0 GOFLAGS='-trimpath -buildvcs=false' GOWORK=off GOAMD64=v1 GOARM64=v8.0 GOFIPS140=off
unset GOOS GOARCH GOEXPERIMENT MAKEFLAGS GZIP ZIP ZIPOPT TAR_OPTIONS COMPILE_CLASSPATH

# conda_tool PROGRAM PACKAGE=VERSION installs a conda-forge package once and prints the program's path.
conda_tool() {
  local prefix=$tools/${2/=/-}
  [ -x "$prefix/bin/$1" ] || micromamba create -y -q -p "$prefix" -c conda-forge "$2" >&2 ||
    die "failed to install $2 with micromamba; install micromamba, or set ${1^^} to that version of $1"
  echo "$prefix/bin/$1"
}

# The versions are pinned because they affect the output.
install_tools() {
  need zip zip
  need jq jq
  NFPM=${NFPM:-go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0}
  [ -z "${UPGRADE_TEST:-}" ] || return 0
  # shellcheck source=/dev/null # The subshell keeps its names apart from those of this script.
  (. compat-tests/install.sh && need_java)
  HELM=${HELM:-$(conda_tool helm kubernetes-helm=4.2.0)}
  SYFT=${SYFT:-$(conda_tool syft syft=1.44.0)}
  export SYFT
}

# normalize_files DIR sets all modification times to the commit time and makes permissions
# independent of the checkout's umask.
normalize_files() {
  chmod -R u=rwX,go=rX,a-s "$1"
  find "$1" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
}

# write_tar DIR NAME... prints a tar file of the entries NAME of DIR.
write_tar() {
  local name
  for name in "${@:2}"; do normalize_files "$1/$name"; done
  tar -C "$1" --format=gnu --sort=name --owner=0 --group=0 --numeric-owner -c "${@:2}"
}

# archive DIR creates a .zip (Windows) or .tar.gz with DIR as its top-level directory.
archive() {
  local name=${1##*/}
  case $name in
  *_windows_*)
    normalize_files "$1"
    (cd "$work" && find "$name" | sort | zip -q -X -@ "$out/$name.zip")
    ;;
  *) write_tar "$work" "$name" | gzip -9n >"$out/$name.tar.gz" ;;
  esac
}

# copy_source DIR copies the source files, without ignored or deleted ones.
copy_source() {
  local file
  mkdir "$1"
  packaging/version.sh files | while IFS= read -r -d '' file; do
    [ ! -e "$file" ] || printf '%s\0' "$file"
  done | xargs -0 cp --no-dereference --parents -t "$1"
  packaging/version.sh stamp >"$1/packaging/commit.txt"
  normalize_files "$1"
}

# compile FILE builds the binary for $GOOS/$GOARCH.
compile() { make -s build BIN="$1" VERSION="$version" ${PGO:+"PGO=$PGO"}; }

# packages DIR ARCH builds the .deb and .rpm from the files in DIR.
packages() {
  local files=$work/package/files kind
  local docs=$files/usr/share/doc/minikafka
  rm -rf "$work/package"
  mkdir -p "$files/usr/bin" "$files/usr/lib/systemd/system" "$docs"
  cp -R packaging/nfpm.yaml packaging/preinstall packaging/deb packaging/rpm "$work/package/"
  cp "$1/minikafka" "$files/usr/bin/"
  cp -R "$1/share/." "$files/usr/share/"
  gzip -9n "$files"/usr/share/man/man1/*.1
  # nfpm.yaml installs this file, because its path differs between deb and rpm.
  mv "$files/usr/share/zsh/site-functions/_minikafka" "$work/package/"
  rm -r "$files/usr/share/zsh"
  # Minimal Debian systems discard every file in /usr/share/doc except this one.
  cat "$1/NOTICE" "$1/LICENSE" "$1/LICENSES.txt" >"$docs/copyright"
  cp "$1/README.md" "$1/NOTICE" "$1/LICENSE" "$1/LICENSES.txt" "$docs/"
  gzip -9nc CHANGELOG.md >"$docs/changelog.gz"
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

# container_image DIR ARCH builds the image of the binary in DIR, and its SBOM.
container_image() {
  local name=$out/minikafka_${version}_image_$2 layout=$work/layout
  BINARY=$1/minikafka IMAGE=$image PINNED=1 docker/build.sh "$2" >/dev/null
  packaging/oci.sh "$image" "localhost/minikafka:$version" "$layout"
  podman rmi "$image" >/dev/null
  write_tar "$layout" blobs index.json manifest.json oci-layout >"$name.oci.tar"
  mkdir "$work/rootfs"
  tar -C "$work/rootfs" --no-same-owner -xf "$layout/$(jq -r '.[0].Layers[0]' "$layout/manifest.json")"
  packaging/sbom.sh container "$version" "$work/rootfs" >"$name.cdx.json"
  rm -rf "$layout" "$work/rootfs"
}

# image_sources archives the source code that the GPL and LGPL require to accompany the images.
image_sources() {
  local name=minikafka_${version}_image-sources
  docker/debian.sh sources "$work/$name"
  write_tar "$work" "$name" >"$out/$name.tar"
}

chart() {
  local dir=$work/chart
  mkdir -p "$dir/packed"
  cp -RL packaging/helm/minikafka "$dir/"
  cp LICENSE NOTICE "$dir/minikafka/"
  [ -z "$PROJECT_URL" ] ||
    printf 'home: "%s"\nsources: ["%s"]\n' "$PROJECT_URL" "$PROJECT_URL" >>"$dir/minikafka/Chart.yaml"
  "$HELM" package "$dir/minikafka" --version "$version" --app-version "$version" -d "$dir" >/dev/null
  # Repack the chart, because helm stores the current time in the archive.
  tar -C "$dir/packed" --touch -xf "$dir/minikafka-$version.tgz"
  write_tar "$dir/packed" minikafka | gzip -9n >"$out/minikafka-$version.tgz"
}

# print_readme prints the README of the binary archives and packages. The repository's README links
# to files that they lack.
print_readme() {
  sed "s/@VERSION@/$version/" packaging/README.binary.md
  [ -z "$PROJECT_URL" ] || printf '\nThe source repository is at <%s>.\n' "$PROJECT_URL"
}

# platform OS ARCH builds all artifacts of one platform.
platform() {
  local name=minikafka_${version}_$1_$2
  local dir=$work/$name
  mkdir "$dir"
  cp -R "$work/share" "$dir/"
  print_readme >"$dir/README.md"
  GOOS=$1 GOARCH=$2 packaging/licenses.sh program "$dir"
  log "$1/$2: compiling (2-3 minutes with a cold cache)"
  GOOS=$1 GOARCH=$2 compile "$dir/minikafka$(GOOS=$1 go env GOEXE)"
  archive "$dir"
  [ "$1" != linux ] || packages "$dir" "$2"
  if [ -z "${UPGRADE_TEST:-}" ]; then
    [ "$1" != linux ] || container_image "$dir" "$2"
    packaging/sbom.sh application "$version" "$dir" >"$out/$name.cdx.json"
  fi
  programs+=("$dir")
}

# language_packages builds the Python, Node.js and Java packages of all platforms.
language_packages() {
  local name=minikafka_${version}_maven
  go run ./devtools/packages -version "$version" -out "$work/packages" "${programs[@]}"
  mv "$work/packages/maven" "$work/$name"
  write_tar "$work" "$name" >"$out/$name.tar"
  mv "$work"/packages/* "$out/"
}

log "version $version"
install_tools
mkdir -p "$out"
rm -f "$out"/minikafka[-_][0-9]* "$out/SHA256SUMS"
# Everything is built from the content of the source archive, which is therefore complete.
source=$work/minikafka_${version}_source
copy_source "$source"
cd "$source"
if [ -z "${UPGRADE_TEST:-}" ]; then
  [ "$(packaging/version.sh)" = "$version" ] ||
    die "the copied files are $(packaging/version.sh), not $version: did they change, or does Git convert line endings?"
  archive "$source"
  chart
  [[ ${targets[*]} != *linux/* ]] || image_sources
fi
log "generating man pages and completions"
# A test generates these files, so that cobra/doc is not linked into the binary. With the binary's
# profile, it shares the binary's compiled packages.
go test -vet=off -count=1 -pgo="${PGO:-bench/minikafka.pgo}" -run TestManPages \
  -ldflags "-X minikafka/cmd/minikafka.version=$version" ./cmd/minikafka -share "$work/share"
# A host binary generates the systemd unit and configuration for all architectures.
compile "$work/minikafka"
programs=()
for target in "${targets[@]}"; do platform "${target%/*}" "${target#*/}"; done
[ -n "${UPGRADE_TEST:-}" ] || language_packages
(cd "$out" && sha256sum -- minikafka[-_][0-9]* >SHA256SUMS && ls -l)
