# Looks for known vulnerabilities in the locked libraries. GitHub notifies the maintainer if a run fails.
name: Audit

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: audit

jobs:
  audit:
    name: Audit ${{ matrix.lock }}
    strategy:
      fail-fast: false
      matrix:
        lock: [requirements.lock, requirements-runtime.lock, requirements-server.lock, requirements-uv.lock]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
      - run: pipx run --python python pip-audit --strict --disable-pip --require-hashes --requirement "$LOCK"
        env:
          LOCK: ${{ matrix.lock }}
