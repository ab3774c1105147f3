#!/usr/bin/env bash
# Tests version.sh in a temporary repository, and checks that the Helm chart has the project's version.
set -euo pipefail
source=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 GIT_COMMITTER_DATE='2026-01-02T03:04:05Z' TZ=Asia/Tokyo

die() { echo "version: $*" >&2; exit 1; }

# expect CASE DIR VERSION
expect() {
  local got
  got=$("$2/packaging/version.sh")
  [ "$got" = "$3" ] || die "$1: got $got, want $3"
}

# unpack extracts a source archive inside the checkout, whose repository must not affect the result.
unpack() { rm -rf bin && mkdir -p bin/archive && git archive HEAD | tar -x -C bin/archive; }

release=$(<"$source/VERSION")
[[ $release =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || die "invalid VERSION $release: must be X.Y.Z"
for field in version appVersion; do
  grep -qxE "$field: \"?${release//./\\.}\"?" "$source/packaging/helm/minikafka/Chart.yaml" ||
    die "$field in Chart.yaml must be $release, as in the file VERSION"
done

cd "$source"
cp --parents .gitattributes .gitignore packaging/version.sh "$work"
cd "$work"
echo 1.2.3 >VERSION
# shellcheck disable=SC2016 # In a source archive, the project's own commit.txt is already expanded.
echo '$Format:%H %T %ct %D$' >packaging/commit.txt
[ ! -e "$source/.git" ] || cp "$source/packaging/commit.txt" packaging/
expect "copy without a repository" . 1.2.3-dev.unknown

git init -q
git add .
git -c user.name=test -c user.email=test@example.com commit -q -m test
development=1.2.3-dev.20260102030405.g$(git rev-parse --short=12 HEAD)
expect "untagged" . "$development"
unpack
expect "archive of an untagged commit" bin/archive "$development"
git tag v1.2.30
git branch v1.2.3
expect "other tag, and a branch named like the tag" . "$development"
git branch -q -D v1.2.3
git tag v1.2.3

for dir in . bin/archive; do
  unpack
  expect "tagged $dir" $dir 1.2.3
  [ "$($dir/packaging/version.sh commit)" = "$(git rev-parse HEAD)" ] || die "wrong commit in $dir"
  mkdir -p $dir/bin
  touch $dir/bin/minikafka
  expect "build output in $dir" $dir 1.2.3
  touch $dir/new.go
  expect "new file in $dir" $dir "$development.dirty"
  rm $dir/new.go
  echo >>$dir/VERSION
  expect "modified file in $dir" $dir "$development.dirty"
  echo 1.2.3 >$dir/VERSION
  rm $dir/.gitattributes
  expect "deleted file in $dir" $dir "$development.dirty"
  git checkout -q .
done
echo "version: ok"
