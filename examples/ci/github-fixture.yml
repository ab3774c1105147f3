name: test
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with: {go-version: '1.27', cache: false}
      - uses: actions/setup-python@v6
        with: {python-version: '3.15'}
      - run: git clone --depth 1 "$BROKER_REPO" ~/minikafka
        env:
          BROKER_REPO: ${{ secrets.BROKER_REPO }}
      - name: Test
        run: |
          make -C ~/minikafka package NAME=python
          python3 -m venv .venv
          .venv/bin/pip install ~/minikafka/bin/packages/minikafka-*.whl confluent-kafka pytest
          .venv/bin/pytest
