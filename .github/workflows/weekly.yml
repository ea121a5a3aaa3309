name: Full tests
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm
      # Tests make networks and mounts, and leave orphans that somebody must reap.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      - run: scripts/test-full
