test:
  image: golang:1.27
  variables:
    BOOTSTRAP_SERVERS: localhost:9092
  script:
    - git clone --depth 1 "$BROKER_REPO" ~/minikafka
    - make -C ~/minikafka build
    # The job's /dev/shm has only 64 MB, so this skips the syncs instead.
    - ~/minikafka/bin/minikafka --override log.flush.interval.messages=9223372036854775807 >minikafka.log 2>&1 &
    - ~/minikafka/bin/minikafka health --wait 30s
    - go run . # Your tests.
  artifacts:
    when: on_failure
    paths: [minikafka.log]
