# Runs the tests of .ci/run in parallel jobs.
name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: quick tier, arguments: "" }
          - { name: full tier 1/3, arguments: --rest --shard 1/3 }
          - { name: full tier 2/3, arguments: --rest --shard 2/3 }
          - { name: full tier 3/3, arguments: --rest --shard 3/3 }
    # The tests use Debian's packages. They create namespaces, cgroups and overlay mounts, which
    # need privileges and a file system that is not an overlay itself.
    container:
      image: rust:1-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version-file: .node-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Add the Rust components
        run: |
          rustup component add clippy rustfmt
          rustup target add aarch64-unknown-linux-gnu
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: script/setup basic
      - run: script/test ${{ matrix.arguments }}
