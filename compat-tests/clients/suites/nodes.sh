# shellcheck shell=bash disable=SC2154 # The caller sets the variables.
# Helpers that run a cluster of broker processes. Source this file with $binary, $ports (the first
# of twenty free ports) and $nodes (an empty directory) set.

stop_nodes() { for stop in "$nodes"/[0-9]/stop; do [ ! -e "$stop" ] || "$stop"; done; }

# node N ADDRESS [key=value...]: starts broker N, which advertises ADDRESS to clients. Node 1 is the
# controller. Each node's directory has `start` and `stop` scripts for tests that restart brokers.
node() {
  local dir=$nodes/$1 address=$2 internal=127.0.0.1:$((ports + $1)) clients=127.0.0.1:$((ports + 10 + $1)) roles=broker controller=
  [ "$1" = 1 ] && roles=broker,controller controller=,CONTROLLER://127.0.0.1:$ports
  mkdir "$dir"
  printf '%s\n' "process.roles=$roles" "node.id=$1" "broker.rack=$1" "log.dirs=$dir/data" "controller.quorum.voters=1@127.0.0.1:$ports" \
    controller.listener.names=CONTROLLER inter.broker.listener.name=INTERNAL \
    listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT \
    "listeners=INTERNAL://$internal,CLIENTS://$clients$controller" "advertised.listeners=INTERNAL://$internal,CLIENTS://$address" \
    default.replication.factor=3 offsets.topic.replication.factor=3 transaction.state.log.replication.factor=3 \
    transaction.state.log.min.isr=2 group.initial.rebalance.delay.ms=0 "${@:3}" >"$dir/server.properties"
  cat >"$dir/start" <<END
#!/usr/bin/env bash
[ ! -e "$dir/pid" ] || exit 0 # sarama's tests may start a running broker
setsid "$binary" server --config "$dir/server.properties" >>"$dir/log" 2>&1 </dev/null &
echo \$! >"$dir/pid"
until (: <>"/dev/tcp/${clients/://}") 2>/dev/null; do kill -0 "\$(<"$dir/pid")" && sleep 0.05 || exit 1; done
END
  cat >"$dir/stop" <<END
#!/usr/bin/env bash
[ -e "$dir/pid" ] || exit 0
kill "\$(<"$dir/pid")"
while kill -0 "\$(<"$dir/pid")" 2>/dev/null; do sleep 0.05; done
rm "$dir/pid"
END
  chmod +x "$dir/start" "$dir/stop"
  "$dir/start"
}
