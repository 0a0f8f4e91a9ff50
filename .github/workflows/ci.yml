# The checks themselves are in .ci, and CONTRIBUTING.md describes them.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 330
    # The scripts need root and Debian's packages, and the test of the macros' errors needs this Rust.
    container:
      image: rust:1.100-bookworm
      # For network namespaces, to reap killed nests, and for Chromium.
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: .ci/run
      - run: .ci/long
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'

  # A job of its own, because a new advisory can fail a commit that has changed no dependency.
  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny
      - run: cargo deny check advisories
