name: test
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    services:
      kafka:
        image: registry.example.com/minikafka
        ports: ['9092:9092']
        options: >-
          --tmpfs /var/lib/kafka/data:mode=1777
          --health-cmd "minikafka health" --health-interval 2s --health-retries 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: {go-version: '1.27'}
      - run: go run . # Your tests.
        env:
          BOOTSTRAP_SERVERS: 127.0.0.1:9092
