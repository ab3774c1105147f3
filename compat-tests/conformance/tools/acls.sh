#!/usr/bin/env bash
# acls.sh HOST:PORT: runs kafka-acls against a broker with an authorizer and compares the
# normalized output with acls.txt, which was recorded with Apache Kafka 4.4.0.
broker=${1:?usage: acls.sh HOST:PORT}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
exec > >(diff "$here/conformance/tools/acls.txt" - >&2)
comparison=$!
acls() {
  echo "== $*"
  timeout 300 "$here/apache-kafka" tool org.apache.kafka.tools.AclCommand --bootstrap-server "$broker" "$@" 2>&1 | sed 's/^[[:space:]]*//; s/[[:space:]]*$//' | grep -v '^$' | LC_ALL=C sort
}
acls --add --allow-principal User:alice --allow-host 10.0.0.1 --operation Read --operation Describe --topic orders
acls --add --allow-principal User:bob --producer --topic orders --transactional-id pay- --resource-pattern-type prefixed
acls --add --allow-principal User:carol --consumer --topic orders --group billing
acls --add --deny-principal 'User:*' --operation All --cluster
acls --list --topic orders-eu --resource-pattern-type match
acls --list --principal User:carol
acls --remove --force --allow-principal User:bob --producer --topic orders --resource-pattern-type prefixed
acls --remove --force --topic orders
acls --list
exec >&-
wait $comparison
