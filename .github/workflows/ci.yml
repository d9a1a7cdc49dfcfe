name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts, leave orphans, and keep data in /dev/shm.
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@v5
        with:
          # Upgrade tests read earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: sh .ci/run
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: ci-logs
          path: |
            target/steps
            dev/fuzz/artifacts
