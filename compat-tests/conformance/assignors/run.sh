#!/usr/bin/env bash
# Runs Apache Kafka's assignors on the cases of groupcoord's TestAssignorsAgainstKafka and compares
# the results with groupcoord/testdata/assignments-4.4.0.txt. `run.sh record` rewrites that file.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
groupcoord=$(cd "$here/../../../groupcoord" && pwd)
results=$groupcoord/testdata/assignments-4.4.0.txt
jars=$("$here/../../apache-kafka" jars)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

(cd "$groupcoord" && go test -count=1 -run TestAssignorsAgainstKafka . -args -cases "$work/cases")
javac -Xlint:all -Werror -d "$work" -cp "$jars/*" "$here/Assignors.java"
java -Dlog4j2.configurationFile="$here/../../harness/kafka/log4j2.properties" -cp "$work:$jars/*" Assignors <"$work/cases" >"$work/results"
[ "$(wc -l <"$work/results")" -gt 1000 ]
if [ "${1:-}" = record ]; then
  cp "$work/results" "$results"
else
  diff -q "$work/results" "$results"
fi
