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
