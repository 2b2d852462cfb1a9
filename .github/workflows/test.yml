# Tests each change, and each tag before release.yml publishes it.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    name: Run CI on Debian
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0 # The tests run released versions from the history.
          persist-credentials: false
      - name: Install micromamba
        working-directory: ${{ runner.temp }}
        run: |
          curl -fsSL -o micromamba https://github.com/mamba-org/micromamba-releases/releases/download/2.9.0-0/micromamba-linux-64
          echo "366cd9cd8be14df1ab8ed50352a82111082a36686b2d389fdb79a92c3fafb3e3  micromamba" | sha256sum --check
          chmod +x micromamba
      # The tests create namespaces and mounts, and an overlay cannot be mounted on the container's own.
      - run: >-
          docker run --rm --init --privileged --volume /tmp --volume "$PWD:/source:ro"
          --volume "$RUNNER_TEMP/micromamba:/usr/local/bin/micromamba:ro" debian:12 /source/.ci/bare_debian

  arm:
    name: Run the quick tests on ARM64
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0 # The tests run released versions from the history.
          persist-credentials: false
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
      - run: scripts/test

  macos:
    name: Start a dev server on macOS
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
      - run: scripts/start check
