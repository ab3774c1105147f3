name: test
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: {go-version: '1.27', cache: false}
      - run: git clone --depth 1 "$BROKER_REPO" ~/minikafka
        env:
          BROKER_REPO: ${{ secrets.BROKER_REPO }}
      - name: Start Mini Kafka
        run: |
          make -C ~/minikafka build
          ~/minikafka/bin/minikafka --data-dir /dev/shm/minikafka >minikafka.log 2>&1 &
          ~/minikafka/bin/minikafka health --wait 30s
      - run: go run . # Your tests.
        env:
          BOOTSTRAP_SERVERS: localhost:9092
      - if: failure()
        run: cat minikafka.log
