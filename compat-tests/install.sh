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

# need_java: fails unless PATH has the JDK and the Maven that the project requires. Debian 12 has neither.
need_java() {
  javac --release 25 --version >/dev/null 2>&1 || {
    echo "JDK 25 or later is required, but 'javac --version' prints: $(javac --version 2>&1)" >&2
    echo "Install it from https://adoptium.net, and put its bin directory first in PATH." >&2
    return 1
  }
  local maven
  maven=$(mvn -q -B --version 2>&1) || true
  [[ $maven =~ ^(3\.[1-9][0-9]|[4-9])\. ]] || {
    echo "Maven 3.10 or later is required, but 'mvn -q --version' prints: $maven" >&2
    echo "Install it from https://maven.apache.org, and put its bin directory first in PATH." >&2
    return 1
  }
}

# need_node: fails unless PATH has the Node.js that the project requires. Debian 12 has an older one.
need_node() {
  command node -e 'process.exitCode = +(parseInt(process.versions.node) < 26)' 2>/dev/null || {
    echo "Node.js 26 or later is required, but 'node --version' prints: $(command node --version 2>&1)" >&2
    echo "Install it from https://nodejs.org, and put its bin directory first in PATH." >&2
    return 1
  }
}

# create_venv DIRECTORY: creates a virtual environment with the Python of .python-version.
# That is not 3.15 yet, because lz4 has no build for it.
create_venv() {
  local version
  version=$(<"$(dirname "${BASH_SOURCE[0]}")/../.python-version")
  "python$version" -m venv "$1" || {
    echo "Python $version is required. Install it from https://www.python.org, and put python$version in PATH." >&2
    return 1
  }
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
