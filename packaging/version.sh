#!/bin/sh
# Usage: version.sh [version|commit|time|files|stamp]
# Describes the source tree, which is a Git checkout or an unpacked source archive.
#   version  X.Y.Z, from the file VERSION, only for the unmodified commit with the tag vX.Y.Z.
#            Otherwise X.Y.Z-dev.TIME.gCOMMIT[.dirty], or X.Y.Z-dev.unknown. Both sort before X.Y.Z.
#   commit   the commit hash, or "unknown"
#   time     the commit time in seconds since the Unix epoch
#   files    the source files, each followed by a NUL byte
#   stamp    the content of commit.txt in a source archive of this tree
set -eu
cd "$(dirname "$0")/.."
release=$(cat VERSION)
# git archive expands this format in commit.txt; see .gitattributes.
format='%H %T %ct %D'
stamp_file=packaging/commit.txt

if [ -e .git ]; then
  stamp=$(git log -1 --no-show-signature --format="$format" 2>/dev/null) || stamp=
else
  stamp=$(cat $stamp_file)
  # A temporary repository hashes the files, and hides any repository in a parent directory.
  GIT_DIR=$(mktemp -d)
  trap 'rm -rf "$GIT_DIR"' EXIT
  export GIT_DIR GIT_WORK_TREE="$PWD" GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
  git init -q 2>/dev/null || stamp=
fi
case $stamp in
[0-9a-f]*) ;;
*) stamp='unknown unknown 315532800' ;; # 1980, the earliest time that a zip file can store
esac
read -r commit tree time refs <<END
$stamp
END
case ", $refs," in
*", tag: v$release,"*) tag="tag: v$release" ;;
*) tag= ;;
esac

list_files() { git ls-files -z --cached --others --exclude-standard; }

# is_unmodified succeeds if the files are those of the commit. Untracked files count, because Go
# compiles them.
is_unmodified() {
  if [ -e .git ]; then
    changes=$(git --no-optional-locks status --porcelain --untracked-files=normal) && [ -z "$changes" ]
    return
  fi
  unexpanded=$(printf '$%s:%s$\n' Format "$format" | git hash-object --stdin) &&
    list_files | git update-index -z --add --info-only --stdin &&
    git update-index --add --cacheinfo "100644,$unexpanded,$stamp_file" &&
    [ "$(git write-tree --missing-ok)" = "$tree" ]
}

print_version() {
  if [ "$commit" = unknown ]; then
    echo "$release-dev.unknown"
    return
  fi
  # The second form is for BSD and macOS.
  date=$(date -u -d "@$time" +%Y%m%d%H%M%S 2>/dev/null || date -u -r "$time" +%Y%m%d%H%M%S)
  development=$(printf '%s-dev.%s.g%.12s' "$release" "$date" "$commit")
  if ! is_unmodified; then
    echo "$development.dirty"
  elif [ -z "$tag" ]; then
    echo "$development"
  else
    echo "$release"
  fi
}

case ${1:-version} in
version) print_version ;;
commit) echo "$commit" ;;
time) echo "$time" ;;
files) list_files ;;
stamp) echo "$commit $tree $time${tag:+ $tag}" ;;
*) echo "version.sh: unknown argument $1: must be version, commit, time, files or stamp" >&2; exit 2 ;;
esac
