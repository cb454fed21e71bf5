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
      - uses: ./.github/actions/setup
      - run: script/test --share commit ${{ matrix.arguments }}
