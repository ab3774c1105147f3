test:
  image: golang:1.27
  services:
    - name: registry.example.com/minikafka
      alias: kafka
      variables: # A job cannot give its service a tmpfs, so this skips the syncs instead.
        KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: '9223372036854775807'
  variables:
    BOOTSTRAP_SERVERS: kafka:9092
  script:
    - curl -fsS --retry 30 --retry-delay 1 --retry-all-errors http://kafka:8080/readyz
    - go run . # Your tests.
