name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  # The gate runs `make test` at the ci level. This job runs it as the README does, with only Go.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: golang:1.27-bookworm
      options: --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test

  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The suites need root on Debian, with network namespaces and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
        - /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0 # The linter compares with an earlier commit.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - name: Install Python, which actions/setup-python has no build of for Debian
        run: |
          micromamba create -y -q -p /opt/python -c conda-forge "python=$(cat .python-version)"
          echo /opt/python/bin >>"$GITHUB_PATH"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: suite-logs
          path: bin/suite-logs
