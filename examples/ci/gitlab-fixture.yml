fixture:
  stage: build
  image: golang:1.27
  script:
    - git clone --depth 1 "$BROKER_REPO" ~/minikafka
    - make -C ~/minikafka package NAME=python
    - cp ~/minikafka/bin/packages/minikafka-*.whl .
  artifacts:
    paths: [minikafka-*.whl]

test:
  image: python:3.15
  script:
    - pip install minikafka-*.whl confluent-kafka pytest
    - pytest
