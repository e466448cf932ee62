# Runs what the test workflow leaves out: fresh seeds, and every slow test. It passes actionlint, but has never been run.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        script:
          - test:explore -- --minutes 60
          - test:full -- --shard 1/4
          - test:full -- --shard 2/4
          - test:full -- --shard 3/4
          - test:full -- --shard 4/4
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The tests install Debian 12 packages, and create namespaces and cgroups as root.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Some test programs come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: npm run ${{ matrix.script }}
