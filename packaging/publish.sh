#!/usr/bin/env bash
# Uploads bin/dist as a draft release to the GitHub repository PROJECT_URL. A maintainer reviews the
# draft and publishes it. DRY_RUN=1 prints the command and the release notes. Called by `make publish`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

die() { echo "make publish: $*" >&2; exit 1; }

version=$(packaging/version.sh)
[ -n "${PROJECT_URL:-}" ] || die "PROJECT_URL is not set; see docs/releasing.md"
[ "$version" = "$(<VERSION)" ] || die "this is $version, not a release: check out the unmodified tag v$(<VERSION)"
notes=$(awk -v version="$version" '/^## / { found = ($2 == version); next } found' CHANGELOG.md)
[ -n "$notes" ] || die "CHANGELOG.md has no section \"## $version\""
! grep -qE "^## $version .*Unreleased" CHANGELOG.md || die "CHANGELOG.md calls $version unreleased; add the date"
[ -e "bin/dist/minikafka-$version.tgz" ] || die "bin/dist has no artifacts of version $version; run make dist"
(cd bin/dist && sha256sum --quiet -c SHA256SUMS)

command=(gh release create "v$version" --repo "$PROJECT_URL" --draft --verify-tag --title "Mini Kafka $version"
  --notes-file - bin/dist/minikafka* bin/dist/SHA256SUMS)
if [ -n "${DRY_RUN:-}" ]; then printf '%s\n\n%s\n' "${command[*]}" "$notes"; else "${command[@]}" <<<"$notes"; fi
