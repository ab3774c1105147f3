name: Set up the build container
description: Prepares a job's Debian container, which must mount the runner's /usr/share/miniconda.
runs:
  using: composite
  steps:
    - name: Trust the checkout, which belongs to the runner's user
      shell: bash
      run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - name: Use the runner's conda for the scripts' calls of micromamba create
      shell: bash
      run: |
        printf '#!/bin/sh\nexec /usr/share/miniconda/bin/conda "$@" --override-channels\n' >/usr/local/bin/micromamba
        chmod +x /usr/local/bin/micromamba
    - uses: actions/setup-java@b6effb05e454b25005698d916606bdc6ffcbf961 # v5.7.0
      with:
        distribution: temurin
        java-version: 25
    - name: Install Maven, because Debian's is too old
      shell: bash
      env:
        VERSION: 3.10.3
        SHA512: 7d3df2acfb4fd2a6e0e2bd19509e336484cc7c205e6c26bdba4cf5656a6513ee64d97e8de0350eb484b8e905c9b4b0058b9a14086293fed788599b593a3c16ff
      run: |
        curl -fsS --retry 3 -o /tmp/maven.tar.gz \
          "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz"
        sha512sum --check <<<"$SHA512  /tmp/maven.tar.gz"
        tar -xzf /tmp/maven.tar.gz -C /opt
        ln -s "/opt/apache-maven-$VERSION/bin/mvn" /usr/local/bin/mvn
