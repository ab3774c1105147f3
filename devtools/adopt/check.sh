#!/usr/bin/env bash
# Usage: check.sh DIR
# The suite adopt. It adopts a URL in the temporary directory DIR, and tests the result as a maintainer
# and as a user would. Like `make adopt`, it uses the last commit. It needs bin/golangci-lint.
set -euo pipefail
work=$(realpath "$1")
cd "$(dirname "$0")/../.."
checkout=$PWD
# The name has capitals, which images forbid and the module cache escapes, and contains the old path.
module=github.com/Example-Organization/my-minikafka
image=ghcr.io/example-organization/my-minikafka
old_module=$(go list -m)
old_image=$(sed -n 's/^  repository: //p' packaging/helm/minikafka/values.yaml)

step() { echo "adopt: $*"; }
die() { step "$@" >&2; exit 1; }

step "rewriting"
state=$(git status --porcelain && git diff)
make adopt PROJECT_URL=https://$module DIR="$work/copy" IMAGE=
[ "$(git status --porcelain && git diff)" = "$state" ] || die "the checkout has changed"
cd "$work/copy"
git diff --exit-code --stat course packaging/helm/minikafka/templates || die "these files must not change"
if git grep -nE "(^|[^/])$old_image([^a-z-]|$)|BROKER_REPO|go mod edit -require" -- ':!devtools/adopt'; then
  die "these lines were not rewritten"
fi
git -c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false commit -qam 'Adopt the URL'
# Inherited flags may select the packages to inline by their old paths.
GOFLAGS=$(GOFLAGS=$(go env GOFLAGS | sed "s#=$old_module/#=$module/#g") make -s goflags)
export GOFLAGS

step "comparing the call edges that the compiler reads from both PGO profiles"
edges() { go tool preprofile -i "$1/bench/minikafka.pgo" | sed -E "s#(^|[^[:alnum:]/])$2/#\1MODULE/#g" | sort; }
edges "$checkout" "$old_module" >"$work/edges"
grep -q '^MODULE/logstore\.' "$work/edges"
edges . $module | cmp - "$work/edges"

step "testing a module that downloads brokertest"
# Go builds the module's zip file from the repository, with the same rules as a module proxy.
# A separate module cache keeps this commit out of the host's, which serves the other modules.
mkdir "$work/orders"
cp examples/firsttest/orders_test.go "$work/orders"
install=$(grep '^go get ' docs/getting-started/first-test.md)
(
  cd "$work/orders"
  GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
  export GOPROXY GOMODCACHE=$work/modules GOFLAGS="$GOFLAGS -modcacherw" GOPRIVATE=$module GOSUMDB=off
  export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.file://$work/copy.insteadOf GIT_CONFIG_VALUE_0=https://$module
  go mod init orders
  $install
  go mod tidy
  go test -v -vet=off | tee output
  grep -q '^--- PASS' output
  # Unlike go get, go install rejects a module that has replace directives.
  go install -n $module/cmd/minikafka@latest 2>output || die "go install failed: $(tail output)"
)

step "running make test"
make test LEVEL=quick
manifest=$(bin/minikafka-test generate k8s)
grep -qF "image: $image:" <<<"$manifest"

step "checking the generated files, the nested modules, the imports' order and the lines' length"
make gen
git diff --exit-code
for file in $(git grep -lF "module $module/" -- '*/go.mod'); do
  # This compiles the packages with their tests, and does not link them. Confluent's client needs cgo.
  case $file in
  */schemas/golang/*) go list -C "$(dirname "$file")" -m ;;
  *) go list -C "$(dirname "$file")" -export -test -f '{{/* Only errors matter. */}}' ./... ;;
  esac
done
# Another instance of the linter may be running.
"$checkout/bin/golangci-lint" run --allow-parallel-runners --new-from-rev=HEAD~ --enable-only lll ./...
"$checkout/bin/golangci-lint" fmt --diff
step "passed"
