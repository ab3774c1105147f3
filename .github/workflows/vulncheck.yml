name: vulncheck

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # New vulnerabilities are published without a change in the code.
  workflow_call:

permissions:
  contents: read

jobs:
  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    # The same image as the release build, because the standard library is checked too.
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: make vulncheck
