# shellcheck shell=bash
# Helpers that install test dependencies. Source this file with $cache set to the install directory.

# need COMMAND... -- PACKAGE...: installs the Debian packages if the command fails.
need() {
  local command=()
  while [ "$1" != -- ]; do command+=("$1"); shift; done
  shift
  "${command[@]}" >/dev/null 2>&1 && return
  echo "installing $*" >&2
  local install=(apt-get install -y -q -o DPkg::Lock::Timeout=1800 "$@")
  { "${install[@]}" || { apt-get update -q && "${install[@]}"; }; } >&2
}

# once NAME FILE... -- COMMAND...: empties $cache/NAME and runs the command, unless the files are
# unchanged since its last successful run.
once() {
  local name=$1 files=()
  shift
  while [ "$1" != -- ]; do files+=("$1"); shift; done
  shift
  local sum
  sum=$(cat "${files[@]}" | sha256sum)
  [ "$(cat "$cache/$name/.complete" 2>/dev/null)" = "$sum" ] && return
  rm -rf "${cache:?}/$name"
  mkdir -p "$cache/$name"
  "$@"
  echo "$sum" >"$cache/$name/.complete"
}
