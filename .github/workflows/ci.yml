# The three tiers of docs/internals/testing.md, side by side. All that they do is in the Makefile, so a laptop runs the same.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # A push skips the suites that it does not concern, so the whole runs each night.
  schedule:
    - cron: "43 1 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  # A new push makes the run of a pull request useless. On main, a run that has begun ends.
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # What is built once gains nothing by it, and it takes gigabytes.
  CARGO_INCREMENTAL: "0"

jobs:
  # As a user who is not root, with nothing installed for them.
  rust:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        target: [check, test]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-python@v6
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.target }}
      - run: make ${{ matrix.target }}

  test-all:
    name: make ${{ github.event_name == 'schedule' && 'suite S=test-changed' || 'test-changed' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # Debian, whose packages tools/install names. Privileged, since the tests cut networks and start a Docker engine.
    container:
      image: rust:bookworm
      # That engine keeps its layers in /tmp, which therefore must not be an overlay itself.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The guards of releases read the history, and build the latest release from it.
          fetch-depth: 0
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
        with:
          workspaces: |
            .
            fuzz
      - uses: actions/cache@v4
        with:
          path: |
            .tools
            ~/.npm
            /root/.m2/repository
          key: tools-${{ hashFiles('tools/install', 'tools/installing/*', 'clients/*/pom.xml', 'clients/*/package-lock.json', 'clients/*/requirements-dev.txt') }}
      # The forge sets CI=true, so this installs system packages too.
      - run: make ${{ github.event_name == 'schedule' && 'test-all' || 'test-changed' }}
