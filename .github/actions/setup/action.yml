name: Set up
description: Installs the tool chains, and builds Shoal.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v4
      with:
        node-version-file: .node-version
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        rustup component add clippy rustfmt
        rustup target add aarch64-unknown-linux-gnu
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        script/setup basic
