#!/usr/bin/env bash
# security.sh HOST:PORT CA PASSWORD TOKENS: runs Apache Kafka's tools and kcat against a SASL_SSL listener, on which
# alice has PASSWORD. CA is a PEM file, and TOKENS is Mini Kafka's kafka-delegation-tokens.
broker=${1:?usage: security.sh HOST:PORT CA PASSWORD TOKENS} ca=${2:?} password=${3:?} our_tool=${4:?}
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
login=org.apache.kafka.common.security

# use_credentials MECHANISM MODULE USER PASSWORD: writes the Java client's properties file.
use_credentials() {
  printf '%s\n' security.protocol=SASL_SSL "sasl.mechanism=$1" "sasl.jaas.config=$login.$2 required username=\"$3\" password=\"$4\";" \
    "ssl.truststore.location=$ca" ssl.truststore.type=PEM >"$work/client"
}
users() { tool kafka.admin.ConfigCommand --command-config "$work/client" --entity-type users "$@"; }
topics() { tool $tools.TopicCommand --command-config "$work/client" "$@"; }
produce() { echo hello | tool $tools.ConsoleProducer --command-config "$work/client" --topic greetings; }
consume() { tool $tools.consumer.ConsoleConsumer --command-config "$work/client" --topic greetings --from-beginning --max-messages 1; }

use_credentials PLAIN plain.PlainLoginModule alice "$password"
expect "PLAIN: kafka-configs creates a SCRAM user" "Completed updating config" users --entity-name carol --alter --add-config 'SCRAM-SHA-512=[password=carol-secret]'
use_credentials SCRAM-SHA-256 scram.ScramLoginModule alice "$password"
expect "SCRAM-SHA-256: kafka-console-producer" "" produce
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol carol-secret
expect "SCRAM-SHA-512: kafka-console-consumer" "^hello$" consume
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol wrong
expect_error "SCRAM-SHA-512: a wrong password" "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512" topics --list
use_credentials PLAIN plain.PlainLoginModule alice wrong
expect_error "PLAIN: a wrong password" "Authentication failed: Invalid username or password" topics --list
use_credentials PLAIN plain.PlainLoginModule alice "$password"
expect "PLAIN: kafka-configs deletes a SCRAM user" "Completed updating config" users --entity-name carol --alter --delete-config SCRAM-SHA-512
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol carol-secret
expect_error "SCRAM-SHA-512: a deleted user" "invalid credentials" topics --list

# Delegation tokens must interoperate between Apache Kafka's tools and Mini Kafka's.
tokens() { tool $tools.DelegationTokenCommand --command-config "$work/client" "$@"; }
our_tokens() { "$our_tool" --bootstrap-server "$broker" --command-config "$work/client" "$@" 2>"$work/err"; }
use_credentials PLAIN plain.PlainLoginModule alice "$password"
expect "kafka-delegation-tokens --create" "Created delegation token with tokenId" tokens --create --max-life-time-period -1 --renewer-principal User:bob
read -r id secret _ < <(tail -n 1 "$work/out")
expect "Mini Kafka's kafka-delegation-tokens --describe" "^$id +[^ ]+ +User:alice +User:alice +\\[User:bob\\]" our_tokens --describe
expect "kafka-delegation-tokens --describe" "^${id}[[:space:]].*User:alice" tokens --describe --owner-principal User:alice
expect "kafka-delegation-tokens --renew" "Completed renew operation" tokens --renew --renew-time-period 3600000 --hmac "$secret"
for hash in 256 512; do
  use_credentials SCRAM-SHA-$hash scram.ScramLoginModule "$id" "$secret\" tokenauth=\"true"
  expect "SCRAM-SHA-$hash with the token: kafka-console-consumer" "^hello$" consume
done
expect_error "a token-authenticated client cannot create tokens" "DelegationTokenDisabled|not allowed" tokens --create --max-life-time-period -1
use_credentials PLAIN plain.PlainLoginModule alice "$password"
expect "Mini Kafka's kafka-delegation-tokens --expire" "Completed expire operation" our_tokens --expire --expiry-time-period -1 --hmac "$secret"
expect "kafka-delegation-tokens --create for another owner" "User:bob" tokens --create --max-life-time-period 3600000 --owner-principal User:bob --renewer-principal User:alice
read -r _ other _ < <(tail -n 1 "$work/out")
expect "kafka-delegation-tokens --expire" "Completed expire operation" tokens --expire --expiry-time-period -1 --hmac "$other"
expect_error "kafka-delegation-tokens --renew of an expired token" "DelegationTokenNotFoundException" tokens --renew --renew-time-period -1 --hmac "$secret"

# Only PLAIN is tested: Debian's kcat 1.7.1 sends a SCRAM nonce that Apache Kafka rejects too.
with_kcat() {
  timeout 300 kcat -b "$broker" -X security.protocol=SASL_SSL -X ssl.ca.location="$ca" -X sasl.mechanism=PLAIN -X sasl.username=alice \
    -X sasl.password="$1" -t greetings -C -o beginning -c 1 -e 2>"$work/err"
}
expect "PLAIN: kcat" "^hello$" with_kcat "$password"
finish
