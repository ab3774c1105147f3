name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The suites need root on Debian, with network namespaces, loop devices and nested containers.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
        - /var/lib/containers
        - /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests build earlier commits.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: suite-logs
          path: bin/suite-logs
