# Builds and tests the packages of a tag, and drafts its release; see docs/internals/testing.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

# No job restores a cache, so that the packages depend on the sources alone.
jobs:
  notes:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: github.ref_type == 'tag'
        run: tools/release-notes "$GITHUB_REF_NAME"

  packages:
    needs: notes
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # Debian 12, for its old C library. Privileged, since the test installs into namespaces of its own.
    container:
      image: rust:bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup toolchain install
      - uses: actions/setup-python@v6
      - run: apt-get update && apt-get install --yes --no-install-recommends adduser lintian systemd
      - run: make package
      - run: tests/outside/install/packages.sh target/pgo/kelda
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: dist/kelda*
          if-no-files-found: error

  cargo-install:
    needs: notes
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: tests/outside/install/git.sh release

  draft:
    if: github.ref_type == 'tag'
    needs: [packages, cargo-install]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: dist
          merge-multiple: true
      - run: sha256sum kelda* > SHA256SUMS
        working-directory: dist
      - run: |
          tools/release-notes "$GITHUB_REF_NAME" > notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "Kelda ${GITHUB_REF_NAME#v}" --notes-file notes.md
        env:
          GH_TOKEN: ${{ github.token }}
