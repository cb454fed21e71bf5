# Runs what takes too long for each change: all long tests, the guests, and a search for new faults.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  nightly:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: long tests 1/2, command: script/test --long --seed "$SEED" --shard 1/2 }
          - { name: long tests 2/2, command: script/test --long --seed "$SEED" --shard 2/2 }
          - { name: virtual machines, command: script/test vm }
          - { name: stock servers, command: script/test hosts }
          - { name: search, command: script/search --minutes 300 --from "$SEED" }
    container:
      image: rust:1-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # Each night has a million seeds of its own.
      - run: echo "SEED=$((GITHUB_RUN_NUMBER % 1000 * 1000000))" >>"$GITHUB_ENV"
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: findings-${{ strategy.job-index }}
          path: .search/*/*.txt
          include-hidden-files: true
          if-no-files-found: ignore
