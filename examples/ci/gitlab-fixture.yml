test:
  image: golang:1.27
  script:
    - apt-get update && apt-get install -y python3-venv
    - git clone --depth 1 "$BROKER_REPO" ~/minikafka
    - make -C ~/minikafka package NAME=python
    - python3 -m venv .venv
    - .venv/bin/pip install ~/minikafka/bin/packages/minikafka-*.whl confluent-kafka pytest
    - .venv/bin/pytest
