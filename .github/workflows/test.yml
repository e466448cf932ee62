# This workflow passes actionlint, but has never been run.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, command: .ci/run }
          # Some slow tests need x64, and CI may not skip any.
          - { os: ubuntu-24.04-arm, command: npm test }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    # The tests install Debian 12 packages, and create namespaces and cgroups as root.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Some test programs come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.command }}

  # Most other tests use Linux tools, such as sh, ip and systemd.
  portable:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
        working-directory: path with spaces
    steps:
      - uses: actions/checkout@v4
        with:
          path: path with spaces
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: node scripts/setup.mjs --build
      - run: npm run check
      - run: >-
          node --conditions=source --test --test-timeout=600000
          'test/unit/base/**/*.test.ts' 'test/unit/platform/os/*.test.ts' 'test/unit/rpc/**/*.test.ts' 'test/cluster/**/*.test.ts'
          test/e2e/deploy/deploy.test.ts
