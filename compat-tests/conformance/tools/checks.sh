# shellcheck shell=bash disable=SC2034,SC2154 # It shares its variables with the scripts.
# Assertions for the scripts that run Apache Kafka's tools. Source this file with $broker set, and end with
# `finish`. Each assertion runs its command itself, so it checks the exit status as well as the output.
set -uo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tools=org.apache.kafka.tools
failed=0 passed=0
topic=tools

# tool CLASS [ARGUMENT...]: runs a tool against $broker with a timeout that catches hangs.
tool() {
  local class=$1
  shift
  timeout 300 "$here/apache-kafka" tool "$class" --bootstrap-server "$broker" "$@" 2>"$work/err"
}

result() { # NAME STATUS MESSAGE
  if [ "$2" = 0 ]; then
    passed=$((passed + 1))
    echo "ok      $1"
  else
    failed=$((failed + 1))
    echo "FAILED  $1: $3:"
    head -c 600 "$work/out"
    tail -n 5 "$work/err"
  fi
}

# expect NAME PATTERN COMMAND...: asserts that the command succeeds and its output matches PATTERN.
# An empty pattern requires empty output.
expect() {
  local name=$1 pattern=$2
  shift 2
  "$@" >"$work/out"
  local status=$?
  if [ -n "$pattern" ]; then grep -qE -- "$pattern" "$work/out"; else [ ! -s "$work/out" ]; fi
  result "$name" $((status + $?)) "status $status, wanted /$pattern/ in"
}

# expect_error NAME PATTERN COMMAND...: asserts that the command fails with output matching PATTERN.
expect_error() {
  local name=$1 pattern=$2
  shift 2
  "$@" >"$work/out"
  local status=$?
  [ $status != 0 ] && grep -qE -- "$pattern" "$work/out" "$work/err"
  result "$name" $? "status $status, wanted an error matching /$pattern/"
}

# without PATTERN COMMAND...: runs the command and drops matching lines. It fails if the command
# does.
without() { "${@:2}" | { grep -vE -- "$1" || true; }; }

finish() { echo "$passed ok, $failed failed" && [ $failed = 0 ]; }
