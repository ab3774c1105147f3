# Shell functions for a local cluster of three combined broker/controller nodes.
# Load them with `. docs/learn/three.sh`.
#   start 1   starts node 1 on localhost:9091, with its data and output in minikafka-three/1
#   crash 1   kills node 1 with SIGKILL, without a controlled shutdown
#   clean     kills all three nodes and deletes their data
start() {
  mkdir -p minikafka-three/$1
  minikafka server --override node.id=$1 --override process.roles=broker,controller \
    --override listeners=PLAINTEXT://localhost:909$1,CONTROLLER://localhost:1009$1 \
    --override controller.listener.names=CONTROLLER \
    --override controller.quorum.voters=1@localhost:10091,2@localhost:10092,3@localhost:10093 \
    --override default.replication.factor=3 --override min.insync.replicas=2 \
    --override log.dirs=minikafka-three/$1/data >>minikafka-three/$1/output 2>&1 &
  echo $! >minikafka-three/$1/pid
}

crash() {
  pid=$(cat minikafka-three/$1/pid)
  kill -9 "$pid" && { wait "$pid" 2>/dev/null || true; } # The log directory is locked until the process exits.
}

clean() {
  for node in 1 2 3; do crash $node 2>/dev/null; done
  rm -r minikafka-three
}
