#!/bin/sh
# Usage: package.sh python|node|java[,...]
# Builds packages of docs/guides/test-fixtures.md for this host in bin/packages. Called by `make package`.
# Environment:
#   BINARY  an existing minikafka binary; by default one is built, without PGO
#   OUT     the output directory
set -eu
[ -n "${1:-}" ] || { echo "make package: set NAME to python, node or java" >&2; exit 2; }
program=$(mktemp -d)
trap 'rm -rf "$program"' EXIT
binary=$program/minikafka$(go env GOEXE)
[ -z "${BINARY:-}" ] || cp "$BINARY" "$binary"
out=${OUT:+$(mkdir -p "$OUT" && cd "$OUT" && pwd)}
cd "$(dirname "$0")/.."
version=$(packaging/version.sh)
[ -e "$binary" ] || CGO_ENABLED=0 go build -ldflags "-s -w -X main.version=$version" -o "$binary" ./cmd/minikafka
packaging/licenses.sh program "$program"
go run ./devtools/packages -version "$version" -out "${out:=$PWD/bin/packages}" -languages "$1" "$program"
ls -d "$out"/*
