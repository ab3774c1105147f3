# Shell functions for rehearsing the operations guide on one Linux host. Load them with
# `. docs/operations/rehearsal.sh`. Node N keeps its configuration, data and log in nodeN/.
#   start_node N   stands for `systemctl start minikafka` on host N
#   stop_node N    stands for `systemctl stop minikafka` on host N
start_node() {
  minikafka server --config "node$1/server.properties" --data-dir "node$1/data" >>"node$1/log" 2>&1 &
  echo $! >"node$1/pid"
}

stop_node() {
  pid=$(cat "node$1/pid") && rm "node$1/pid" && kill "$pid" && wait "$pid"
}
