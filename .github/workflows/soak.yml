name: Soak

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo xtask advisories

  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts, leave orphans, and keep data in /dev/shm.
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: sh .ci/soak --part ${{ matrix.part }}/${{ strategy.job-total }}
        # Leaves time to upload the logs.
        timeout-minutes: 285
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: soak-logs-${{ matrix.part }}
          path: |
            target/steps
            dev/fuzz/artifacts
