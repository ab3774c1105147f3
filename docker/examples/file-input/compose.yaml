# Configuration from a mounted server.properties. Environment variables override the file.
version: "2.4"
services:
  broker:
    image: ${IMAGE:-localhost/minikafka}
    hostname: broker
    container_name: broker
    ports:
      - "127.0.0.1:${PORT:-9092}:9092"
    volumes:
      - ./config:/mnt/shared/config
    environment:
      CLUSTER_ID: "4L6g3nShT-eMCtK--X86sw"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT_HOST://127.0.0.1:${PORT:-9092},PLAINTEXT://broker:19092"
      KAFKA_LISTENERS: "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092"
