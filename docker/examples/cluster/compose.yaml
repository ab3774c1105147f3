# Three combined broker and controller nodes, with the environment variables of Apache Kafka's
# example. From the host, connect to 127.0.0.1:29092, :39092 or :49092.
version: "2.4"
x-node: &node
  KAFKA_PROCESS_ROLES: "broker,controller"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
  KAFKA_CONTROLLER_QUORUM_VOTERS: "1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093"
  KAFKA_LISTENERS: "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092"
  KAFKA_INTER_BROKER_LISTENER_NAME: "PLAINTEXT"
  KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
  CLUSTER_ID: "4L6g3nShT-eMCtK--X86sw"
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_LOG_DIRS: "/tmp/kraft-combined-logs"
services:
  kafka-1:
    image: ${IMAGE:-localhost/minikafka}
    hostname: kafka-1
    ports: ["127.0.0.1:${PORT_1:-29092}:9092"]
    environment:
      <<: *node
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_1:-29092}"
  kafka-2:
    image: ${IMAGE:-localhost/minikafka}
    hostname: kafka-2
    ports: ["127.0.0.1:${PORT_2:-39092}:9092"]
    environment:
      <<: *node
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_2:-39092}"
  kafka-3:
    image: ${IMAGE:-localhost/minikafka}
    hostname: kafka-3
    ports: ["127.0.0.1:${PORT_3:-49092}:9092"]
    environment:
      <<: *node
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_3:-49092}"
