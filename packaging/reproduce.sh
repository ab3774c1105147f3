#!/usr/bin/env bash
# Usage: reproduce.sh [OS/ARCH...]
# Checks that `make dist` is reproducible. It builds this tree, and then builds the resulting source
# archive, which has no .git. The builds differ in time, directory, umask, time zone, locale and Go
# build cache. SHARED_CACHE=1 uses the default build cache for both, which is faster but does not
# test the compiler. If the artifacts differ, they remain in bin/reproduce.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
out=$PWD/bin/reproduce
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out"
mkdir -p "$work/first" "$work/second" "$work/source"

# build NAME builds the working directory into $out/NAME.
build() {
  [ -n "${SHARED_CACHE:-}" ] || export GOCACHE=$work/$1/go-cache
  TMPDIR=$work/$1 OUT=$out/$1 make dist TARGETS="${targets[*]}"
  rm -rf "${work:?}/$1"
}

targets=("$@")
(umask 022 && TZ=UTC LC_ALL=C build first)
packaging/verify.sh "$out/first"
(
  umask 077
  tar -C "$work/source" --strip-components 1 --touch --no-same-permissions -xf "$out"/first/*_source.tar.gz
  cd "$work/source"
  TZ=Pacific/Kiritimati LC_ALL=C.UTF-8 build second
)
diff "$out/first/SHA256SUMS" "$out/second/SHA256SUMS" || { echo "reproduce: the builds in $out differ" >&2; exit 1; }
echo "reproduce: both builds have the same $(wc -l <"$out/first/SHA256SUMS") checksums"
rm -rf "$out"
