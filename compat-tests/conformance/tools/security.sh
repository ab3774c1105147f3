#!/usr/bin/env bash
# security.sh MINIKAFKA PORT: runs Apache Kafka's tools and kcat against a SASL_SSL listener.
binary=${1:?usage: security.sh MINIKAFKA PORT} broker=localhost:${2:?}
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
dir=$(mktemp -d)
trap 'kill "$pid" 2>/dev/null; wait "$pid" 2>/dev/null; rm -rf "$work" "$dir"' EXIT

keytool -genkeypair -alias node -keyalg EC -dname CN=localhost -ext san=dns:localhost -keystore "$dir/node.p12" -storepass storepass 2>/dev/null
keytool -exportcert -alias node -keystore "$dir/node.p12" -storepass storepass -rfc -file "$dir/ca.pem" 2>/dev/null
keytool -importcert -noprompt -alias node -file "$dir/ca.pem" -keystore "$dir/trust.p12" -storepass storepass 2>/dev/null
login=org.apache.kafka.common.security
cat >"$dir/server.properties" <<END
node.id=1
process.roles=broker,controller
listeners=SASL_SSL://127.0.0.1:$2
advertised.listeners=SASL_SSL://localhost:$2
log.dirs=$dir/data
offsets.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
security.inter.broker.protocol=SASL_SSL
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config=$login.plain.PlainLoginModule required username="node" password="n" user_node="n" user_alice="alice-secret";
ssl.keystore.location=$dir/node.p12
ssl.keystore.password=storepass
ssl.truststore.location=$dir/trust.p12
ssl.truststore.password=storepass
delegation.token.secret.key=of the cluster
END
"$binary" server --config "$dir/server.properties" --add-scram 'SCRAM-SHA-256=[name=bob,password=bob-secret]' >"$dir/log" 2>&1 &
pid=$!
for _ in $(seq 100); do grep -q "KafkaServer id=1] started" "$dir/log" && break; sleep 0.1; done

# use_credentials MECHANISM MODULE USER PASSWORD: writes the Java client's properties file.
use_credentials() {
  printf '%s\n' security.protocol=SASL_SSL "sasl.mechanism=$1" "sasl.jaas.config=$login.$2 required username=\"$3\" password=\"$4\";" \
    "ssl.truststore.location=$dir/trust.p12" ssl.truststore.password=storepass >"$dir/client"
}
users() { tool kafka.admin.ConfigCommand --command-config "$dir/client" --entity-type users "$@"; }
topics() { tool $tools.TopicCommand --command-config "$dir/client" "$@"; }
produce() { echo hello | tool $tools.ConsoleProducer --command-config "$dir/client" --topic greetings; }
consume() { tool $tools.consumer.ConsoleConsumer --command-config "$dir/client" --topic greetings --from-beginning --max-messages 1; }

use_credentials PLAIN plain.PlainLoginModule alice alice-secret
expect "PLAIN: kafka-configs creates a SCRAM user" "Completed updating config" users --entity-name carol --alter --add-config 'SCRAM-SHA-512=[password=carol-secret]'
use_credentials SCRAM-SHA-256 scram.ScramLoginModule bob bob-secret
expect "SCRAM-SHA-256: kafka-console-producer" "" produce
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol carol-secret
expect "SCRAM-SHA-512: kafka-console-consumer" "^hello$" consume
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol wrong
expect_error "SCRAM-SHA-512: a wrong password" "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512" topics --list
use_credentials PLAIN plain.PlainLoginModule alice wrong
expect_error "PLAIN: a wrong password" "Authentication failed: Invalid username or password" topics --list
use_credentials PLAIN plain.PlainLoginModule alice alice-secret
expect "PLAIN: kafka-configs deletes a SCRAM user" "Completed updating config" users --entity-name carol --alter --delete-config SCRAM-SHA-512
use_credentials SCRAM-SHA-512 scram.ScramLoginModule carol carol-secret
expect_error "SCRAM-SHA-512: a deleted user" "invalid credentials" topics --list

# Delegation tokens must interoperate between Apache Kafka's tools and Mini Kafka's.
ln -s "$binary" "$dir/kafka-delegation-tokens"
tokens() { tool $tools.DelegationTokenCommand --command-config "$dir/client" "$@"; }
our_tokens() { "$dir/kafka-delegation-tokens" --bootstrap-server "$broker" --command-config "$dir/client" "$@" 2>"$work/err"; }
use_credentials PLAIN plain.PlainLoginModule alice alice-secret
expect "kafka-delegation-tokens --create" "Created delegation token with tokenId" tokens --create --max-life-time-period -1 --renewer-principal User:bob
read -r id secret _ < <(tail -n 1 "$work/out")
expect "Mini Kafka's kafka-delegation-tokens --describe" "^$id +[^ ]+ +User:alice +User:alice +\\[User:bob\\]" our_tokens --describe
expect "kafka-delegation-tokens --describe" "^$id[[:space:]].*User:alice" tokens --describe --owner-principal User:alice
expect "kafka-delegation-tokens --renew" "Completed renew operation" tokens --renew --renew-time-period 3600000 --hmac "$secret"
for hash in 256 512; do
  use_credentials SCRAM-SHA-$hash scram.ScramLoginModule "$id" "$secret\" tokenauth=\"true"
  expect "SCRAM-SHA-$hash with the token: kafka-console-consumer" "^hello$" consume
done
expect_error "a token-authenticated client cannot create tokens" "DelegationTokenDisabled|not allowed" tokens --create --max-life-time-period -1
use_credentials PLAIN plain.PlainLoginModule alice alice-secret
expect "Mini Kafka's kafka-delegation-tokens --expire" "Completed expire operation" our_tokens --expire --expiry-time-period -1 --hmac "$secret"
expect "kafka-delegation-tokens --create for another owner" "User:bob" tokens --create --max-life-time-period 3600000 --owner-principal User:bob --renewer-principal User:alice
read -r _ other _ < <(tail -n 1 "$work/out")
expect "kafka-delegation-tokens --expire" "Completed expire operation" tokens --expire --expiry-time-period -1 --hmac "$other"
expect_error "kafka-delegation-tokens --renew of an expired token" "DelegationTokenNotFoundException" tokens --renew --renew-time-period -1 --hmac "$secret"

# Only PLAIN is tested: Debian's kcat 1.7.1 sends a SCRAM nonce that Apache Kafka rejects too.
with_kcat() {
  timeout 30 kcat -b "$broker" -X security.protocol=SASL_SSL -X ssl.ca.location="$dir/ca.pem" -X sasl.mechanism=PLAIN -X sasl.username=alice \
    -X sasl.password="$1" -t greetings -C -o beginning -c 1 -e 2>"$work/err"
}
expect "PLAIN: kcat" "^hello$" with_kcat alice-secret
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
