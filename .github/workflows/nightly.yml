# The searches that find more the longer they run.
name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

env:
  CARGO_INCREMENTAL: "0"

jobs:
  simulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-python@v6
      - uses: Swatinem/rust-cache@v2
      # Each run takes seeds that no run before it had.
      - run: make simulation SEEDS=1000 FROM=$((GITHUB_RUN_NUMBER * 1000))

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-python@v6
      - uses: Swatinem/rust-cache@v2
        with:
          workspaces: fuzz
      # Goes on from the inputs that the last run found interesting.
      - uses: actions/cache@v4
        with:
          path: fuzz/corpus
          key: corpus-${{ github.run_id }}
          restore-keys: corpus-
      - run: make fuzz FUZZ_SECONDS=300
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failing-inputs
          path: fuzz/artifacts
