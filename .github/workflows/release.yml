# Creates a draft release for a tag. See docs/releasing.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  PROJECT_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  test:
    uses: ./.github/workflows/test.yml

  vulncheck:
    uses: ./.github/workflows/vulncheck.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      options: --privileged --init # for podman
      volumes:
        - /var/lib/containers
        - /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # Make would expand a function call in a variable on its command line.
      - run: TAG="$GITHUB_REF_NAME" make dist
      - run: make dist-verify
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: dist
          path: bin/dist
          if-no-files-found: error

  # Only this job can write to the repository, and it builds nothing.
  publish:
    needs: [test, vulncheck, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: dist
          path: bin/dist
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
