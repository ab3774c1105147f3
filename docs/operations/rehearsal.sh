# Shell functions for rehearsing the operations guide on one Linux host. Load them with
# `. docs/operations/rehearsal.sh`. Node N keeps its configuration, data and log in nodeN/.
#   start_node N   stands for `systemctl start minikafka` on host N
#   stop_node N    stands for `systemctl stop minikafka` on host N
#   start_site NAME, kill_site NAME   start or crash the nodes in node-NAME1/ to node-NAME3/
start_node() {
  minikafka server --config "node$1/server.properties" --data-dir "node$1/data" >>"node$1/log" 2>&1 &
  echo $! >"node$1/pid"
}

stop_node() {
  pid=$(cat "node$1/pid") && rm "node$1/pid" && kill "$pid" && wait "$pid"
}

start_site() {
  for n in 1 2 3; do start_node "-$1$n"; done
  for n in 1 2 3; do minikafka health --config "node-$1$n/server.properties" --wait 2m || return; done
}

kill_site() {
  pids=$(cat "node-$1"[123]/pid) && rm "node-$1"[123]/pid || return
  # shellcheck disable=SC2086 # pids is a list
  kill -9 $pids && { wait $pids 2>/dev/null || true; }
}
